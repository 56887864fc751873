//! Finds the top-level `volumes` that give the volume of a project's directory its backups, such as `dir.data` for `./data`. Only a
//! deploy can tell whether the directory becomes that volume.

use crate::backups::BackupSetting;
use crate::fields::Findings;
use crate::objects::{Volume, with_namespace};
use std::collections::BTreeMap;
use swarm_services::project_volume_path;
use swarm_spec::ServiceSpec;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredVolume {
    pub(crate) name: String,
    /// As in `./data`.
    pub(crate) path: String,
    pub(crate) backup: BackupSetting,
}

/// Leaves out those that a service mounts by their key.
pub fn find<'s>(
    stack: &str,
    volumes: &BTreeMap<String, Volume>,
    specs: impl Iterator<Item = &'s ServiceSpec> + Clone,
    findings: &Findings,
) -> Vec<DeclaredVolume> {
    let mut found = Vec::new();
    for (key, volume) in volumes {
        let name = format!("{stack}_{key}");
        let Some(path) = project_volume_path(stack, &name) else { continue };
        if is_mounted(specs.clone(), &volume.name) {
            continue;
        }
        let driver = &volume.options.driver;
        let is_plain = driver.name.is_empty() && driver.options.is_empty();
        if volume.name != name || !is_plain || volume.options.labels != with_namespace([].into(), stack) {
            let text = format!(
                "volume \"{key}\" stands for a directory of the project, and takes only `x-backup`; for other settings, mount a \
                 named volume instead of the directory"
            );
            findings.error(volume.at, text);
        }
        found.push(DeclaredVolume { name, path, backup: volume.backup.clone() });
    }
    found
}

pub fn is_mounted<'s>(specs: impl Iterator<Item = &'s ServiceSpec>, volume: &str) -> bool {
    specs.flat_map(|spec| &spec.task.container.mounts).any(|mount| mount.source == volume)
}
