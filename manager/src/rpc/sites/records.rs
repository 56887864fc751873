//! Reads the facts about sites that the cluster's state has.

use crate::rpc::ManagerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_acme::CertificateInfo;
use swarm_health::NodeRef;
use swarm_health::sites::{
    CertificateFacts, EdgeFacts, EdgeReport, FIRST_START_MS, HostFacts, LoginFacts, ReadyTask, RoutedService,
    SiteFacts, Validity,
};
use swarm_model::{
    Htpasswd, Node, NodeState, Readiness, SecretOrConfigData, Service, ServiceId, SiteCertificate, SiteName,
    Task, TaskState, routes_needing_login_checks,
};
use swarm_os::now_ms;
use swarm_planner::{Presence, count_wanted};
use swarm_state::{CertificateSource, State};

/// The users' certificates by the name of the secret, each with the hosts that use it.
type OwnCertificates = BTreeMap<String, (Arc<SecretOrConfigData>, Vec<SiteName>)>;

/// Connected edge nodes count as silent until they respond.
pub(super) fn read_facts(ctx: &ManagerContext, services: &BTreeSet<ServiceId>) -> SiteFacts {
    let now_ms = now_ms();
    let logins = read_logins(ctx);
    let mut facts = ctx.replica.read(|state| SiteFacts {
        now_ms,
        settings: state.http_settings(),
        directory: ctx.acme_directory(state),
        edges: state.edge_nodes().map(edge_facts).collect(),
        callers: 0,
        services: services
            .iter()
            .filter_map(|id| Some(routed_service(state, state.service(id)?, now_ms)))
            .collect(),
        hosts: BTreeMap::new(),
        results: BTreeMap::new(),
        logins,
    });
    let routes = facts.services.iter().flat_map(|service| &service.routes);
    let hosts: BTreeSet<&SiteName> = routes.map(|route| &route.host).collect();
    for (host, certificate) in read_certificates(ctx, |host| hosts.contains(host)) {
        facts.hosts.insert(host, HostFacts { certificate, name_faults: None, addresses: Vec::new() });
    }
    facts
}

/// The secrets are not parsed while the state is locked.
fn read_logins(ctx: &ManagerContext) -> LoginFacts {
    let edge = ctx.replica.read(|state| state.edge().cloned());
    let routes = edge.iter().flat_map(|edge| &edge.routes).map(|one| &one.route);
    let mut unusable_secrets = BTreeMap::new();
    for secret in ctx.replica.read(|state| Vec::from_iter(state.login_secrets().cloned())) {
        if let Err(error) = Htpasswd::parse(&secret.data.0) {
            unusable_secrets.insert(secret.name, error.to_string());
        }
    }
    let older_edges = ctx
        .replica
        .read(|state| state.edge_nodes_without_logins().map(|node| node.hostname.clone()).collect());
    LoginFacts { older_edges, checked_routes: routes_needing_login_checks(routes), unusable_secrets }
}

/// The certificates of hosts that have routes. Each secret is parsed once, and not while the state is locked.
pub fn read_certificates(
    ctx: &ManagerContext,
    is_wanted: impl Fn(&SiteName) -> bool,
) -> BTreeMap<SiteName, CertificateFacts> {
    let (mut certificates, own) = ctx.replica.read(|state| stored_certificates(state, &is_wanted));
    for (secret, (pem, hosts)) in own {
        let info = swarm_acme::read_certificate(&pem.0).map_err(|e| e.to_string());
        for host in hosts {
            let validity = info.as_ref().map_err(String::clone).and_then(|info| validity_for(info, &host));
            certificates.insert(host, CertificateFacts::Own { secret: secret.clone(), validity });
        }
    }
    certificates
}

fn validity_for(info: &CertificateInfo, host: &SiteName) -> Result<Validity, String> {
    let validity = Validity { not_before_ms: info.not_before_ms, not_after_ms: info.not_after_ms };
    if info.covers(host) { Ok(validity) } else { Err(format!("it does not cover {host}")) }
}

fn stored_certificates(
    state: &State,
    is_wanted: &impl Fn(&SiteName) -> bool,
) -> (BTreeMap<SiteName, CertificateFacts>, OwnCertificates) {
    let (mut certificates, mut own) = (BTreeMap::new(), OwnCertificates::new());
    for site in state.sites().into_values().filter(|site| is_wanted(site.host)) {
        let host = site.host.clone();
        match site.certificate {
            CertificateSource::None => {
                certificates.insert(host, CertificateFacts::None);
            }
            CertificateSource::Acme if host.is_wildcard() => {
                certificates.insert(host, CertificateFacts::Missing);
            }
            CertificateSource::Acme => {
                let record = state.certificate(&host).cloned();
                let record = record.unwrap_or_else(|| SiteCertificate::new(host.clone()));
                certificates.insert(host, CertificateFacts::Acme(Box::new(record)));
            }
            CertificateSource::Secret(secret) => {
                let (_, hosts) = own.entry(secret.name.clone()).or_insert((secret.data.clone(), Vec::new()));
                hosts.push(host);
            }
        }
    }
    (certificates, own)
}

