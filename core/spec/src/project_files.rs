//! Image mounts that carry a file or directory of a project.
//!
//! They have no type of their own, because an older `swarmctl` could then deploy no stack in the cluster. The settings are volume labels,
//! because Docker's client drops fields that it does not know. Redacted specs omit them,
//! so only those who may read configs get the key.

use crate::mount::{Mount, MountType};
use crate::task::TaskTemplate;
use alloc::string::{String, ToString};
use core::fmt;
use swarm_model::{Digest, ImageRef};

const KEY_LABEL: &str = "key";
const PATH_LABEL: &str = "path";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProjectFiles {
    /// The only layer of this image is the encrypted archive.
    pub image: ImageRef,
    pub key: FilesKey,
    /// The path in the project, for messages.
    pub path: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FilesKey(pub [u8; 32]);

impl fmt::Debug for FilesKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FilesKey(…)")
    }
}

impl ProjectFiles {
    pub fn mounted_at(&self, target: &str) -> Mount {
        let mut mount = Mount {
            kind: Some(MountType::Image),
            source: self.image.to_string(),
            target: target.into(),
            read_only: true,
            ..Mount::default()
        };
        mount.volume.labels.insert(KEY_LABEL.into(), Digest(self.key.0).hex());
        mount.volume.labels.insert(PATH_LABEL.into(), self.path.clone());
        mount
    }
}

impl Mount {
    pub fn has_project_files(&self) -> bool {
        self.kind == Some(MountType::Image) && self.volume.labels.contains_key(KEY_LABEL)
    }

    /// True if the engine itself mounts an image.
    pub fn is_engine_image(&self) -> bool {
        self.kind == Some(MountType::Image) && !self.has_project_files()
    }

    /// `None` for any other mount, and for one that is malformed or redacted.
    pub fn project_files(&self) -> Option<ProjectFiles> {
        if !self.has_project_files() {
            return None;
        }
        let labels = &self.volume.labels;
        Some(ProjectFiles {
            image: self.source.parse().ok()?,
            key: FilesKey(Digest::from_hex(labels.get(KEY_LABEL)?)?.0),
            path: labels.get(PATH_LABEL)?.clone(),
        })
    }
}

impl TaskTemplate {
    /// Each with its path in the container.
    pub fn project_files(&self) -> impl Iterator<Item = (&str, ProjectFiles)> {
        self.container.mounts.iter().filter_map(|mount| Some((mount.target.as_str(), mount.project_files()?)))
    }
}

#[cfg(test)]
#[test]
fn project_files_have_a_released_type_and_need_nothing_from_the_engine() {
    let image = ImageRef::new(None, "a", Digest([1; 32]));
    let files = ProjectFiles { image, key: FilesKey([2; 32]), path: "./a".into() };
    let mut task = TaskTemplate::default();
    task.container.mounts.push(files.mounted_at("/a"));
    assert_eq!(task.to_json()["ContainerSpec"]["Mounts"][0]["Type"], "image");
    assert_eq!(task.project_files().next(), Some(("/a", files)));
    assert_eq!(task.images().count(), 1);
    assert_eq!(task.check_engine((1, 41)), Ok(()));
}
