//! Decides the owner and label that a secret or config needs on the host, so that its container can read it.
//!
//! An engine with `userns-remap` does not report its ID mapping. It only names its data directory after the remapped root. The other IDs
//! follow from `/etc/subuid` and `/etc/subgid`: the engine joins all ranges of one user in the order of their lines.

use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{SecretOrConfigKind, SecretOrConfigRef};

/// What an engine requires of the files that it mounts into containers.
#[derive(Debug)]
pub struct FileAccess {
    pub uids: IdMap,
    pub gids: IdMap,
    /// True if SELinux confines the engine's containers.
    pub needs_label: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileOwnerError {
    #[error(
        "the Docker engine uses userns-remap, but its data directory {0:?} does not end in UID.GID; run services with secrets or \
         configs on another node"
    )]
    UnknownRoot(String),
    #[error(
        "{field} {id} of {kind} {target:?} is outside the range that the Docker engine remaps (userns-remap); use a lower {field}, or \
         extend the range in /etc/sub{field} and restart the engine"
    )]
    Unmapped { field: &'static str, id: u32, kind: SecretOrConfigKind, target: String },
}

impl FileAccess {
    /// `security_options` and `data_root` are from the engine's `/info`. `read` returns the text of a file on the host.
    pub fn of_engine(
        security_options: &[String],
        data_root: &str,
        read: impl Fn(&str) -> String,
    ) -> Result<Self, FileOwnerError> {
        let has = |name: &str| security_options.iter().any(|option| option.split(',').next() == Some(name));
        let needs_label = has("name=selinux");
        if !has("name=userns") {
            return Ok(Self { uids: IdMap::Identity, gids: IdMap::Identity, needs_label });
        }
        let (uid, gid) =
            remapped_root(data_root).ok_or_else(|| FileOwnerError::UnknownRoot(data_root.into()))?;
        let passwd = read("/etc/passwd");
        let uids = IdMap::starting_at(uid, &read("/etc/subuid"), &passwd);
        let gids = IdMap::starting_at(gid, &read("/etc/subgid"), &passwd);
        Ok(Self { uids, gids, needs_label })
    }

    /// The host's user ID and group ID that the container sees as the file's `uid` and `gid`.
    pub fn owner(&self, file: &SecretOrConfigRef) -> Result<(u32, u32), FileOwnerError> {
        let on_host = |map: &IdMap, field: &'static str, id: u32| {
            let unmapped =
                || FileOwnerError::Unmapped { field, id, kind: file.kind, target: file.target.clone() };
            map.on_host(id).ok_or_else(unmapped)
        };
        Ok((on_host(&self.uids, "uid", file.uid)?, on_host(&self.gids, "gid", file.gid)?))
    }
}

/// The IDs at the end of a path such as `/var/lib/docker/231072.231072`.
fn remapped_root(data_root: &str) -> Option<(u32, u32)> {
    let (uid, gid) = data_root.rsplit('/').next()?.split_once('.')?;
    Some((uid.parse().ok()?, gid.parse().ok()?))
}

/// Relates the user or group IDs in containers to those of the host.
#[derive(Debug)]
pub enum IdMap {
    Identity,
    /// The host's IDs for the container's IDs from 0 upward.
    Ranges(Vec<IdRange>),
}

#[derive(Debug, Clone, Copy)]
pub struct IdRange {
    first: u32,
    count: u32,
}

impl IdMap {
    /// The ranges of the user whose first range starts at `root`. If the file has no such user anymore, only the root is known.
    fn starting_at(root: u32, subordinate_ids: &str, passwd: &str) -> Self {
        let lines: Vec<(&str, IdRange)> = subordinate_ids.lines().filter_map(parse_range).collect();
        let ranges_of = |user: &str| -> Vec<IdRange> {
            let names = name_and_uid(passwd, user).unwrap_or([user, user]);
            lines.iter().filter(|(owner, _)| names.contains(owner)).map(|(_, range)| *range).collect()
        };
        let mut candidates =
            lines.iter().filter(|(_, range)| range.first == root).map(|(user, _)| ranges_of(user));
        let found = candidates.find(|ranges| ranges.first().is_some_and(|range| range.first == root));
        Self::Ranges(found.unwrap_or_else(|| [IdRange { first: root, count: 1 }].into()))
    }

