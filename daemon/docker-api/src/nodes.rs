//! Nodes as Docker shows them, and the changes that a client's update asks for.

use crate::body::{at, parse, set};
use crate::error::ApiError;
use crate::filter::Filters;
use crate::timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use swarm_proto::v1::{self as pb, Availability, NodeState, Reachability, Role, TlsStatus};

pub const FILTERS: [&str; 6] = ["id", "name", "role", "membership", "label", "node.label"];
/// Docker's nodes have a name in addition to their hostname. It is kept in this label.
const NAME_LABEL: &str = "com.docker.node.name";

/// `tls` is the cluster's TLS information, which clients compare with the node's.
pub fn node(node: &pb::Node, tls: &Value) -> Value {
    let status = node.status.clone().unwrap_or_default();
    let mut labels = node.labels.clone();
    let mut spec = json!({ "Role": role(node.role()), "Availability": availability(node.availability()) });
    if let Some(name) = labels.remove(NAME_LABEL) {
        set(&mut spec, "Name", name);
    }
    set(&mut spec, "Labels", json!(labels));
    let (platform, resources, engine) = engine(node.engine.as_ref());
    let mut shown = json!({
        "ID": node.id,
        "Version": { "Index": node.revision },
        "CreatedAt": timestamp::show(node.joined_ms),
        "UpdatedAt": timestamp::show(status.since_ms.max(node.joined_ms)),
        "Spec": spec,
        "Description": {
            "Hostname": node.hostname,
            "Platform": platform,
            "Resources": resources,
            "Engine": engine,
            "TLSInfo": node_tls(node.tls(), tls),
        },
        "Status": { "State": state(status.state()), "Message": status.message, "Addr": node.addr },
    });
    if let Some(manager) = &node.manager {
        set(&mut shown, "ManagerStatus", manager_status(manager));
    }
    shown
}

/// The fields `Platform`, `Resources` and `Engine`. A node may have no engine.
fn engine(engine: Option<&pb::Engine>) -> (Value, Value, Value) {
    let Some(engine) = engine else { return (json!({ "OS": "linux" }), json!({}), json!({})) };
    (
        json!({ "Architecture": engine.architecture, "OS": engine.os }),
        json!({ "NanoCPUs": engine.nano_cpus, "MemoryBytes": engine.memory_bytes }),
        json!({ "EngineVersion": engine.version, "Labels": engine.labels }),
    )
}

fn manager_status(manager: &pb::ManagerInfo) -> Value {
    let reachability = match manager.reachability() {
        Reachability::Leader | Reachability::Reachable => "reachable",
        Reachability::Unreachable => "unreachable",
        Reachability::Unspecified => "unknown",
    };
    let mut status = json!({ "Reachability": reachability, "Addr": manager.addr });
    if manager.reachability() == Reachability::Leader {
        set(&mut status, "Leader", true);
    }
    status
}

/// A missing issuer tells clients that a former root CA signed the node's certificate.
fn node_tls(status: TlsStatus, cluster: &Value) -> Value {
    match status {
        TlsStatus::Ready => cluster.clone(),
        TlsStatus::NeedsRotation => json!({ "TrustRoot": at(cluster, "/TrustRoot") }),
        TlsStatus::Unspecified => json!({}),
    }
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Manager => "manager",
        Role::Worker | Role::Unspecified => "worker",
    }
}

fn availability(availability: Availability) -> &'static str {
    match availability {
        Availability::Pause => "pause",
        Availability::Drain => "drain",
        Availability::Active | Availability::Unspecified => "active",
    }
}

pub fn parse_availability(word: &str) -> Result<Availability, ApiError> {
    match word {
        "" => Ok(Availability::Unspecified),
        "active" => Ok(Availability::Active),
        "pause" => Ok(Availability::Pause),
        "drain" => Ok(Availability::Drain),
        _ => Err(ApiError::bad_request(format!("invalid Availability: {word:?}"))),
    }
}

fn state(state: NodeState) -> &'static str {
    match state {
        NodeState::Ready => "ready",
        NodeState::Down => "down",
        NodeState::Disconnected => "disconnected",
        NodeState::Unknown | NodeState::Pending | NodeState::Unspecified => "unknown",
    }
}

