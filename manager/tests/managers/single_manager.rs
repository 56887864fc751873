//! A cluster of one manager: the control API, references, rejections, restarts.

use crate::harness::{Host, WorkerHost, admission_request, control_of, request_id, spec};
use crate::poll::until;
use swarm_identity::admission;
use swarm_model::Role;
use swarm_proto::v1;
use swarm_proto::v1::ca_client::CaClient;
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_reports_its_only_manager() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let cluster = control.get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner();
    let quorum = cluster.quorum.unwrap();
    assert_eq!((quorum.managers, quorum.reachable, quorum.survives), (1, 1, 0));
    assert_eq!(quorum.leader, host.node().to_string());
    assert_eq!((cluster.nodes, cluster.networks), (1, 1));
    let node = host.node_named("n1").await;
    assert_eq!(node.manager.unwrap().reachability(), v1::Reachability::Leader);
    assert_eq!(host.networks().await, ["ingress"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::string_slice, reason = "the text is ASCII")]
async fn network_is_created_once_and_found_by_every_reference() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let request =
        v1::CreateNetworkRequest { spec: Some(spec("web")), request_id: request_id(), is_ingress: false };
    let made = control.create_network(request.clone()).await.unwrap().into_inner().network.unwrap();
    let again = control.create_network(request).await.unwrap().into_inner().network.unwrap();
    assert_eq!(made, again);
    assert!(made.vni >= 4096 && made.subnets.len() == 1);
    let taken = host.create_network("web").await.unwrap_err();
    assert_eq!(taken.code(), Code::AlreadyExists);
    for reference in [made.id.as_str(), "web", &made.id[..8]] {
        let get = v1::GetNetworkRequest { reference: reference.to_owned() };
        let found = control.get_network(get).await.unwrap().into_inner().network.unwrap();
        assert_eq!(found.id, made.id);
    }
    let remove = |reference: &str| v1::RemoveNetworkRequest {
        reference: reference.to_owned(),
        request_id: String::new(),
        even_ingress: false,
    };
    assert_eq!(control.remove_network(remove("nope")).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(control.remove_network(remove("ingress")).await.unwrap_err().code(), Code::FailedPrecondition);
    control.remove_network(remove("web")).await.unwrap();
    assert_eq!(host.networks().await, ["ingress"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subnet_with_a_host_route_is_accepted_with_a_warning() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let mut create = async |name: &str, subnet: &str| {
        let ipam = vec![v1::IpamConfig { subnet: subnet.to_owned(), ..Default::default() }];
        let spec = Some(v1::NetworkSpec { ipam, ..spec(name) });
        control
            .create_network(v1::CreateNetworkRequest { spec, request_id: String::new(), is_ingress: false })
            .await
    };
    let made = create("vpn", "192.168.200.0/25").await.unwrap().into_inner();
    assert_eq!(made.network.unwrap().subnets[0].cidr, "192.168.200.0/25");
    let [warning] = made.warnings.as_slice() else { panic!("{:?}", made.warnings) };
    assert!(warning.contains("192.168.200.0/24, to which this host has a route"), "{warning}");
    assert_eq!(create("free", "192.168.201.0/24").await.unwrap().into_inner().warnings, [""; 0]);
    // A sandbox is on the gateway bridge and on its networks at the same time, so their subnets must not overlap.
    let refused = create("gateway", "172.18.7.0/24").await.unwrap_err();
    assert!(refused.message().contains("172.18.0.0/16"), "{}", refused.message());
}

/// Regression: the response to the first request was lost, and the second said "not found".
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_network_removal_gets_the_first_response() {
    let host = Host::first().await;
    let mut control = host.control().await;
    host.create_network("web").await.unwrap();
    let request = v1::RemoveNetworkRequest {
        reference: "web".to_owned(),
        request_id: request_id(),
        even_ingress: false,
    };
    let removed = control.remove_network(request.clone()).await.unwrap().into_inner();
    assert_eq!(control.remove_network(request.clone()).await.unwrap().into_inner(), removed);
    // A new network with the same name is not removed.
    host.create_network("web").await.unwrap();
    assert_eq!(control.remove_network(request).await.unwrap().into_inner(), removed);
    assert_eq!(host.networks().await, ["ingress", "web"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_name_the_field_and_change_nothing() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let bad_name = v1::CreateNetworkRequest {
        spec: Some(spec("no label!")),
        request_id: String::new(),
        is_ingress: false,
    };
    let status = control.create_network(bad_name).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("name"), "{}", status.message());
    let odd = v1::CreateNetworkRequest {
        spec: Some(spec("web")),
        request_id: "short".to_owned(),
        is_ingress: false,
    };
    assert_eq!(control.create_network(odd).await.unwrap_err().code(), Code::InvalidArgument);
    let no_role = v1::RotateJoinTokenRequest { role: 0, request_id: String::new() };
    assert_eq!(control.rotate_join_token(no_role).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(host.networks().await, ["ingress"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_may_not_use_the_control_api_or_forward() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let mut control = control_of(&worker.credentials, host.addr).await;
    let status = control.list_nodes(v1::ListNodesRequest {}).await.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    let mut forged = tonic::Request::new(v1::ListNodesRequest {});
    forged.metadata_mut().insert("swarm-forwarded-peer", "\"LocalOperator\"".parse().unwrap());
    assert_eq!(control.list_nodes(forged).await.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_manager_restarts_with_the_same_cluster() {
    let host = Host::first().await;
    let network = host.create_network("web").await.unwrap();
    let token = host.token(Role::Worker).await.to_string();
    let host = host.crash().restart().await;
    let found = until("the network after a restart", async || {
        let get = v1::GetNetworkRequest { reference: "web".to_owned() };
        host.control().await.get_network(get).await.ok()
    })
    .await;
    assert_eq!(found.into_inner().network.unwrap(), network);
    assert_eq!(host.token(Role::Worker).await.to_string(), token);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_manager_leaves_only_with_force() {
    let host = Host::first().await;
    let refused = host.manager.leave(false).await.unwrap_err();
    assert!(refused.to_string().contains("--force"), "{refused}");
    host.manager.leave(true).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_line_labels_are_rejected_everywhere() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let labels: std::collections::BTreeMap<_, _> = [("rack".to_owned(), "a\nforged".to_owned())].into();
    let labelled = v1::NetworkSpec { labels: labels.clone(), ..spec("web") };
    let network = v1::CreateNetworkRequest { spec: Some(labelled), ..Default::default() };
    let role = v1::Role::Worker.into();
    let token = v1::CreateJoinTokenRequest { role, labels: labels.clone(), ..Default::default() };
    let reference = host.node().to_string();
    let node = v1::UpdateNodeRequest { reference, labels_add: labels.clone(), ..Default::default() };
    let (_, mut issue) = admission_request("w1");
    let worker = host.token(Role::Worker).await;
    (issue.labels, issue.token) = (labels, worker.to_string());
    let channel = admission::channel(&host.addr.to_string(), &worker.digest()).await.unwrap();
    for refused in [
        control.create_network(network).await.map(drop),
        control.create_join_token(token).await.map(drop),
        control.update_node(node).await.map(drop),
        CaClient::new(channel).issue(issue).await.map(drop),
    ] {
        let refused = refused.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        assert!(refused.message().contains(r#""a\nforged" is not one line"#), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_network_is_a_problem_once_it_has_rejected_an_endpoint() {
    let host = Host::first().await;
    let (worker, mut control) = (WorkerHost::joined(&host, "w1").await, host.control().await);
    let ipam = vec![v1::IpamConfig { subnet: "10.99.0.0/29".to_owned(), ..Default::default() }];
    let spec = Some(v1::NetworkSpec { ipam, ..spec("small") });
    let create = v1::CreateNetworkRequest { spec, request_id: String::new(), is_ingress: false };
    let network = control.create_network(create).await.unwrap().into_inner().network.unwrap().id;
    for number in 0..5 {
        worker.attach(&host, &network, &format!("e{number}")).await.unwrap();
    }
    let mut problems = async || {
        let request = v1::ExamineRequest { references: vec![worker.node().to_string()] };
        let findings = control.examine(request).await.unwrap().into_inner().findings;
        findings.into_iter().filter(|finding| finding.code == "network-full").count()
    };
    assert_eq!(problems().await, 0, "the network is full on purpose");
    worker.attach(&host, &network, "e5").await.unwrap_err();
    assert_eq!(problems().await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attachable_ingress_network_is_rejected() {
    let host = Host::first().await;
    let spec = Some(v1::NetworkSpec { attachable: true, ..spec("mesh") });
    let request = v1::CreateNetworkRequest { spec, request_id: request_id(), is_ingress: true };
    let error = host.control().await.create_network(request).await.unwrap_err();
    assert_eq!(error.message(), "ingress network cannot be attachable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_client_does_not_open_a_bound_port_on_all_addresses() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let document = |more: &str| {
        let ports = format!(r#"[{{"TargetPort": 80, "PublishedPort": 8080{more}}}]"#);
        format!(
            r#"{{"Name": "db", "TaskTemplate": {{"ContainerSpec": {{"Image": "a"}}}}, "EndpointSpec": {{"Ports": {ports}}}}}"#
        )
    };
    let bound = document(r#", "PublishMode": "host", "HostIP": "127.0.0.1""#);
    control.create_service(v1::CreateServiceRequest { document: bound, ..Default::default() }).await.unwrap();
    for (knows_host_ip, mesh_ports) in [(false, 0), (true, 1)] {
        let (reference, document) = ("db".to_owned(), document(""));
        control
            .update_service(v1::UpdateServiceRequest {
                reference,
                document,
                knows_host_ip,
                ..Default::default()
            })
            .await
            .unwrap();
        let listed = control.list_services(v1::ListServicesRequest::default()).await.unwrap().into_inner();
        assert_eq!(listed.services[0].ports.len(), mesh_ports);
        assert_eq!(listed.services[0].document.contains("127.0.0.1"), !knows_host_ip);
    }
}
