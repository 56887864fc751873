//! HTTP routes, their certificates, and the assignment of edge nodes.

use super::builders::*;
use super::quota::in_stack;
use super::releases::{history_change, new_release};
use super::secrets_and_configs::file;
use super::services::*;
use crate::*;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::*;

/// Service `n` of a stack.
pub(super) fn routed(stack: u64, n: u64, routes: &[&str]) -> StoredSpec {
    StoredSpec { routes: routes.iter().map(|text| text.parse().unwrap()).collect(), ..in_stack(stack, n, 1) }
}

pub(super) fn publishing(n: u64, port: ServicePort) -> StoredSpec {
    StoredSpec { ports: vec![port], ..in_stack(n, n, 1) }
}

fn http_settings(http: HttpSettingsChange) -> Command {
    Command::UpdateSettings(SettingsChange { http, ..SettingsChange::default() })
}

fn host(text: &str) -> SiteName {
    text.parse().unwrap()
}

fn issued(text: &str, revision: Revision) -> Command {
    let issued = IssuedCertificate {
        pem: KeyText("ordered".into()),
        directory: String::new(),
        issuer: String::new(),
        not_before_ms: 0,
        not_after_ms: 0,
        renew_at_ms: 0,
    };
    let record = SiteCertificate { revision, issued: Some(issued), ..SiteCertificate::new(host(text)) };
    Command::PutCertificate(Box::new(record))
}

/// Also checks that the changes lead each node to its complete assignment.
#[track_caller]
pub(super) fn accept(log: &mut Log, command: Command) {
    let before: Vec<_> = (0..4).map(|n| (id(n), log.state.assigned(&id(n)))).collect();
    let reply = log.ask(command);
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    for (node, mut assigned) in before {
        let is_affected = match log.state.affected_nodes(&log.events) {
            AffectedNodes::All => true,
            AffectedNodes::Nodes(nodes) => nodes.contains(&node),
        };
        let changes = if is_affected { log.state.changes_for(&node, &log.events) } else { Vec::new() };
        let (applies_to, results_in) = (assigned.revision, log.state.revision());
        assigned.apply(Assignment::Incremental { applies_to, results_in, changes }).unwrap();
        assert_eq!(assigned, log.state.assigned(&node));
    }
}

fn served_keys(log: &Log, node: u64) -> Option<Vec<String>> {
    let edge = log.state.assigned(&id(node)).edge?;
    Some(edge.certificates.iter().flatten().map(|(_, pem)| pem.0.clone()).collect())
}

#[test]
fn host_belongs_to_one_stack_whose_routes_must_agree() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "one", 1));
    log.ask(file(6, SecretOrConfigKind::Secret, "two", 1));
    accept(&mut log, service(1, routed(1, 1, &["host=a.test,target=80,certificate=one"])));
    for (stack, route, reason) in [
        (2, "host=a.test,path=/api,target=80", "not in this stack"),
        (1, "a.test:81", "same host and path"),
        (1, "host=b.test,target=80,certificate=three", "three"),
        (1, "*.a.test:80", "wildcard"),
    ] {
        let message = log.refused(service(2, routed(stack, 2, &[route]))).to_string();
        assert!(message.contains(reason), "{route}: {message}");
    }
    let twice = routed(1, 2, &["b.test:80", "b.test:81"]);
    assert!(matches!(log.refused(service(2, twice)), Refusal::RouteConflict { .. }));
    accept(&mut log, service(2, routed(1, 2, &["host=a.test,path=/api,target=80"])));

    let with_two = "host=a.test,path=/api,target=80,certificate=two";
    let both = routed(1, 2, &[with_two, "host=a.test,path=/b,target=80,certificate=one"]);
    assert!(log.refused(change(2, both)).to_string().contains("same certificate"));
    accept(&mut log, change(2, routed(1, 2, &[with_two])));
    let source = log.state.sites().into_values().next().unwrap().certificate;
    assert!(matches!(source, CertificateSource::Secret(secret) if secret.name == "two"));
}

#[test]
fn host_is_https_while_any_of_its_services_says_so() {
    let mut log = Log::with_engines();
    let (plain, api) = ("a.test:80/http", "host=a.test,path=/api,target=80");
    assert!(log.refused(service(1, routed(1, 1, &[plain, api]))).to_string().contains("all be https"));
    accept(&mut log, service(1, routed(1, 1, &[plain])));
    accept(&mut log, service(2, routed(1, 2, &[api])));
    let route: HttpRoute = plain.parse().unwrap();
    assert_eq!(log.state.as_served(&route).scheme, Scheme::Https);
    accept(&mut log, change(2, routed(1, 2, &["host=a.test,path=/api,target=80,protocol=http"])));
    assert_eq!(log.state.as_served(&route).scheme, Scheme::Http);
}

