//! The services of the fake daemon, and its responses about them.

use crate::data;
use serde_json::json;
use swarm_proto::v1::{self, TaskState, planned_change::Request};

/// Describes the stack `shop` of `add_services`, with another image for `web`.
pub const STACK_FILE: &str = "services:
  db: {image: 'postgres:17', networks: [n]}
  web: {image: 'shop/web:1.5', networks: [n], depends_on: [db], deploy: {replicas: 2}}
networks: {n: {external: true, name: my_net}}
";

/// A service with this ID is listed, and gone at the next request.
pub const VANISHING_ID: &str = "9service00000000000000000";

pub fn add_services(cluster: &mut data::Cluster) {
    let (db, web) =
        (service(1, "shop", "db", "postgres:17", 1), service(2, "shop", "web", "shop/web:1.4", 2));
    let job = json!({ "Name": "report", "Mode": { "ReplicatedJob": {} }, "TaskTemplate": { "ContainerSpec": { "Image": "report" } } });
    let job = v1::Service {
        name: "report".into(),
        document: job.to_string(),
        running: 0,
        is_good: false,
        given_up: Some(1),
        ..service(3, "", "", "", 1)
    };
    let mut failed = task(4, &job, 1, TaskState::Failed);
    failed.status.iter_mut().for_each(|status| status.message = "task: non-zero exit (3)".into());
    let running = [(1, &db, 1), (2, &web, 1), (3, &web, 2)];
    cluster.tasks = running.map(|(n, service, slot)| task(n, service, slot, TaskState::Running)).into();
    cluster.tasks.push(failed);
    cluster.services = vec![db, web, job, service(4, "blog", "app", "blog:2", 0)];
    cluster.cluster.cluster.iter_mut().for_each(|cluster| cluster.feature_level = swarm_model::FEATURE_LEVEL);
}

fn service(n: u8, stack: &str, key: &str, image: &str, replicas: u32) -> v1::Service {
    let (name, labels) = (format!("{stack}_{key}"), json!({ "com.docker.stack.namespace": stack }));
    let task = json!({
        "ContainerSpec": { "Image": image, "Labels": labels },
        "Networks": [{ "Target": data::network().id, "Aliases": [key] }],
    });
    let document = json!({ "Name": name, "Labels": labels, "Mode": { "Replicated": { "Replicas": replicas } }, "TaskTemplate": task });
    v1::Service {
        id: format!("{n}service00000000000000000"),
        name,
        document: document.to_string(),
        version: 1,
        wanted: replicas,
        running: replicas,
        is_good: true,
        ..Default::default()
    }
}

fn task(n: u8, service: &v1::Service, slot: u32, state: TaskState) -> v1::Task {
    // The output has the age of a task, so its time follows the clock.
    let now_ms = swarm_os::now_ms();
    let status = v1::TaskStatus {
        state: state.into(),
        since_ms: now_ms - 5 * 3_600_000 - 600_000,
        ..Default::default()
    };
    v1::Task {
        id: format!("{n}task00000000000000000000"),
        service: service.id.clone(),
        service_name: service.name.clone(),
        version: 1,
        slot,
        node: data::OWN.into(),
        image: swarm_spec::ServiceSpec::parse(&service.document).unwrap().task.container.image,
        wanted: true,
        status: Some(status),
        ..Default::default()
    }
}

/// Rejects a service that publishes port 2377, and 99 replicas. Every registry login is new.
pub fn check(change: &v1::PlannedChange) -> v1::ChangeResult {
    match &change.request {
        Some(Request::CreateService(request)) if request.document.contains("2377") => v1::ChangeResult {
            code: tonic::Code::FailedPrecondition.into(),
            error: "port 2377/tcp is reserved for managers".into(),
            ..Default::default()
        },
        Some(Request::UpdateService(request)) if request.document.contains("\"Replicas\":99") => {
            v1::ChangeResult {
                code: tonic::Code::FailedPrecondition.into(),
                error: "too many replicas".into(),
                ..Default::default()
            }
        }
        Some(Request::UpdateService(request)) => {
            v1::ChangeResult { has_new_data: !request.registry_login.is_empty(), ..Default::default() }
        }
        _ => v1::ChangeResult::default(),
    }
}

/// The registry `private.example` needs a login, and all other images exist.
pub fn resolve(image: &str) -> v1::ImageResolution {
    match image.starts_with("private.example/") {
        true => v1::ImageResolution {
            error: "no basic auth credentials".into(),
            needs_login: true,
            ..Default::default()
        },
        false => v1::ImageResolution { digest: format!("sha256:{:064x}", 1), ..Default::default() },
    }
}

/// Only `shop_web` has limits, and the node of a second replica does not respond.
pub fn stats(services: &[v1::Service], tasks: &[v1::Task]) -> v1::ReadStatsResponse {
    let stats = |task: &v1::Task| {
        let has_limits = task.service_name == "shop_web";
        let usage = v1::Usage {
            nano_cpus: 125_000_000,
            nano_cpus_limit: has_limits.then_some(500_000_000),
            memory_bytes: Some(48 << 20),
            memory_limit_bytes: has_limits.then_some(64 << 20),
            pids: Some(3),
        };
        let is_running = task.status.as_ref().is_some_and(|status| status.state() == TaskState::Running);
        v1::TaskStats {
            task: task.id.clone(),
            service: task.service.clone(),
            service_name: task.service_name.clone(),
            slot: task.slot,
            node: task.node.clone(),
            hostname: format!("n{}", task.slot),
            usage: (is_running && task.slot == 1).then_some(usage),
            error: if task.slot == 2 { "n2 is down".into() } else { String::new() },
        }
    };
    let selected = tasks.iter().filter(|task| services.iter().any(|service| service.id == task.service));
    v1::ReadStatsResponse { tasks: selected.map(stats).collect() }
}

/// The node has a database, which cannot move.
pub fn drain(request: &v1::GetDrainRequest) -> v1::GetDrainResponse {
    let database = v1::DrainSlot {
        service_name: "shop_db".into(),
        slot: 1,
        is_on_node: true,
        message: "would stop: its data is on this node".into(),
        volumes: vec!["shop_data".into()],
        ..Default::default()
    };
    v1::GetDrainResponse { hostname: request.node.clone(), slots: vec![database], ..Default::default() }
}
