//! Requests for services and tasks, against a mock cluster with canned responses.

use crate::mock::{MockCluster, Served};
use serde_json::{Value, json};
use swarm_proto::ErrorReason;
use swarm_proto::v1 as pb;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tonic::Status;

const WEB: &str = "t0ddon2wptmiu89677detnlj3";
const FRONT: &str = "897irllpu5mgw0n0rzuljl36k";

fn networks() -> pb::ListNetworksResponse {
    let spec = pb::NetworkSpec { name: "app_front".into(), ..Default::default() };
    pb::ListNetworksResponse {
        networks: vec![pb::Network { id: FRONT.into(), spec: Some(spec), ..Default::default() }],
    }
}

/// One network, one service, and a task of it on this host and on another.
fn cluster() -> MockCluster {
    let template = json!({ "ContainerSpec": { "Image": "busybox" } });
    let mode = json!({ "Replicated": { "Replicas": 2 } });
    let document = json!({ "Name": "web", "Mode": mode, "TaskTemplate": template }).to_string();
    let service = pb::Service {
        id: WEB.into(),
        name: "web".into(),
        document,
        version: 30,
        wanted: 2,
        ..Default::default()
    };
    let node = |id: &str| pb::Node { id: id.into(), hostname: format!("host-{id}"), ..Default::default() };
    MockCluster::manager()
        .with("ListNetworks", networks())
        .with("ListServices", pb::ListServicesResponse { services: vec![service], ..Default::default() })
        .with(
            "ListNodes",
            pb::ListNodesResponse { nodes: vec![node("h1"), node("h2")], ..Default::default() },
        )
        .with("ListTasks", tasks([task("one", "h1"), task("two", "h2")]))
}

fn task(id: &str, node: &str) -> pb::Task {
    let running = pb::TaskState::Running.into();
    let status = pb::TaskStatus { state: running, container: format!("c-{id}"), ..Default::default() };
    pb::Task {
        id: id.into(),
        service: WEB.into(),
        version: 30,
        node: node.into(),
        wanted: true,
        status: Some(status),
        addresses: vec![pb::ServiceAddress { network: FRONT.into(), address: "10.0.1.3/24".into() }],
        ..Default::default()
    }
}

