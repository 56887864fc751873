//! Serves the calls that arrive on TCP 2377 and on the local socket. May import all modules except `leader`, `recovery`
//! and `lifecycle`.

mod access_control;
pub mod acknowledgements;
mod address_hold;
mod anonymous_volumes;
pub mod api;
pub mod attachments;
pub mod backup_status;
pub mod blobs;
pub mod ca;
mod context;
pub mod dispatcher;
pub mod failure;
pub mod health;
pub mod image_copies;
mod image_records;
mod keyed_limit;
pub mod membership;
pub mod node_requests;
pub mod raft_access;
mod restore_notes;
mod service_notes;
pub mod sites;
pub mod streams;
pub mod survey;
mod unhealthy_jobs;
mod unhealthy_releases;
mod unhealthy_services;
pub mod webhook;

pub use access_control::{AccessControl, Admitted, Records, calling_node};
pub use context::{ManagerContext, request_id};
