//! Runs diagnostics on nodes, and forwards requests to them.

use crate::access::{Authorized, Denied, permits_details, permits_question};
use crate::rpc::ManagerContext;
use crate::rpc::anonymous_volumes::anonymous_volume_notes;
use crate::rpc::api::logins::{rejected_logins, try_logins};
use crate::rpc::api::node;
use crate::rpc::health::{Probe, choose_firewall_commands, host_loss_notes};
use crate::rpc::node_requests::{AskFailed, ask};
use crate::rpc::restore_notes::restore_notes;
use crate::rpc::service_notes::service_notes;
use crate::rpc::sites::outside_check;
use crate::rpc::unhealthy_releases::release_notes;
use crate::rpc::unhealthy_services::details_of_failure;
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_health::sites::{SiteHealth, SiteState};
use swarm_health::tunnels::{encryption_note, failed_switch_note};
use swarm_health::{
    ATTEMPT_PAUSE_MS, AfterSilence, CHECKS_MS, ClusterFinding, Finding, JOB_FAILED, NodeRef, NotExamined,
    PRESENCE_MS, SERVICE_FAILS, SERVICE_HOOK_FAILED, SERVICE_UPDATE_PAUSED, Unanswered, accept_report,
    captured_apart_note, no_engine_note, paused_for_reboot_note, reboot_note, unprotected_note,
};
use swarm_model::{Node, NodeId, Purpose};
use swarm_os::now_ms;
use swarm_planner::backups::{stacks_captured_apart, unprotected_volumes};
use swarm_proto::required;
use swarm_proto::v1::{self, answer, question};
use swarm_state::State;
use tokio::time::{Instant, sleep};
use tonic::Status;

const ATTEMPT_PAUSE: Duration = Duration::from_millis(ATTEMPT_PAUSE_MS);
/// Nodes that are examined at a time.
const MAX_CONCURRENT_NODES: usize = 256;

/// The result of examining one node.
enum Examined {
    Done(v1::Findings),
    /// The node was already found to be dead.
    Dead,
    /// The node never was up, or has left.
    Absent,
    /// The node should be reachable but does not respond.
    Silent,
    NotPossible(NotExamined),
}

