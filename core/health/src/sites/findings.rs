//! Turns the problems of all routes into findings, one for each cause.

use super::problem::{Cause, Problem, RouteState};
use super::{ConnectFailure, FIRST_START_MS, MAX_NAMED, RoutedService, SiteFacts, abridge};
use crate::cluster::{MISSING, QUORUM_LOST};
use crate::{ClusterFinding, Finding, PASSING_MS, Severity, merge, name_some};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::NodeId;

/// Long enough that a second check has to confirm the finding.
const CONFIRM_MS: u64 = 1_000;

/// The problems of one finding.
#[derive(Default)]
struct Group {
    reasons: BTreeSet<String>,
    /// The hosts or routes that are affected. Empty: all.
    sites: BTreeSet<String>,
}

/// The key has the cause, the severity, the object and the fix.
#[derive(Default)]
struct Groups(BTreeMap<(Cause, Severity, String, String), Group>);

impl SiteFacts {
    /// `others`: the findings about the rest of the cluster. Problems that they explain are left out.
    pub fn findings(mut self, others: &[ClusterFinding]) -> Vec<ClusterFinding> {
        self.forget_explained_silence(others);
        let closed: Vec<Finding> = self.edges.iter().filter_map(|edge| self.closed_port(edge)).collect();
        let of_edges = self.edge_problems();
        let is_edge_broken =
            !closed.is_empty() || of_edges.iter().any(|problem| problem.state >= RouteState::Unreachable);
        let with_finding: BTreeSet<&str> = others.iter().filter_map(unhealthy_service).collect();
        let is_explained = |problem: &Problem, service: &str| match problem.cause {
            Some(Cause::Name) => is_edge_broken,
            Some(Cause::NoReadyTask | Cause::StartingTargetRefuses) => with_finding.contains(service),
            _ => false,
        };
        let mut groups = Groups::default();
        groups.add(of_edges, "", None);
        for name in self.hosts.keys() {
            let problems = self.host_problems(name).into_iter().filter(|problem| !is_explained(problem, ""));
            groups.add(problems, "", Some(name.as_str()));
        }
        for (service, route) in self.routes() {
            let mut problems = service.problems(route);
            problems.extend(self.logins.problems(route));
            // Any other problem of the route explains its errors.
            if problems.is_empty() {
                problems.extend(self.server_errors(service, route));
            }
            let problems = problems.into_iter().filter(|problem| !is_explained(problem, &service.name));
            groups.add(problems, &service.name, Some(&route.name()));
            groups.add(self.outdated_login(route), "", Some(&route.name()));
        }
        let of_cluster = groups.findings().chain(clear_text_hop(&self.services)).collect();
        let mut findings = merge(of_cluster, closed, &BTreeSet::new());
        findings.iter_mut().for_each(|merged| merged.finding.since_ms = self.now_ms);
        findings
    }

    pub fn patience(&self) -> Patience {
        let new_services = self.services.iter().filter(|service| service.is_new);
        Patience { new_services: new_services.map(|service| service.name.clone()).collect() }
    }

    /// A task is silent anyway if its node is missing, or has a problem with another node.
    fn forget_explained_silence(&mut self, others: &[ClusterFinding]) {
        let cuts_off = |merged: &&ClusterFinding| {
            merged.finding.other.is_some() || MISSING.contains(&merged.finding.code.as_str())
        };
        let cut_off: BTreeSet<NodeId> =
            others.iter().filter(cuts_off).flat_map(ClusterFinding::nodes).map(|node| node.id).collect();
        // Without a quorum, no node can be marked as missing.
        let has_no_quorum = others.iter().any(|merged| merged.finding.code == QUORUM_LOST);
        let tasks = self.services.iter_mut().flat_map(|service| &mut service.ready);
        for task in tasks.filter(|task| has_no_quorum || cut_off.contains(&task.node.id)) {
            task.failures.retain(|_, failure| *failure == ConnectFailure::Refused);
        }
    }
}

