//! Checks that this daemon sees mounts that are made on the host after its start.
//!
//! Under its systemd unit, the daemon has its own mount namespace. Docker keeps a container's network namespace alive by
//! a mount, which appears there only if the mount that contains `/run` is shared.

use crate::commands::share_mounts;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;

/// `/proc/PID/mountinfo` of a process in the host's mount namespace, and of the daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mounts {
    pub host: String,
    pub own: String,
}

/// `mounts`: `None` if the daemon is in the host's mount namespace.
pub(super) fn check(node: &NodeRef, mounts: Option<&Mounts>) -> Option<Finding> {
    let Mounts { host, own } = mounts?;
    // A new mount reaches the members of the host's peer group ("shared"), and the mounts that follow it ("master").
    let own_groups = [peer_group(own, "shared:"), peer_group(own, "master:")];
    let sees_new_mounts = peer_group(host, "shared:").is_some_and(|group| own_groups.contains(&Some(group)));
    let name = &node.hostname;
    (!sees_new_mounts).then(|| Finding {
        what: format!(
            "swarmd on {name} does not see new mounts of the host, because / is not a shared mount."
        ),
        breaks: format!("New containers on {name} get no interface on cluster networks."),
        fix: share_mounts(),
        ..Finding::on(node, "mounts-hidden", Severity::Broken)
    })
}

/// The number after this tag of the mount that contains `/run`.
fn peer_group<'a>(mountinfo: &'a str, tag: &str) -> Option<&'a str> {
    // The fifth field is the mount point. Tags begin at the seventh and end at `-` (proc_pid_mountinfo(5)).
    let at = |point: &str| mountinfo.lines().rfind(|line| line.split(' ').nth(4) == Some(point));
    let mount = at("/run").or_else(|| at("/"))?;
    let tags = mount.split(' ').skip(6).take_while(|field| *field != "-");
    tags.filter_map(|field| field.strip_prefix(tag)).next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    fn is_reported(host: &str, own: &str) -> bool {
        let mount = |tags: &str| format!("22 1 8:1 / / rw,relatime {tags}- ext4 /dev/root rw\n");
        check(&node(), Some(&Mounts { host: mount(host), own: mount(own) })).is_some()
    }

    #[test]
    fn mounts_arrive_from_a_peer_or_from_a_master() {
        assert!(!is_reported("shared:1 ", "shared:1 "));
        assert!(!is_reported("shared:1 ", "shared:40 master:1 "));
        assert!(is_reported("", "shared:40 "));
        assert!(is_reported("shared:1 ", "shared:40 "), "it became shared after the daemon had started");
        assert!(is_reported("", ""));
        assert_eq!(check(&node(), None), None);
    }

    #[test]
    fn run_can_be_a_mount_of_its_own() {
        let text =
            "22 1 8:1 / / rw - ext4 /dev/root rw\n23 22 0:5 / /run rw,nosuid shared:7 - tmpfs tmpfs rw\n";
        assert_eq!(peer_group(text, "shared:"), Some("7"));
        assert_eq!(peer_group("", "shared:"), None);
    }
}
