//! End-to-end tests: run real daemons in namespaces and drive them with `swarmctl` alone. They need root.
//!
//! A number at the beginning of a test's name (S…, B… or F…) refers to the list of scenarios in tests/README.md.
#![cfg(test)]

mod addresses;
mod backup;
mod bad_input;
mod branches;
mod certificates;
mod clocks;
mod connection_attempts;
mod contract;
mod copies;
mod daemon_crashes;
mod data_path;
mod data_plane;
mod deployers;
mod disks;
mod docker;
mod docker_api;
mod docker_services;
mod doctor;
mod drain;
mod encrypted;
mod engine_images;
mod engine_ipv6;
mod engine_mounts;
mod engine_service_options;
mod engine_settings;
mod engine_standby;
mod engine_stats;
mod engine_streams;
mod engine_task_containers;
mod engine_user_namespaces;
mod events;
mod failover;
mod fixes;
mod flows;
mod forwarding;
mod gossip;
mod harness;
mod hollow;
mod host_health;
mod hostile;
mod init;
mod interrupted_commands;
mod jobs;
mod join;
mod leftovers;
mod limits;
mod local;
mod locking;
mod lost_addresses;
mod managers;
mod many_sandboxes;
mod matrix;
mod mixed_releases;
mod moving;
mod mtu;
mod names;
mod nat;
mod networks;
mod operators;
mod packages;
mod packet_loss;
mod partitions;
mod ports;
mod recovery;
mod repair;
mod restored_disks;
mod roles;
mod runtimes;
mod secrets;
mod service_engines;
mod service_files;
mod service_logs;
mod service_updates;
mod services;
mod snapshots;
mod spoof;
mod stack_plans;
mod stack_tasks;
mod stacks;
mod subnets;
mod tokens;
mod top;
mod trace;
mod ui;
mod unit;
mod volume_commands;
mod volume_data;
mod zones;

/// The documented exit codes of `swarmctl`.
pub mod code {
    pub const FAILED: i32 = 1;
    pub const USAGE: i32 = 2;
    pub const NOT_FOUND: i32 = 3;
    pub const UNAVAILABLE: i32 = 4;
    pub const REFUSED: i32 = 5;
    /// `swarmctl run` failed itself, not the command it was to run.
    pub const RUN_FAILED: i32 = 125;
    /// Bad input may be refused by the command line or by the daemon: which of them does it is not documented.
    pub const BAD_INPUT: [i32; 2] = [FAILED, USAGE];
}
