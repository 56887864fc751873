//! The copies of project files that a service mounts from its node. A node that lacks such a path mounts the copy, as after a restore.
//!
//! They are in a label of the service. Older nodes ignore it, and a new copy replaces no container.

use crate::mount::{Mount, MountType};
use crate::path::clean;
use crate::project_files::{FilesKey, ProjectFiles};
use crate::service::ServiceSpec;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{Digest, Labels};

/// Its value has the keys of the files, so redacted specs omit it.
pub const COPIES_LABEL: &str = "swarmd.copies";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindCopy {
    /// The path on the node.
    pub source: String,
    /// The path in the container.
    pub target: String,
    pub files: ProjectFiles,
}

/// One item of the label's JSON list.
#[derive(Serialize, Deserialize)]
struct CopyDocument {
    source: String,
    target: String,
    image: String,
    key: String,
    path: String,
}

impl BindCopy {
    /// Leaves out the copies whose mount has been changed or removed since.
    pub fn read_all(labels: &Labels, mounts: &[Mount]) -> Vec<Self> {
        let documents: Option<Vec<CopyDocument>> =
            labels.get(COPIES_LABEL).and_then(|label| serde_json::from_str(label).ok());
        let copies = documents.into_iter().flatten().filter_map(Self::from_document);
        copies.filter(|copy| mounts.iter().any(|mount| copy.is_of(mount))).collect()
    }

    pub fn is_of(&self, mount: &Mount) -> bool {
        mount.kind == Some(MountType::Bind)
            && mount.target == self.target
            && clean(&mount.source) == clean(&self.source)
    }

    fn from_document(CopyDocument { source, target, image, key, path }: CopyDocument) -> Option<Self> {
        let key = FilesKey(Digest::from_hex(&key)?.0);
        Some(Self { source, target, files: ProjectFiles { image: image.parse().ok()?, key, path } })
    }

    fn into_document(self) -> CopyDocument {
        let Self { source, target, files: ProjectFiles { image, key, path } } = self;
        CopyDocument { source, target, image: image.to_string(), key: Digest(key.0).hex(), path }
    }
}

impl ServiceSpec {
    pub fn bind_copies(&self) -> Vec<BindCopy> {
        BindCopy::read_all(&self.labels, &self.task.container.mounts)
    }

    /// Keeps only the copies of mounts that the service has.
    pub fn set_bind_copies(&mut self, mut copies: Vec<BindCopy>) {
        copies.retain(|copy| self.task.container.mounts.iter().any(|mount| copy.is_of(mount)));
        copies.sort_by(|a, b| a.target.cmp(&b.target));
        let documents = Vec::from_iter(copies.into_iter().map(BindCopy::into_document));
        match serde_json::to_string(&documents).ok().filter(|_| !documents.is_empty()) {
            Some(label) => self.labels.insert(COPIES_LABEL.into(), label),
            None => self.labels.remove(COPIES_LABEL),
        };
    }
}

#[cfg(test)]
#[test]
fn copy_counts_only_while_the_service_has_its_mount() {
    let image = swarm_model::ImageRef::new(None, "a", Digest([1; 32]));
    let files = ProjectFiles { image, key: FilesKey([2; 32]), path: "./a".into() };
    let copy = BindCopy { source: "/srv/a".into(), target: "/a".into(), files };
    let mount = r#"{"Type": "bind", "Source": "/srv/./a", "Target": "/a"}"#;
    let document = alloc::format!(r#"{{"TaskTemplate": {{"ContainerSpec": {{"Mounts": [{mount}]}}}}}}"#);
    let mut spec = ServiceSpec::parse(&document).unwrap();
    spec.set_bind_copies([copy.clone()].into());
    assert_eq!(spec.bind_copies(), core::slice::from_ref(&copy));
    spec.task.container.mounts[0].source = "/opt/a".into();
    assert_eq!(spec.bind_copies(), []);
    spec.set_bind_copies([copy].into());
    assert!(spec.labels.is_empty());
}
