//! A node reports a task's anonymous volumes, bind mounts and missing data with these types. `swarm_spec::DataMount` defines which mounts hold data.

use crate::reported_text::one_line;
use crate::{ANONYMOUS_VOLUMES_LEVEL, BIND_COPIES_LEVEL, RESCHEDULE_LEVEL};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The anonymous volumes that are recorded with one task, and likewise its bind mounts.
const MAX_MOUNTS: usize = 8;

/// A part of the task's status. Since `DATA_LEVEL`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataStatus {
    /// Those of the last container that have files. Only the node knows the volumes that an image declares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub anonymous_volumes: Vec<AnonymousVolume>,
    /// Set while the task has no container because its data is not there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<MissingData>,
    /// Since `ANONYMOUS_VOLUMES_LEVEL`, like the fields below.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<VolumeNotice>,
    /// Where the last container has anonymous volumes, including empty ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub anonymous_paths: Vec<String>,
    /// The last container has exited, and nothing was written to `anonymous_volumes`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_only_image_files: bool,
    /// Since `RESCHEDULE_LEVEL`, like the field below.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub local_binds: Vec<LocalBind>,
    /// Where `anonymous_volumes` had only the image's files at the last look. The container may have written since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchanged_paths: Vec<String>,
}

/// A bind mount of the last container that has data on the host's own disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalBind {
    /// The path in the container.
    pub target: String,
    /// Equal for a directory with the same files. `None` if no copy could stand in for them, for example while they keep changing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnonymousVolume {
    /// The random name that the engine has given it.
    pub name: String,
    /// The path in the container.
    pub target: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MissingData {
    /// A local volume, by [`crate::volume_name`]. It is gone, or an empty one has taken its place.
    Volume(String),
    /// The source of a bind mount.
    Path(String),
}

/// Tells operators that an anonymous volume or a bind mount does not hold what they may expect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeNotice {
    pub kind: VolumeNoticeKind,
    /// The path in the container.
    pub target: String,
    pub volume: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeNoticeKind {
    /// A `VOLUME` of the image covers a part of the named `volume`.
    HidesVolume,
    /// `volume` has the files of an earlier image.
    HidesImage,
    /// `volume` has data that the task did not get.
    LeftBehind,
    /// `volume` was the slot's, but something else has deleted it.
    Deleted,
    /// `volume` is the source of a bind mount. The node lacks it, so the container has the copy that a deploy has made.
    UsesCopy,
}

impl VolumeNoticeKind {
    fn level(self) -> u32 {
        match self {
            Self::HidesVolume | Self::HidesImage | Self::LeftBehind | Self::Deleted => {
                ANONYMOUS_VOLUMES_LEVEL
            }
            Self::UsesCopy => BIND_COPIES_LEVEL,
        }
    }
}

impl VolumeNotice {
    /// `host` has the volume.
    pub fn describe(&self, service: &str, host: &str) -> String {
        let Self { kind, target, volume } = self;
        match kind {
            VolumeNoticeKind::HidesVolume => format!(
                "the image of service \"{service}\" declares VOLUME {target}, so the files there are in an anonymous volume, not in \
                 volume \"{volume}\"; copy them into a named volume, and mount that at {target}"
            ),
            VolumeNoticeKind::HidesImage => format!(
                "service \"{service}\" keeps its changed anonymous volume at {target} on {host}, which hides the new image's files; \
                 `swarmctl stack deploy --renew-anon-volumes={service}` discards the service's anonymous volumes"
            ),
            VolumeNoticeKind::LeftBehind => format!(
                "service \"{service}\" could not take over the files at {target}; what earlier containers wrote stays on {host}, \
                 in the anonymous volume {volume}"
            ),
            VolumeNoticeKind::Deleted => format!(
                "service \"{service}\" has started without its earlier files at {target}, because the anonymous volume {volume} \
                 was deleted on {host}"
            ),
            VolumeNoticeKind::UsesCopy => format!(
                "service \"{service}\" has a read-only copy from a deploy at {target}, because {volume} was missing on {host}; \
                 to use that path again, put the files there and run `swarmctl service update --force {service}`"
            ),
        }
    }

    fn bounded(&self) -> Self {
        Self { kind: self.kind, target: one_line(&self.target), volume: one_line(&self.volume) }
    }
}

