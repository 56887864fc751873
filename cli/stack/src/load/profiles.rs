//! Leaves out the services whose profiles are not active.

use super::Loader;
use crate::At;
use crate::fields::{flag, texts};
use crate::yaml::{Entry, Node, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The first profile of each service that is left out, by the service's key.
type Inactive = BTreeMap<String, String>;

impl Loader<'_> {
    /// Returns the removed services, or `None` if no service is left.
    pub(super) fn remove_inactive(&self, services: &mut Vec<Entry>) -> Option<Vec<Entry>> {
        let (active, start) = (self.active_profiles(), services.first()?.at);
        let (mut inactive, mut removed) = (Inactive::new(), Vec::new());
        // `*` activates all profiles, so it never gets the note about an unknown one.
        let mut known = BTreeSet::from(["*".into()]);
        for mut service in std::mem::take(services) {
            let profiles =
                service.node.remove("profiles").map(|node| texts(&node, &self.findings)).unwrap_or_default();
            let is_enabled = active.contains("*") || profiles.iter().any(|profile| active.contains(profile));
            match profiles.first() {
                Some(profile) if !is_enabled => {
                    self.findings.note(
                        service.at,
                        format!(
                            "service \"{}\" is skipped; enable it with `--profile {profile}`",
                            service.key
                        ),
                    );
                    inactive.insert(service.key.clone(), profile.clone());
                    removed.push(service);
                }
                _ => services.push(service),
            }
            known.extend(profiles);
        }
        for profile in active.difference(&known) {
            self.findings.note(start, format!("no service has the profile \"{profile}\""));
        }
        if services.is_empty() {
            let profiles: BTreeSet<String> = inactive.into_values().collect();
            let profiles = Vec::from_iter(profiles).join(", ");
            self.findings.error(
                start,
                format!(
                    "every service has a profile and none is active; use `--profile` with one of {profiles}"
                ),
            );
            return None;
        }
        services.iter_mut().for_each(|service| self.check_references(service, &inactive));
        removed.sort_by(|a, b| a.key.cmp(&b.key));
        Some(removed)
    }

    fn active_profiles(&self) -> BTreeSet<String> {
        let given = match self.options.profiles.as_slice() {
            [] => (self.inputs.variables)("COMPOSE_PROFILES").unwrap_or_default(),
            given => given.join(","),
        };
        given.split(',').map(str::trim).filter(|profile| !profile.is_empty()).map(String::from).collect()
    }

    /// As in Compose, a reference to an inactive service is an error. A dependency with `required: false` is dropped instead.
    fn check_references(&self, service: &mut Entry, inactive: &Inactive) {
        let mut optional = BTreeSet::new();
        if let Some(Node { value: Value::Map(entries), .. }) = service.node.get_mut("depends_on") {
            let is_dropped = |entry: &mut Entry| {
                let required = entry.node.get("required").and_then(Node::as_text).and_then(flag);
                required == Some(false) && inactive.contains_key(&entry.key)
            };
            optional.extend(entries.extract_if(.., is_dropped).map(|entry| entry.key));
        }
        for (name, at) in references(&service.node) {
            if let Some(profile) = inactive.get(name)
                && !optional.contains(name)
            {
                let key = &service.key;
                self.findings.error(
                    at,
                    format!(
                        "service \"{key}\" depends on \"{name}\", which is skipped; enable it with `--profile {profile}`"
                    ),
                );
            }
        }
    }
}

/// The services that a service names, with the positions.
fn references(service: &Node) -> Vec<(&str, At)> {
    let values = |key| {
        let items = service.get(key).map(Node::items).unwrap_or_default();
        items.iter().filter_map(|item| Some((item.as_text()?, item.at)))
    };
    let mut found: Vec<_> = values("depends_on").collect();
    if let Some(Node { value: Value::Map(entries), .. }) = service.get("depends_on") {
        found.extend(entries.iter().map(|entry| (entry.key.as_str(), entry.at)));
    }
    let linked = ["links", "volumes_from"].into_iter().flat_map(values);
    found.extend(linked.filter_map(|(text, at)| Some((text.split(':').next()?, at))));
    let shared = ["network_mode", "ipc", "pid"].into_iter().flat_map(values);
    found.extend(shared.filter_map(|(text, at)| Some((text.strip_prefix("service:")?, at))));
    found
}