/// Says how long a finding has to last before a routine check lists it.
#[derive(Debug, Default)]
pub struct Patience {
    new_services: BTreeSet<String>,
}

impl Patience {
    pub fn delay_ms(&self, finding: &Finding) -> u64 {
        let has_no_task = finding.code == Cause::NoReadyTask.code();
        let is_refused = finding.code == Cause::StartingTargetRefuses.code();
        if is_refused && self.new_services.contains(&finding.object) {
            FIRST_START_MS
        } else if has_no_task {
            PASSING_MS
        } else {
            CONFIRM_MS
        }
    }
}

impl Groups {
    fn add(&mut self, problems: impl IntoIterator<Item = Problem>, object: &str, site: Option<&str>) {
        for Problem { cause, state, reason, help } in problems {
            let Some(cause) = cause else { continue };
            let severity = if state == RouteState::Works { Severity::Risk } else { Severity::Broken };
            let group = self.0.entry((cause, severity, object.into(), help)).or_default();
            group.reasons.insert(reason);
            group.sites.extend(site.map(String::from));
        }
    }

    fn findings(self) -> impl Iterator<Item = Finding> {
        self.0.into_iter().map(|((cause, severity, object, fix), Group { reasons, sites })| Finding {
            // Findings about hosts may share a code, so their first host distinguishes them.
            object: if object.is_empty() { sites.first().cloned().unwrap_or_default() } else { object },
            what: abridge(reasons.into_iter().collect()).join(" "),
            breaks: impact(cause, severity, &name_some(sites.iter().map(String::as_str), MAX_NAMED)),
            fix,
            ..Finding::new(cause.code(), severity)
        })
    }
}

fn impact(cause: Cause, severity: Severity, sites: &str) -> String {
    match cause {
        Cause::NoEdgeNode => "No route is served.".into(),
        Cause::CannotServe => {
            "Clients may reach no route there on the configured ports. After a change of ports, the old ones \
            may still be served."
                .into()
        }
        Cause::LoginUnconfirmed => format!(
            "A proxy that still runs there may serve {sites} without a new login, or accept revoked passwords."
        ),
        Cause::LoginUnavailable => format!("Requests for {sites} get 503 where the login cannot be checked."),
        Cause::Name => format!("Clients and the CA may not reach {sites}."),
        Cause::OrderFailed | Cause::Expired | Cause::Expiring | Cause::Unusable => match severity {
            Severity::Broken => format!("HTTPS does not work for {sites}."),
            Severity::Risk => format!("None yet. HTTPS for {sites} stops working at the expiry."),
        },
        Cause::ServerErrors => match severity {
            Severity::Broken => format!("Most or all requests for {sites} fail."),
            Severity::Risk => format!("All requests for {sites} may fail; there were too few to be sure."),
        },
        Cause::NoReadyTask | Cause::StartingTargetRefuses | Cause::TargetRefuses | Cause::TargetSilent => {
            format!("Requests for {sites} fail while no task accepts them.")
        }
    }
}

/// The name of the service that a finding is about.
fn unhealthy_service(merged: &ClusterFinding) -> Option<&str> {
    merged.finding.code.starts_with("service-").then_some(merged.finding.object.as_str())
}

fn clear_text_hop(services: &[RoutedService]) -> Option<Finding> {
    let exposed = services.iter().filter(|service| service.has_clear_text_hop);
    let names = name_some(exposed.map(|service| service.name.as_str()), MAX_NAMED);
    (!names.is_empty()).then(|| Finding {
        what: format!(
            "Requests for {names} cross the network \"ingress\", which is not encrypted, although the tasks use an \
             encrypted network."
        ),
        breaks: "Anyone who can capture packets between the nodes can read the requests and responses.".into(),
        fix: "Unless you trust the network between the nodes, publish a port instead of the route, and let the \
            tasks terminate TLS.".into(),
        ..Finding::new("route-clear-text", Severity::Risk)
    })
}