pub async fn examine(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ExamineRequest>,
) -> Result<v1::ExamineResponse, Status> {
    let params = permit.request();
    let wanted: BTreeSet<NodeId> = params
        .references
        .iter()
        .map(|reference| node::resolve(ctx, reference, Purpose::Show))
        .collect::<Result<_, _>>()?;
    // A request that names no node is about all nodes.
    let is_wanted = |node: &NodeId| wanted.is_empty() || wanted.contains(node);
    let partners = partners(&wanted, &ctx.health.findings());
    let is_asked = |node: &NodeId| is_wanted(node) || partners.contains(node);
    let nodes: Vec<NodeRef> = ctx.replica.read(|state| {
        let to_ref = |node: &Node| NodeRef { id: node.id, hostname: node.hostname.clone() };
        state.nodes().filter(|node| is_asked(&node.id)).map(to_ref).collect()
    });
    let sees_details = permits_details(permit.caller_role());
    let (Examination { results, mut findings, dead }, login_note, mut probe) = tokio::join!(
        examine_nodes(ctx, nodes, is_asked),
        try_logins(ctx, !sees_details),
        Probe::for_doctor(ctx)
    );
    probe.logins = rejected_logins(ctx);
    let unchecked_logins = login_note.as_ref().map(|_| "a registry login".to_owned());
    let unchecked = probe.unchecked().into_iter().chain(unchecked_logins).collect();
    let Results { reports, not_possible, kept_volumes, unrebooted, .. } = results;
    let examined = u32::try_from(reports.keys().filter(|node| is_wanted(node)).count()).unwrap_or(u32::MAX);
    let mut notes: Vec<String> = login_note.into_iter().collect();
    notes.extend(ctx.replica.read(|state| no_engine_note(state.nodes())));
    notes.extend(ctx.replica.read(|state| encryption_note(state.cluster()?, state.nodes())));
    notes.extend(ctx.replica.read(|state| failed_switch_note(state.cluster()?)));
    notes.extend(ctx.replica.read(|state| release_notes(state, now_ms())));
    notes.extend(ctx.replica.read(|state| service_notes(state, now_ms())));
    notes.extend(ctx.replica.read(|state| anonymous_volume_notes(state, &kept_volumes)));
    notes.extend(ctx.replica.read(|state| unprotected_note(&unprotected_volumes(state))));
    notes.extend(captured_apart_note(ctx.replica.read(stacks_captured_apart).iter().map(AsRef::as_ref)));
    notes.extend(ctx.replica.read(restore_notes));
    notes.extend(ctx.replica.read(|state| {
        paused_for_reboot_note(
            state.nodes().filter(|node| node.prepares_reboot()).map(|node| node.hostname.as_str()),
        )
    }));
    notes.extend(reboot_note(unrebooted.iter().map(String::as_str)));
    if wanted.is_empty() {
        notes.extend(ctx.replica.read(|state| host_loss_notes(state, probe.sites.as_ref(), now_ms())));
    }
    let outside_check = probe.sites.as_ref().filter(|_| wanted.is_empty()).and_then(outside_check);
    ctx.health.complete(ctx, &mut findings, probe, wanted.is_empty());
    choose_firewall_commands(ctx, &mut findings).await;
    for (why, mut nodes) in not_possible {
        nodes.retain(|node| is_wanted(&node.id) && !dead.contains(&node.id));
        // The nodes get a finding of their own, or only a note if another finding already explains why they were not examined.
        if let Some(finding) = why.finding(nodes.clone(), &findings) {
            findings.push(finding);
        } else if !nodes.is_empty() {
            notes.push(why.sentence(&nodes));
        }
    }
    let is_shown = |merged: &&ClusterFinding| {
        merged.finding.node.is_none() || merged.nodes().any(|node| is_wanted(&node.id))
    };
    let mut findings: Vec<v1::Finding> = findings.iter().filter(is_shown).map(Into::into).collect();
    if sees_details {
        ctx.replica.read(|state| findings.iter_mut().for_each(|finding| add_details(state, finding)));
    }
    Ok(v1::ExamineResponse { findings, examined, notes, unchecked, outside_check })
}

/// The responses of the nodes, and what follows from them.
struct Examination {
    results: Results,
    findings: Vec<ClusterFinding>,
    /// The nodes that are dead according to `findings`.
    dead: BTreeSet<NodeId>,
}

async fn examine_nodes(
    ctx: &ManagerContext,
    nodes: Vec<NodeRef>,
    is_asked: impl Fn(&NodeId) -> bool,
) -> Examination {
    let evaluate = |results: &Results| {
        ctx.health.examined(ctx, results.reports.clone(), results.silent.clone(), &is_asked)
    };
    let mut results = Results::default();
    results.add(ctx, nodes, |node| ctx.health.names_dead(node)).await;
    let (findings, dead) = evaluate(&results);
    // Some nodes were given up on as dead, but the new reports no longer say that they are. Ask them again, and wait for them
    // this time.
    let revived: Vec<NodeRef> =
        results.presumed_dead.extract_if(.., |node| !dead.contains(&node.id)).collect();
    if revived.is_empty() {
        return Examination { results, findings, dead };
    }
    let none_is_known_dead = |_: NodeId| false;
    results.add(ctx, revived, none_is_known_dead).await;
    let (findings, dead) = evaluate(&results);
    Examination { results, findings, dead }
}

fn add_details(state: &State, finding: &mut v1::Finding) {
    if [JOB_FAILED, SERVICE_FAILS, SERVICE_HOOK_FAILED, SERVICE_UPDATE_PAUSED]
        .contains(&finding.code.as_str())
        && let Ok(service) = state.resolve_service(&finding.object, Purpose::Show)
    {
        finding.details = match service.hook_failure() {
            Some(failure) if finding.code == SERVICE_HOOK_FAILED => failure.details.clone(),
            _ => details_of_failure(state, service, now_ms()),
        };
    }
}