/// `shown` is a node as `node` made it.
pub fn is_listed(shown: &Value, filters: &Filters) -> bool {
    let text = |path: &str| shown.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let begins = |path: &'static str| move |value: &str| text(path).starts_with(value);
    filters.allows("id", begins("/ID"))
        && filters.allows("name", begins("/Description/Hostname"))
        && filters.allows("role", |value| text("/Spec/Role") == value)
        && filters.allows("membership", |value| value == "accepted")
        && filters.allows_labels("label", at(shown, "/Description/Engine/Labels"))
        && filters.allows_labels("node.label", at(shown, "/Spec/Labels"))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NodeSpec {
    name: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    role: String,
    availability: String,
}

/// Compares the client's complete specification with the node's record, and returns the request for the difference.
pub fn update(node: &pb::Node, version: u64, spec: &[u8]) -> Result<pb::UpdateNodeRequest, ApiError> {
    if version != node.revision {
        return Err(ApiError::out_of_sequence());
    }
    let spec: NodeSpec = parse(spec)?;
    let role = match spec.role.as_str() {
        "worker" => Role::Worker,
        "manager" => Role::Manager,
        other => return Err(ApiError::bad_request(format!("invalid Role: {other:?}"))),
    };
    let availability = match parse_availability(&spec.availability)? {
        Availability::Unspecified => return Err(ApiError::bad_request("invalid Availability: \"\"")),
        chosen => chosen,
    };
    let mut labels = spec.labels.unwrap_or_default();
    if let Some(name) = spec.name
        && !name.is_empty()
    {
        labels.insert(NAME_LABEL.to_owned(), name);
    }
    let removed_labels = node.labels.keys().filter(|key| !labels.contains_key(*key)).cloned().collect();
    labels.retain(|key, value| node.labels.get(key) != Some(value));
    // `Unspecified` leaves the role or the availability unchanged.
    let new_role = if role == node.role() { Role::Unspecified } else { role };
    let new_availability =
        if availability == node.availability() { Availability::Unspecified } else { availability };
    Ok(pb::UpdateNodeRequest {
        prepares_reboot: false,
        reference: node.id.clone(),
        role: new_role.into(),
        availability: new_availability.into(),
        keeps_stuck_tasks: false,
        labels_add: labels,
        labels_remove: removed_labels,
        if_revision: Some(version),
        request_id: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worker() -> pb::Node {
        pb::Node {
            id: "ftqubxmskyspe4kpd5ixju5cx".into(),
            hostname: "h2".into(),
            role: Role::Worker.into(),
            availability: Availability::Active.into(),
            labels: [("zone".to_owned(), "a".to_owned())].into(),
            tls: TlsStatus::Ready.into(),
            revision: 15,
            joined_ms: 1_000,
            engine: Some(pb::Engine {
                refuses_host_rights: false,
                config_networks: Default::default(),
                shares: Default::default(),
                is_disk_full: false,
                is_away: false,
                version: "20.10.24".into(),
                os: "linux".into(),
                architecture: "x86_64".into(),
                nano_cpus: 2_000_000_000,
                memory_bytes: 1 << 30,
                labels: [("disk".to_owned(), "ssd".to_owned())].into(),
            }),
            ..Default::default()
        }
    }

    #[test]
    fn node_is_shown_with_the_fields_that_clients_read() {
        let tls = json!({ "TrustRoot": "PEM", "CertIssuerSubject": "x" });
        let shown = node(&worker(), &tls);
        assert_eq!(
            shown["Spec"],
            json!({ "Role": "worker", "Availability": "active", "Labels": { "zone": "a" } })
        );
        let described = &shown["Description"];
        assert_eq!(described["TLSInfo"], tls);
        assert_eq!(described["Platform"], json!({ "Architecture": "x86_64", "OS": "linux" }));
        assert_eq!(described["Resources"], json!({ "NanoCPUs": 2_000_000_000, "MemoryBytes": 1 << 30 }));
        assert_eq!(described["Engine"]["EngineVersion"], "20.10.24");
        assert!(shown.get("ManagerStatus").is_none());
        let old = pb::Node { tls: TlsStatus::NeedsRotation.into(), ..worker() };
        assert_ne!(node(&old, &tls)["Description"]["TLSInfo"], tls);
    }

    #[test]
    fn full_spec_is_reduced_to_its_changes() {
        let spec = br#"{"Labels":{"b":"c"},"Role":"manager","Availability":"drain","Name":"n"}"#;
        let asked = update(&worker(), 15, spec).unwrap();
        assert_eq!((asked.role(), asked.availability()), (Role::Manager, Availability::Drain));
        assert_eq!(asked.labels_remove, ["zone"]);
        assert_eq!(asked.labels_add.len(), 2, "{:?}", asked.labels_add);
        let same =
            update(&worker(), 15, br#"{"Labels":{"zone":"a"},"Role":"worker","Availability":"active"}"#);
        let same = same.unwrap();
        assert_eq!((same.role(), same.availability()), (Role::Unspecified, Availability::Unspecified));
        assert!(same.labels_add.is_empty() && same.labels_remove.is_empty());
    }

    #[test]
    fn outdated_and_invalid_updates_are_rejected() {
        let said = |version, spec: &str| update(&worker(), version, spec.as_bytes()).unwrap_err();
        assert_eq!(said(14, "{}"), ApiError::out_of_sequence());
        assert_eq!(said(15, r#"{"Role":"boss","Availability":"active"}"#).status, 400);
        assert_eq!(said(15, r#"{"Role":"worker"}"#).status, 400);
        assert_eq!(said(15, "nonsense").status, 400);
    }

    #[test]
    fn filters_select_nodes() {
        let shown = node(&worker(), &Value::Null);
        for (filters, expected) in [
            (r#"{"id":["ftq"]}"#, true),
            (r#"{"name":["h"]}"#, true),
            (r#"{"role":["manager"]}"#, false),
            (r#"{"node.label":["zone=a"]}"#, true),
            (r#"{"node.label":["zone=b"]}"#, false),
            (r#"{"label":["disk=ssd"]}"#, true),
            (r#"{"label":["zone=a"]}"#, false),
        ] {
            assert_eq!(is_listed(&shown, &Filters::parse(filters, &FILTERS).unwrap()), expected, "{filters}");
        }
    }
}
