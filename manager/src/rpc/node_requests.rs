//! Sends requests to nodes: to this manager's own host directly, to others over their session or through another manager.
//!
//! This works without a quorum, because managers then still respond for their own hosts. The sessions of workers end a
//! few seconds after the quorum is lost.

use crate::replica::{NotSent, Outbox};
use crate::rpc::ManagerContext;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::QUESTIONS_LEVEL;
use swarm_model::{ManagerPeer, Node, NodeId};
use swarm_proto::v1::{self, answer};
use swarm_state::State;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Time for a node to respond, if the request does not say.
const DEFAULT_DEADLINE: Duration = Duration::from_secs(2);
/// The longest deadline that a request can set.
const MAX_DEADLINE: Duration = Duration::from_secs(60);
/// Time for the request to reach the node, and for the response to come back. Added to the node's own time.
const TRANSFER_TIME: Duration = Duration::from_millis(400);

/// Handles requests to this manager's own host.
pub type AnswerQuestion = Arc<dyn Fn(v1::Question) -> BoxFuture<'static, v1::Answer> + Send + Sync>;

/// The function that responds for this host, once the host's worker has set it.
#[derive(Default)]
pub struct OwnHost(RwLock<Option<AnswerQuestion>>);

impl OwnHost {
    pub fn set(&self, answer: AnswerQuestion) {
        *self.0.write() = Some(answer);
    }

    async fn ask(&self, question: v1::Question) -> Option<v1::Answer> {
        let handler = self.0.read().clone()?;
        Some(handler(question).await)
    }
}

/// Why the request failed.
#[derive(Debug, thiserror::Error)]
pub enum AskFailed {
    #[error("{host} runs release {version}, which does not support this request; upgrade it")]
    TooOld { host: String, version: String },
    #[error("{host} is not connected to any reachable manager")]
    NotConnected { host: String },
    #[error("{host} did not respond within {} ms", .within.as_millis())]
    Silent { host: String, within: Duration },
    #[error("{host} is handling too many other requests; try again")]
    Busy { host: String },
    /// The node's own error.
    #[error("{}", .0.message())]
    Refused(Status),
}

impl From<AskFailed> for Status {
    fn from(failed: AskFailed) -> Self {
        let text = failed.to_string();
        match failed {
            AskFailed::TooOld { .. } => Self::failed_precondition(text),
            AskFailed::NotConnected { .. } => Self::unavailable(text),
            AskFailed::Silent { .. } => Self::deadline_exceeded(text),
            AskFailed::Busy { .. } => Self::resource_exhausted(text),
            AskFailed::Refused(status) => status,
        }
    }
}

/// How a request reaches a node.
enum Route {
    Direct(DirectRoute),
    /// Through the manager that runs on the node, or holds its session.
    Manager(ManagerPeer),
}

/// How this manager reaches a node without another manager.
enum DirectRoute {
    OwnHost,
    Session(Arc<Outbox>),
}

/// Asks a node, whichever manager has its session.
pub async fn ask(
    ctx: &ManagerContext,
    node: NodeId,
    question: v1::Question,
) -> Result<answer::Kind, AskFailed> {
    let (host, route) = ctx.replica.read(|state| {
        let Some(record) = state.node(&node) else {
            return Err(AskFailed::NotConnected { host: node.to_string() });
        };
        let host = record.hostname.clone();
        if record.features < QUESTIONS_LEVEL && node != ctx.me().node {
            return Err(AskFailed::TooOld { host, version: record.version.clone() });
        }
        match route_to(ctx, state, record) {
            Some(route) => Ok((host, route)),
            None => Err(AskFailed::NotConnected { host }),
        }
    })?;
    match route {
        Route::Manager(peer) => ask_through(ctx, &peer, node, host, question).await,
        Route::Direct(route) => ask_directly(ctx, route, host, question).await,
    }
}

