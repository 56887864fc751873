//! Decides whether an edge node needs another proxy.

use swarm_proxy::control::ProxySetup;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Replacement {
    Unneeded,
    /// A new proxy would fail every TLS handshake and login. An old proxy is better, and so is a closed port: clients then try the next address.
    AwaitKeys,
    AwaitRouter,
    Start(ProxySetup),
}

/// `wanted` is `None` without a router. `has_keys`: a manager has sent the certificates and users, or no route needs them.
pub(super) fn decide(running: Option<ProxySetup>, wanted: Option<ProxySetup>, has_keys: bool) -> Replacement {
    match wanted {
        Some(_) if running == wanted => Replacement::Unneeded,
        _ if !has_keys => Replacement::AwaitKeys,
        None => Replacement::AwaitRouter,
        Some(wanted) => Replacement::Start(wanted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_proxy::control::FileId;

    const FILE: FileId = FileId { device: 1, inode: 1 };
    const OTHER: FileId = FileId { device: 1, inode: 2 };
    const SETUP: ProxySetup =
        ProxySetup { executable: FILE, namespace: FILE, http_port: 80, https_port: 443 };

    #[test]
    fn other_binary_router_or_port_replaces_the_proxy_once_keys_are_there() {
        let outdated = [
            None,
            Some(ProxySetup { executable: OTHER, ..SETUP }),
            Some(ProxySetup { namespace: OTHER, ..SETUP }),
            Some(ProxySetup { https_port: 8443, ..SETUP }),
        ];
        for running in outdated {
            assert_eq!(decide(running, Some(SETUP), true), Replacement::Start(SETUP));
            assert_eq!(decide(running, Some(SETUP), false), Replacement::AwaitKeys);
            assert_eq!(decide(running, None, true), Replacement::AwaitRouter);
        }
    }

    #[test]
    fn restart_of_the_same_binary_keeps_the_proxy() {
        for has_keys in [false, true] {
            assert_eq!(decide(Some(SETUP), Some(SETUP), has_keys), Replacement::Unneeded);
        }
    }
}