    pub fn in_container(&self, id: u32) -> Option<u32> {
        let Self::Ranges(ranges) = self else { return Some(id) };
        let mut first: u32 = 0;
        for range in ranges {
            if let Some(offset) = id.checked_sub(range.first).filter(|offset| *offset < range.count) {
                return first.checked_add(offset);
            }
            first = first.checked_add(range.count)?;
        }
        None
    }

    pub fn on_host(&self, id: u32) -> Option<u32> {
        let Self::Ranges(ranges) = self else { return Some(id) };
        let mut offset = id;
        for range in ranges {
            if offset < range.count {
                return range.first.checked_add(offset);
            }
            offset -= range.count;
        }
        None
    }
}

/// Parses `USER:FIRST:COUNT` (subuid(5)).
fn parse_range(line: &str) -> Option<(&str, IdRange)> {
    let (user, range) = line.trim().split_once(':').filter(|(user, _)| !user.starts_with('#'))?;
    let (first, count) = range.split_once(':')?;
    Some((user, IdRange { first: first.parse().ok()?, count: count.parse().ok()? }))
}

/// A line of ranges may name its user in either way.
fn name_and_uid<'p>(passwd: &'p str, user: &str) -> Option<[&'p str; 2]> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let (name, uid) = (fields.next()?, fields.nth(1)?);
        (name == user || uid == user).then_some([name, uid])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use swarm_model::Id;

    fn engine(option: &str, data_root: &str) -> Result<FileAccess, FileOwnerError> {
        let read = |path: &str| {
            String::from(match path {
                "/etc/subuid" => {
                    "#old:300000:9\nann:100000:65536\nann:300000:5\nremap:300000:1000\n\n112:200000:500\n"
                }
                "/etc/subgid" => "remap:400000:65536\n",
                _ => "root:x:0:0::/root:/bin/sh\nremap:x:112:116::/nonexistent:/bin/false\n",
            })
        };
        FileAccess::of_engine(&["name=seccomp,profile=builtin".into(), option.into()], data_root, read)
    }

    fn secret(uid: u32, gid: u32) -> SecretOrConfigRef {
        let (kind, file, target) =
            (SecretOrConfigKind::Secret, Id::from_random([1; 16]), "/run/secrets/pw".into());
        SecretOrConfigRef { kind, file, version: 1, target, uid, gid, mode: 0o400, is_template: false }
    }

    #[test]
    fn engine_without_remapping_keeps_the_owner_and_may_need_a_label() {
        for (option, needs_label) in [("name=apparmor", false), ("name=selinux", true)] {
            let access = engine(option, "/data/20.10").unwrap();
            assert_eq!(
                (access.owner(&secret(70_000, 50)), access.needs_label),
                (Ok((70_000, 50)), needs_label)
            );
        }
    }

    #[test]
    fn remapped_owner_follows_all_ranges_of_the_engines_user() {
        let access = engine("name=userns", "/var/lib/docker/300000.400000").unwrap();
        for (uid, on_host) in [(0, 300_000), (999, 300_999), (1000, 200_000), (1499, 200_499)] {
            assert_eq!(access.owner(&secret(uid, 50)), Ok((on_host, 400_050)));
        }
        let error = |uid, gid| access.owner(&secret(uid, gid)).unwrap_err().to_string();
        assert!(error(1500, 0).starts_with("uid 1500 of secret \"/run/secrets/pw\" is outside"));
        assert!(error(0, 65_536).contains("/etc/subgid"));
    }

    #[test]
    fn owner_is_not_guessed_if_the_mapping_is_unknown() {
        let access = engine("name=userns", "/var/lib/docker/500000.500000").unwrap();
        assert_eq!(access.owner(&secret(0, 0)), Ok((500_000, 500_000)));
        assert!(access.owner(&secret(1, 0)).is_err());
        assert!(matches!(engine("name=userns", "/var/lib/docker"), Err(FileOwnerError::UnknownRoot(_))));
    }

    #[test]
    fn host_ids_map_back_across_ranges() {
        let map = IdMap::starting_at(500, "u:500:10\nu:100:10", "");
        assert_eq!(
            [500, 509, 100, 110, 0].map(|id| map.in_container(id)),
            [Some(0), Some(9), Some(10), None, None]
        );
    }
}
