//! Tests of the state machine: properties of any sequence of commands, and each rule.

extern crate std;

mod access;
mod bounds;
mod builders;
mod ca;
mod capacity;
mod closing_networks;
mod endpoints;
mod generators;
mod growth;
mod hand_overs;
mod image_turnover;
mod images;
mod key_generations;
mod levels;
mod losses;
mod name_owners;
mod network_labels;
mod networks;
mod nodes;
mod ownership;
mod pairs;
mod port_modes;
mod ports;
mod properties;
mod quota;
mod readiness;
mod releases;
mod roles;
mod routes;
mod secrets_and_configs;
mod services;
mod stacks;
mod stored_names;
mod task_names;
mod text;
