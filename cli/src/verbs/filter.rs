//! Filters lists by `-f KEY=VALUE`. Several values of one key are alternatives, except for labels; different keys must all match.

use crate::error::CliError;
use crate::render::event::EventObject;
use crate::render::network::NetworkRow;
use crate::render::node::NodeRow;
use std::collections::BTreeMap;
use swarm_model::is_same_text;

type Filters = [(String, String)];

pub const NODE_KEYS: [&str; 5] = ["id", "name", "role", "label", "membership"];
pub const EVENT_KEYS: [&str; 7] = ["type", "event", "id", "name", "node", "network", "service"];
pub const NETWORK_KEYS: [&str; 5] = ["id", "name", "driver", "scope", "label"];

/// Rejects keys that are not in `known`. Called before any request is sent.
pub fn check(filters: &Filters, known: &[&str]) -> Result<(), CliError> {
    match filters.iter().find(|(key, _)| !known.contains(&key.as_str())) {
        Some((key, _)) => Err(CliError::Usage(format!(
            "invalid filter {key:?}: expected one of {}, as in `-f {}=VALUE`",
            known.join(", "),
            known.first().unwrap_or(&"id"),
        ))),
        None => Ok(()),
    }
}

/// Rejects values that no node can have. Otherwise a typo would show an empty list.
pub fn check_node_values(filters: &Filters) -> Result<(), CliError> {
    let allowed: [(&str, &[&str]); 2] =
        [("role", &["worker", "manager"]), ("membership", &["accepted", "pending"])];
    check_values("node", filters, &allowed)
}

pub fn check_network_values(filters: &Filters) -> Result<(), CliError> {
    let allowed: [(&str, &[&str]); 2] =
        [("driver", &["overlay", "bridge", "macvlan", "host", "null"]), ("scope", &["swarm", "local"])];
    check_values("network", filters, &allowed)
}

/// Rejects values that no event can have. Otherwise `swarmctl` would wait forever after a typo.
pub fn check_event_values(filters: &Filters) -> Result<(), CliError> {
    let actions = &[
        "create",
        "update",
        "remove",
        "rename",
        "ready",
        "starting",
        "unhealthy",
        "paused",
        "stopping",
        "trouble",
        "trouble-over",
        "lock",
        "leader",
        "no-leader",
        "begin",
        "end",
        "fail",
        "oom",
    ];
    let types = &["node", "network", "endpoint", "service", "task", "secret", "config", "cluster", "finding"];
    let allowed: [(&str, &[&str]); 2] = [("type", types), ("event", actions)];
    check_values("event", filters, &allowed)
}

fn check_values(what: &str, filters: &Filters, allowed: &[(&str, &[&str])]) -> Result<(), CliError> {
    for (key, value) in filters {
        let Some((_, allowed)) = allowed.iter().find(|(known, _)| known == key) else { continue };
        if !allowed.contains(&value.as_str()) {
            return Err(CliError::Usage(format!(
                "invalid value {value:?} for {what} filter `{key}`: expected one of {}",
                allowed.join(", ")
            )));
        }
    }
    Ok(())
}

pub fn node(row: &NodeRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => row.id.starts_with(value),
        "name" => contains(&row.hostname, value),
        "role" => row.role == value,
        "label" => label(&row.labels, value),
        // The cluster lists only nodes that it has admitted, so none is pending.
        "membership" => value == "accepted",
        _ => false,
    })
}

pub fn network(row: &NetworkRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => row.id.starts_with(value),
        "name" => contains(&row.name, value),
        "driver" => row.driver == value,
        "scope" => row.scope == value,
        "label" => label(&row.labels, value),
        _ => false,
    })
}

/// The filters `node`, `network` and `service` match events of the object itself, by name or id, and events of its endpoints and tasks, by name.
pub fn event(row: &EventObject, filters: &Filters) -> bool {
    let concerns = |kind: &str, value: &str| match row.kind == kind {
        true => row.name.eq_ignore_ascii_case(value) || row.id.starts_with(value),
        false => row.attributes.get(kind).is_some_and(|name| name.eq_ignore_ascii_case(value)),
    };
    all_keys(filters, |key, value| match key {
        "type" => row.kind == value,
        "event" => row.action == value,
        "id" => row.id.starts_with(value),
        "name" => contains(&row.name, value),
        "node" | "network" | "service" => concerns(key, value),
        _ => false,
    })
}

