//! Compares the values from the files with those that run. The machine that deploys may lack `.env`, and another client may have read an
//! `env_file` differently, so the files alone do not tell what was meant. Messages quote no value.

mod build_variables;
mod file_choice;
mod quotes;
#[cfg(test)]
mod tests;
mod unset;

pub use build_variables::note_build_variables;
pub use file_choice::{COMPOSE_FILE, FileChoice, note_file_choice};
pub use quotes::{keep_running_values, removed_quotes_warning};
pub use unset::{LostValue, lost_values, record_defaults};

use std::collections::{BTreeMap, BTreeSet};
use swarm_spec::ServiceSpec;

/// Reads a label that lists names in JSON.
fn listed_names(spec: &ServiceSpec, label: &str) -> BTreeSet<String> {
    spec.labels.get(label).and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default()
}

/// The variables that have a value.
fn variables(spec: &ServiceSpec) -> BTreeMap<&str, &str> {
    spec.task.container.env.iter().filter_map(|entry| entry.split_once('=')).collect()
}