#[test]
fn rollback_cannot_take_a_host_from_another_stack() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, routed(1, 1, &["a.test:80"])));
    accept(&mut log, change(1, routed(1, 1, &[])));
    accept(&mut log, service(2, routed(2, 2, &["a.test:80"])));
    assert!(matches!(log.refused(back(1)), Refusal::HostOfOtherStack { .. }));
}

#[test]
fn proxy_port_goes_to_whichever_comes_first() {
    let on_host = ServicePort { mode: PublishMode::Host, ..on_every_node(Some(443)) };
    for port in [on_every_node(Some(80)), on_host] {
        let mut log = Log::with_engines();
        accept(&mut log, service(1, publishing(1, port)));
        assert!(matches!(
            log.refused(service(2, routed(2, 2, &["a.test:80"]))),
            Refusal::ProxyPortTaken { .. }
        ));
        accept(&mut log, change(1, routed(1, 1, &["a.test:80"])));
        assert!(matches!(log.refused(service(2, publishing(2, port))), Refusal::PortOfProxy { .. }));
        // The service can exchange its own route for the port again.
        accept(&mut log, back(1));
    }
}

#[test]
fn proxy_port_is_neither_chosen_nor_moved_to_a_published_one() {
    let mut log = Log::with_engines();
    let move_to = |port| http_settings(HttpSettingsChange { http_port: Some(port), ..Default::default() });
    accept(&mut log, move_to(30_000));
    accept(&mut log, service(1, publishing(1, on_every_node(None))));
    accept(&mut log, service(2, routed(2, 2, &["a.test:80"])));
    assert!(matches!(log.refused(move_to(30_001)), Refusal::ProxyPortTaken { .. }));
    assert!(matches!(log.refused(move_to(GOSSIP_PORT)), Refusal::PortReserved { .. }));
    let ports = vec![PublishedPort { protocol: Protocol::Tcp, published: 443, target: 80 }];
    let sandbox = attach(1, vec![NewEndpoint { ports, ..endpoint(5, 999, "p5") }]);
    assert!(matches!(log.refused(sandbox), Refusal::PortOfProxy { .. }));
}

#[test]
fn new_target_port_replaces_tasks_and_old_ones_keep_serving() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, routed(1, 1, &["a.test:80"])));
    assert_eq!(log.place(1, 1, (1, 1)), []);
    let version = |log: &Log| log.state.service(&id(1)).unwrap().version;
    let first = version(&log);
    accept(&mut log, change(1, routed(1, 1, &["b.test:80"])));
    assert_eq!(version(&log), first);
    accept(&mut log, change(1, routed(1, 1, &["b.test:90"])));
    assert_ne!(version(&log), first);
    assert_eq!(log.place(2, 1, (1, 2)), []);
    let assigned = log.state.assigned(&id(1));
    let route = &assigned.edge.as_ref().unwrap().routes[0];
    let ports: Vec<_> = assigned.endpoints.values().map(|endpoint| route.port_at(endpoint)).collect();
    assert_eq!(ports, [Some(80), Some(90)]);
    assert!(assigned.endpoints.values().all(|endpoint| endpoint.ports.is_empty()));
}

#[test]
fn only_task_of_a_route_hands_over() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, routed(1, 1, &["a.test:80"])));
    log.place(1, 1, (1, 1));
    log.report(1, 1, TaskState::Running);
    accept(&mut log, Command::StopTasks(vec![task_id(1)]));
    assert_eq!(log.state.tasks_handing_over().collect::<Vec<_>>(), [task_id(1)]);
}

#[test]
fn keys_reach_only_edge_nodes() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, routed(1, 1, &["a.test:80"])));
    accept(&mut log, issued("a.test", 0));
    assert_eq!(served_keys(&log, 1), Some(vec!["ordered".into()]));
    let edge_constraints = Some(vec!["node.labels.edge==yes".parse().unwrap()]);
    accept(&mut log, http_settings(HttpSettingsChange { edge_constraints, ..Default::default() }));
    let update = NodeUpdate { labels_add: [("edge".into(), "yes".into())].into(), ..NodeUpdate::default() };
    accept(&mut log, Command::UpdateNode(UpdateNode { node: id(2), update, if_revision: None }));
    assert_eq!([1, 2].map(|node| served_keys(&log, node).is_some()), [false, true]);
    accept(&mut log, Command::RemoveService { service: id(1) });
    assert_eq!(served_keys(&log, 2), None);
}

#[test]
fn changed_secret_is_served_without_a_new_version() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "own", 1));
    accept(&mut log, service(1, routed(1, 1, &["host=*.a.test,target=80,certificate=own"])));
    let before = log.state.service(&id(1)).cloned();
    let data = Some(Arc::new(SecretOrConfigData(b"new".into())));
    let update =
        UpdateFile { file: id(5), document: "{}".into(), data, if_revision: None, deferred: Vec::new() };
    accept(&mut log, Command::UpdateFile(update));
    assert_eq!(served_keys(&log, 1), Some(vec!["new".into()]));
    assert_eq!(log.state.service(&id(1)).cloned(), before);
    assert!(matches!(log.refused(Command::RemoveFile { file: id(5) }), Refusal::FileInUse { .. }));
}

