//! Matches objects against `--filter KEY=VALUE`. Several values of one key are alternatives, except for labels; different keys must all
//! match. `args/filter.rs` has the keys of each list. As in Docker, `name` is a prefix for the objects of stacks, and any part of the name
//! for nodes, networks, volumes and containers.

use crate::render::event::EventObject;
use crate::render::image::ImageRow;
use crate::render::network::NetworkRow;
use crate::render::node::{EndpointRow, NodeRow};
use crate::render::release::ReleaseRow;
use crate::render::route::{CertificateRow, RouteRow};
use crate::render::sandbox::SandboxRow;
use crate::render::service::{labels, slot_name, task_name, task_state};
use crate::render::{volume, words};
use std::collections::BTreeMap;
use swarm_model::{ImageRef, is_same_text, stack_name};
use swarm_proto::v1::{self, TaskState};
use swarm_spec::ServiceSpec;

pub type Filters = [(String, String)];

pub fn has_key(filters: &Filters, keys: &[&str]) -> bool {
    filters.iter().any(|(key, _)| keys.contains(&key.as_str()))
}

/// For stacks and contexts, which have only a name.
pub fn name(name: &str, filters: &Filters) -> bool {
    all_keys(filters, |key, value| key == "name" && has_prefix(name, value))
}

pub fn service(service: &v1::Service, filters: &Filters) -> bool {
    if filters.is_empty() {
        return true;
    }
    let spec = ServiceSpec::parse(&service.document).unwrap_or_default();
    all_keys(filters, |key, value| match key {
        "id" => service.id.starts_with(value),
        "name" => has_prefix(&service.name, value),
        "label" => label(&spec.labels, value),
        "stack" => is_in_stack(&spec.labels, value),
        "mode" => spec.mode.name() == value,
        _ => false,
    })
}

/// The values of the filter `node` must be node IDs.
pub fn task(task: &v1::Task, hostname: &str, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => task.id.starts_with(value),
        "name" => has_prefix(&task_name(task, hostname), value),
        "node" => task.node == value,
        "state" => task_state(task) == value,
        "desired-state" => desired_state(task) == value,
        _ => false,
    })
}

fn desired_state(task: &v1::Task) -> &'static str {
    match task.status.as_ref().map(v1::TaskStatus::state).unwrap_or_default() {
        TaskState::Pending | TaskState::Starting | TaskState::Running if task.wanted => "running",
        TaskState::Complete if task.wanted => "complete",
        _ => "shutdown",
    }
}

pub fn stats(task: &v1::TaskStats, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => task.task.starts_with(value),
        "name" => has_prefix(&slot_name(&task.service_name, task.slot, &task.hostname), value),
        "node" => task.hostname.eq_ignore_ascii_case(value),
        _ => false,
    })
}

pub fn secret_or_config(file: &v1::ServiceFile, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => file.id.starts_with(value),
        "name" => has_prefix(&file.name, value),
        "names" => file.name.eq_ignore_ascii_case(value),
        "label" => label(&labels(&file.document), value),
        "stack" => is_in_stack(&labels(&file.document), value),
        _ => false,
    })
}

pub fn volume(record: &v1::Volume, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "name" => contains(&record.name, value),
        "node" => record.hostname.eq_ignore_ascii_case(value) || record.node == value,
        "service" => record.service.eq_ignore_ascii_case(value),
        "driver" => value == "local",
        "status" => is_phrase(volume::status(record), value),
        _ => false,
    })
}

pub fn policy(policy: &v1::NetworkPolicy, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "name" => has_prefix(&policy.name, value),
        "mode" => policy.is_audit == (value == "audit"),
        _ => false,
    })
}

pub fn image(row: &ImageRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "name" => row.reference.parse::<ImageRef>().is_ok_and(|image| contains(image.path(), value)),
        "stack" => row.stack.eq_ignore_ascii_case(value),
        "service" => row.services.iter().any(|service| service.eq_ignore_ascii_case(value)),
        "kept" => row.kept == (value == "true"),
        _ => false,
    })
}

pub fn release(row: &ReleaseRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "user" => has_prefix(&row.user, value),
        "result" => is_phrase(row.result, value),
        _ => false,
    })
}