/// Whether an object matches the filters: for each key, one of the given values must match. Labels are an exception: an object can have
/// many labels, so it must have all that are given.
fn all_keys(filters: &Filters, matches: impl Fn(&str, &str) -> bool) -> bool {
    let is_satisfied = |key: &str, value: &str| match key {
        "label" => matches(key, value),
        _ => filters.iter().any(|(other_key, alternative)| other_key == key && matches(key, alternative)),
    };
    filters.iter().all(|(key, value)| is_satisfied(key, value))
}

fn contains(name: &str, part: &str) -> bool {
    name.to_ascii_lowercase().contains(&part.to_ascii_lowercase())
}

/// `key` or `key=value`.
fn label(labels: &BTreeMap<String, String>, wanted: &str) -> bool {
    match wanted.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|given| is_same_text(given, value)),
        None => labels.contains_key(wanted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filters(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    #[test]
    fn one_key_gives_alternatives_and_all_keys_must_match() {
        let labels = BTreeMap::from([("rack".to_owned(), "a".to_owned()), ("ssd".to_owned(), String::new())]);
        let row = NodeRow {
            id: "abc".into(),
            hostname: "Web-1".into(),
            role: "worker".into(),
            labels,
            ..NodeRow::default()
        };
        for (pairs, expected) in [
            (&[][..], true),
            (&[("id", "ab")], true),
            (&[("id", "bc")], false),
            (&[("name", "web")], true),
            (&[("name", "db"), ("name", "web")], true),
            (&[("name", "web"), ("role", "manager")], false),
            (&[("role", "manager"), ("role", "worker")], true),
            (&[("label", "rack")], true),
            (&[("label", "rack=a"), ("label", "ssd")], true),
            (&[("label", "rack=A ")], true),
            (&[("label", "rack=a"), ("label", "gpu")], false),
            (&[("label", "rack=b")], false),
            (&[("membership", "accepted")], true),
            (&[("membership", "pending")], false),
        ] {
            assert_eq!(node(&row, &filters(pairs)), expected, "{pairs:?}");
        }
    }

    #[test]
    fn impossible_values_are_rejected() {
        for (key, value) in [("role", "nope"), ("role", ""), ("membership", "x")] {
            let error = check_node_values(&filters(&[("name", "a"), (key, value)])).unwrap_err();
            assert_eq!(error.exit_code(), 2);
        }
        let said = check_node_values(&filters(&[("role", "nope")])).unwrap_err().to_string();
        assert!(said.contains("worker, manager"), "{said}");
        let said = check_network_values(&filters(&[("driver", "ipvlan")])).unwrap_err().to_string();
        assert!(said.contains("overlay, bridge, macvlan"), "{said}");
        assert!(check_event_values(&filters(&[("event", "start")])).is_err());
        assert!(check_event_values(&filters(&[("type", "finding"), ("event", "end")])).is_ok());
        let fine = [("role", "manager"), ("membership", "pending"), ("label", "x"), ("id", "y")];
        assert!(check_node_values(&filters(&fine)).is_ok());
    }

    #[test]
    fn events_are_filtered_by_node_and_network() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let endpoint = EventObject {
            kind: "endpoint".into(),
            action: "create".into(),
            id: "e1".into(),
            name: "web".into(),
            attributes: [pair("node", "h1"), pair("network", "my_net")].into(),
            ..EventObject::default()
        };
        let node =
            EventObject { kind: "node".into(), id: "n1".into(), name: "h1".into(), ..EventObject::default() };
        for (pairs, of_endpoint, of_node) in [
            (&[][..], true, true),
            (&[("node", "H1")], true, true),
            (&[("node", "n1")], false, true),
            (&[("network", "my_net")], true, false),
            (&[("type", "node"), ("type", "endpoint")], true, true),
            (&[("event", "create"), ("type", "endpoint")], true, false),
            (&[("name", "we")], true, false),
        ] {
            let filters = filters(pairs);
            assert_eq!(
                (event(&endpoint, &filters), event(&node, &filters)),
                (of_endpoint, of_node),
                "{pairs:?}"
            );
        }
        assert_eq!(check_event_values(&filters(&[("type", "volume")])).unwrap_err().exit_code(), 2);
        assert!(check_event_values(&filters(&[("type", "service"), ("event", "unhealthy")])).is_ok());
    }

    #[test]
    fn unknown_key_is_rejected_by_name() {
        let error = check(&filters(&[("driver", "overlay")]), &NODE_KEYS).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains("\"driver\"") && error.to_string().contains("membership"));
        assert!(check(&filters(&[("driver", "overlay")]), &NETWORK_KEYS).is_ok());
    }
}
