//! Finds out which of the host's resolvers Docker has copied for a container. It reads them once, when the container starts.
//!
//! Docker 26 and later list them in comments in the container's `resolv.conf`. For older engines they follow from the age of the host's file.

use crate::resolv_conf::{MAX_SERVERS, ResolvConf, parse_server};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::NAME_SERVER;

/// What is known about the resolvers of one container that has no `--dns` option.
pub struct ResolverOrigin<'a> {
    /// Whether the engine has the setting `dns`; `None` if its settings cannot be read.
    pub is_set_in_engine: Option<bool>,
    /// The container's `resolv.conf`.
    pub file: &'a [u8],
    /// The file has changed since the engine first wrote it.
    pub is_rewritten: bool,
    /// The host's resolvers, if they have not changed since the container started.
    pub unchanged_on_host: Option<Vec<IpAddr>>,
}

impl ResolverOrigin<'_> {
    /// `None` if a user may have chosen the container's resolvers. Empty if they came from the host, but are unknown.
    pub fn copied(self) -> Option<Vec<IpAddr>> {
        let text = String::from_utf8_lossy(self.file);
        let is_overridden =
            comment(&text, "Overrides").map(|mut kinds| kinds.any(|kind| kind == "nameservers"));
        if is_overridden == Some(true) || self.is_set_in_engine.or(is_overridden)? {
            return None;
        }
        let forwarded_to = comment(&text, "ExtServers").map(|all| all.filter_map(address).take(MAX_SERVERS));
        let listed = ResolvConf::parse(self.file).named_servers();
        let is_copy = !self.is_rewritten && !listed.is_empty() && !listed.contains(&NAME_SERVER.into());
        let known = forwarded_to.map(Iterator::collect).or(is_copy.then_some(listed));
        Some(known.or(self.unchanged_on_host).unwrap_or_default())
    }
}

/// The items of the line `# KEY: [ITEM ITEM]`.
fn comment<'t>(text: &'t str, key: &str) -> Option<impl Iterator<Item = &'t str>> {
    let items =
        |line: &'t str| line.strip_prefix("# ")?.strip_prefix(key)?.strip_prefix(": [")?.strip_suffix(']');
    text.lines().find_map(items).map(str::split_ascii_whitespace)
}

/// The engine writes `host(ADDRESS)` for a server that it asks from the host's namespace.
fn address(item: &str) -> Option<IpAddr> {
    parse_server(item.trim_start_matches("host(").trim_end_matches(')')).map(|server| server.ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE_26: &str = "nameserver 127.0.0.11\noptions ndots:0\n";
    const COPIED: &str =
        "nameserver 127.0.0.11\n# ExtServers: [host(127.0.0.53) fe80::1%eth0]\n# Overrides: [search]\n";
    const CHOSEN: &str =
        "nameserver 127.0.0.11\n# ExtServers: [192.0.2.9]\n# Overrides: [nameservers search]\n";

    fn ips(all: &[&str]) -> Option<Vec<IpAddr>> {
        all.iter().map(|ip| ip.parse().ok()).collect()
    }

    fn origin(file: &str, is_set_in_engine: Option<bool>) -> ResolverOrigin<'_> {
        let unchanged_on_host = ips(&["192.0.2.1"]);
        ResolverOrigin { is_set_in_engine, file: file.as_bytes(), is_rewritten: false, unchanged_on_host }
    }

    #[test]
    fn comments_of_a_recent_engine_name_the_servers_and_their_origin() {
        for is_set_in_engine in [None, Some(false)] {
            assert_eq!(origin(COPIED, is_set_in_engine).copied(), ips(&["127.0.0.53", "fe80::1"]));
            assert_eq!(origin(CHOSEN, is_set_in_engine).copied(), None);
        }
        assert_eq!(origin(COPIED, Some(true)).copied(), None, "a container can forge the comments");
    }

    #[test]
    fn old_engine_has_copied_the_hosts_servers_unless_it_may_have_its_own() {
        assert_eq!(origin(BEFORE_26, Some(false)).copied(), ips(&["192.0.2.1"]));
        let changed = ResolverOrigin { unchanged_on_host: None, ..origin(BEFORE_26, Some(false)) };
        assert_eq!(changed.copied(), ips(&[]));
        assert_eq!(origin(BEFORE_26, Some(true)).copied(), None);
        assert_eq!(origin(BEFORE_26, None).copied(), None);
    }

    #[test]
    fn servers_in_the_file_count_unless_the_container_has_written_them() {
        let listed =
            || ResolverOrigin { unchanged_on_host: None, ..origin("nameserver 192.0.2.2\n", Some(false)) };
        assert_eq!(listed().copied(), ips(&["192.0.2.2"]));
        assert_eq!(ResolverOrigin { is_rewritten: true, ..listed() }.copied(), ips(&[]));
    }
}
