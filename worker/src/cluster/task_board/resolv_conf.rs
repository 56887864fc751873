//! Tells `doctor` where the `resolv.conf` of each running task is.

use super::TaskBoard;
use std::collections::BTreeMap;
use std::path::PathBuf;
use swarm_engine::api::ContainerDetails;
use swarm_model::{AssignedTask, TaskId};

#[derive(Clone)]
pub(crate) struct TaskResolvConf {
    pub(crate) service: String,
    pub(crate) path: PathBuf,
}

impl TaskResolvConf {
    /// `None` if the container does not run, or its service has DNS servers of its own.
    pub(crate) fn of(task: &AssignedTask, container: &ContainerDetails) -> Option<Self> {
        let file =
            || Self { service: task.service_name.to_string(), path: container.resolv_conf_path.clone() };
        (container.state.running && container.host_config.dns.is_empty()).then(file)
    }
}

impl TaskBoard {
    pub(crate) fn resolv_confs(&self) -> BTreeMap<TaskId, TaskResolvConf> {
        self.tasks.lock().iter().filter_map(|(id, known)| Some((*id, known.resolv_conf.clone()?))).collect()
    }
}
