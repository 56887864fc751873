//! The reasons why the data of a volume cannot be moved or replaced now.

use alloc::string::String;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum VolumeConflict {
    #[error("volume {name:?} is being moved to {host}; wait, or run `swarmctl volume move --cancel {name}`")]
    Moving { name: String, host: String },
    #[error(
        "{host} has its own current copy of volume {name:?}; choose another node, or remove that copy with \
         `swarmctl volume rm --node {host} {name}`"
    )]
    TargetHasOwn { name: String, host: String },
    #[error("volume {name:?} has no data on {host} yet")]
    NoData { name: String, host: String },
    #[error(
        "the name of volume {0:?} has a placeholder that only its node can fill in; use `swarmctl volume export` and `import`"
    )]
    Placeholder(String),
    #[error("the global service {service:?} mounts volume {name:?}, so each node has its own")]
    Global { name: String, service: String },
    #[error("job {service:?} is using volume {name:?}; wait until it has finished")]
    RunningJob { name: String, service: String },
    #[error(
        "the current copy of volume {name:?} is on {host}; import it there, or remove that node first if it is lost"
    )]
    Elsewhere { name: String, host: String },
    #[error("the services that mount the volume have changed; try again")]
    MountsChanged,
    #[error("the move has ended, or has begun another attempt")]
    StepOutdated,
    #[error(
        "{host} has the last copy of an earlier volume {name:?}; save it with `swarmctl volume export --outdated --node {host} {name} \
         FILE`, or delete it with `swarmctl volume rm --force --node {host} {name}`"
    )]
    TargetHasLast { name: String, host: String },
    #[error("volume {0:?} is being restored; wait, or run `swarmctl volume restore --cancel {0}`")]
    Restoring(String),
    #[error("the restore has ended, or has begun another attempt")]
    RestoreEnded,
    #[error("volume {0:?} exists already; choose another name, or delete it with `swarmctl volume rm {0}`")]
    Exists(String),
    #[error(
        "{0} is ready, so its data is newer than any backup; use `swarmctl volume move`, or wait until the node is down"
    )]
    NotLost(String),
}
