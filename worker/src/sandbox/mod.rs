//! Creates, changes, restores and removes the sandboxes of this host.
//!
//! The kernel is changed by `swarm_kernel::reconcile` alone: code here changes the list of sandboxes and waits for
//! `WorkerContext::program`.

mod adopt;
mod attach;
mod command;
mod connect;
mod container;
mod create;
mod end;
mod files;
mod ipv6;
mod labels;
mod links;
mod podman;
mod publish;
mod request;
mod restore;
mod router;
mod run;
mod show;
pub mod virtual_machine;
mod watch;

pub(crate) use adopt::adopt;
pub(crate) use attach::attach;
pub(crate) use command::restore as restore_commands;
pub(crate) use connect::{connect, disconnect};
pub(crate) use container::{
    ContainerNames, EndpointRef, confirm_endpoint, engine_ids, find_container, hand_out,
    has_unnamed_containers, is_task_endpoint, make_interface, name_container, publish_container,
    refused_if_new, release_endpoint, release_interface, replace_endpoint, reserve_endpoint,
    reserved_for_task, shares_name, task_address, task_endpoint,
};
pub(crate) use end::{detach, end_all, remove, remove_without_waiting};
pub(crate) use files::RESOLV_CONF;
pub(crate) use ipv6::watch_ipv6;
pub(crate) use labels::{label_container, supports_labels};
pub(crate) use publish::publications;
pub(crate) use request::WantedEndpoint;
pub(crate) use restore::{lost_to_next_session, restore_lost_endpoints};
pub(crate) use router::{keep_router, router};
pub(crate) use run::{prepare, started};
pub(crate) use show::{view, view_all};
pub(crate) use watch::watch_paths;
