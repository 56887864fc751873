//! Accepts worker sessions and serves them from this manager's own copy of the state.

mod admission;
mod frames;
mod incarnation;
mod leave;
mod node_problem;
mod pairs;
mod registration;
mod report;
mod server;
mod session;
mod session_limiter;
mod takeover;

use crate::access::{ApiListener, Authorized, Method};
use crate::peers::epochs;
use crate::rpc::node_requests::ask;
use crate::rpc::{Admitted, ManagerContext, Records, calling_node};
use frames::Outgoing;
use futures::stream::Empty;
use parking_lot::Mutex;
use registration::{Registration, ThisManager};
use session::LiveSession;
use session_limiter::SessionLimiter;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::PRESENCE_MS;
use swarm_identity::random;
use swarm_model::{NodeId, SessionId};
use swarm_proto::v1::dispatcher_server::Dispatcher;
use swarm_proto::v1::worker_message::Message;
use swarm_proto::{ErrorReason, v1};
use swarm_state::{Command, MAX_RELEASES_PER_COMMAND};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

/// A worker must register within this time after it opened its stream.
const REGISTER_DEADLINE: Duration = Duration::from_secs(5);
/// Maximum number of messages that are in progress to one worker. Further changes wait in the session's `Outbox`.
const MESSAGES_IN_FLIGHT: usize = 8;

pub use server::SessionServer;

#[derive(Clone)]
pub struct DispatcherService {
    ctx: Arc<ManagerContext>,
    session_limiter: Arc<Mutex<SessionLimiter>>,
}

#[tonic::async_trait]
impl Dispatcher for DispatcherService {
    type SessionStream = Empty<Result<v1::ManagerMessage, Status>>;

    /// [`SessionServer`] calls `open_session` instead.
    async fn session(
        &self,
        _: Request<Streaming<v1::WorkerMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        Err(Status::internal("a session has reached the wrong server"))
    }

    async fn list_dial_backs(
        &self,
        request: Request<v1::ListDialBacksRequest>,
    ) -> Result<Response<v1::ListDialBacksResponse>, Status> {
        let Admitted { permit, .. } = self
            .ctx
            .access
            .admit_by(Records::LastKnown, ApiListener::Tls, Method::ListDialBacks, request)
            .await?;
        let node = calling_node(&permit)?;
        let is_same_epoch = permit.request().epoch == epochs::lineage(&self.ctx.peers).epoch.as_u64();
        let requests = if is_same_epoch { self.ctx.streams.posted.for_node(node) } else { Vec::new() };
        Ok(Response::new(v1::ListDialBacksResponse { requests }))
    }

    async fn leave(
        &self,
        request: Request<v1::LeaveClusterRequest>,
    ) -> Result<Response<v1::LeaveClusterResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::Leave, &request);
        let ctx = self.ctx.clone();
        let call = async move {
            let permit = ctx.access.admit(ApiListener::Tls, Method::Leave, request).await?.permit;
            leave::leave(&ctx, permit).await.map(Response::new)
        };
        // The call is completed even if the node disconnects before the response, so the audit log has its result.
        self.ctx.run_to_completion(audit_record.close(call)).await
    }
}

impl DispatcherService {
    pub fn new(ctx: Arc<ManagerContext>) -> Self {
        Self { ctx, session_limiter: Arc::default() }
    }

    async fn open_session(
        &self,
        request: Request<Streaming<v1::WorkerMessage>>,
    ) -> Result<mpsc::Receiver<Outgoing>, Status> {
        let Admitted { permit, addr, .. } =
            self.ctx.access.admit(ApiListener::Tls, Method::Session, request).await?;
        let (permit, mut inbound) = permit.split();
        if let Some(why) = self.ctx.replica.sessions().refusal() {
            return Err(Status::unavailable(why.sentence()));
        }
        let given = first_message(&mut inbound).await?;
        let connection = addr.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let registration = Registration::read(calling_node(&permit)?, connection, given)?;
        let node = registration.node;
        let node_revision = self.ctx.replica.read(|state| state.node(&node).map_or(0, |node| node.revision));
        let admitted = self.session_limiter.lock().admit(node, node_revision, Instant::now());
        admitted.map_err(|e| Status::unavailable(e.to_string()))?;
        let session = register(&self.ctx, &permit, &registration).await?;
        takeover::take_over_endpoints(&self.ctx, &permit, &registration).await?;
        release_unheld_endpoints(&self.ctx, &permit, &registration).await?;
        let (out, messages) = mpsc::channel(MESSAGES_IN_FLIGHT);
        let live = LiveSession::begin(self.ctx.clone(), permit, registration, session, out)?;
        self.ctx.tasks.spawn(live.run(inbound));
        Ok(messages)
    }
}

async fn first_message(inbound: &mut Streaming<v1::WorkerMessage>) -> Result<v1::Register, Status> {
    let expected = || Status::invalid_argument("a session must begin with a Register message");
    let first = timeout(REGISTER_DEADLINE, inbound.message()).await.map_err(|_| expected())??;
    match first.and_then(|message| message.message) {
        Some(Message::Register(register)) => Ok(register),
        Some(
            Message::Heartbeat(_)
            | Message::Programmed(_)
            | Message::Trust(_)
            | Message::Trouble(_)
            | Message::Doubts(_)
            | Message::Incarnation(_)
            | Message::Answer(_)
            | Message::Findings(_)
            | Message::Readiness(_)
            | Message::Tasks(_)
            | Message::Engine(_)
            | Message::Tunnel(_)
            | Message::Stop(_),
        )
        | None => Err(expected()),
    }
}

