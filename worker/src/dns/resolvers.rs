//! The host's name servers, read again when `resolv.conf` changes.

use super::upstream::Upstream;
use crate::files::bounded::read_beginning;
use parking_lot::Mutex;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_overlay::resolv_conf::{ResolvConf, SearchFirst};

/// The file is checked at most this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Resolvers {
    path: PathBuf,
    cached: Mutex<Option<Cached>>,
}

/// The contents of one version of the file.
pub(super) struct Upstreams {
    /// In the order in which they are asked; never empty.
    pub(super) servers: Vec<Upstream>,
    /// See [`ResolvConf::names_servers`].
    pub(super) are_named: bool,
    /// How many rounds are made if no server answers.
    pub(super) attempts: u64,
    /// If set, each query begins with the next server (`options rotate`).
    pub(super) rotates: bool,
    /// The domains that Docker's containers search first, unless they have options of their own.
    pub(super) search_first: Arc<SearchFirst>,
}

struct Cached {
    checked_at: Instant,
    stamp: Option<Stamp>,
    upstreams: Arc<Upstreams>,
}

/// Changes with the file: inode, size, seconds and nanoseconds of the last modification.
type Stamp = (u64, u64, i64, i64);

impl Resolvers {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, cached: Mutex::new(None) }
    }

    pub(super) fn upstreams(&self) -> Arc<Upstreams> {
        let mut cached = self.cached.lock();
        if let Some(cached) = cached.as_ref().filter(|c| c.checked_at.elapsed() < CHECK_INTERVAL) {
            return cached.upstreams.clone();
        }
        let stamp = stamp(&self.path);
        let upstreams = match cached.take() {
            Some(before) if before.stamp == stamp => before.upstreams,
            _ => Arc::new(Upstreams::of(&ResolvConf::parse(&read_beginning(&self.path).unwrap_or_default()))),
        };
        *cached = Some(Cached { checked_at: Instant::now(), stamp, upstreams: upstreams.clone() });
        upstreams
    }
}

impl Upstreams {
    /// If the file names 127.0.0.11, that is another program's server. Queries do not come back to swarmd, which has no server at this address
    /// in its own namespace.
    fn of(conf: &ResolvConf) -> Self {
        let patience = |index| Duration::from_secs(conf.server_timeout_s(index));
        let servers = conf.servers.iter().enumerate();
        let servers = servers.map(|(index, server)| Upstream::new(server.clone(), patience(index)));
        let (attempts, rotates, are_named) = (conf.attempts, conf.rotates, conf.names_servers);
        let search_first = Arc::new(conf.search_first_in_docker());
        Self { servers: servers.collect(), are_named, attempts, rotates, search_first }
    }
}

fn stamp(path: &Path) -> Option<Stamp> {
    let meta = std::fs::metadata(path).ok()?;
    Some((meta.ino(), meta.size(), meta.mtime(), meta.mtime_nsec()))
}
