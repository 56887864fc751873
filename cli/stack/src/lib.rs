//! Reads stack files (Compose files), and describes their services as Docker's own client does. So `swarmctl` and `docker` can
//! deploy the same file in turn without replacing any task. `export` does the reverse: it writes running services as stack files.
//!
//! The crate does no I/O. Files and variables come from functions that the caller provides.
//!
//! Entry points:
//!
//! - `load/`: reads stack files
//! - `plan/`: computes the steps of a deploy
//! - `build/`: describes the images to build
//! - `project_mounts/`: decides which bind mounts travel with a release, and which become volumes
//! - `running/`: keeps a deploy from losing the values that run
//! - `release/`: turns a release back into a stack

mod backups;
mod budget;
mod build;
mod build_sections;
mod client_path;
mod container;
mod declared_volumes;
mod deploy;
mod devices;
mod dotenv;
mod export;
mod fields;
mod file_uses;
mod gate_labels;
mod gates;
mod inputs;
mod keyed;
mod keys;
mod load;
mod merge;
mod mode;
mod mounts;
mod network_drivers;
mod networks;
mod objects;
mod origins;
pub mod plan;
mod ports;
mod problem;
pub mod project_mounts;
mod redirects;
mod relations;
pub mod release;
mod resources;
mod route_labels;
mod routes;
pub mod running;
mod scope;
mod secrets_and_configs;
mod sections;
mod service;
mod shape;
mod stack;
mod stack_backup;
mod substitutions;
mod tmpfs;
mod values;
mod variables;
mod yaml;

pub use build::{
    Bake, Build, BuildContext, BuildNeed, BuildOptions, BuildPolicy, BuildReason, BuildSecret, DockerIgnore,
    ImageSource, OptionalBuild, RegistryFailure, StagePlatform,
};
pub use dotenv::{EnvProblem, EnvVariables, read_env};
pub use export::{Exported, Running, export};
pub use gate_labels::{replace_step_images, step_images};
pub use inputs::{EnvFileFormat, Inputs, Options, Source, decode};
pub use load::{read_docker_env, read_stack, read_stack_with};
pub use ports::parse_short_ports;
pub use problem::{At, Problem};
pub use stack::{
    Condition, ContentData, Contents, Dependency, IMAGE, Stack, StackNetwork, StackSecretOrConfig,
    StackService,
};
pub use values::{bytes as parse_bytes, cpus as parse_cpus, words as parse_command};
pub use yaml::MAX_FILE_BYTES;

#[cfg(test)]
mod key_tests;
#[cfg(test)]
mod tests;