#[test]
fn former_secret_of_the_stack_is_served_until_the_order_succeeds() {
    let mut log = Log::with_engines();
    let Command::CreateFile(own) = file(5, SecretOrConfigKind::Secret, "own", 1) else { panic!() };
    let document = alloc::format!(r#"{{"Labels":{{"{STACK_LABEL}":"stack1"}}}}"#).into();
    accept(&mut log, Command::CreateFile(CreateFile { document, ..own }));
    log.ask(file(6, SecretOrConfigKind::Secret, "foreign", 2));
    let routes = ["host=a.test,target=80,certificate=own", "host=b.test,target=80,certificate=foreign"];
    accept(&mut log, service(1, routed(1, 1, &routes)));
    accept(&mut log, change(1, routed(1, 1, &["a.test:80", "b.test:80"])));
    assert_eq!(served_keys(&log, 1), Some(vec!["x".into()]));
    accept(&mut log, issued("a.test", 0));
    assert_eq!(served_keys(&log, 1), Some(vec!["ordered".into()]));
}

#[test]
fn outdated_write_or_removal_loses_no_certificate() {
    let mut log = Log::with_engines();
    let (renew, remove) = (
        Command::RenewCertificate { host: host("a.test") },
        Command::RemoveCertificate { host: host("a.test") },
    );
    assert!(matches!(log.refused(renew.clone()), Refusal::CertificateNotFound(_)));
    accept(&mut log, service(1, routed(1, 1, &["a.test:80"])));
    accept(&mut log, issued("a.test", 0));
    let read_at = log.state.revision();
    accept(&mut log, renew);
    assert!(matches!(log.refused(issued("a.test", read_at)), Refusal::CertificateChanged(_)));
    accept(&mut log, remove.clone());
    let record = log.state.certificate(&host("a.test")).unwrap();
    assert!(record.is_renewal_requested && record.issued.is_some());
    accept(&mut log, Command::RemoveService { service: id(1) });
    accept(&mut log, remove);
    assert_eq!(log.state.certificates().count(), 0);
}

#[test]
fn deployer_cannot_use_up_the_routes_of_the_cluster() {
    let mut log = Log::with_engines().with_deployers();
    let with_hundred = |n: u64| {
        let routes = (0..100).map(|i| alloc::format!("h{n}-{i}.test:80").parse().unwrap()).collect();
        service(n, StoredSpec { routes, ..in_stack(1, n, 1) })
    };
    log.ask_as_deployer(1, with_hundred(1)).unwrap();
    log.ask_as_deployer(1, with_hundred(2)).unwrap();
    let refusal = log.ask_as_deployer(1, with_hundred(3)).unwrap_err();
    assert!(matches!(refusal, Refusal::StackQuota { wanted: 300, quota: 250, .. }), "{refusal}");
}

#[test]
fn queued_route_is_served_once_its_holder_gives_it_up() {
    let mut log = Log::new();
    let spec = |n| routed(0, n, &["a.test:80"]);
    let release = ReleasePart { queues_routes: true, ..ReleasePart::default() };
    let queued = |n, spec| Command::CreateService(Box::new(CreateService { id: id(n), spec, release }));
    let servers = |log: &Log| Vec::from_iter(log.state.routes().iter().map(|(_, service)| service.id));
    accept(&mut log, service(2, spec(2)));
    accept(&mut log, queued(1, spec(1)));
    accept(&mut log, change(2, StoredSpec { template: "new".into(), ..spec(2) }));
    assert_eq!(servers(&log), [id(2)]);
    let reverted = NewRelease { orphans: vec![spec(1).name], ..new_release(&[], &[]) };
    log.ask(history_change(HistoryChange::Begin(reverted)));
    assert!(log.state.history("stack0").unwrap().releases[0].services.keys().eq([&spec(2).name]));
    accept(&mut log, change(2, routed(0, 2, &[])));
    assert_eq!(servers(&log), [id(1)]);
    assert!(matches!(log.refused(change(2, spec(2))), Refusal::RouteConflict { .. }));
    assert!(matches!(log.refused(queued(3, routed(1, 3, &["a.test:80"]))), Refusal::HostOfOtherStack { .. }));
}

#[test]
fn program_from_an_older_level_is_not_probed_until_it_is_replaced() {
    let spec = |template: &str| StoredSpec { template: template.into(), ..routed(0, 1, &["a.test:80"]) };
    let mut log = Log::with_engines();
    log.set_level(RELEASE_RUNS_LEVEL - 1);
    log.ask(service(1, spec("{}")));
    log.set_level(RELEASE_RUNS_LEVEL);
    let commands = [
        (Command::NoOp, false),
        (change(1, spec(r#"{"ForceUpdate":1}"#)), false),
        (change(1, spec(r#"{"image":2}"#)), true),
        (back(1), false),
        (change(1, spec(r#"{"ForceUpdate":2}"#)), false),
        (change(1, spec(r#"{"image":3}"#)), true),
        (change(1, spec(r#"{"image":3,"ForceUpdate":1}"#)), true),
    ];
    for (position, (command, is_probed)) in commands.into_iter().enumerate() {
        accept(&mut log, command);
        let service = log.state.service(&id(1)).unwrap();
        assert_eq!(service.is_probed(service.version), is_probed, "{position}");
    }
}

const ADMIN: &str = "host=a.test,path=/admin,target=80,basic_auth=users";

#[test]
fn login_needs_its_secret_and_follows_it_without_a_new_version() {
    let mut log = Log::with_engines();
    let create = service(1, routed(1, 1, &[ADMIN]));
    assert_eq!(create.level(), LOGIN_LEVEL);
    assert!(matches!(log.refused(create.clone()), Refusal::FileNotFound { .. }));
    log.ask(file(5, SecretOrConfigKind::Secret, "users", 1));
    accept(&mut log, create);
    let before = log.state.service(&id(1)).cloned();
    let data = Some(Arc::new(SecretOrConfigData(b"\xff\xfen\0e\0w\0".into())));
    let update =
        UpdateFile { file: id(5), document: "{}".into(), data, if_revision: None, deferred: Vec::new() };
    accept(&mut log, Command::UpdateFile(update));
    assert_eq!(log.state.assigned(&id(1)).edge.unwrap().user_files.as_ref().unwrap()["users"].0, "new");
    assert_eq!(log.state.service(&id(1)).cloned(), before);
    assert!(matches!(log.refused(Command::RemoveFile { file: id(5) }), Refusal::FileInUse { .. }));
}

#[test]
fn older_edge_node_gets_no_task_for_a_login_or_a_shorter_path() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "users", 1));
    let routes = ["a.test:80", ADMIN, "host=a.test,path=/api,target=80", "b.test:80"];
    accept(&mut log, service(1, routed(1, 1, &routes)));
    let older = Node { features: LOGIN_LEVEL - 1, ..log.state.node(&id(2)).unwrap().clone() };
    let mut events = Vec::new();
    log.state.put_node(older, &mut events);
    assert!(events.contains(&Event::EdgeNodeChanged(id(2))));
    let edge = log.state.assigned(&id(2)).edge.unwrap();
    assert_eq!(
        Vec::from_iter(edge.routes.iter().map(|one| one.service == id(1))),
        [false, false, true, true]
    );
    assert!(edge.routes.iter().all(|one| one.route.basic_auth.is_none()));
    assert!(edge.user_files.as_ref().unwrap().is_empty());
}

#[test]
fn lost_or_ineffective_login_gets_a_warning() {
    let log = Log::with_engines();
    for (routes, expected) in [
        (&["a.test:80", ADMIN][..], ""),
        (&["b.test:80"], ""),
        (&["a.test:80"], "loses its login"),
        (&["host=a.test,target=80,protocol=http,basic_auth=users"], "clear text"),
        (&["host=a.test,path=/v1,target=80,strip_path=true", ADMIN], "the same pages"),
    ] {
        let text = log.state.login_warnings(&routed(1, 1, routes), &[ADMIN.parse().unwrap()]).concat();
        assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{routes:?}: {text}");
    }
}

#[test]
fn dropped_login_stays_until_the_tasks_of_its_version_stop() {
    let logins = |log: &Log| {
        let routes = log.state.edge().unwrap().routes.iter();
        Vec::from_iter(routes.filter(|one| one.route.basic_auth.is_some()).map(|one| one.route.name()))
    };
    for (next, is_exit) in [("a.test:90", false), ("host=a.test,path=/admin,target=90", true)] {
        let mut log = Log::with_engines();
        log.ask(file(5, SecretOrConfigKind::Secret, "users", 1));
        accept(&mut log, service(1, routed(1, 1, &["a.test:80", ADMIN])));
        log.place(1, 1, (1, 1));
        accept(&mut log, change(1, routed(1, 1, &[next])));
        assert_eq!(logins(&log), ["a.test/admin"]);
        assert!(matches!(log.refused(Command::RemoveFile { file: id(5) }), Refusal::FileInUse { .. }));
        if is_exit {
            log.report(1, 1, TaskState::Failed);
        } else {
            accept(&mut log, Command::StopTasks(vec![task_id(1)]));
        }
        assert!(logins(&log).is_empty());
    }
}
