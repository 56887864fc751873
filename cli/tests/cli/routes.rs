//! Tests the commands about HTTP routes and their certificates. Also has the fake daemon's responses about them.

use crate::daemon::Daemon;
use crate::service_data::add_services;
use serde_json::{Value, json};
use swarm_proto::v1::{self, CertificateState, RouteState};

const DEPLOY: &str = "stack deploy --resolve-image never -c shop.yml shop";
const URL: &str = "https://shop.example.com";
const ISSUED_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;

pub fn listed() -> Vec<v1::ListedRoute> {
    let route = |route: &str, url: &str, ready_tasks| v1::ListedRoute {
        route: route.into(),
        url: url.into(),
        service_name: "shop_web".into(),
        stack: "shop".into(),
        ready_tasks,
        ..Default::default()
    };
    vec![
        route("shop.example.com:8000/https", URL, 2),
        route("host=www.example.com,redirect_to=shop.example.com", "https://www.example.com", 0),
    ]
}

pub fn logged() -> v1::ReadRouteLogsResponse {
    let request = v1::LoggedRequest {
        ended_ns: ISSUED_MS * 1_000_000,
        client: "192.0.2.7".into(),
        method: "GET".into(),
        host: "shop.example.com".into(),
        path: "/cart".into(),
        status: 503,
        duration_us: 1_500,
        cause: "no\ntask".into(),
        ..Default::default()
    };
    let entry =
        v1::RouteLogEntry { request: Some(request), edge_hostname: "h1".into(), ..Default::default() };
    v1::ReadRouteLogsResponse {
        entries: vec![entry],
        warnings: vec!["h2 is old".into()],
        ..Default::default()
    }
}

/// Each renewal succeeds for the first host, and fails for the second.
pub fn certificates(renewals: u64) -> Vec<v1::ListedCertificate> {
    let valid = v1::ListedCertificate {
        host: "shop.example.com".into(),
        state: CertificateState::Valid.into(),
        issuer: "Test CA".into(),
        not_before_ms: ISSUED_MS + renewals * DAY_MS,
        not_after_ms: ISSUED_MS + (90 + renewals) * DAY_MS,
        ..Default::default()
    };
    let failed = v1::ListedCertificate {
        host: "www.example.com".into(),
        state: CertificateState::Failed.into(),
        errors: vec!["www.example.com has no address".into()],
        failed_at_ms: ISSUED_MS + renewals,
        ..Default::default()
    };
    vec![valid, failed]
}

fn check(url: &str, state: RouteState, reason: &str) -> v1::RouteCheck {
    v1::RouteCheck {
        url: url.into(),
        service_name: "shop_web".into(),
        state: state.into(),
        reasons: Vec::from_iter((!reason.is_empty()).then(|| reason.to_owned())),
        help: "fix the DNS record".into(),
        warnings: vec!["the last hop is not encrypted".into()],
        is_probed: true,
        is_ordering: false,
        unconfirmed_login: String::new(),
    }
}

/// A daemon whose service `shop_web` already matches `shop.yml`.
async fn deployed(routes: &str) -> Daemon {
    let daemon = Daemon::manager();
    let file = format!(
        "services: {{web: {{image: 'shop/web:1.4', networks: [n], deploy: {{replicas: 2}}, x-ports: [{routes}]}}}}\n\
         networks: {{n: {{external: true, name: my_net}}}}"
    );
    std::fs::write(daemon.dir.path().join("shop.yml"), file).unwrap();
    let config: Value = serde_json::from_str(&daemon.run("stack config -c shop.yml shop").await.out).unwrap();
    daemon.change(add_services, None);
    daemon.change(|cluster| cluster.services[1].document = config["Services"][0].to_string(), None);
    daemon.change(|cluster| cluster.services[1].urls = vec![URL.into()], None);
    daemon
}

#[tokio::test]
async fn unchanged_deploy_reports_a_pending_route_without_waiting() {
    let daemon = deployed("'shop.example.com:8000'").await;
    let routes = vec![check(URL, RouteState::Pending, "ordering")];
    daemon.set_route_checks(vec![v1::CheckRoutesResponse { routes, ..Default::default() }]);
    let outcome = daemon.run(DEPLOY).await;
    assert!(outcome.code == 0 && outcome.err.contains("does not work yet: ordering"), "{outcome:?}");
    assert_eq!(daemon.count_asked("CheckRoutesRequest"), 1);
}

#[tokio::test]
async fn failed_route_is_a_warning_after_the_others_are_printed() {
    let daemon = deployed("'shop.example.com:8000'").await;
    let routes =
        vec![check("https://a.test", RouteState::Failed, "no address"), check(URL, RouteState::Works, "")];
    daemon.set_route_checks(vec![v1::CheckRoutesResponse { routes, ..Default::default() }]);
    let outcome = daemon.run(DEPLOY).await;
    assert!(outcome.code == 0 && outcome.out.ends_with(&format!("shop_web   {URL}\n")), "{outcome:?}");
    let warning =
        "warning: service \"shop_web\": https://a.test does not work: no address\nhelp: fix the DNS record\n";
    assert!(outcome.err.contains(warning), "{outcome:?}");
}

