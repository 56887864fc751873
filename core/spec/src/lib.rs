//! Docker's `ServiceSpec` as Rust types, with its defaults. Stack files, the CLI, the Docker API socket, managers and nodes all use
//! these types. The replicated state stores a spec as text, in `swarm_model::StoredSpec`.
//!
//! Durations are in nanoseconds, as in Docker's API.
//!
//! Entry points:
//!
//! - `service.rs`, `defaults.rs`: the spec and its defaults
//! - `data.rs`: what data a task has
//! - `host_access.rs`: what gives a task access to its host
#![no_std]

extern crate alloc;

mod bind_copies;
mod container;
mod data;
mod defaults;
mod field;
mod file_document;
mod gates;
mod host_access;
pub mod image;
mod mount;
pub mod object;
mod older_clients;
pub mod path;
mod privileges;
mod project_files;
mod registry;
mod requirements;
mod resources;
mod service;
mod shared_mounts;
mod size;
mod task;

pub use bind_copies::{BindCopy, COPIES_LABEL};
pub use container::{
    ConfigReference, ContainerSpec, Device, DeviceRequest, DnsConfig, Healthcheck, Isolation,
    SecretOrConfigTarget, SecretReference, Ulimit, capability_name,
};
pub use data::{
    DataKind, DataMount, RENEWAL_LABEL, is_scratch, is_shared_file_system, is_within, may_differ_in_copies,
};
pub use field::{Field, Style, Unparsed};
pub use file_document::SecretOrConfigDocument;
pub use gates::{HookError, HookStep, StepDocument, canaries, check_canaries, hook_label, hook_steps};
pub use host_access::{HostAccess, HostAccessKind};
pub use mount::{BindOptions, Driver, ImageOptions, Mount, MountType, TmpfsOptions, VolumeOptions};
pub use object::ParseError;
pub use older_clients::ApiVersion;
pub use privileges::{
    AppArmor, AppArmorMode, CredentialSpec, Privileges, Seccomp, SeccompMode, SelinuxContext,
};
pub use project_files::{FilesKey, ProjectFiles};
pub use registry::Registry;
pub use requirements::EngineTooOld;
pub use resources::{ALL_GPUS, Amounts, DiscreteResource, GenericResource, NamedResource, Resources, is_gpu};
pub use service::{
    EndpointSpec, Mode, Port, PortProtocol, Replicated, ReplicatedJob, ServiceSpec, UpdateConfig,
};
pub use shared_mounts::{HostDirectory, SharedMounts};
pub use size::{SpecTooLarge, TooManyValues, check_spec_size, check_value_count, name_in};
pub use task::{
    INTERFACE_SYSCTLS, NetworkAttachment, Placement, Platform, Preference, RestartCondition, RestartPolicy,
    Spread, TaskTemplate, is_built_in_network,
};

#[cfg(test)]
mod tests;
