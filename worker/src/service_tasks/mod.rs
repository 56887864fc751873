//! Runs this node's tasks of services as containers of the host's Docker engine. Works without managers: the tasks are part of the
//! assignment, which is on disk.
//!
//! `swarm_services` decides what happens next with a task, and describes its container. `supervisor` keeps a `runner` for each task while an
//! engine runs. The network plugin gives a task's container the endpoints that the managers have made for the task (`sandbox::container`).

mod consent;
mod containers;
mod data;
mod first_check;
mod host_paths;
mod host_ports;
mod inspection;
mod log;
mod log_defaults;
mod networks;
mod prober;
mod project_files;
mod registry;
mod runner;
mod secrets_and_configs;
mod start;
mod supervisor;
mod teardown;
mod usage;
mod volumes;

pub(crate) use consent::takes_tasks;
pub(crate) use containers::{kill_if_replaced, task_of_process};
pub(crate) use data::{is_volume_lost, kept_volumes, note_replaced_volume};
pub(crate) use host_paths::{find_copies, find_paths};
pub(crate) use inspection::container_health;
pub(crate) use log::read_log;
pub(crate) use networks::TaskNetworks;
pub(crate) use project_files::remove_project_files_except;
pub(crate) use registry::resolve_image;
pub(crate) use secrets_and_configs::{file_access, keep_removing_files};
pub(crate) use teardown::{remove_all, run_while_member};
pub use usage::TaskFigures;
pub(crate) use usage::{measure_usage, task_figures};
pub(crate) use volumes::find_volumes;
