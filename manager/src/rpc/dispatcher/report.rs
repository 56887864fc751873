//! Records what a node reports about its endpoints, its tasks, its engine and its tunnel.
//!
//! A node reports the complete list of objects whose record is out of date. While one command is being written, further reports only
//! replace the list. So the changes of many containers that start together share a few entries of the log.

use super::admission;
use crate::rpc::ManagerContext;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{
    EndpointId, Engine, FULL_DISK_LEVEL, IPV6_DISABLED_LEVEL, MACVLAN_LEVEL, NodeId, NodeTunnel, Readiness,
    SHARES_LEVEL, SessionId, TaskId, TaskState, TaskStatus,
};
use swarm_proto::v1;
use swarm_state::{
    Command, MAX_READINESS_PER_COMMAND, MAX_TASKS_PER_COMMAND, NoteEngine, NoteTunnel, ReportTasks,
    SetReadiness, State,
};
use tokio::sync::watch;
use tokio::time::timeout;

/// The pause after a change could not be written.
const RETRY: Duration = Duration::from_secs(1);
/// The pause while the cluster's feature level is too low.
const WAIT_FOR_LEVEL: Duration = Duration::from_secs(5);
/// The pause while a task may not take requests.
const WAIT_FOR_ADMISSION: Duration = Duration::from_millis(100);

/// Something that a node reports.
pub trait Report: Clone + Send + Sync + 'static {
    /// The next command. `None` if the records match the report.
    fn next(&self, state: &State, node: NodeId) -> Option<Command>;

    /// The tasks that it calls ready for requests.
    fn ready_tasks(&self, _state: &State) -> BTreeSet<TaskId> {
        BTreeSet::new()
    }

    /// Makes it say that these tasks are still starting.
    fn hold_back(&mut self, _state: &State, _tasks: &BTreeSet<TaskId>) {}
}

/// The reports of one kind in one session.
pub struct Reports<R> {
    /// `None` until the first report. Dropped with the session, which ends the task that writes.
    latest: Option<watch::Sender<R>>,
}

impl<R> Default for Reports<R> {
    fn default() -> Self {
        Self { latest: None }
    }
}

impl<R: Report> Reports<R> {
    /// Compares the last report with the records again.
    pub fn recheck(&self) {
        if let Some(latest) = &self.latest {
            latest.send_modify(|_| {});
        }
    }

    pub fn update(&mut self, ctx: &Arc<ManagerContext>, node: NodeId, report: R) {
        match &self.latest {
            Some(latest) => {
                latest.send_replace(report);
            }
            None => {
                let latest = watch::Sender::new(report);
                let mut reports = latest.subscribe();
                reports.mark_changed();
                ctx.tasks.spawn(write(ctx.clone(), node, reports));
                self.latest = Some(latest);
            }
        }
    }
}

async fn write<R: Report>(ctx: Arc<ManagerContext>, node: NodeId, mut latest: watch::Receiver<R>) {
    while latest.changed().await.is_ok() {
        loop {
            let reported = latest.borrow_and_update().clone();
            let pause = match write_next(&ctx, node, reported).await {
                Progress::UpToDate => break,
                Progress::Written => continue,
                Progress::RetryAfter(pause) => pause,
            };
            // A new report ends the pause. An inner error means that the session has ended.
            if let Ok(Err(_)) = timeout(pause, latest.changed()).await {
                return;
            }
        }
    }
}

enum Progress {
    /// The records match the report.
    UpToDate,
    /// One command was written. The report may need more.
    Written,
    RetryAfter(Duration),
}

async fn write_next<R: Report>(ctx: &ManagerContext, node: NodeId, mut reported: R) -> Progress {
    let ready = ctx.replica.read(|state| reported.ready_tasks(state));
    let held_back = admission::held_back(ctx, &ready).await;
    ctx.replica.read(|state| reported.hold_back(state, &held_back));
    let (command, level) = ctx.replica.read(|state| (reported.next(state, node), state.feature_level()));
    let Some(command) = command else {
        return if held_back.is_empty() {
            Progress::UpToDate
        } else {
            Progress::RetryAfter(WAIT_FOR_ADMISSION)
        };
    };
    if command.level() > level {
        return Progress::RetryAfter(WAIT_FOR_LEVEL);
    }
    match ctx.write_own(command).await {
        Ok(_) => Progress::Written,
        Err(e) => {
            tracing::debug!(%node, reason = e, "could not record a node's report yet");
            Progress::RetryAfter(RETRY)
        }
    }
}

/// Which of a node's endpoints should get new connections, and which have IPv6 disabled.
#[derive(Clone)]
pub struct ReportedReadiness {
    endpoints: Vec<(EndpointId, Readiness)>,
    ipv6_disabled: Vec<(EndpointId, bool)>,
}

impl From<v1::ReadinessReport> for ReportedReadiness {
    /// Leaves out endpoints with an invalid ID.
    fn from(report: v1::ReadinessReport) -> Self {
        let parse =
            |entry: &v1::EndpointReadiness| Some((entry.endpoint.parse().ok()?, entry.readiness().into()));
        let parse_ipv6 = |entry: &v1::EndpointIpv6| Some((entry.endpoint.parse().ok()?, entry.is_disabled));
        Self {
            endpoints: report.endpoints.iter().filter_map(parse).collect(),
            ipv6_disabled: report.ipv6.iter().filter_map(parse_ipv6).collect(),
        }
    }
}

