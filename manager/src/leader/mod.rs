//! The periodic duties of a manager: it updates the states of nodes, and the leader also updates Raft's membership and the
//! feature level, rotates secrets, and reconciles the tasks of services. May import `rpc` and what `rpc` may
//! import.

mod backoff;
mod backups;
mod certificates;
mod copy_search;
mod corrections;
mod cut_off;
mod data_driver;
mod departures;
mod encryption;
mod feature_level;
mod full_disk;
mod hand_overs;
mod host_probes;
mod image_cleanup;
mod leader_log;
mod liveness;
mod logins;
mod notifications;
mod open_requests;
mod releases;
mod restores;
mod root_rotation;
mod secret_rotation;
mod services;
mod stale_sessions;
mod volume_moves;
mod wrong_address;

use crate::peers::{Leader, NoAnswerReport, leader, leader_now, survey, voter_nodes};
use crate::rpc::ManagerContext;
use crate::rpc::image_copies::image_copies;
use backoff::Backoff;
pub use backups::run_backups;
pub use certificates::run_certificates;
pub use corrections::corrections;
pub use cut_off::record_cut_off_nodes;
pub use data_driver::drive_all;
pub use departures::{Departure, next_departure};
pub use encryption::switch_encryption;
pub use feature_level::{ManagerReport, next_feature_level};
pub use full_disk::yield_when_full;
use futures::StreamExt;
pub use hand_overs::run_hand_overs;
use host_probes::HostProbes;
pub use image_cleanup::remove_unused_images;
pub use leader_log::log_leader_changes;
use liveness::{Contacts, GracePeriods, Liveness, StateChange, StateSince};
pub use logins::confirm_logins;
pub use notifications::run_notifications;
pub use releases::run_releases;
pub use services::plan_services;
pub use stale_sessions::end_stale_sessions;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{Node, NodeId, NodeState};
use swarm_raft::{Member, Status};
use swarm_state::{Command, State};
use tokio_util::sync::CancellationToken;

/// Rounds in one heartbeat interval. Grace periods are exact to one round.
const ROUNDS_PER_HEARTBEAT: u32 = 4;
/// Longest pause between two rounds. A node without a session that others cannot reach is Down within three rounds.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// Heartbeats for which a node may be without a session before it is Unknown. The node needs this time to find another
/// manager.
const UNKNOWN_AFTER: u32 = 1;
/// Heartbeats for which a node may be Unknown before it is Down. Two are enough, because a silent node has missed
/// three heartbeats before its session ends.
const DOWN_AFTER: u32 = 2;
/// Heartbeats for which a manager without a path to the leader may keep its sessions, plus the time to find another.
const STRANDED_FOR: u32 = 10;
/// A session lasts for at least this many heartbeats after its node has fallen silent.
const SESSION_LASTS: u32 = 2;
/// Other nodes need about this long to report a silent node.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// Time to forward reports to the leader. This manager updates its own nodes whether or not that succeeds.
const FORWARD_DEADLINE: Duration = Duration::from_millis(300);
/// Proposals that one round makes in parallel. A lost manager may leave a thousand nodes without a session.
const PARALLEL_PROPOSALS: usize = 64;

/// Runs until stopped.
pub async fn run_rounds(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let mut rounds = Rounds::default();
    let mut roles = ctx.replica.watch_roles();
    let work = async {
        loop {
            let pause = tokio::time::sleep((ctx.node_heartbeat() / ROUNDS_PER_HEARTBEAT).min(LONGEST_PAUSE));
            tokio::select! {
                () = pause => {}
                Ok(()) = roles.changed() => {}
            }
            rounds.run(&ctx).await;
        }
    };
    stop.run_until_cancelled(work).await;
}

#[derive(Default)]
struct Rounds {
    leads: bool,
    /// When this manager became the leader after an election among several voters.
    elected_at: Option<Instant>,
    liveness: Liveness,
    host_probes: HostProbes,
    newest_secrets: secret_rotation::NewestGeneration,
    departures: Backoff<DepartureAttempt>,
    levels: Backoff<feature_level::KnownLevels>,
    /// The last round forwarded reports, so the leader must be told when they are gone.
    leader_has_reports: bool,
}

impl Rounds {
    async fn run(&mut self, ctx: &ManagerContext) {
        let status = ctx.raft.status();
        let current_leader = leader(&status);
        let leads = current_leader == Leader::Here;
        self.host_probes.run_round(ctx, leads).await;
        match &current_leader {
            Leader::Here => {}
            Leader::There(member) => self.forward_reports(ctx, member).await,
            // Nothing can be written without a leader. Grace periods begin again when there is one.
            Leader::Nowhere => {
                (self.liveness, self.leads) = (Liveness::default(), false);
                return;
            }
        }
        if leads != self.leads {
            // A leader and a follower watch different nodes, so the grace periods begin again.
            self.liveness = Liveness::default();
            self.elected_at = (leads && status.voters.len() > 1).then(Instant::now);
        }
        self.leads = leads;
        self.update_node_states(ctx, &status).await;
        if leads {
            remove_departing_managers(ctx, &mut self.departures).await;
            correct_record(ctx, &ctx.raft.status()).await;
            feature_level::raise(ctx, &ctx.raft.status(), &mut self.levels).await;
            root_rotation::finish(ctx).await;
            secret_rotation::rotate_if_due(ctx, &mut self.newest_secrets).await;
            wrong_address::hand_over(ctx).await;
        }
    }

