//! HTTP routes with the user's own certificates, so that nothing is ordered.

use crate::access::user;
use crate::harness::Host;
use serde_json::json;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::{MAX_TRAFFIC_ROUTES, v1};
use tonic::Status;

/// A certificate for the host, and its key.
fn pem(host: &str, last_year: i32) -> (String, String) {
    pem_between(host, 2000, last_year)
}

fn pem_between(host: &str, first_year: i32, last_year: i32) -> (String, String) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = rcgen::CertificateParams::new([host.to_owned()]).unwrap();
    params.not_before = rcgen::date_time_ymd(first_year, 1, 1);
    params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

fn bundle(host: &str, last_year: i32) -> String {
    let (certificate, key) = pem(host, last_year);
    certificate + &key
}

async fn create_secret(host: &Host, name: &str, data: String) {
    let (kind, document) = (v1::SecretOrConfigKind::Secret.into(), json!({ "Name": name }).to_string());
    let request = v1::CreateFileRequest { kind, document, data: data.into(), ..Default::default() };
    host.control().await.create_file(request).await.unwrap();
}

fn document(site: &str, secret: &str) -> String {
    let labels = json!({ "swarm.route.0": format!("host={site},target=80,certificate={secret}") });
    json!({ "Name": "web", "Labels": labels, "TaskTemplate": { "ContainerSpec": { "Image": "app" } } })
        .to_string()
}

async fn create_service(host: &Host, site: &str, secret: &str) -> Result<String, Status> {
    let request = v1::CreateServiceRequest { document: document(site, secret), ..Default::default() };
    Ok(host.control().await.create_service(request).await?.into_inner().id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_certificate_is_rejected_before_anything_changes() {
    let host = Host::first().await;
    let mismatched = pem("a.test", 2100).0 + &pem("a.test", 2100).1;
    let (early, key) = pem_between("a.test", 2099, 2100);
    for (name, data, reason) in [
        ("early", early + &key, "not valid before"),
        ("mismatched", mismatched, "cannot be the certificate"),
        ("other", bundle("b.test", 2100), "does not cover"),
        ("old", bundle("a.test", 2001), "has expired"),
    ] {
        create_secret(&host, name, data).await;
        let error = create_service(&host, "a.test", name).await.unwrap_err();
        assert!(error.message().contains(reason), "{error}");
    }
    assert_eq!(host.manager.read(|state| state.services().len()), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_drops_a_host_only_together_with_its_route() {
    let host = Host::first().await;
    let mut control = host.control().await;
    create_secret(&host, "tls", bundle("a.test", 2100)).await;
    let service = create_service(&host, "a.test", "tls").await.unwrap();
    let alone = v1::UpdateFileRequest {
        kind: v1::SecretOrConfigKind::Secret.into(),
        reference: "tls".into(),
        document: json!({ "Name": "tls" }).to_string(),
        data: bundle("b.test", 2100).into(),
        ..Default::default()
    };
    let error = control.update_file(alone.clone()).await.unwrap_err();
    assert!(error.message().contains("does not cover \"a.test\""), "{error}");

    control.update_file(v1::UpdateFileRequest { deferred_services: vec![service], ..alone }).await.unwrap();
    let (reference, document) = ("web".to_owned(), document("b.test", "tls"));
    control
        .update_service(v1::UpdateServiceRequest { reference, document, ..Default::default() })
        .await
        .unwrap();
    let routes = control.list_routes(v1::ListRoutesRequest {}).await.unwrap().into_inner().routes;
    assert_eq!((routes.len(), routes[0].url.as_str()), (1, "https://b.test"));
    let listed = control.list_certificates(v1::ListCertificatesRequest {}).await.unwrap().into_inner();
    let listed = &listed.certificates[0];
    assert_eq!((listed.source.as_str(), listed.state()), ("tls", v1::CertificateState::Valid));

    let renewal = v1::RenewCertificateRequest { host: "b.test".into(), ..Default::default() };
    let error = control.renew_certificate(renewal).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::FailedPrecondition, "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acme_root_with_a_key_or_without_a_certificate_is_rejected() {
    let host = Host::first().await;
    let (certificate, key) = pem("ca.test", 2100);
    for (root, is_accepted) in
        [(format!("{certificate}{key}"), false), ("text".to_owned(), false), (certificate, true)]
    {
        let http = Some(v1::HttpSettingsChange { acme_root: Some(root), ..Default::default() });
        let result = host
            .control()
            .await
            .update_cluster(v1::UpdateClusterRequest { http, ..Default::default() })
            .await;
        assert_eq!(result.is_ok(), is_accepted, "{result:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn update_warns_if_routes_have_no_edge_node() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let edge_constraints = Some(v1::TextList { items: vec!["node.labels.edge==true".into()] });
    let http = Some(v1::HttpSettingsChange { edge_constraints, ..Default::default() });
    let constrain = v1::UpdateClusterRequest { http, ..Default::default() };
    assert!(control.update_cluster(constrain.clone()).await.unwrap().into_inner().warnings.is_empty());
    create_secret(&host, "tls", bundle("a.test", 2100)).await;
    create_service(&host, "a.test", "tls").await.unwrap();
    assert_eq!(control.update_cluster(constrain).await.unwrap().into_inner().warnings.len(), 1);

    let reference = host.manager.read(|state| state.nodes().next().unwrap().id.to_string());
    let unlabel = v1::UpdateNodeRequest {
        reference,
        labels_add: [("edge".into(), "false".into())].into(),
        ..Default::default()
    };
    assert_eq!(control.update_node(unlabel).await.unwrap().into_inner().warnings.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traffic_of_a_route_is_hidden_from_the_deployer_of_another_stack() {
    let host = Host::first().await;
    create_secret(&host, "tls", bundle("a.test", 2100)).await;
    create_service(&host, "a.test", "tls").await.unwrap();
    let request = v1::ReadRouteTrafficRequest { routes: vec!["a.test".into(), "unknown.test".into()] };
    for (name, role, expected) in [("guest", v1::UserRole::Viewer, 1), ("ci", v1::UserRole::Deployer, 0)] {
        let caller = user(&mut host.control().await, name, role).await;
        let mut control = ControlClient::new(caller.channel(&host.addr.to_string()).await.unwrap());
        let traffic = control.read_route_traffic(request.clone()).await.unwrap().into_inner();
        assert_eq!(traffic.routes.len(), expected, "{name}");
        // No proxy runs here, which must not look like an idle site.
        assert_eq!(traffic.warnings.len(), expected, "{name}");
        assert!(traffic.routes.values().all(|route| route.intervals.is_empty() && route.recent.is_none()));
    }
    let too_many = v1::ReadRouteTrafficRequest { routes: vec![String::new(); MAX_TRAFFIC_ROUTES + 1] };
    let error = host.control().await.read_route_traffic(too_many).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::InvalidArgument, "{error}");
}
