//! Describes the difference between two releases, with the signs of a plan.

use super::{RecordedRelease, newest};
use crate::plan::{Change, comparable, exact_changes};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use swarm_spec::ServiceSpec;

/// The lines have the values of environment variables, but never the data of a secret or config.
pub fn diff(before: &RecordedRelease, after: &RecordedRelease) -> Vec<String> {
    let mut lines = Vec::new();
    for ((kind, name), old, new) in pairs(&before.files, &after.files) {
        let [old, new] = [old, new].map(|versions| Some(newest(versions?)?.version));
        // A release has only the files that its services use, so a missing one may still exist. The service's lines show that change.
        if old.zip(new).is_some_and(|(old, new)| old != new) {
            lines.push(format!("~ {kind} {name}: data"));
        }
    }
    for (name, old, new) in pairs(&before.services, &after.services) {
        match (old, new) {
            (Some(old), Some(new)) => lines.extend(service_lines(name, old, new.clone())),
            (None, _) => lines.push(format!("+ service {name}")),
            (_, None) => lines.push(format!("- service {name}")),
        }
    }
    lines
}

fn service_lines(name: &str, old: &ServiceSpec, mut new: ServiceSpec) -> Vec<String> {
    // A restart between two releases belongs to neither.
    new.task.force_update = old.task.force_update;
    let changes = exact_changes(old, &new);
    if changes.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![format!("~ service {name}: {}", Change::list(&changes))];
    let (old, new) = (values(old.clone()), values(new));
    for (path, old, new) in pairs(&old, &new).filter(|(_, old, new)| old != new) {
        let [old, new] = [old, new].map(|value| value.map_or_else(|| "unset".to_owned(), Value::to_string));
        lines.push(format!("    {path}: {old} → {new}"));
    }
    lines
}

/// The values of a spec, by the paths that `service inspect` shows.
fn values(spec: ServiceSpec) -> BTreeMap<String, Value> {
    let mut spec = comparable(spec);
    let mut values = BTreeMap::new();
    for variable in take(&mut spec.task.container.env) {
        let (name, value) = variable.split_once('=').unwrap_or((variable.as_str(), ""));
        values.insert(format!("environment {name}"), Value::from(value));
    }
    flatten("", spec.to_json(), &mut values);
    values
}

fn flatten(path: &str, value: Value, values: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(fields) => {
            fields.into_iter().for_each(|(key, field)| flatten(&format!("{path}.{key}"), field, values));
        }
        value => {
            values.insert(path.trim_start_matches('.').to_owned(), value);
        }
    }
}

/// Each key of either map, with its values in both.
fn pairs<'m, K: Ord, V>(
    before: &'m BTreeMap<K, V>,
    after: &'m BTreeMap<K, V>,
) -> impl Iterator<Item = (&'m K, Option<&'m V>, Option<&'m V>)> {
    let keys: BTreeSet<&K> = before.keys().chain(after.keys()).collect();
    keys.into_iter().map(move |key| (key, before.get(key), after.get(key)))
}