impl DataStatus {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn is_missing_volume(&self, name: &str) -> bool {
        matches!(&self.missing, Some(MissingData::Volume(missing)) if missing == name)
    }

    /// The anonymous volumes that may have more than the image's files.
    pub fn written_volumes(&self) -> &[AnonymousVolume] {
        if self.has_only_image_files { &[] } else { &self.anonymous_volumes }
    }

    /// An anonymous volume with files that covers a part of this named volume.
    pub fn volume_hiding(&self, named: &str) -> Option<&AnonymousVolume> {
        self.notices
            .iter()
            .filter(|notice| notice.kind == VolumeNoticeKind::HidesVolume && notice.volume == named)
            .find_map(|notice| self.anonymous_volumes.iter().find(|own| own.target == notice.target))
    }

    /// True if it uses a field of `ANONYMOUS_VOLUMES_LEVEL`.
    pub fn has_handover_fields(&self) -> bool {
        !self.notices.is_empty() || !self.anonymous_paths.is_empty() || self.has_only_image_files
    }

    /// The bind mounts for which the container has copies. Since `BIND_COPIES_LEVEL`.
    pub fn used_copies(&self) -> impl Iterator<Item = &VolumeNotice> {
        self.notices.iter().filter(|notice| notice.kind == VolumeNoticeKind::UsesCopy)
    }

    /// True if it uses a field of `RESCHEDULE_LEVEL`.
    pub fn has_reschedule_fields(&self) -> bool {
        !self.local_binds.is_empty() || !self.unchanged_paths.is_empty()
    }

    /// Within the limits of a record of this feature level: few volumes, and texts of one short line.
    pub fn bounded(&self, level: u32) -> Self {
        let has_handover = level >= ANONYMOUS_VOLUMES_LEVEL;
        let limit = if has_handover { MAX_MOUNTS } else { 0 };
        let reschedule_limit = if level >= RESCHEDULE_LEVEL { MAX_MOUNTS } else { 0 };
        // Copies of some mounts would not prove that another node has all of the files.
        let has_all_binds = self.local_binds.len() <= MAX_MOUNTS;
        let binds = self.local_binds.iter().take(reschedule_limit);
        let volumes = self.anonymous_volumes.iter().take(MAX_MOUNTS);
        let notices = self.notices.iter().filter(|notice| notice.kind.level() <= level);
        Self {
            anonymous_volumes: volumes
                .map(|volume| AnonymousVolume {
                    name: one_line(&volume.name),
                    target: one_line(&volume.target),
                })
                .collect(),
            notices: notices.take(MAX_MOUNTS).map(VolumeNotice::bounded).collect(),
            anonymous_paths: self.anonymous_paths.iter().take(limit).map(|path| one_line(path)).collect(),
            has_only_image_files: self.has_only_image_files && has_handover,
            local_binds: binds
                .map(|bind| LocalBind {
                    target: one_line(&bind.target),
                    fingerprint: bind.fingerprint.filter(|_| has_all_binds),
                })
                .collect(),
            unchanged_paths: self
                .unchanged_paths
                .iter()
                .take(reschedule_limit)
                .map(|path| one_line(path))
                .collect(),
            missing: self.missing.as_ref().map(|missing| match missing {
                MissingData::Volume(name) => MissingData::Volume(one_line(name)),
                MissingData::Path(path) => MissingData::Path(one_line(path)),
            }),
        }
    }
}

impl fmt::Display for MissingData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => {
                write!(f, "volume \"{name}\" had data on this node, but is missing or empty")
            }
            Self::Path(path) => write!(f, "bind source \"{path}\" existed on this node, but is missing"),
        }
    }
}

#[cfg(test)]
#[test]
fn notice_that_older_managers_cannot_read_is_not_recorded() {
    let notice = |kind| VolumeNotice { kind, target: "/a".into(), volume: "/srv/a".into() };
    let notices = [VolumeNoticeKind::Deleted, VolumeNoticeKind::UsesCopy].map(notice).into();
    let status = DataStatus { notices, ..DataStatus::default() };
    assert_eq!([11, 12, 13].map(|level| status.bounded(level).notices.len()), [0, 1, 2]);
}
