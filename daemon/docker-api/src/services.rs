//! Services as Docker shows them.

use crate::body::set;
use crate::error::ApiError;
use crate::filter::Filters;
use crate::scheduled_jobs::iteration;
use crate::timestamp;
use serde_json::{Value, json};
use swarm_model::{ServiceMode, UpdateOrder};
use swarm_proto::v1::{self as pb, Protocol, PublishMode};
use swarm_spec::{Port, ServiceSpec};

pub const FILTERS: [&str; 5] = ["id", "name", "label", "mode", "runtime"];

/// The cluster returns documents as JSON text.
pub fn document(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// Managers only return specs that parse.
pub fn spec_of(service: &pb::Service) -> ServiceSpec {
    ServiceSpec::parse(&service.document).unwrap_or_default()
}

pub fn service(service: &pb::Service, spec: &ServiceSpec) -> Value {
    let mut shown = json!({
        "ID": service.id,
        "Version": { "Index": service.revision },
        "CreatedAt": timestamp::show(service.created_ms),
        "UpdatedAt": timestamp::show(service.updated_ms),
        "Endpoint": endpoint(service, spec),
    });
    if spec.mode.is_job() {
        let started_ms = service.runs().last().map_or(service.updated_ms, |run| run.started_ms);
        let job = json!({
            "JobIteration": { "Index": iteration(service) }, "LastExecution": timestamp::show(started_ms)
        });
        set(&mut shown, "JobStatus", job);
    }
    if !service.previous.is_empty() {
        set(&mut shown, "PreviousSpec", document(&service.previous));
    }
    if let Some(update) = &service.update {
        set(&mut shown, "UpdateStatus", update_status(update));
    }
    set(&mut shown, "Spec", spec.to_json());
    shown
}

fn update_status(update: &pb::ServiceUpdate) -> Value {
    let mut status = json!({
        "State": update.phase, "Message": update.message, "StartedAt": timestamp::show(update.started_ms)
    });
    if update.ended_ms > 0 {
        set(&mut status, "CompletedAt", timestamp::show(update.ended_ms));
    }
    status
}

/// The task counts that service lists show.
pub fn status(service: &pb::Service, spec: &ServiceSpec) -> Value {
    let left = service.wanted.saturating_sub(service.completed);
    let desired = match spec.mode.resolve() {
        Some(ServiceMode::ReplicatedJob { concurrent, .. }) => concurrent.min(left),
        Some(ServiceMode::GlobalJob) => left,
        _ => service.wanted,
    };
    json!({ "RunningTasks": service.running, "DesiredTasks": desired, "CompletedTasks": service.completed })
}

/// How clients reach the service.
fn endpoint(service: &pb::Service, spec: &ServiceSpec) -> Value {
    let mut ports: Vec<Value> = service.ports.iter().map(published).collect();
    ports.extend(host_ports(spec));
    let mut endpoint = json!({ "Spec": spec.endpoint.to_json() });
    if !ports.is_empty() {
        set(&mut endpoint, "Ports", ports);
    }
    if !service.addresses.is_empty() {
        let address = |vip: &pb::ServiceAddress| json!({ "NetworkID": vip.network, "Addr": vip.address });
        set(&mut endpoint, "VirtualIPs", service.addresses.iter().map(address).collect::<Vec<_>>());
    }
    endpoint
}

pub fn published(publication: &pb::Publication) -> Value {
    let port = publication.port.unwrap_or_default();
    json!({
        "Protocol": if port.protocol() == Protocol::Udp { "udp" } else { "tcp" },
        "TargetPort": port.target,
        "PublishedPort": port.published,
        "PublishMode": if publication.mode() == PublishMode::Host { "host" } else { "ingress" },
    })
}

/// The ports that only the nodes of the service's tasks open.
fn host_ports(spec: &ServiceSpec) -> impl Iterator<Item = Value> {
    spec.endpoint
        .ports
        .iter()
        .filter(|port| port.mode == Some(swarm_model::PublishMode::Host))
        .map(Port::to_json)
}

/// The spec for `insertDefaults`, with the values that apply where the client has set none.
pub fn with_inserted_defaults(spec: ServiceSpec) -> ServiceSpec {
    let mut spec = spec.with_defaults();
    for config in [&mut spec.update, &mut spec.rollback] {
        config.order.get_or_insert(UpdateOrder::StopFirst);
    }
    spec
}

pub fn is_listed(service: &pb::Service, spec: &ServiceSpec, filters: &Filters) -> bool {
    filters.allows("id", |value| service.id.starts_with(value))
        && filters.allows("name", |value| spec.name.starts_with(value))
        && filters.allows("mode", |value| spec.mode.name() == value)
        && filters.allows("runtime", |value| value == "container")
        && filters.allows_labels("label", &json!(spec.labels))
}

/// True if the parameter `rollback` is `previous`, the only value that asks for a rollback.
pub fn is_rollback(parameter: &str) -> Result<bool, ApiError> {
    match parameter {
        "" | "none" => Ok(false),
        "previous" => Ok(true),
        other => Err(ApiError::bad_request(format!("unrecognized rollback option {other}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_NS: u64 = 1_000_000_000;

    fn service(one: &pb::Service) -> Value {
        super::service(one, &spec_of(one))
    }

    fn web() -> pb::Service {
        let document = json!({
            "Name": "web",
            "Labels": { "com.docker.stack.namespace": "app" },
            "Mode": { "Replicated": { "Replicas": 2 } },
            "TaskTemplate": { "ContainerSpec": { "Image": "busybox" }, "RestartPolicy": { "Condition": "none" } },
            "EndpointSpec": { "Mode": "vip", "Ports": [
                { "Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress" },
                { "Protocol": "udp", "TargetPort": 53, "PublishedPort": 53, "PublishMode": "host" }
            ] }
        });
        let port = pb::PublishedPort { protocol: Protocol::Tcp.into(), published: 30_000, target: 80 };
        let ingress = PublishMode::Ingress.into();
        pb::Service {
            id: "t0ddon2wptmiu89677detnlj3".into(),
            name: "web".into(),
            document: document.to_string(),
            revision: 38,
            version: 30,
            created_ms: 1_000,
            updated_ms: 2_000,
            ports: vec![pb::Publication { port: Some(port), mode: ingress, ip: String::new() }],
            addresses: vec![pb::ServiceAddress { network: "897i".into(), address: "10.0.1.2/24".into() }],
            wanted: 2,
            running: 1,
            ..Default::default()
        }
    }

    #[test]
    fn service_is_shown_with_the_fields_that_clients_read() {
        let shown = service(&web());
        assert_eq!(shown["Version"]["Index"], 38);
        assert_eq!(shown["Spec"], document(&web().document));
        assert_eq!(
            shown["Endpoint"]["Ports"],
            json!([
                { "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 30_000, "PublishMode": "ingress" },
                { "Protocol": "udp", "TargetPort": 53, "PublishedPort": 53, "PublishMode": "host" }
            ])
        );
        assert_eq!(shown["Endpoint"]["VirtualIPs"], json!([{ "NetworkID": "897i", "Addr": "10.0.1.2/24" }]));
        assert!(shown.get("PreviousSpec").is_none() && shown.get("JobStatus").is_none(), "{shown}");
    }

    #[test]
    fn update_is_shown_with_its_end() {
        let update = pb::ServiceUpdate {
            phase: "paused".into(),
            message: "update paused due to a failure".into(),
            started_ms: 1_000,
            ..Default::default()
        };
        let shown = |ended_ms| {
            service(&pb::Service { update: Some(pb::ServiceUpdate { ended_ms, ..update.clone() }), ..web() })
        };
        assert_eq!(shown(2_000)["UpdateStatus"]["State"], "paused");
        assert!(shown(2_000)["UpdateStatus"]["CompletedAt"].is_string());
        assert!(shown(0)["UpdateStatus"].get("CompletedAt").is_none());
    }

    #[test]
    fn desired_tasks_of_a_job_are_those_that_should_run_now() {
        let service = pb::Service { wanted: 5, completed: 1, ..web() };
        for (mode, expected) in [
            (json!({ "Replicated": { "Replicas": 5 } }), 5),
            (json!({ "ReplicatedJob": { "MaxConcurrent": 2, "TotalCompletions": 5 } }), 2),
            (json!({ "ReplicatedJob": { "MaxConcurrent": 9, "TotalCompletions": 5 } }), 4),
            (json!({ "GlobalJob": {} }), 4),
        ] {
            let spec = ServiceSpec::parse(&json!({ "Mode": mode }).to_string()).unwrap();
            assert_eq!(status(&service, &spec)["DesiredTasks"], expected, "{mode}");
        }
    }

    #[test]
    fn job_and_changed_service_have_fields_of_their_own() {
        let document = json!({ "Name": "job", "Mode": { "GlobalJob": {} } }).to_string();
        let shown = service(&pb::Service { document: document.clone(), previous: document, ..web() });
        assert_eq!(shown["JobStatus"]["JobIteration"]["Index"], 30);
        assert_eq!(shown["PreviousSpec"]["Name"], "job");
    }

    #[test]
    fn defaults_are_added_only_where_nothing_was_set() {
        let spec = with_inserted_defaults(spec_of(&web())).to_json();
        assert_eq!(
            spec["TaskTemplate"]["RestartPolicy"],
            json!({ "Condition": "none", "Delay": 5 * SECOND_NS, "MaxAttempts": 0 })
        );
        assert_eq!(spec["RollbackConfig"]["Order"], "stop-first");
        assert_eq!(spec["Mode"], json!({ "Replicated": { "Replicas": 2 } }));
    }

    #[test]
    fn filters_select_services() {
        let (web, spec) = (web(), spec_of(&web()));
        for (filters, expected) in [
            (r#"{"id":["t0dd"]}"#, true),
            (r#"{"name":["we"]}"#, true),
            (r#"{"name":["eb"]}"#, false),
            (r#"{"mode":["global","replicated"]}"#, true),
            (r#"{"mode":["replicated-job"]}"#, false),
            (r#"{"runtime":["plugin"]}"#, false),
            (r#"{"label":{"com.docker.stack.namespace=app":true}}"#, true),
            (r#"{"label":["com.docker.stack.namespace=other"]}"#, false),
        ] {
            assert_eq!(
                is_listed(&web, &spec, &Filters::parse(filters, &FILTERS).unwrap()),
                expected,
                "{filters}"
            );
        }
    }
}
