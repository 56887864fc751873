//! Network namespaces: creates, names and enters them, and starts commands inside.
//!
//! This is the only crate with unsafe code, so the system calls that need it are here.
//!
//! Entry points:
//!
//! - `host_probe.rs`: probes whether another host is alive
//! - `spawn.rs`: starts a command in a namespace
//! - `socket_mounts.rs`: mounts a socket in a running container
#![deny(unsafe_op_in_unsafe_fn)]

mod arriving_frame;
mod bpf_program;
mod detached_mount;
mod error;
mod exec;
mod fd_info;
mod heap;
mod host_mounts;
mod host_probe;
mod loopback;
mod mount_changes;
mod mount_table;
mod mounts;
mod namespace;
mod packet;
mod passed_descriptor;
mod process;
mod processes_inside;
mod socket_mounts;
mod spawn;
mod steps;
mod tap;
mod tcp_info;
mod thread;

pub use arriving_frame::let_frame_arrive;
pub use error::NsError;
pub use exec::{ExecSpec, exec_in};
pub use heap::{heap_bytes_in_use, limit_heap_arenas, trim_heap};
pub use host_mounts::{make_names_in_mounts_of, viewpoint, with_host_mounts};
pub use host_probe::{HostResponse, connect_to_host, probe_host};
pub use loopback::set_loopback_up;
pub use mount_changes::MountChanges;
pub use mount_table::{file_system_type, mount_points};
pub use mounts::remove;
pub use namespace::{NetNs, NsId};
pub use packet::{Instruction, network_packet_socket, packet_socket};
pub use passed_descriptor::passed_descriptor;
pub use process::{Process, ProcessId, has_process_exited};
pub use processes_inside::processes_inside_any;
pub use socket_mounts::{Remount, remount_sockets};
pub use spawn::{BindMount, PreparedSpawn, SpawnError, SpawnSpec, Spawned, spawn_in};
pub use tap::{make_tap, open_tap};
pub use tcp_info::largest_payload;
