//! Decides who owns the directories of a project volume.
//!
//! They begin as Compose would find or create them, so whatever can write there can write here. In addition, a container that could
//! not write gets access: on one host its operator would run `chown`, but the nodes of a cluster may come and go.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_spec::path::components;

const FOR_ALL: u32 = 0o777;

/// The IDs are those that containers see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    pub uid: u32,
    pub gid: u32,
    /// Only the permission bits.
    pub mode: u32,
}

/// A directory without files that the client had when the volume was first deployed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialDirectory {
    /// In the volume. Empty for its root.
    pub path: String,
    #[serde(flatten)]
    pub ownership: Ownership,
    /// True if it belonged to the user who deployed, or to the owner of the project, so that nobody has chosen its owner.
    pub is_clients: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerUser {
    pub uid: u32,
    pub gid: u32,
}

impl InitialDirectory {
    pub fn to_label(directories: &[Self]) -> String {
        serde_json::to_string(directories).unwrap_or_default()
    }

    /// A deployer can write the label, so no path leads out of the volume, and no mode has special bits.
    pub(super) fn from_label(label: &str) -> Vec<Self> {
        let mut directories: Vec<Self> = serde_json::from_str(label).unwrap_or_default();
        for directory in &mut directories {
            directory.path = components(&directory.path).join("/");
            directory.ownership.mode &= FOR_ALL;
        }
        directories
    }
}

impl Ownership {
    /// Of a new volume, and of a directory that an engine creates for a bind mount.
    pub const OF_ENGINE: Self = Self { uid: 0, gid: 0, mode: 0o755 };

    /// The change that lets `user` write. `None` if it can, or if a program or an operator has restricted the directory.
    pub fn opened_for(self, user: ContainerUser, initial: Option<&InitialDirectory>) -> Option<Self> {
        if self.lets_write(user) {
            return None;
        }
        let is_untouched = self == Self::OF_ENGINE
            || initial.is_some_and(|initial| initial.is_clients && initial.ownership == self);
        if is_untouched {
            // Another container may be writing as the previous owner. A database must own its directory, to change the mode.
            let mode = if self.uid == 0 { self.mode } else { FOR_ALL };
            return Some(Self { uid: user.uid, gid: user.gid, mode });
        }
        (self.mode == Self::OF_ENGINE.mode).then_some(Self { mode: FOR_ALL, ..self })
    }

    fn lets_write(self, user: ContainerUser) -> bool {
        let write_bit = match (user.uid == self.uid, user.gid == self.gid) {
            (true, _) => 0o200,
            (false, true) => 0o020,
            (false, false) => 0o002,
        };
        user.uid == 0 || self.mode & write_bit != 0
    }
}

impl ContainerUser {
    /// `user`: the engine's `USER[:GROUP]`. `passwd`: the container's `/etc/passwd`. The name of a group stands for the user's own.
    /// `None` for a name that is not in the file.
    pub fn resolve(user: &str, passwd: &str) -> Option<Self> {
        let (name, group) = user.split_once(':').unwrap_or((user, ""));
        let name = if name.is_empty() { "0" } else { name };
        let listed = passwd.lines().find_map(|line| Self::listed_as(name, line));
        let uid = name.parse().ok().or(listed.map(|listed| listed.uid))?;
        let gid = group.parse().ok().or(listed.map(|listed| listed.gid)).unwrap_or(0);
        Some(Self { uid, gid })
    }

    /// False if [`Self::resolve`] can do without the file.
    pub fn needs_passwd(user: &str) -> bool {
        let has_ids = user.split_once(':').is_some_and(|(uid, gid)| [uid, gid].into_iter().all(is_id));
        !has_ids && Self::resolve(user, "").is_none_or(|user| user.uid != 0)
    }

    fn listed_as(user: &str, line: &str) -> Option<Self> {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let uid = fields.nth(1).filter(|uid| name == user || *uid == user)?;
        Some(Self { uid: uid.parse().ok()?, gid: fields.next()?.parse().ok()? })
    }
}

fn is_id(text: &str) -> bool {
    text.parse::<u32>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned(uid: u32, mode: u32) -> Ownership {
        Ownership { uid, gid: uid, mode }
    }

    #[test]
    fn user_gets_access_and_nobody_loses_it() {
        let of_client =
            InitialDirectory { path: String::new(), ownership: owned(501, 0o775), is_clients: true };
        for (found, uid, expected) in [
            (Ownership::OF_ENGINE, 0, None),
            (Ownership::OF_ENGINE, 70, Some(owned(70, 0o755))),
            (owned(501, 0o775), 501, None),
            (owned(501, 0o775), 70, Some(owned(70, 0o777))),
            (owned(33, 0o755), 70, Some(owned(33, 0o777))),
            (owned(33, 0o700), 70, None),
            (owned(0, 0o700), 70, None),
        ] {
            let opened = found.opened_for(ContainerUser { uid, gid: uid }, Some(&of_client));
            assert_eq!(opened, expected, "{found:?} {uid}");
        }
    }

    #[test]
    fn user_is_resolved_as_by_the_engine() {
        let passwd = "root:x:0:0::/root:/bin/sh\nnode:x:1000:1001::/home/node:/bin/sh\n";
        for (user, expected, needs_passwd) in [
            ("", Some((0, 0)), false),
            ("7:8", Some((7, 8)), false),
            ("7", Some((7, 0)), true),
            ("1000", Some((1000, 1001)), true),
            ("node:8", Some((1000, 8)), true),
            ("node:node", Some((1000, 1001)), true),
            ("nobody", None, true),
        ] {
            let resolved = ContainerUser::resolve(user, passwd).map(|user| (user.uid, user.gid));
            assert_eq!((resolved, ContainerUser::needs_passwd(user)), (expected, needs_passwd), "{user}");
        }
    }
}