fn edge_facts(node: &Node) -> EdgeFacts {
    let report = match node.status.state {
        NodeState::Ready | NodeState::Unknown => EdgeReport::Silent,
        NodeState::Pending | NodeState::Down | NodeState::Disconnected => EdgeReport::Down,
    };
    let reference = NodeRef { id: node.id, hostname: node.hostname.clone() };
    EdgeFacts {
        node: reference,
        addr: node.addr,
        report,
        closed_ports: Vec::new(),
        entrances: Vec::new(),
        unusable_certificates: BTreeMap::new(),
    }
}

fn routed_service(state: &State, service: &Service, now_ms: u64) -> RoutedService {
    let spec = &service.spec;
    RoutedService {
        name: spec.name.to_string(),
        routes: spec
            .routes
            .iter()
            .filter(|route| !state.is_queued(service, route))
            .map(|route| state.as_served(route).clone())
            .collect(),
        wanted: count_wanted(state, service, now_ms),
        is_new: is_new(state, service, now_ms),
        ready: state
            .tasks_of(&service.id)
            .filter_map(|task| routed_task(state, task, Readiness::Ready, now_ms))
            .collect(),
        starting: state.tasks_of(&service.id).filter_map(|task| starting_task(state, task, now_ms)).collect(),
        has_clear_text_hop: state.network_with_clear_text_hop(spec).is_some(),
        has_confirmed_logins: service.stack.as_deref().is_some_and(|stack| state.has_confirmed_logins(stack)),
        backend_age_ms: last_backend_start(state, service)
            .map(|started_ms| now_ms.saturating_sub(started_ms)),
    }
}

/// A backend that keeps failing explains the errors of its site, and must not hide them.
fn last_backend_start(state: &State, site: &Service) -> Option<u64> {
    let latest = state.history(site.stack.as_deref()?)?.releases.last()?;
    let others = latest.services.values().filter_map(|released| state.service(&released.id));
    let backends = others.filter(|other| state.has_listened(other) && state.may_site_call(site, other));
    let tasks = backends.flat_map(|backend| state.tasks_of(&backend.id));
    tasks.filter(|task| task.is_running() && task.status.failures <= 1).map(|task| task.status.since_ms).max()
}

fn is_new(state: &State, service: &Service, now_ms: u64) -> bool {
    let has_failed = |task: &Task| task.status.failures > 0 || task.status.state == TaskState::Failed;
    let is_recent = now_ms.abs_diff(service.created_ms) < FIRST_START_MS;
    (is_recent || state.release_involving(service).is_some())
        && !service.is_good
        && service.previous.is_none()
        && !state.tasks_of(&service.id).any(has_failed)
}

fn starting_task(state: &State, task: &Task, now_ms: u64) -> Option<(ReadyTask, String)> {
    Some((routed_task(state, task, Readiness::Starting, now_ms)?, task.status.without_details().message))
}

/// `None` unless the task's endpoint has this readiness.
fn routed_task(state: &State, task: &Task, readiness: Readiness, now_ms: u64) -> Option<ReadyTask> {
    let mut endpoints = task.endpoints.iter().filter_map(|id| state.endpoint(id));
    let endpoint = endpoints.find(|endpoint| endpoint.route_target.is_some())?;
    let node = state.node(&task.node).filter(|node| !Presence::of(state, node, now_ms).is_lost())?;
    (task.wanted && endpoint.readiness == readiness).then(|| ReadyTask {
        endpoint: endpoint.id,
        slot: task.slot,
        node: NodeRef { id: node.id, hostname: node.hostname.clone() },
        failures: BTreeMap::new(),
    })
}

#[cfg(test)]
#[test]
fn certificate_is_unusable_for_a_host_that_it_does_not_cover() {
    let hosts: [SiteName; 2] = ["a.test", "b.test"].map(|host| host.parse().unwrap());
    let names = vec![hosts[0].clone()];
    let info = CertificateInfo { names, issuer: String::new(), not_before_ms: 0, not_after_ms: 1 };
    assert_eq!(hosts.map(|host| validity_for(&info, &host).is_ok()), [true, false]);
}
