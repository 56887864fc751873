mod firewalls;

use super::RouteState::{Failed, Pending, Unreachable, Works};
use super::*;
use crate::{ClusterFinding, Finding, NodeRef, Severity};
use alloc::boxed::Box;
use alloc::{format, vec};
use swarm_model::{
    BackendProtocol, CertificateOrder, EndpointId, IssuedCertificate, KeyText, NodeId, OrderFailure,
    OrderStage, RouteAction, Scheme, SiteCertificate,
};

const DAY_MS: u64 = 86_400_000;
const TODAY: u64 = 1_000;
const CA: &str = "https://ca.test/dir";

fn node(number: u8) -> NodeRef {
    NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") }
}

fn host() -> SiteName {
    "shop.test".parse().unwrap()
}

fn route(path: &str, target: u16) -> HttpRoute {
    let action = RouteAction::Forward { target, backend: BackendProtocol::Http1, strip_path: false };
    HttpRoute {
        host: host(),
        path: path.into(),
        scheme: Scheme::Https,
        action,
        certificate: None,
        basic_auth: None,
    }
}

/// Two edge nodes serve two routes to one task.
fn site(certificate: CertificateFacts) -> SiteFacts {
    let edge = |number| EdgeFacts {
        node: node(number),
        addr: [10, 0, 0, number].into(),
        report: EdgeReport::Serves,
        closed_ports: vec![],
        entrances: vec![],
        unusable_certificates: BTreeMap::new(),
    };
    let endpoint = EndpointId::from_random([1; 16]);
    let service = RoutedService {
        backend_age_ms: None,
        name: "web".into(),
        routes: vec![route("/", 8000), route("/api", 9000)],
        wanted: 1,
        is_new: false,
        ready: vec![ReadyTask { endpoint, slot: 1, node: node(2), failures: BTreeMap::new() }],
        starting: vec![],
        has_clear_text_hop: false,
        has_confirmed_logins: false,
    };
    SiteFacts {
        now_ms: TODAY * DAY_MS,
        directory: CA.into(),
        edges: vec![edge(1), edge(2)],
        callers: 2,
        services: vec![service],
        hosts: [(host(), HostFacts { certificate, name_faults: None, addresses: vec![] })].into(),
        ..SiteFacts::default()
    }
}

fn ordered(record: SiteCertificate) -> SiteFacts {
    site(CertificateFacts::Acme(Box::new(record)))
}

fn own(first_day: u64, last_day: u64) -> SiteFacts {
    let validity = Ok(Validity { not_before_ms: first_day * DAY_MS, not_after_ms: last_day * DAY_MS });
    site(CertificateFacts::Own { secret: "pem".into(), validity })
}

fn issued(last_day: u64) -> Option<IssuedCertificate> {
    Some(IssuedCertificate {
        pem: KeyText(String::new()),
        directory: CA.into(),
        issuer: String::new(),
        not_before_ms: (last_day - 90) * DAY_MS,
        not_after_ms: last_day * DAY_MS,
        renew_at_ms: (last_day - 30) * DAY_MS,
    })
}

fn failed_validation() -> SiteCertificate {
    let failure = OrderFailure {
        at_ms: 0,
        directory: CA.into(),
        stage: OrderStage::Validation,
        reason: "timeout".into(),
        own_check: vec!["[2001:db8::1]:80 does not respond".into()],
        count: 1,
        retry_at_ms: 1,
        ca_wait_until_ms: None,
        is_caa: false,
    };
    SiteCertificate { failure: Some(failure), ..SiteCertificate::new(host()) }
}

fn with_name_faults(mut facts: SiteFacts, faults: &[&str]) -> SiteFacts {
    facts.hosts.get_mut(&host()).unwrap().name_faults = Some(faults.iter().map(|&f| f.into()).collect());
    facts
}

fn first(facts: &SiteFacts) -> RouteStatus {
    facts.route_statuses().remove(0)
}

fn codes(facts: &SiteFacts) -> Vec<String> {
    facts.clone().findings(&[]).into_iter().map(|merged| merged.finding.code).collect()
}

