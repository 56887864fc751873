//! Reads and writes the labels `swarm.route.N`, which hold a service's HTTP routes.

use std::collections::BTreeMap;
use swarm_model::{HttpRoute, ROUTE_LABEL_PREFIX};

type Labels = BTreeMap<String, String>;

/// `None` for any other label, and for an invalid route, which a manager rejects.
pub fn of_label(label: &str, value: &str) -> Option<HttpRoute> {
    label.strip_prefix(ROUTE_LABEL_PREFIX).and_then(|_| value.parse().ok())
}

pub fn of_labels(labels: &Labels) -> impl Iterator<Item = HttpRoute> {
    labels.iter().filter_map(|(label, value)| of_label(label, value))
}

/// The names of the certificates and htpasswd files of the routes.
pub fn secrets(labels: &Labels) -> impl Iterator<Item = String> {
    of_labels(labels).flat_map(|route| Vec::from_iter(route.secrets().cloned()))
}

/// Removes the labels of the routes, and returns the routes by name. The numbers of the labels mean nothing.
pub fn take_from(labels: &mut Labels) -> BTreeMap<String, HttpRoute> {
    let routes = of_labels(labels).map(|route| (route.name(), route)).collect();
    labels.retain(|label, value| of_label(label, value).is_none());
    routes
}

/// Adds a label with the lowest free number.
pub fn add_to(labels: &mut Labels, route: &HttpRoute) {
    let mut candidates = (0..=labels.len()).map(|number| format!("{ROUTE_LABEL_PREFIX}{number}"));
    if let Some(label) = candidates.find(|label| !labels.contains_key(label)) {
        labels.insert(label, route.to_string());
    }
}