    /// Forwards to the leader which nodes cannot be reached, as reported in sessions with this manager. An
    /// empty list is sent once, to withdraw earlier reports. If reports are lost, the next round repeats them.
    /// If the withdrawal is lost, they expire on the leader.
    async fn forward_reports(&mut self, ctx: &ManagerContext, leader: &Member) {
        let reports = ctx.no_answer_reports.own_reports();
        if reports.is_empty() && !self.leader_has_reports {
            return;
        }
        let request = NoAnswerReport::to_request(&reports);
        let call = async {
            let mut client = ctx.peers.links.membership(leader).await.ok()?;
            client.weigh(request).await.ok()
        };
        let deadline = ctx.peers.links.deadline(FORWARD_DEADLINE, 2);
        let forwarded = tokio::time::timeout(deadline, call).await.ok().flatten().is_some();
        self.leader_has_reports = forwarded && !reports.is_empty();
    }

    async fn update_node_states(&mut self, ctx: &ManagerContext, status: &Status) {
        let view = ManagerView {
            me: ctx.me().node,
            leads: self.leads,
            heard: voter_nodes(status, &status.heard),
            cut_off: voter_nodes(status, &ctx.peers.cut_off_managers.among(status)),
        };
        let heartbeat = ctx.node_heartbeat();
        let grace_periods = GracePeriods {
            unknown: ctx.peers.links.deadline(heartbeat * UNKNOWN_AFTER, 4),
            down: ctx.peers.links.deadline(heartbeat * DOWN_AFTER, 8),
            stranded: heartbeat * STRANDED_FOR + ctx.raft.timing().election_delay() * 2,
            orphaned: (heartbeat * SESSION_LASTS).saturating_sub(REPORT_DELAY),
        };
        let since_election =
            self.elected_at.filter(|_| self.leads).map_or(Duration::MAX, |time| time.elapsed());
        let grace_periods = grace_periods.after_election(since_election, ctx.raft.timing().election_delay());
        let mut unreachable = ctx.no_answer_reports.unreachable_nodes(Instant::now());
        let suspects = ctx.no_answer_reports.suspects(Instant::now());
        unreachable.extend(suspects.into_iter().filter(|node| self.host_probes.confirms_failure(ctx, node)));
        let mut changes = ctx.replica.read(|state| {
            let nodes = || state.nodes().filter(|node| view.is_responsible_for(state, node));
            let served: BTreeSet<NodeId> =
                nodes().filter(|node| view.is_served(ctx, state, node)).map(|node| node.id).collect();
            let stranded: BTreeSet<NodeId> =
                nodes().filter(|node| view.is_stranded(state, node)).map(|node| node.id).collect();
            let orphaned: BTreeSet<NodeId> =
                nodes().filter(|node| view.is_orphaned(state, node)).map(|node| node.id).collect();
            let states = nodes().map(|node| {
                (node.id, StateSince { state: node.status.state, since_ms: node.status.since_ms })
            });
            self.liveness.state_changes(
                states,
                Contacts {
                    served: &served,
                    unreachable: &unreachable,
                    stranded: &stranded,
                    orphaned: &orphaned,
                },
                Instant::now(),
                grace_periods,
            )
        });
        changes.retain(|change| !self.host_probes.delays_down(ctx, &change.node));
        let proposals = changes
            .into_iter()
            .map(|change| record_state_change(ctx, change, unreachable.contains(&change.node)));
        futures::stream::iter(proposals).buffer_unordered(PARALLEL_PROPOSALS).collect::<()>().await;
    }
}

/// Records the new state, unless the node has opened another session in the meantime.
async fn record_state_change(
    ctx: &ManagerContext,
    StateChange { node, state }: StateChange,
    is_unreachable: bool,
) {
    let session = ctx.replica.read(|s| s.session(&node).map(|session| session.id));
    let message = if is_unreachable {
        "no manager has heard from it, and other nodes have no answer from it"
    } else {
        "no manager has heard from it"
    };
    let message = message.to_owned();
    if let Err(e) = ctx.propose_own(Command::SetNodeStatus { node, state, message, session }).await {
        tracing::debug!(%node, %state, reason = %e, "could not record a node's state");
    }
}

