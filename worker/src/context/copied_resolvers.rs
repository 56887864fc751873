//! Reads the files that show which of the host's resolvers the engine has copied for a container.

use super::WorkerContext;
use crate::files::bounded::read_beginning;
use std::fs::Metadata;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use swarm_overlay::dns::ResolverOrigin;
use swarm_overlay::resolv_conf::ResolvConf;

impl WorkerContext {
    /// For a container without `--dns` that has this `resolv.conf`. See [`ResolverOrigin::copied`] for the result.
    pub(crate) fn copied_resolvers(&self, resolv_conf: &Path) -> Option<Vec<IpAddr>> {
        // The engine writes this file at each start, and the container cannot reach it.
        let started = changed_at(resolv_conf.with_extension("conf.hash").metadata());
        let of_host = &self.config.resolv_conf;
        let on_host = named_servers(of_host);
        // The host's file may be a link that has got another target.
        let host_changed = changed_at(of_host.metadata()).max(changed_at(of_host.symlink_metadata()));
        // The engine sets the owner of the container's file after that, so only a change of its contents counts.
        let written = resolv_conf.metadata().ok().map(|file| (file.mtime(), file.mtime_nsec()));
        let origin = ResolverOrigin {
            is_set_in_engine: *self.engine.has_dns_setting.lock(),
            file: &read_beginning(resolv_conf).unwrap_or_default(),
            is_rewritten: started.is_some() && written > started,
            unchanged_on_host: (host_changed < started).then_some(on_host),
        };
        origin.copied()
    }
}

/// Empty if the file cannot be read.
pub(crate) fn named_servers(resolv_conf: &Path) -> Vec<IpAddr> {
    ResolvConf::parse(&read_beginning(resolv_conf).unwrap_or_default()).named_servers()
}

/// Unlike the time of the last modification, this also shows that an older file was moved here.
fn changed_at(file: io::Result<Metadata>) -> Option<(i64, i64)> {
    file.ok().map(|file| (file.ctime(), file.ctime_nsec()))
}