/// Serves another manager's request for a node. Asks only this manager's own host and the nodes with a session here, so
/// the request is not passed on to a third manager.
pub async fn ask_for_manager(
    ctx: &ManagerContext,
    node: NodeId,
    question: v1::Question,
) -> Result<answer::Kind, AskFailed> {
    let host = ctx.replica.read(|state| state.node(&node).map(|record| record.hostname.clone()));
    let host = host.unwrap_or_else(|| node.to_string());
    match direct_route(ctx, node) {
        Some(route) => ask_directly(ctx, route, host, question).await,
        None => Err(AskFailed::NotConnected { host }),
    }
}

fn direct_route(ctx: &ManagerContext, node: NodeId) -> Option<DirectRoute> {
    if node == ctx.me().node {
        return Some(DirectRoute::OwnHost);
    }
    ctx.replica.sessions().session_of(node).map(DirectRoute::Session)
}

fn route_to(ctx: &ManagerContext, state: &State, node: &Node) -> Option<Route> {
    if let Some(route) = direct_route(ctx, node.id) {
        return Some(Route::Direct(route));
    }
    let managers = state.managers();
    let other_manager =
        |id: NodeId| managers.iter().find(|peer| peer.node == id && id != ctx.me().node).cloned();
    // A manager responds for its own host, even if its worker has no session now.
    if let Some(peer) = other_manager(node.id) {
        return Some(Route::Manager(peer));
    }
    let session = state.session(&node.id)?;
    other_manager(session.manager).map(Route::Manager)
}

async fn ask_directly(
    ctx: &ManagerContext,
    route: DirectRoute,
    host: String,
    question: v1::Question,
) -> Result<answer::Kind, AskFailed> {
    let within = deadline(&question) + ctx.peers.links.deadline(TRANSFER_TIME, 2);
    let call = async {
        match route {
            DirectRoute::Session(session) => session.ask(question).await,
            DirectRoute::OwnHost => Ok(ctx.own_host.ask(question).await),
        }
    };
    match timeout(within, call).await {
        Err(_) => Err(AskFailed::Silent { host, within }),
        Ok(Err(NotSent::Busy)) => Err(AskFailed::Busy { host }),
        Ok(Err(NotSent::Closed) | Ok(None)) => Err(AskFailed::NotConnected { host }),
        Ok(Ok(Some(answer))) => answer.into_result().map_err(AskFailed::Refused),
    }
}

async fn ask_through(
    ctx: &ManagerContext,
    peer: &ManagerPeer,
    node: NodeId,
    host: String,
    question: v1::Question,
) -> Result<answer::Kind, AskFailed> {
    let within = deadline(&question) + ctx.peers.links.deadline(TRANSFER_TIME * 2, 6);
    let request = v1::PassQuestionRequest { node: node.to_string(), question: Some(question) };
    let call = async {
        // This call belongs to the Recovery service, because it works without a quorum.
        let mut client = ctx.peers.links.recovery(peer).await.ok()?;
        Some(client.pass_question(request).await)
    };
    match timeout(within, call).await {
        Err(_) => {
            ctx.peers.links.forget(peer.node);
            Err(AskFailed::Silent { host, within })
        }
        // There is no connection to the other manager.
        Ok(None) => Err(AskFailed::NotConnected { host }),
        Ok(Some(Ok(response))) => {
            let answer = response.into_inner().answer.unwrap_or_default();
            answer.into_result().map_err(AskFailed::Refused)
        }
        // Only a transport error has a source. A status that the other manager sent has none.
        Ok(Some(Err(status))) if std::error::Error::source(&status).is_some() => {
            ctx.peers.links.forget(peer.node);
            Err(AskFailed::NotConnected { host })
        }
        Ok(Some(Err(status))) => Err(match status.code() {
            Code::DeadlineExceeded => AskFailed::Silent { host, within },
            Code::Unavailable => AskFailed::NotConnected { host },
            // That manager does not know the method, and its status has no message.
            Code::Unimplemented => AskFailed::Refused(Status::unimplemented(format!(
                "the manager that {host} is connected to runs an older release; upgrade it"
            ))),
            _ => AskFailed::Refused(status),
        }),
    }
}

fn deadline(question: &v1::Question) -> Duration {
    match question.deadline_ms {
        0 => DEFAULT_DEADLINE,
        ms => Duration::from_millis(ms).min(MAX_DEADLINE),
    }
}