/// This manager's view of the nodes.
struct ManagerView {
    me: NodeId,
    leads: bool,
    /// The managers that respond to the leader.
    heard: BTreeSet<NodeId>,
    /// The managers that respond only to others.
    cut_off: BTreeSet<NodeId>,
}

impl ManagerView {
    /// The leader updates all nodes. Another manager updates only the Ready nodes that have a session with it,
    /// according to the record.
    fn is_responsible_for(&self, state: &State, node: &Node) -> bool {
        let has_session_here = state.session(&node.id).is_some_and(|session| session.manager == self.me);
        self.leads || (has_session_here && node.status.state == NodeState::Ready)
    }

    /// Whether the node has a session: with this manager, or, according to the record, with another manager that
    /// responds to the leader.
    fn is_served(&self, ctx: &ManagerContext, state: &State, node: &Node) -> bool {
        let Some(session) = state.session(&node.id) else {
            return false;
        };
        if session.manager == self.me {
            return ctx.replica.sessions().holds(node.id);
        }
        node.status.state == NodeState::Ready && self.heard.contains(&session.manager)
    }

    fn is_orphaned(&self, state: &State, node: &Node) -> bool {
        state
            .session(&node.id)
            .is_some_and(|session| session.manager != self.me && !self.heard.contains(&session.manager))
    }

    fn is_stranded(&self, state: &State, node: &Node) -> bool {
        state.session(&node.id).is_some_and(|session| self.cut_off.contains(&session.manager))
    }
}

/// The next departure and the voters that respond. While both stay the same, another attempt seldom helps.
type DepartureAttempt = (Departure, BTreeSet<u64>);

/// Removes managers from Raft that were demoted or have left. Does nothing while a manager joins or leaves.
async fn remove_departing_managers(ctx: &ManagerContext, backoff: &mut Backoff<DepartureAttempt>) {
    let Ok(_membership_guard) = ctx.peers.membership_lock.try_lock() else {
        return;
    };
    loop {
        let status = ctx.raft.status();
        let Some(departure) = ctx.replica.read(|state| next_departure(&status, state)) else {
            return;
        };
        if !backoff.try_begin((departure.clone(), status.heard.clone()), Instant::now()) {
            return;
        }
        if let Departure::Remove { raft_id } = departure
            && let Err(reason) = check_remaining_quorum(ctx, &status, raft_id).await
        {
            tracing::warn!(
                raft_id,
                reason,
                "keeping a manager in Raft, because the others would have no quorum without it"
            );
            return;
        }
        if let Departure::Remove { raft_id } = departure
            && let Some(reason) = images_in_the_way(ctx, &status, raft_id).await
        {
            tracing::info!(raft_id, reason, "keeping a manager in Raft until the others have its images");
            return;
        }
        let result = match departure {
            Departure::HandOver { to } => ctx.raft.transfer_leader(to).await,
            Departure::Remove { raft_id } => ctx.raft.remove(raft_id).await,
            Departure::Blocked { raft_id, host } => {
                tracing::debug!(
                    raft_id,
                    host,
                    "keeping a manager in Raft, because the others would have no quorum without it or none could replace it as leader"
                );
                return;
            }
        };
        match result {
            Ok(()) => {
                *backoff = Backoff::default();
                tracing::info!(?departure, "removing a manager");
            }
            Err(e) => {
                tracing::warn!(?departure, reason = %e, "could not remove a manager yet");
                return;
            }
        }
        if leader_now(&ctx.raft) != Leader::Here {
            return;
        }
    }
}

/// Checks that the remaining managers keep a quorum. A learner has no vote, so it can always be removed.
async fn check_remaining_quorum(ctx: &ManagerContext, status: &Status, raft_id: u64) -> Result<(), String> {
    match status.voters.get(&raft_id).and_then(|member| member.node.parse().ok()) {
        Some(node) => survey::check_quorum_without(&ctx.peers, node).await,
        None => Ok(()),
    }
}

/// Says which images the others must fetch first. A manager stops serving its copies once Raft has removed it.
async fn images_in_the_way(ctx: &ManagerContext, status: &Status, raft_id: u64) -> Option<String> {
    let node: NodeId = status.voters.get(&raft_id)?.node.parse().ok()?;
    image_copies(ctx).await.reason_to_stay(node, status.heard.contains(&raft_id))
}

/// Corrects the record of managers to what Raft says. Does nothing while a manager joins or leaves.
async fn correct_record(ctx: &ManagerContext, status: &Status) {
    let Ok(_membership_guard) = ctx.peers.membership_lock.try_lock() else {
        return;
    };
    let wrong = ctx.replica.read(|state| corrections(status, state.nodes()));
    for (node, manager) in wrong {
        tracing::info!(%node, ?manager, "correcting a manager's record to match Raft");
        if let Err(e) = ctx.propose_own(Command::SetManager { node, manager }).await {
            tracing::warn!(%node, reason = %e, "could not correct a manager's record");
        }
    }
}