impl Report for ReportedReadiness {
    fn next(&self, state: &State, node: NodeId) -> Option<Command> {
        let differs =
            |(id, readiness): &&(EndpointId, Readiness)| state.is_readiness_change(node, id, *readiness);
        let endpoints: Vec<_> =
            self.endpoints.iter().filter(differs).take(MAX_READINESS_PER_COMMAND).copied().collect();
        // Below its level, an IPv6 setting would hold back the readiness in the same command.
        let is_supported = state.feature_level() >= IPV6_DISABLED_LEVEL;
        let room = if is_supported { MAX_READINESS_PER_COMMAND - endpoints.len() } else { 0 };
        let ipv6_differs =
            |(id, is_disabled): &&(EndpointId, bool)| state.is_ipv6_change(node, id, *is_disabled);
        let ipv6_disabled: Vec<_> =
            self.ipv6_disabled.iter().filter(ipv6_differs).take(room).copied().collect();
        let has_changes = !endpoints.is_empty() || !ipv6_disabled.is_empty();
        has_changes.then_some(Command::SetReadiness(SetReadiness { node, endpoints, ipv6_disabled }))
    }

    fn ready_tasks(&self, state: &State) -> BTreeSet<TaskId> {
        let ready = self.endpoints.iter().filter(|(_, readiness)| readiness.is_ready());
        ready.filter_map(|(id, _)| task_of(state, id)).collect()
    }

    fn hold_back(&mut self, state: &State, tasks: &BTreeSet<TaskId>) {
        self.endpoints.retain(|(id, _)| task_of(state, id).is_none_or(|task| !tasks.contains(&task)));
    }
}

fn task_of(state: &State, endpoint: &EndpointId) -> Option<TaskId> {
    Some(state.task_with(state.endpoint(endpoint)?)?.id)
}

#[derive(Clone)]
pub struct ReportedTasks(Vec<(TaskId, TaskStatus)>);

impl From<v1::TaskReport> for ReportedTasks {
    /// Leaves out tasks with an invalid ID or without a status.
    fn from(report: v1::TaskReport) -> Self {
        let parse = |entry: v1::ReportedTask| Some((entry.task.parse().ok()?, entry.status?.into()));
        Self(report.tasks.into_iter().filter_map(parse).collect())
    }
}

impl Report for ReportedTasks {
    fn next(&self, state: &State, node: NodeId) -> Option<Command> {
        let outdated = |(id, status): &(TaskId, TaskStatus)| {
            let recorded = &state.task(id).filter(|task| task.node == node)?.status;
            Some((*id, status.to_record(recorded, state.feature_level())?))
        };
        let tasks: Vec<_> = self.0.iter().filter_map(outdated).take(MAX_TASKS_PER_COMMAND).collect();
        (!tasks.is_empty()).then_some(Command::ReportTasks(ReportTasks { node, tasks }))
    }

    fn ready_tasks(&self, _state: &State) -> BTreeSet<TaskId> {
        self.0.iter().filter(|(_, status)| status.state == TaskState::Running).map(|(id, _)| *id).collect()
    }

    fn hold_back(&mut self, _state: &State, tasks: &BTreeSet<TaskId>) {
        for (_, status) in self.0.iter_mut().filter(|(id, _)| tasks.contains(id)) {
            status.state = TaskState::Starting;
        }
    }
}

/// The engine on which a node takes tasks; `None` if it takes none.
#[derive(Clone)]
pub struct ReportedEngine {
    pub session: SessionId,
    pub engine: Option<Engine>,
}

impl Report for ReportedEngine {
    fn next(&self, state: &State, node: NodeId) -> Option<Command> {
        let Self { session, mut engine } = self.clone();
        let is_current = state.session(&node).is_some_and(|current| current.id == session);
        let recorded = &state.node(&node)?.engine;
        if let Some(engine) = &mut engine {
            engine.is_disk_full &= state.feature_level() >= FULL_DISK_LEVEL;
            engine.shares.retain(|_| state.feature_level() >= SHARES_LEVEL);
        }
        // The rest of the report does not wait for the level that config-only networks need.
        let without_networks =
            engine.clone().map(|engine| Engine { config_networks: BTreeSet::new(), ..engine });
        if state.feature_level() < MACVLAN_LEVEL && *recorded != without_networks {
            engine = without_networks;
        }
        (is_current && *recorded != engine).then_some(Command::NoteEngine(NoteEngine {
            node,
            session,
            engine,
        }))
    }
}

#[derive(Clone)]
pub struct ReportedTunnel {
    pub session: SessionId,
    pub report: NodeTunnel,
}

impl Report for ReportedTunnel {
    fn next(&self, state: &State, node: NodeId) -> Option<Command> {
        state.session(&node).filter(|current| current.id == self.session)?;
        state.tunnel_to_record(state.node(&node)?, &self.report)?;
        Some(Command::NoteTunnel(NoteTunnel { node, session: self.session, report: self.report.clone() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node_id, of_level};

    #[test]
    fn engine_is_recorded_without_its_config_only_networks_until_their_level() {
        let level = MACVLAN_LEVEL - 1;
        let mut state = of_level(level, &[(1, level)]);
        let engine = v1::Engine {
            config_networks: vec!["lan-config".into()],
            shares: vec!["/mnt/nas".into()],
            ..Default::default()
        };
        let report = ReportedEngine { session: SessionId::from_random([1; 16]), engine: Some(engine.into()) };
        let first = report.next(&state, node_id(1)).unwrap();
        assert!(first.level() <= level, "the node would get no tasks");
        apply(&mut state, first);
        assert_eq!(report.next(&state, node_id(1)).unwrap().level(), MACVLAN_LEVEL);
    }
}
