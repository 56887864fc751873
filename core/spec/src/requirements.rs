//! Finds the settings of a task that an older engine or an older swarmd would ignore.

use crate::mount::Mount;
use crate::older_clients::ApiVersion;
use crate::privileges::SeccompMode;
use crate::task::TaskTemplate;
use alloc::vec::Vec;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{setting} requires Docker {release} or later; upgrade Docker on this node, or add a placement constraint"
)]
pub struct EngineTooOld {
    setting: &'static str,
    release: u32,
}

impl TaskTemplate {
    /// Fails if an engine with this API version would create a different container than the template describes. Engines ignore the
    /// fields that they do not know: Docker 20.10 mounts a whole volume instead of its subpath.
    pub fn check_engine(&self, engine: ApiVersion) -> Result<(), EngineTooOld> {
        let has_subpath = self.has_mount(|mount| !mount.volume.subpath.is_empty());
        let is_recursive = self.has_mount(|mount| mount.bind.read_only_force_recursive);
        // Each row ends with the first API version that has the setting, and the Docker release of that version.
        let settings = [
            (self.has_image_mount(), "an image mount", (1, 48), 28),
            (self.has_interface_sysctls(), "an interface sysctl", (1, 46), 27),
            (has_subpath, "a volume subpath", (1, 45), 26),
            (is_recursive, "a recursively read-only bind mount", (1, 44), 25),
        ];
        match settings.into_iter().find(|&(is_used, _, since, _)| is_used && engine < since) {
            Some((_, setting, _, release)) => Err(EngineTooOld { setting, release }),
            None => Ok(()),
        }
    }

    /// The settings that nodes below [`swarm_model::CONTAINER_OPTIONS_LEVEL`] do not apply.
    pub fn settings_unknown_to_older_nodes(&self) -> Vec<&'static str> {
        let (resources, seccomp) = (&self.resources, &self.container.privileges.seccomp);
        let has_swappiness = resources.memory_swappiness.is_some_and(|percent| percent >= 0);
        let settings = [
            (resources.swap_bytes.is_some() || has_swappiness, "swap options"),
            (self.has_interface_sysctls(), "interface sysctls"),
            (seccomp.mode == SeccompMode::Custom, "custom seccomp profiles"),
            // These nodes pass the mount on to the engine, but do not pull its image.
            (self.has_image_mount(), "image mounts"),
        ];
        settings.into_iter().filter_map(|(is_used, setting)| is_used.then_some(setting)).collect()
    }

    fn has_mount(&self, matches: impl Fn(&Mount) -> bool) -> bool {
        self.container.mounts.iter().any(matches)
    }

    fn has_image_mount(&self) -> bool {
        self.has_mount(Mount::is_engine_image)
    }

    fn has_interface_sysctls(&self) -> bool {
        self.networks.iter().any(|attachment| attachment.interface_sysctls().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Field, INTERFACE_SYSCTLS};
    use alloc::string::ToString;
    use serde_json::{Value as Json, json};

    #[test]
    fn engine_that_would_ignore_a_setting_is_rejected() {
        let mount = |mount: Json| json!({ "ContainerSpec": { "Mounts": [mount] } });
        let on = |network: &str| json!({ "Networks": [{ "Target": network, "DriverOpts": { INTERFACE_SYSCTLS: "a" } }] });
        for (template, minor, words) in [
            (mount(json!({ "Type": "image" })), 48, "an image mount requires Docker 28"),
            (on("front"), 46, "an interface sysctl requires Docker 27"),
            (mount(json!({ "VolumeOptions": { "Subpath": "a" } })), 45, "subpath requires Docker 26"),
            (mount(json!({ "BindOptions": { "ReadOnlyForceRecursive": true } })), 44, "requires Docker 25"),
        ] {
            let template = TaskTemplate::read(&template).unwrap();
            assert_eq!(template.check_engine((1, minor)), Ok(()));
            let error = template.check_engine((1, minor - 1)).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
        assert_eq!(TaskTemplate::read(&on("bridge")).unwrap().check_engine((1, 41)), Ok(()));
    }
}