#[test]
fn login_is_unconfirmed_until_every_edge_node_serves() {
    let mut facts = site(CertificateFacts::None);
    facts.services[0].routes[0].basic_auth = Some("users".into());
    assert_eq!(first(&facts).unconfirmed_login, None);
    for report in
        [EdgeReport::Behind, EdgeReport::Silent, EdgeReport::Down, EdgeReport::CannotServe("x".into())]
    {
        facts.edges[1].report = report;
        assert!(first(&facts).unconfirmed_login.unwrap().contains("on h2 may"));
        assert_eq!(facts.route_statuses()[1].unconfirmed_login, None);
    }
    facts.edges[1].report = EdgeReport::Down;
    assert_eq!(codes(&facts), ["route-login-unconfirmed"]);
    facts.services[0].has_confirmed_logins = true;
    assert_eq!(first(&facts).unconfirmed_login, None);
}

#[test]
fn login_that_cannot_be_checked_fails_only_its_routes() {
    let mut facts = site(CertificateFacts::None);
    facts.services[0].routes[0].basic_auth = Some("users".into());
    let usable = LoginFacts { checked_routes: ["shop.test".into()].into(), ..LoginFacts::default() };
    for logins in [
        LoginFacts { older_edges: vec!["h2".into()], ..usable.clone() },
        LoginFacts { unusable_secrets: [("users".into(), "it has no users".into())].into(), ..usable },
    ] {
        facts.logins = logins;
        assert_eq!(Vec::from_iter(facts.route_statuses().iter().map(|status| status.state)), [Failed, Works]);
        assert_eq!(codes(&facts), ["route-login-unavailable"]);
    }
}

#[test]
fn route_needs_every_connected_edge_node_and_at_least_one() {
    let mut facts = site(CertificateFacts::None);
    facts.edges[0].report = EdgeReport::Down;
    assert_eq!(first(&facts).warnings, ["Edge node h1 is down."]);
    let reports = [EdgeReport::Serves, EdgeReport::Behind, EdgeReport::Silent, EdgeReport::Down];
    for (report, state) in reports.into_iter().zip([Works, Pending, Pending, Failed]) {
        facts.edges[1].report = report;
        assert_eq!(first(&facts).state, state);
        assert_eq!(codes(&facts).is_empty(), state != Failed);
    }
    facts.edges.clear();
    assert_eq!(codes(&facts), ["route-no-edge-node"]);
}

#[test]
fn held_port_on_all_nodes_is_one_finding_that_explains_the_name() {
    let mut facts = with_name_faults(site(CertificateFacts::None), &["another server responds"]);
    facts.edges.iter_mut().for_each(|edge| edge.report = EdgeReport::CannotServe("port 80 is in use".into()));
    assert_eq!(first(&facts).reasons, ["Edge nodes h1 and h2 cannot serve routes: port 80 is in use."]);
    assert_eq!(codes(&facts), ["route-not-served"]);
    assert_eq!(first(&facts).state, Unreachable);
    assert_eq!(facts.clone().findings(&[])[0].finding.severity, Severity::Broken);
    facts.hosts = ordered(failed_validation()).hosts;
    assert_eq!((first(&facts).state, first(&facts).reasons.len()), (Failed, 2));
}

#[test]
fn refused_port_names_the_task_and_affects_only_its_route() {
    let mut facts = site(CertificateFacts::None);
    let task = &mut facts.services[0].ready[0];
    task.add_failure(8000, ConnectFailure::Refused);
    task.add_failure(8000, ConnectFailure::Silent(vec!["h1".into()]));
    let statuses = facts.route_statuses();
    assert_eq!((statuses[0].state, statuses[1].state), (Unreachable, Works));
    assert!(statuses[0].is_refused && !statuses[1].is_refused);
    assert_eq!(statuses[0].reasons, ["Task web.1 on h2 refuses connections to port 8000."]);
    assert_eq!(codes(&facts), ["route-target-refused"]);
}

