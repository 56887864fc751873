//! Fuzz targets: functions that read bytes from outside, such as tokens, packets and files. Each accepts any
//! bytes and panics if the result violates an invariant. `make fuzz` searches for such bytes, and
//! `tests/corpus.rs` runs each target with its corpus.
#![allow(clippy::restriction, reason = "test code may panic")]

mod admission;
mod host_report;
mod http_route;
mod image;
mod path_frame;
mod replicated;
mod schedule;
mod stack_file;

pub use admission::{csr, token};
pub use host_report::host_report;
pub use http_route::{htpasswd, http_request, http_wire, route_label};
pub use image::{image_archive, image_blob, image_config};
pub use path_frame::path_frame;
pub use replicated::{entries, snapshot};
pub use schedule::schedule;
pub use stack_file::stack_file;
pub use swarm_kernel::fuzz::netlink_reply;
pub use swarm_raft::fuzz::log_record;
pub use swarm_worker::fuzz::{
    assignment_chain, assignment_file, dns_query, gossip_frame, machine_frame, sandbox_file, slots,
};

/// Reads a record of a manager's log and applies the entries in it.
pub fn log(bytes: &[u8]) {
    log_record(bytes);
    entries(bytes);
}

/// Reads the bytes as each of the worker's state files.
pub fn state_file(bytes: &[u8]) {
    slots(bytes);
    sandbox_file(bytes);
    assignment_file(bytes);
}

/// Reads the bytes as a tar archive for `volume import`.
pub fn volume_archive(bytes: &[u8]) {
    let _ = swarm_archive::check_format(bytes);
}

/// A target with its name.
pub type Target = (&'static str, fn(&[u8]));

/// All targets. Their corpora and their programs in `run/` have the same names.
pub const TARGETS: [Target; 22] = [
    ("token", token),
    ("csr", csr),
    ("dns_query", dns_query),
    ("assignment_chain", assignment_chain),
    ("log_record", log),
    ("snapshot", snapshot),
    ("state_file", state_file),
    ("netlink_reply", netlink_reply),
    ("gossip_frame", gossip_frame),
    ("machine_frame", machine_frame),
    ("path_frame", path_frame),
    ("host_report", host_report),
    ("schedule", schedule),
    ("stack_file", stack_file),
    ("volume_archive", volume_archive),
    ("http_request", http_request),
    ("http_wire", http_wire),
    ("route_label", route_label),
    ("htpasswd", htpasswd),
    ("image_archive", image_archive),
    ("image_config", image_config),
    ("image_blob", image_blob),
];
