//! Keeps a deployer's task from mounting an engine volume that its stack did not create.
//!
//! An engine mounts an existing volume by name, and ignores the labels and options of the mount. That volume can hold another
//! application's data, or be a bind mount of any host path.

use super::{Host, RequestError, expanded_mounts};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{AssignedTask, STACK_LABEL};
use swarm_spec::MountType;

/// A volume that must be new or belong to the stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StackVolume {
    pub name: String,
    stack: String,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "volume {name:?} on this node is not a plain volume of stack {stack:?}; use another name, or ask an admin for an identity with `--allow-volume`"
)]
pub struct ForeignVolume {
    name: String,
    stack: String,
}

impl StackVolume {
    /// The task's `checked_volumes`, with their placeholders expanded.
    pub fn of_task(task: &AssignedTask, host: &Host) -> Result<Vec<Self>, RequestError> {
        if task.checked_volumes.is_empty() {
            return Ok(Vec::new());
        }
        let checked = expanded_mounts(task, host)?.into_iter().filter(|(given, _)| {
            given.kind == Some(MountType::Volume) && task.checked_volumes.contains(&given.source)
        });
        Ok(checked
            .map(|(_, mut mount)| Self {
                name: mount.source,
                stack: mount.volume.labels.remove(STACK_LABEL).unwrap_or_default(),
            })
            .collect())
    }

    /// Takes the properties of the engine's volume of this name.
    pub fn check(
        self,
        stack_label: Option<&String>,
        driver: &str,
        has_options: bool,
    ) -> Result<(), ForeignVolume> {
        let Self { name, stack } = self;
        if stack_label == Some(&stack) && driver == "local" && !has_options {
            Ok(())
        } else {
            Err(ForeignVolume { name, stack })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_volume_of_the_stack_is_accepted() {
        let accepts = |label: Option<&str>, driver, has_options| {
            let volume = StackVolume { name: "shop_a_b".into(), stack: "shop".into() };
            volume.check(label.map(String::from).as_ref(), driver, has_options).is_ok()
        };
        assert!(accepts(Some("shop"), "local", false));
        assert!(!accepts(None, "local", false) && !accepts(Some("shop_a"), "local", false));
        assert!(!accepts(Some("shop"), "local", true) && !accepts(Some("shop"), "sshfs", false));
    }
}