#[test]
fn problems_of_tasks_are_omitted_if_another_finding_explains_them() {
    let mut facts = site(CertificateFacts::None);
    facts.services[0].ready[0].add_failure(8000, ConnectFailure::Silent(vec!["h1".into()]));
    assert_eq!(codes(&facts), ["route-target-silent"]);
    let down = ClusterFinding::from(Finding::on(&node(2), "node-down", Severity::Broken));
    assert!(facts.clone().findings(&[down]).is_empty());
    let no_quorum = Finding::new(crate::cluster::QUORUM_LOST, Severity::Broken);
    assert!(facts.clone().findings(&[no_quorum.into()]).is_empty());

    facts.services[0].ready.clear();
    assert_eq!(codes(&facts), ["route-no-task"]);
    let fails = Finding { object: "web".into(), ..Finding::new("service-fails", Severity::Broken) };
    assert!(facts.findings(&[fails.into()]).is_empty());
}

/// Each run has a number of requests, their age in seconds, and whether they got a 5xx status.
fn with_results(runs: &[(usize, u64, bool)]) -> SiteFacts {
    let mut results = Vec::new();
    for &(count, age_s, is_server_error) in runs {
        results.extend(vec![RequestResult { age_ms: age_s * 1_000, is_server_error }; count]);
    }
    SiteFacts { results: [("shop.test".into(), results)].into(), ..site(CertificateFacts::None) }
}

#[test]
fn server_errors_are_a_finding_while_most_of_the_newest_requests_get_them() {
    assert_eq!(codes(&with_results(&[(10, 1, true)])), ["route-server-errors"]);
    assert_eq!(codes(&with_results(&[(60, 2, false), (11, 1, true)])), ["route-server-errors"]);
    assert!(codes(&with_results(&[(8, 1, true), (1, 2, false)])).is_empty(), "too few");
    assert!(codes(&with_results(&[(60, 301, true)])).is_empty(), "too old");
    assert!(codes(&with_results(&[(60, 2, true), (10, 1, false)])).is_empty(), "fixed");
}

#[test]
fn server_errors_fail_no_deploy_and_repeat_no_other_problem() {
    let mut facts = with_results(&[(20, 1, true)]);
    assert_eq!((first(&facts).state, first(&facts).warnings.len()), (Works, 0));
    facts.services[0].ready.clear();
    assert_eq!(codes(&facts), ["route-no-task"]);
    facts.services[0].wanted = 0;
    assert!(codes(&facts).is_empty());
}

#[test]
fn service_without_tasks_is_pending_unless_scaled_to_zero() {
    let mut facts = site(CertificateFacts::None);
    facts.services[0].ready.clear();
    assert_eq!(first(&facts).state, Pending);
    facts.services[0].wanted = 0;
    assert_eq!((first(&facts).state, first(&facts).warnings.len()), (Works, 1));
}

#[test]
fn failed_order_gives_the_address_and_the_response_of_the_ca() {
    let facts = with_name_faults(ordered(failed_validation()), &["still wrong"]);
    let RouteStatus { state, reasons, help, .. } = first(&facts);
    assert_eq!(state, Failed);
    assert!(reasons[0].contains("[2001:db8::1]:80") && reasons[0].contains("timeout."), "{reasons:?}");
    assert!(reasons[0].contains("asked again by 1970-"), "{reasons:?}");
    assert!(help.contains("keeps trying") && help.contains("certificate renew"));
    assert_eq!(codes(&facts), ["site-certificate-order-failed"]);
}

#[test]
fn failed_validation_names_the_http_port_unless_it_is_80() {
    let mut facts = ordered(failed_validation());
    assert!(!first(&facts).help.contains("forwarded"));
    facts.settings.http_port = 8080;
    assert!(first(&facts).help.contains("port 8080, so port 80 must be forwarded"));
}

#[test]
fn failed_order_is_pending_if_the_leader_is_about_to_order_again() {
    let failed = ordered(failed_validation());
    assert_eq!(failed.names_to_check(), [host()]);
    let other_ca = SiteFacts { directory: "https://other.test".into(), ..failed.clone() };
    let requested = ordered(SiteCertificate { is_renewal_requested: true, ..failed_validation() });
    for facts in [other_ca, requested, with_name_faults(failed, &[])] {
        assert_eq!(first(&facts).state, Pending);
    }
}

#[test]
fn unavailable_ca_fails_the_route_only_at_the_third_time() {
    for (count, state) in [(2, Pending), (3, Failed)] {
        let mut record = failed_validation();
        record.failure =
            record.failure.map(|failure| OrderFailure { stage: OrderStage::Connection, count, ..failure });
        let status = first(&ordered(record));
        assert!(status.state == state && status.reasons[0].contains("timeout"), "{status:?}");
    }
}