fn tasks<const N: usize>(tasks: [pb::Task; N]) -> pb::ListTasksResponse {
    pb::ListTasksResponse { tasks: tasks.into(), ..Default::default() }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[tokio::test]
async fn new_service_reaches_the_cluster_with_its_login_and_networks() {
    let made = pb::CreateServiceResponse { id: WEB.into(), warnings: vec!["no node".into()] };
    let cluster = cluster().with("CreateService", made);
    let served = Served::without_engine(&cluster);
    let networks = json!([{ "Target": "app_front" }, { "Target": "host" }]);
    let spec = json!({ "Name": "web", "Labels": null, "TaskTemplate": { "Networks": networks } });
    let (status, body) = served.call("POST /v1.41/services/create", &spec.to_string()).await;
    assert_eq!((status, json(&body)), (201, json!({ "ID": WEB, "Warnings": ["no node"] })));
    let request: pb::CreateServiceRequest = cluster.last("CreateService");
    // `Served::call` sends this value, `{}` in Base64, as `X-Registry-Auth`.
    assert_eq!(request.registry_login, "e30=");
    let networks = json!([{ "Target": FRONT }, { "Target": "host" }]);
    assert_eq!(json(&request.document), json!({ "Name": "web", "TaskTemplate": { "Networks": networks } }));
}

#[tokio::test]
async fn update_keeps_fields_that_the_client_does_not_know() {
    let privileged =
        json!({ "TaskTemplate": { "ContainerSpec": { "Image": "busybox", "Privileged": true } } });
    let services =
        vec![pb::Service { id: WEB.into(), document: privileged.to_string(), ..Default::default() }];
    let cluster = MockCluster::manager()
        .with("ListServices", pb::ListServicesResponse { services, ..Default::default() })
        .with("UpdateService", pb::UpdateServiceResponse::default());
    let served = Served::without_engine(&cluster);
    let sent = json!({ "TaskTemplate": { "ContainerSpec": { "Image": "busybox" } } });
    let (status, body) = served.call("POST /v1.41/services/web/update?version=1", &sent.to_string()).await;
    assert!(status == 200 && body.contains("kept Privileged"), "{body}");
    assert_eq!(json(&cluster.last::<pb::UpdateServiceRequest>("UpdateService").document), privileged);
}

#[tokio::test]
async fn update_that_removes_all_routes_gets_a_warning() {
    let routed = pb::Service { id: WEB.into(), urls: vec!["https://a.test".into()], ..Default::default() };
    let cluster = MockCluster::manager()
        .with("ListServices", pb::ListServicesResponse { services: vec![routed], ..Default::default() })
        .with("UpdateService", pb::UpdateServiceResponse::default());
    let served = Served::without_engine(&cluster);
    let update = "POST /v1.41/services/web/update?version=1";
    let (_, body) = served.call(update, "{}").await;
    assert!(body.contains("removed the routes of https://a.test"), "{body}");
    let kept = json!({ "Labels": { "swarm.route.0": "a.test:80" } }).to_string();
    assert_eq!(served.call(update, &kept).await, (200, r#"{"Warnings":null}"#.to_owned()));
}

#[tokio::test]
async fn rollback_without_a_previous_spec_names_the_stacks_history() {
    let document = json!({ "Labels": { "com.docker.stack.namespace": "shop" } }).to_string();
    let service = pb::Service { id: WEB.into(), document, ..Default::default() };
    let cluster = MockCluster::manager()
        .with("ListServices", pb::ListServicesResponse { services: vec![service], ..Default::default() })
        .with(
            "ListReleases",
            pb::ListReleasesResponse { releases: vec![pb::Release::default()], rollback_target: None },
        );
    let served = Served::without_engine(&cluster);
    let (status, body) =
        served.call("POST /v1.41/services/web/update?version=1&rollback=previous", "{}").await;
    assert!(status == 400 && body.contains("`swarmctl stack rollback shop`"), "{body}");
}

#[tokio::test]
async fn update_names_the_version_that_the_client_has_read() {
    let outdated = ErrorReason::OutOfSequence.attach(Status::failed_precondition("service web has changed"));
    let updated =
        pb::Service { id: WEB.into(), name: "web".into(), previous: "{}".into(), ..Default::default() };
    let cluster = cluster()
        .with("ListServices", pb::ListServicesResponse { services: vec![updated], ..Default::default() })
        .with("UpdateService", pb::UpdateServiceResponse::default())
        .refusing("UpdateService", outdated);
    let served = Served::without_engine(&cluster);
    let update = "POST /v1.41/services/web/update?version=38&rollback=previous";
    // The first response of the cluster lists the service without a previous spec.
    let (status, body) = served.call(update, "{}").await;
    assert!(
        status == 400 && body.contains(&format!("service {WEB} does not have a previous spec")),
        "{body}"
    );
    assert_eq!(served.call(update, "{}").await, (200, r#"{"Warnings":null}"#.to_owned()));
    let request: pb::UpdateServiceRequest = cluster.last("UpdateService");
    assert_eq!((request.reference.as_str(), request.if_revision, request.rollback), (WEB, Some(38), true));
    let (status, body) = served.call(update, "{}").await;
    assert!(status == 500 && body.contains("desc = update out of sequence\""), "{body}");
    assert_eq!(served.call("POST /v1.41/services/web/update", "{}").await.0, 400);
}

#[tokio::test]
async fn tasks_are_listed_with_whole_networks_and_by_node() {
    let served = Served::without_engine(&cluster());
    let filters = "%7B%22node%22%3A%5B%22host-h2%22%5D%2C%22_up-to-date%22%3A%5B%22true%22%5D%7D";
    let (status, body) = served.call(&format!("GET /v1.41/tasks?filters={filters}"), "").await;
    let listed = json(&body);
    assert_eq!((status, listed.as_array().map(Vec::len)), (200, Some(1)), "{body}");
    assert_eq!((&listed[0]["ID"], &listed[0]["DesiredState"]), (&json!("two"), &json!("running")));
    assert_eq!(listed[0]["NetworksAttachments"][0]["Network"]["Spec"]["Name"], "app_front");
    let unknown = "%7B%22node%22%3A%5B%22h9%22%5D%7D";
    let refused = served.call(&format!("GET /tasks?filters={unknown}"), "").await;
    assert_eq!(refused, (404, r#"{"message":"node h9 not found"}"#.to_owned()));
}

#[tokio::test]
async fn unknown_and_ambiguous_services_have_dockers_errors() {
    let service = |id: &str| pb::Service { id: id.into(), ..Default::default() };
    let both =
        pb::ListServicesResponse { services: vec![service("ab1"), service("ab2")], ..Default::default() };
    let cluster = MockCluster::manager()
        .refusing("ListServices", Status::not_found("service ab is ambiguous (2 matches): use the full id"))
        .with("ListServices", both.clone())
        .refusing("ListServices", Status::not_found("service x not found"))
        .with("ListServices", both);
    let served = Served::without_engine(&cluster);
    for (reference, status, message) in
        [("ab", 400, "service ab is ambiguous (2 matches found)"), ("x", 404, "service x not found")]
    {
        let answer = served.call(&format!("GET /v1.41/services/{reference}"), "").await;
        assert_eq!(answer, (status, json!({ "message": message }).to_string()));
    }
}

#[tokio::test]
async fn secret_reaches_the_cluster_as_bytes() {
    let secret = pb::ServiceFile { id: WEB.into(), name: "s1".into(), ..Default::default() };
    let in_use = Status::invalid_argument("secret 's1' is in use by the following service: web");
    let cluster = MockCluster::manager()
        .with("CreateFile", pb::CreateFileResponse { id: WEB.into() })
        .with("ListFiles", pb::ListFilesResponse { files: vec![secret] })
        .with("UpdateFile", pb::UpdateFileResponse {})
        .refusing("RemoveFile", in_use);
    let served = Served::without_engine(&cluster);
    let spec = json!({ "Name": "s1", "Labels": null, "Data": "AP8=" }).to_string();
    let (status, body) = served.call("POST /v1.41/secrets/create", &spec).await;
    assert_eq!((status, json(&body)), (201, json!({ "ID": WEB })));
    let request: pb::CreateFileRequest = cluster.last("CreateFile");
    assert_eq!((request.document.as_str(), request.data), (r#"{"Name":"s1"}"#, vec![0, 255]));
    assert_eq!(request.kind, i32::from(pb::SecretOrConfigKind::Secret));
    let update = served.call("POST /v1.41/secrets/s1/update?version=7", &spec).await;
    assert_eq!(update, (200, String::new()));
    let request: pb::UpdateFileRequest = cluster.last("UpdateFile");
    assert_eq!((request.reference.as_str(), request.if_revision), (WEB, Some(7)));
    let (status, body) = served.call("DELETE /v1.41/secrets/s1", "").await;
    assert!(status == 400 && body.contains("in use by the following service: web"), "{body}");
    assert_eq!(served.call("POST /secrets/create", r#"{"Name":"s1","Data":"?"}"#).await.0, 400);
}

/// `docker stack rm` removes the network right after the services.
#[tokio::test]
async fn removal_of_a_network_waits_for_stopping_tasks() {
    let in_use = Status::failed_precondition("network app_front is in use");
    let stopping = pb::Task { wanted: false, ..task("one", "h1") };
    let cluster = MockCluster::manager()
        .with("ListNetworks", networks())
        .with("ListTasks", tasks([stopping]))
        .with("ListTasks", tasks([]))
        .refusing("RemoveNetwork", in_use.clone())
        .with("RemoveNetwork", pb::RemoveNetworkResponse::default())
        .refusing("RemoveNetwork", in_use);
    let served = Served::without_engine(&cluster);
    assert_eq!(served.call("DELETE /v1.41/networks/app_front", "").await, (204, String::new()));
    // Nothing is stopping any more: something else uses the network.
    assert_eq!(served.call("DELETE /v1.41/networks/app_front", "").await.0, 400);
}

/// `docker stack deploy` may follow `docker stack rm` at once.
#[tokio::test]
async fn creation_of_a_network_waits_for_a_closing_one() {
    let closing =
        swarm_proto::ErrorReason::NetworkClosing.attach(Status::failed_precondition("being removed"));
    let cluster = MockCluster::manager()
        .with("ListNetworks", networks())
        .refusing("CreateNetwork", closing)
        .with("CreateNetwork", pb::CreateNetworkResponse::default());
    let served = Served::without_engine(&cluster);
    let body = r#"{"Name":"app_new","Driver":"overlay"}"#;
    assert_eq!(served.call("POST /v1.41/networks/create", body).await.0, 201);
}

/// Answers `/version`, and each other request with this body.
async fn run_engine(engine: UnixListener, body: &str) {
    loop {
        let (mut stream, _) = engine.accept().await.unwrap();
        let mut request = [0; 4096];
        let length = stream.read(&mut request).await.unwrap();
        let request = String::from_utf8_lossy(&request[..length]).into_owned();
        let version = r#"{"ApiVersion":"1.41","MinAPIVersion":"1.12"}"#;
        let body = if request.starts_with("GET /version") { version } else { body };
        let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).await.unwrap();
    }
}

#[tokio::test]
async fn container_of_this_host_is_preferred_to_one_of_another_node() {
    let status = Some(pb::TaskStatus { container: "abcdef01".into(), ..Default::default() });
    let twins = ["one", "two"].map(|id| pb::Task { status: status.clone(), ..task(id, "h2") });
    let cluster = MockCluster::manager().with("ListTasks", tasks(twins));
    let request = "GET /v1.41/containers/abcdef/top";
    let (status, body) = Served::without_engine(&cluster).call(request, "").await;
    assert!(status == 400 && body.contains("multiple IDs"), "{body}");
    let served = Served::new(&cluster, |dir| dir.join("engine.sock"));
    let engine = served.listen("engine.sock");
    let asking = async { assert_eq!(served.call(request, "").await, (200, "local".to_owned())) };
    tokio::select! { () = asking => {}, () = run_engine(engine, "local") => {} }
}

#[tokio::test]
async fn lists_have_the_objects_of_all_pages() {
    let service = |id: &str| pb::Service { id: id.into(), document: "{}".into(), ..Default::default() };
    let services =
        |id, next: &str| pb::ListServicesResponse { services: vec![service(id)], next_page: next.into() };
    let cluster = MockCluster::manager()
        .with("ListNetworks", networks())
        .with("ListServices", services("a", "second"))
        .with("ListServices", services("b", ""))
        .with("ListTasks", pb::ListTasksResponse { next_page: "second".into(), ..tasks([task("a", "h1")]) })
        .with("ListTasks", tasks([task("b", "h2")]));
    let served = Served::without_engine(&cluster);
    for request in ["GET /services", "GET /tasks"] {
        let listed = json(&served.call(request, "").await.1);
        let ids: Vec<&Value> = listed.as_array().unwrap().iter().map(|one| &one["ID"]).collect();
        assert_eq!(ids, ["a", "b"], "{request}");
    }
    assert_eq!(cluster.last::<pb::ListTasksRequest>("ListTasks").page(), "second");
}

#[tokio::test]
async fn oversized_bodies_are_rejected_with_their_limit() {
    let served = Served::without_engine(&cluster());
    let (blanks, objects) = (|count| " ".repeat(count), format!("[{}{{}}]", "{},".repeat(30_000)));
    for (request, body, status, words) in [
        ("POST /containers/create", blanks(5 << 20), 413, "limit of 4194304 bytes"),
        ("POST /containers/create", objects, 400, "more than 20000 JSON objects"),
        (
            "POST /services/create",
            format!(r#"{{"Name":"web"{}}}"#, blanks(1 << 20)),
            400,
            "service \"web\" is too large",
        ),
    ] {
        let (found, error) = served.call(request, &body).await;
        assert!(
            found == status && json(&error)["message"].as_str().unwrap().contains(words),
            "{found} {error}"
        );
    }
}