#[tokio::test]
async fn deploy_fails_if_the_cluster_lacks_the_routes_of_a_service() {
    let daemon = deployed("'shop.example.com:8000'").await;
    let outcome = daemon.run(DEPLOY).await;
    assert!(outcome.code == 1 && outcome.err.contains("have no effect"), "{outcome:?}");
}

#[tokio::test]
async fn routes_are_not_checked_without_a_wait_or_without_routes() {
    for (routes, flag) in [("", ""), ("'a.test:80'", "--detach"), ("'a.test:80'", "--dry-run")] {
        let daemon = deployed(routes).await;
        let outcome = daemon.run(&format!("{DEPLOY} {flag}")).await;
        assert_eq!(outcome.code, 0, "{outcome:?}");
        assert_eq!(daemon.count_asked("CheckRoutesRequest"), 0, "{routes} {flag}");
    }
}

#[tokio::test]
async fn routes_and_certificates_are_listed_and_filtered() {
    let daemon = Daemon::manager();
    let redirect = daemon.run("route ls --format json --filter host=www").await;
    let expected = json!({
        "URL": "https://www.example.com", "Host": "www.example.com", "Path": "/", "Service": "shop_web", "Stack": "shop",
        "Target": 0, "RedirectTo": "shop.example.com", "ReadyTasks": 0, "BasicAuth": "",
    });
    assert_eq!(serde_json::from_str::<Value>(&redirect.out).unwrap(), expected);
    assert_eq!(daemon.run("certificate ls -q --filter state=failed").await.out, "www.example.com\n");
    assert!(daemon.run("certificate ls").await.out.contains("www.example.com has no address"));
}

#[tokio::test]
async fn logged_request_is_one_line_and_warnings_go_to_stderr() {
    let daemon = Daemon::manager();
    let outcome = daemon.run("route logs --failed -n 5 Shop.example.com.").await;
    assert_eq!(
        outcome.out,
        "2027-01-15T08:00:00.000Z h1 192.0.2.7 GET shop.example.com/cart 503 1.5ms 0B - no\\ntask\n"
    );
    assert_eq!((outcome.code, outcome.err.as_str()), (0, "warning: h2 is old\n"));
    let asked = daemon.asked().pop().unwrap();
    assert!(
        asked.contains(r#""shop.example.com", only_failed: true, since_ns: 0, tail: Some(5)"#),
        "{asked}"
    );
    let expected = json!({
        "Time": "2027-01-15T08:00:00.000Z", "Node": "h1", "Client": "192.0.2.7", "Method": "GET", "Host": "shop.example.com",
        "Path": "/cart", "Status": 503, "DurationMs": 1.5, "SentBytes": 0, "Service": "", "Task": "", "TaskID": "", "Cause": "no\ntask",
    });
    let printed = daemon.run("route logs --format json").await.out;
    assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), expected);
}

#[tokio::test]
async fn renew_reports_the_result_of_the_order() {
    let daemon = Daemon::manager();
    let renewed = daemon.run("certificate renew Shop.example.com").await;
    assert!(renewed.code == 0 && renewed.out.contains("renewed, valid until 2027-"), "{renewed:?}");
    let failed = daemon.run("certificate renew www.example.com").await;
    assert!(failed.code == 1 && failed.err.contains("has no address"), "{failed:?}");
}

#[tokio::test]
async fn http_settings_and_host_grants_are_not_sent_to_an_older_cluster() {
    let daemon = Daemon::manager();
    let level = swarm_model::ROUTES_LEVEL - 1;
    daemon.change(|cluster| cluster.cluster.cluster.as_mut().unwrap().feature_level = level, None);
    for line in ["update --http-port 8080", "user create --role deployer --stack shop --allow-host a.test ci"]
    {
        let outcome = daemon.run(line).await;
        assert!(outcome.code == 1 && outcome.err.contains("requires feature level"), "{outcome:?}");
    }
    assert_eq!(daemon.count_asked("UpdateClusterRequest") + daemon.count_asked("CreateUserRequest"), 0);
}

#[tokio::test]
async fn list_flag_replaces_its_list_and_an_empty_value_clears_it() {
    let daemon = Daemon::manager();
    daemon.change(add_services, None);
    let outcome = daemon.run("update --trusted-proxy 192.0.2.7,10.1.2.3/8 --edge-constraint ''").await;
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let asked = daemon.asked().pop().unwrap();
    assert!(asked.contains(r#"["192.0.2.7/32", "10.0.0.0/8"]"#), "{asked}");
    assert!(asked.contains("edge_constraints: Some(TextList { items: [] })"), "{asked}");
    assert_eq!(daemon.run("update --trusted-proxy nope").await.code, 2);
}