#[test]
fn busy_ca_fails_the_route_only_if_the_wait_is_long() {
    for (count, retry_at_ms, state) in [(5, 32_000, Pending), (1, 3_600_000, Failed)] {
        let mut record = failed_validation();
        let failure = record.failure.as_mut().unwrap();
        failure.stage = OrderStage::Connection;
        failure.count = count;
        failure.retry_at_ms = retry_at_ms;
        failure.ca_wait_until_ms = Some(retry_at_ms);
        let status = first(&ordered(record));
        assert_eq!((status.state, status.is_ordering), (state, state == Pending));
        assert!(status.reasons[0].contains("is busy"), "{status:?}");
    }
}

#[test]
fn caa_error_asks_for_a_caa_record_instead_of_addresses() {
    let mut record = failed_validation();
    record.failure.as_mut().unwrap().is_caa = true;
    let RouteStatus { reasons, help, .. } = first(&ordered(record));
    assert!(reasons[0].contains("A CAA record"), "{reasons:?}");
    assert!(help.contains("Add a CAA record") && !help.contains("AAAA"), "{help}");
}

#[test]
fn open_order_hides_only_an_earlier_failure() {
    let state = |started_ms| {
        let (directory, url, key) = (CA.into(), String::new(), KeyText(String::new()));
        let order = Some(CertificateOrder { directory, url, key, challenge: None, started_ms });
        first(&ordered(SiteCertificate { order, ..failed_validation() })).state
    };
    assert_eq!([0, 1].map(state), [Failed, Pending]);
}

#[test]
fn failed_or_overdue_renewal_is_a_warning_until_the_expiry() {
    let failed = |last_day| ordered(SiteCertificate { issued: issued(last_day), ..failed_validation() });
    assert_eq!([TODAY + 1, TODAY].map(|day| first(&failed(day)).state), [Works, Failed]);
    let idle =
        |last_day| ordered(SiteCertificate { issued: issued(last_day), ..SiteCertificate::new(host()) });
    assert!(codes(&idle(TODAY + 30)).is_empty());
    assert_eq!(codes(&idle(TODAY + 29)), ["site-certificate-expiring"]);
    assert_eq!(codes(&idle(TODAY)), ["site-certificate-expired"]);
}

#[test]
fn own_certificate_warns_late_if_its_lifetime_is_short() {
    let warns = |age, left| !first(&own(TODAY - age, TODAY + left)).warnings.is_empty();
    assert_eq!([warns(300, 14), warns(300, 13), warns(4, 2), warns(6, 1)], [false, true, false, true]);
    assert_eq!([own(1, TODAY), own(TODAY + 1, TODAY + 9)].map(|facts| first(&facts).state), [Failed; 2]);
}

#[test]
fn certificate_that_a_proxy_rejects_fails_only_its_host() {
    let mut facts = own(1, 2 * TODAY);
    facts.edges[1].unusable_certificates.insert("other.test".parse().unwrap(), "damaged".into());
    assert_eq!(first(&facts).state, Works);
    facts.edges[1].unusable_certificates.insert(host(), "damaged".into());
    assert_eq!(first(&facts).state, Failed);
    assert_eq!(codes(&facts), ["site-certificate-unusable"]);
}

#[test]
fn wildcard_without_a_secret_has_failed() {
    let facts = site(CertificateFacts::Missing);
    assert_eq!(first(&facts).state, Failed);
    assert_eq!(codes(&facts), ["site-certificate-unusable"]);
}

#[test]
fn name_is_checked_last_and_only_warns() {
    let mut facts = own(1, 2 * TODAY);
    assert_eq!(facts.names_to_check(), [host()]);
    let status = first(&with_name_faults(facts.clone(), &["no address"]));
    assert_eq!((status.state, status.warnings.len()), (Works, 1));
    facts.edges[0].report = EdgeReport::Behind;
    assert!(facts.names_to_check().is_empty());
    let proven = ordered(SiteCertificate { issued: issued(TODAY + 80), ..SiteCertificate::new(host()) });
    assert!(proven.names_to_check().is_empty());
    assert_eq!(proven.names_to_resolve(), [host()]);
}