/// The nodes that report a problem with one of the requested nodes. They are queried too, because only they may know whether
/// it persists.
fn partners(wanted: &BTreeSet<NodeId>, known: &[ClusterFinding]) -> BTreeSet<NodeId> {
    let involves_wanted_node = |merged: &&ClusterFinding| {
        merged.finding.other.is_some() && merged.nodes().any(|node| wanted.contains(&node.id))
    };
    known.iter().filter(involves_wanted_node).flat_map(ClusterFinding::nodes).map(|node| node.id).collect()
}

#[derive(Default)]
struct Results {
    reports: BTreeMap<NodeId, Vec<Finding>>,
    kept_volumes: BTreeMap<NodeId, Vec<v1::KeptVolume>>,
    /// The hosts on which an update waits for a reboot.
    unrebooted: BTreeSet<String>,
    silent: BTreeSet<NodeId>,
    /// Nodes that counted as dead when they were asked.
    presumed_dead: Vec<NodeRef>,
    /// Nodes that could not be examined, by the reason.
    not_possible: BTreeMap<NotExamined, Vec<NodeRef>>,
}

impl Results {
    /// Examines these nodes. `is_known_dead`: whether a node was already found to be dead.
    async fn add(
        &mut self,
        ctx: &ManagerContext,
        nodes: Vec<NodeRef>,
        is_known_dead: impl Fn(NodeId) -> bool,
    ) {
        let examine_one = |node: NodeRef| {
            let is_known_dead = &is_known_dead;
            async move {
                let examined = examine_node(ctx, node.id, is_known_dead).await;
                (node, examined)
            }
        };
        let mut examinations =
            futures::stream::iter(nodes.into_iter().map(examine_one)).buffer_unordered(MAX_CONCURRENT_NODES);
        while let Some((node, examined)) = examinations.next().await {
            match examined {
                Examined::Done(mut findings) => {
                    self.kept_volumes.insert(node.id, std::mem::take(&mut findings.kept_volumes));
                    self.unrebooted.extend(findings.needs_reboot.then(|| node.hostname.clone()));
                    self.reports.insert(node.id, accept_report(&node, findings.readable()));
                }
                Examined::Dead => self.presumed_dead.push(node),
                Examined::Absent => {}
                Examined::Silent => {
                    self.silent.insert(node.id);
                }
                Examined::NotPossible(why) => self.not_possible.entry(why).or_default().push(node),
            }
        }
    }
}

/// Asks again for a while if the node should respond: its daemon may just be restarting, or its session moving to
/// another manager.
async fn examine_node(
    ctx: &ManagerContext,
    node: NodeId,
    is_known_dead: impl Fn(NodeId) -> bool,
) -> Examined {
    let began = Instant::now();
    loop {
        match ask_to_examine(ctx, node).await {
            Ok(answer::Kind::Findings(findings)) => return Examined::Done(findings),
            Ok(_) => {
                let reason = "the node responded to a different request".to_owned();
                return Examined::NotPossible(NotExamined::Failed(reason));
            }
            Err(AskFailed::TooOld { .. }) => return Examined::NotPossible(NotExamined::OldRelease),
            Err(AskFailed::Refused(status)) => {
                return Examined::NotPossible(NotExamined::Failed(status.message().to_owned()));
            }
            Err(failed) => tracing::debug!(%node, reason = %failed, "could not run diagnostics on a node"),
        }
        let record = ctx
            .replica
            .read(|state| state.node(&node).map(|record| (record.status.state, record.manager.is_some())));
        let unanswered = Unanswered {
            state: record.map(|(state, _)| state),
            is_manager: record.is_some_and(|(_, is_manager)| is_manager),
            is_known_dead: is_known_dead(node),
            lacks_quorum: ctx.peers.other_epochs.lacks_quorum(),
            is_doubted: ctx.local_gossip.doubts(node),
            asked_ms: u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
        };
        match unanswered.next() {
            AfterSilence::AskAgain => sleep(ATTEMPT_PAUSE).await,
            AfterSilence::Silent => return Examined::Silent,
            AfterSilence::Dead => return Examined::Dead,
            AfterSilence::Absent => return Examined::Absent,
            AfterSilence::WithoutManager => return Examined::NotPossible(NotExamined::NoQuorum),
        }
    }
}

