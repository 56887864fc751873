//! Reads bytes as a host's report for `swarmctl host`, and as an ssh destination.

use swarm_hosts::{Facts, SshDestination};

pub fn host_report(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = text.parse::<Facts>();
    if let Ok(destination) = text.parse::<SshDestination>() {
        assert_eq!(
            destination.url().parse().as_ref(),
            Ok(&destination),
            "a context would store another host"
        );
    }
}