/// Records that the node has a session with this manager. Writes nothing if the record says so already.
async fn register(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    registration: &Registration,
) -> Result<SessionId, Status> {
    ctx.linearizer.barrier().await?;
    let (node, me) = (registration.node, ctx.me().node);
    if let Some(reason) = registration.epoch_conflict(&epochs::lineage(&ctx.peers)) {
        return Err(Status::failed_precondition(reason));
    }
    refuse_copy(ctx, registration).await?;
    takeover::ask_for_endpoints(ctx, registration)?;
    let known = ctx.replica.read(|state| {
        let record = state.node(&node)?;
        registration.recorded_session(record, state.session(&node), me)
    });
    if let Some(session) = known {
        return Ok(session);
    }
    check_claim(ctx, registration)?;
    let session = random::new_id();
    write_registration(ctx, permit, registration, session).await?;
    warn_of_shared_data_path(ctx, registration);
    Ok(session)
}

/// Checks what the worker says about itself, before others rely on it.
fn check_claim(ctx: &ManagerContext, registration: &Registration) -> Result<(), Status> {
    let checked =
        ctx.replica.read(|state| registration.claim().check(state.node(&registration.node), state.nodes()));
    checked.map_err(Status::failed_precondition)
}

/// Rejects a node that runs on a copy of another node's files. Otherwise the two would end each other's sessions
/// forever.
async fn refuse_copy(ctx: &ManagerContext, registration: &Registration) -> Result<(), Status> {
    let here =
        ThisManager { id: ctx.me().node, has_open_session: ctx.replica.sessions().holds(registration.node) };
    let copy = ctx.replica.read(|state| {
        let record = state.node(&registration.node)?;
        let is_copy = registration.is_copy(record, state.session(&registration.node), here);
        is_copy.then_some(record.addr)
    });
    let Some(addr) = copy else { return Ok(()) };
    let node = registration.node;
    // A manager answers for its own host even without a session, so that proves nothing.
    let is_worker =
        ctx.replica.read(|state| state.node(&node).is_some_and(|record| record.manager.is_none()));
    if is_worker && node != here.id && responds(ctx, node).await {
        let message = format!(
            "node {node} is already connected from {addr}, so one of the two hosts is a copy of the other"
        );
        return Err(ErrorReason::Copy.attach(Status::already_exists(message)));
    }
    Err(Status::already_exists(format!(
        "node {node} is already connected from {addr}. Unless that was this host a moment ago, one of the two hosts runs on a copy \
         of the other's files; run `swarmctl leave --force` on the copy before it joins as a new node"
    )))
}

/// Only a response counts, because a rejection may come from the manager that passes the request on.
async fn responds(ctx: &ManagerContext, node: NodeId) -> bool {
    let kind = Some(v1::question::Kind::ReadTraffic(v1::ReadTraffic {}));
    ask(ctx, node, v1::Question { number: 0, deadline_ms: PRESENCE_MS, kind }).await.is_ok()
}

/// Warns if another node has the same data-path address. That is not rejected, because the record of the other node may
/// be out of date: its host may just have joined again as a new node, or lost the address to this one.
fn warn_of_shared_data_path(ctx: &ManagerContext, registration: &Registration) {
    let other = ctx
        .replica
        .read(|state| registration.node_with_same_data_path(state.nodes()).map(|node| node.hostname.clone()));
    if let Some(other) = other {
        tracing::warn!(
            "nodes {} and {other} advertise the same data-path address {}; give each its own with `--data-path-addr`",
            registration.hostname,
            registration.data_path_addr
        );
    }
}

async fn write_registration(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    registration: &Registration,
    session: SessionId,
) -> Result<(), Status> {
    let register = registration.to_command(session, ctx.me().node);
    let command = permit.clone().map(|()| Command::RegisterNode(register));
    let done = ctx.proposer.propose(command, random::new_id()).await?;
    Ok(ctx.linearizer.applied_here(done.index).await?)
}

/// Releases endpoints that are on record but that the worker does not have, because its process ended before it could
/// use them. `register` has waited until this manager's records include everything that any manager has told this
/// worker.
async fn release_unheld_endpoints(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    registration: &Registration,
) -> Result<(), Status> {
    let node = registration.node;
    let Registration { held, listed_at, .. } = registration;
    let surplus = ctx.replica.read(|state| state.endpoints_not_held(&node, held, *listed_at));
    for endpoints in surplus.chunks(MAX_RELEASES_PER_COMMAND) {
        tracing::info!(%node, count = endpoints.len(), "releasing endpoints that the node does not hold");
        let endpoints = endpoints.to_vec();
        let command = permit.clone().map(|()| Command::ReleaseEndpoints { node, endpoints });
        ctx.proposer.propose(command, random::new_id()).await?;
    }
    Ok(())
}