/// Runs the node's checks once it has proved reachable.
async fn ask_to_examine(ctx: &ManagerContext, node: NodeId) -> Result<answer::Kind, AskFailed> {
    let ask_for = |kind, deadline_ms| ask(ctx, node, v1::Question { number: 0, deadline_ms, kind });
    // The empty request is a ping: every node rejects it at once, so a rejection proves that the node is reachable.
    match ask_for(None, PRESENCE_MS).await {
        Ok(_) | Err(AskFailed::Refused(_)) => {}
        Err(failed) => return Err(failed),
    }
    ask_for(Some(question::Kind::Examine(v1::Examine {})), CHECKS_MS).await
}

pub async fn ask_node(
    ctx: &ManagerContext,
    permit: Authorized<v1::AskNodeRequest>,
) -> Result<v1::AskNodeResponse, Status> {
    let caller_role = permit.caller_role();
    let (_, v1::AskNodeRequest { reference, question }) = permit.split();
    let question = required("question", question)?;
    let kind = question.kind.as_ref().ok_or_else(|| {
        Status::unimplemented(
            "this manager runs an older release that does not support the request; upgrade it",
        )
    })?;
    if !permits_question(kind, caller_role) {
        return Err(Denied::QuestionNotPermitted { caller_role }.into());
    }
    let answer = ask(ctx, node::resolve(ctx, &reference, Purpose::Show)?, question).await?;
    Ok(v1::AskNodeResponse { answer: Some(v1::Answer::new(0, Ok(answer))) })
}

/// The findings about each node, for lists of nodes. A finding's list of further nodes (`also`) is left out, because it
/// can name all nodes, and would be repeated for each of them.
pub fn findings_by_node(findings: &[ClusterFinding]) -> BTreeMap<NodeId, Vec<v1::Finding>> {
    let mut by_node: BTreeMap<NodeId, Vec<v1::Finding>> = BTreeMap::new();
    for merged in findings {
        for node in merged.listed_at() {
            by_node.entry(node).or_default().push((&merged.finding).into());
        }
    }
    by_node
}

pub fn site_to_wire(site: SiteHealth) -> v1::SiteHealth {
    let state = match site.state {
        SiteState::Up => v1::SiteState::Up,
        SiteState::Degraded => v1::SiteState::Degraded,
        SiteState::Starting => v1::SiteState::Starting,
        SiteState::Unknown => v1::SiteState::Unknown,
        SiteState::Down => v1::SiteState::Down,
        SiteState::Stopped => v1::SiteState::Stopped,
    };
    v1::SiteHealth {
        url: site.url,
        route: site.route,
        service: site.service,
        state: state.into(),
        reason: site.reason,
        certificate_expires_ms: site.certificate_expires_ms.unwrap_or_default(),
    }
}

/// The findings about this node.
pub fn findings_of(findings: &[ClusterFinding], node: NodeId) -> Vec<v1::Finding> {
    findings.iter().filter(|merged| merged.listed_at().contains(&node)).map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_health::{Severity, merge};

    #[test]
    fn finding_on_all_nodes_names_them_only_at_a_single_node() {
        let node =
            |number: u8| NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") };
        let on = |number| Finding::on(&node(number), "forwarding-off", Severity::Broken);
        let merged = merge(Vec::new(), (1..=9).map(on).collect(), &BTreeSet::new());
        let listed = findings_by_node(&merged);
        assert_eq!(listed.len(), 9);
        assert!(listed.values().all(|findings| findings.len() == 1 && findings[0].also.is_empty()));
        let single = findings_of(&merged, node(9).id);
        assert_eq!((single.len(), single[0].also.len()), (1, 8));
    }
}