#[test]
fn thousand_wrong_names_are_one_short_finding() {
    let mut facts = with_name_faults(site(CertificateFacts::None), &["no address"]);
    let wrong = facts.hosts[&host()].clone();
    facts.hosts.extend(
        (1..1_000).map(|number| (format!("s{number}.test").parse::<SiteName>().unwrap(), wrong.clone())),
    );
    let findings = facts.findings(&[]);
    assert_eq!(findings.len(), 1);
    assert!(findings[0].finding.what.ends_with("(997 more not shown.)"));
}

fn state_of(facts: &SiteFacts) -> SiteState {
    facts.site_health()[0].state
}

#[test]
fn site_is_down_once_all_its_tasks_fail() {
    let mut facts = site(CertificateFacts::None);
    assert_eq!(state_of(&facts), SiteState::Up);
    let healthy = facts.services[0].ready[0].clone();
    facts.services[0].ready[0].add_failure(8000, ConnectFailure::Refused);
    let [site, other_route] = facts.site_health().try_into().unwrap();
    assert_eq!((site.state, other_route.state), (SiteState::Down, SiteState::Up));
    assert_eq!(site.reason, "Task web.1 on h2 refuses connections to port 8000.");
    facts.services[0].ready.push(healthy);
    assert_eq!(state_of(&facts), SiteState::Degraded);
    facts.services[0].ready.clear();
    assert_eq!(state_of(&facts), SiteState::Down);
    facts.services[0].wanted = 0;
    assert_eq!(state_of(&facts), SiteState::Stopped);
    assert_eq!(state_of(&with_results(&[(20, 1, true)])), SiteState::Down);
}

#[test]
fn site_is_up_only_if_an_edge_node_says_so() {
    use EdgeReport::{Behind, CannotServe, Down, Serves, Silent};
    for (reports, expected) in [
        ([Serves, Behind], SiteState::Up),
        ([Serves, Down], SiteState::Degraded),
        ([Serves, CannotServe("port 80 is taken".into())], SiteState::Degraded),
        ([Silent, Down], SiteState::Unknown),
        ([Down, CannotServe("port 80 is taken".into())], SiteState::Down),
        ([Down, Down], SiteState::Down),
    ] {
        let mut facts = site(CertificateFacts::None);
        facts.edges.iter_mut().zip(&reports).for_each(|(edge, report)| edge.report = report.clone());
        assert_eq!(state_of(&facts), expected, "{reports:?}");
        let unchecked = (expected == SiteState::Unknown).then_some("2 sites");
        assert_eq!(unchecked_sites(&facts.site_health()).as_deref(), unchecked);
    }
}

#[test]
fn certificate_and_name_decide_the_state_of_a_site() {
    assert_eq!(state_of(&ordered(SiteCertificate::new(host()))), SiteState::Starting);
    assert_eq!(state_of(&ordered(failed_validation())), SiteState::Down);
    assert_eq!(state_of(&own(TODAY - 90, TODAY - 1)), SiteState::Down);
    let expiring = own(TODAY - 89, TODAY + 1);
    assert_eq!(state_of(&expiring), SiteState::Up);
    assert_eq!(expiring.site_health()[0].certificate_expires_ms, Some((TODAY + 1) * DAY_MS));
    assert_eq!(state_of(&with_name_faults(expiring, &["no address"])), SiteState::Degraded);
}

#[test]
fn name_is_checked_again_after_five_minutes_or_a_fault() {
    let mut facts = site(CertificateFacts::None);
    let mut checks = NameChecks::default();
    assert_eq!(checks.due(&facts), [host()]);
    assert_eq!(facts.unchecked_names().unwrap(), "the DNS records of shop.test");
    let addresses = vec![[192, 0, 2, 1].into()];
    let works = NameCheck { at_ms: facts.now_ms, addresses: addresses.clone(), faults: vec![] };
    checks.update([(host(), works.clone())].into(), &mut facts);
    assert_eq!((checks.due(&facts), facts.unchecked_names()), (vec![], None));
    assert_eq!(facts.single_addresses(), [("shop.test".into(), addresses[0])]);
    assert_eq!(checks.due(&SiteFacts { now_ms: facts.now_ms + 300_000, ..facts.clone() }), [host()]);
    checks.update([(host(), NameCheck { faults: vec!["silent".into()], ..works })].into(), &mut facts);
    assert_eq!((checks.due(&facts), facts.single_addresses()), (vec![host()], vec![]));
}