pub fn route(row: &RouteRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "host" => contains(&row.host, value),
        "service" => row.service.eq_ignore_ascii_case(value),
        "stack" => row.stack.eq_ignore_ascii_case(value),
        _ => false,
    })
}

pub fn certificate(row: &CertificateRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "host" => contains(&row.host, value),
        "stack" => row.stack.eq_ignore_ascii_case(value),
        "state" => row.state == value,
        _ => false,
    })
}

pub fn user(user: &v1::User, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => user.id.starts_with(value),
        "name" => has_prefix(&user.name, value),
        "stack" => user.grants.as_ref().is_some_and(|grants| grants.stack.eq_ignore_ascii_case(value)),
        "role" => words::user_role(user.role) == value,
        "state" => is_phrase(words::token_state(user.state), value),
        _ => false,
    })
}

pub fn join_token(token: &v1::IssuedToken, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => token.id.starts_with(value),
        "label" => label(&token.labels, value),
        "role" => words::role(token.role) == value,
        "state" => is_phrase(words::token_state(token.state), value),
        _ => false,
    })
}

pub fn sandbox(row: &SandboxRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => row.id.starts_with(value),
        "name" => contains(&row.name, value),
        "network" => row.networks.iter().any(|network| network.eq_ignore_ascii_case(value)),
        "kind" => row.kind == value,
        "status" => row.status.eq_ignore_ascii_case(value),
        _ => false,
    })
}

pub fn endpoint(row: &EndpointRow, filters: &Filters) -> bool {
    all_keys(filters, |key, value| match key {
        "id" => row.id.starts_with(value),
        "name" => contains(&row.name, value),
        "network" => row.network.eq_ignore_ascii_case(value),
        _ => false,
    })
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
pub fn all_keys(filters: &Filters, matches: impl Fn(&str, &str) -> bool) -> bool {
    let is_satisfied = |key: &str, value: &str| match key {
        "label" => matches(key, value),
        _ => filters.iter().any(|(other_key, alternative)| other_key == key && matches(key, alternative)),
    };
    filters.iter().all(|(key, value)| is_satisfied(key, value))
}

fn has_prefix(name: &str, prefix: &str) -> bool {
    name.to_ascii_lowercase().starts_with(&prefix.to_ascii_lowercase())
}

/// A filter writes `in use` as `in-use`, so that it needs no quotes.
fn is_phrase(phrase: &str, value: &str) -> bool {
    phrase.replace(' ', "-") == value
}

fn is_in_stack(labels: &BTreeMap<String, String>, stack: &str) -> bool {
    stack_name(labels).is_some_and(|name| name.eq_ignore_ascii_case(stack))
}

pub fn contains(name: &str, part: &str) -> bool {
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
    use swarm_proto::v1::VolumeStatus;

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
    fn services_are_filtered_by_name_prefix_mode_and_stack() {
        let document = r#"{"Labels": {"com.docker.stack.namespace": "shop"}, "Mode": {"Global": {}}}"#.into();
        let web = v1::Service { name: "shop_web".into(), document, ..Default::default() };
        for (pair, expected) in [
            (("name", "Shop_"), true),
            (("name", "web"), false),
            (("mode", "global"), true),
            (("mode", "replicated"), false),
            (("stack", "shop"), true),
            (("stack", "sho"), false),
            (("label", "com.docker.stack.namespace=shop"), true),
        ] {
            assert_eq!(service(&web, &filters(&[pair])), expected, "{pair:?}");
        }
    }

    #[test]
    fn replaced_task_that_still_runs_is_desired_to_shut_down() {
        let status = v1::TaskStatus { state: TaskState::Running.into(), ..Default::default() };
        let old = v1::Task { status: Some(status), ..Default::default() };
        assert!(task(&old, "h1", &filters(&[("desired-state", "shutdown"), ("state", "stopping")])));
        assert!(!task(&old, "h1", &filters(&[("desired-state", "running")])));
    }

    #[test]
    fn volume_on_a_down_node_is_not_unused() {
        let record = |status: VolumeStatus| v1::Volume { status: status.into(), ..Default::default() };
        let unused = filters(&[("status", "unused")]);
        assert!(volume(&record(VolumeStatus::Unused), &unused));
        assert!(!volume(&record(VolumeStatus::NodeDown), &unused));
        assert!(volume(&record(VolumeStatus::NodeDown), &filters(&[("status", "node-down")])));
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
    }
}
