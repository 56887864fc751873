//! Compares the values from the files with those that run. The machine that deploys may lack `.env`, and another client may have read an
//! `env_file` differently, so the files alone do not tell what was meant. Messages quote no value.

mod quotes;
#[cfg(test)]
mod tests;
mod unset;

pub use quotes::{EnvValue, USE_COMPOSE, cut_value, is_stray_variable, keep_running_values};
pub use unset::{DEFAULTS_LABEL, Gap, LostValue, Missing, Setting, lost_values, record_defaults};

use std::collections::BTreeMap;
use swarm_spec::ServiceSpec;

/// What the spec of a service does not tell about its values.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Origins {
    pub env_values: Vec<EnvValue>,
    pub gaps: Vec<Gap>,
}

/// The variables that have a value.
fn variables(spec: &ServiceSpec) -> BTreeMap<&str, &str> {
    spec.task.container.env.iter().filter_map(|entry| entry.split_once('=')).collect()
}