#[test]
fn wrong_port_is_named_although_the_task_never_becomes_ready() {
    let mut facts = site(CertificateFacts::None);
    let service = &mut facts.services[0];
    service.routes.truncate(1);
    service.starting = vec![(service.ready.remove(0), "the container listens on port 3000".into())];
    assert_eq!(codes(&facts), ["route-no-task"]);
    facts.services[0].starting[0].0.add_failure(8000, ConnectFailure::Refused);
    assert_eq!((codes(&facts), state_of(&facts)), (vec!["route-target-refused".into()], SiteState::Down));
    assert_eq!(
        facts.findings(&[])[0].finding.what,
        "Task web.1 on h2 refuses connections to port 8000. Its node reports: the container listens on port 3000."
    );
}

#[test]
fn quiet_site_whose_few_requests_all_fail_is_not_up() {
    assert_eq!(state_of(&with_results(&[(2, 1, true)])), SiteState::Up);
    let facts = with_results(&[(3, 1, true)]);
    assert_eq!(state_of(&facts), SiteState::Degraded);
    assert_eq!(facts.findings(&[])[0].finding.severity, Severity::Risk);
}

#[test]
fn site_that_works_through_one_edge_node_is_not_down() {
    let mut facts = site(CertificateFacts::None);
    for (edge, expected) in [("h1", SiteState::Degraded), ("h2", SiteState::Down)] {
        facts.services[0].ready[0].add_failure(8000, ConnectFailure::Silent(vec![edge.into()]));
        assert_eq!(state_of(&facts), expected);
    }
    let mut facts = site(CertificateFacts::None);
    facts.logins.checked_routes.insert("shop.test".into());
    for (edge, expected) in [("h1", SiteState::Degraded), ("h2", SiteState::Down)] {
        facts.logins.older_edges.push(edge.into());
        assert_eq!(state_of(&facts), expected);
    }
}

#[test]
fn edge_node_that_is_behind_counts_as_not_checked() {
    let mut facts = with_name_faults(site(CertificateFacts::None), &[]);
    assert!(facts.unchecked_parts().is_empty());
    facts.edges[1].report = EdgeReport::Behind;
    assert_eq!(facts.unchecked_parts(), ["the routes on h2"]);
}

#[test]
fn first_start_and_restart_get_time_before_they_are_listed() {
    let mut facts = with_results(&[(20, 1, true)]);
    facts.services[0].ready.clear();
    let no_task = facts.clone().findings(&[]).remove(0).finding;
    assert_eq!((state_of(&facts), facts.patience().delay_ms(&no_task)), (SiteState::Down, 20_000));
    facts.services[0].is_new = true;
    assert_eq!((state_of(&facts), codes(&facts)), (SiteState::Starting, vec![]));
    assert_eq!(facts.unchecked_parts()[0], "the sites of web (still starting)");
    let refused = Finding { code: "route-target-refused".into(), ..no_task };
    assert_eq!(facts.patience().delay_ms(&refused), 60_000);
}

#[test]
fn errors_of_a_quiet_site_end_with_its_recovery_or_its_backends_start() {
    assert_eq!(codes(&with_results(&[(17, 5, true), (3, 1, false)])), ["route-server-errors"]);
    assert!(codes(&with_results(&[(17, 30, true), (3, 1, false)])).is_empty());
    let mut facts = with_results(&[(20, 30, true)]);
    facts.services[0].backend_age_ms = Some(20_000);
    assert!(codes(&facts).is_empty());
}

#[test]
fn finding_that_explains_an_outage_comes_first_and_names_the_sites() {
    let mut facts = site(CertificateFacts::None);
    facts.services[0].ready.clear();
    let findings = ["db", "web"].map(|name| crate::service_down(name, Some("no room")).into());
    let shown = with_headlines(&findings, &facts.site_health());
    assert_eq!(
        shown[0].finding.what,
        "shop.test and shop.test/api are down. Service \"web\" is down: no room."
    );
    assert_eq!(shown[1], findings[0]);
}
