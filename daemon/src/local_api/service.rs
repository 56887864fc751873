//! Serves the local API (`swarm.v1.Local`): passes each call to the part of the daemon that handles it, and writes the audit log.

use super::audit::Audited;
use crate::daemon::Daemon;
use crate::membership::{init, join, leave, rejoin, restore, unlock};
use futures::Stream;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use swarm_manager::LocalCaller;
use swarm_model::Purpose;
use swarm_proto::required;
use swarm_proto::v1::local_server::Local;
use swarm_proto::v1::{self as pb, question, run_event::Event, run_step::Step};
use swarm_worker::{PendingRun, WorkerHandle};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// How long the caller of `run` may take to send `Started` after it has received `Ready`.
const START_DEADLINE: Duration = Duration::from_secs(30);

/// Calls that need a manager use `Daemon::worker`. The others use `Daemon::local_worker`, which also works while this host's manager
/// is locked.
pub struct LocalService(pub Arc<Daemon>);

type RpcResult<T> = Result<Response<T>, Status>;

struct NameAndId {
    name: String,
    id: String,
}

impl LocalService {
    /// Runs a call and writes its result to the audit log.
    async fn audited<R: Audited, T>(
        &self,
        request: Request<R>,
        call: impl AsyncFnOnce(R) -> RpcResult<T>,
    ) -> RpcResult<T> {
        let audit_entry =
            self.0.audit.open(LocalCaller::of(&request), R::METHOD, request.get_ref().summary());
        audit_entry.close(call(request.into_inner())).await
    }

    /// Like [`Self::audited`], for a change of one sandbox. The log and `call` get its name and ID, because the request may have only a
    /// part of the ID.
    async fn audited_sandbox<R: Audited, T>(
        &self,
        request: Request<R>,
        reference: impl FnOnce(&R) -> &str,
        call: impl AsyncFnOnce(R, NameAndId) -> RpcResult<T>,
    ) -> RpcResult<T> {
        let audit_entry =
            self.0.audit.open(LocalCaller::of(&request), R::METHOD, request.get_ref().summary());
        let object = audit_entry.object();
        let found =
            self.0.local_worker().and_then(|worker| Ok(worker.name_and_id(reference(request.get_ref()))?));
        let call = async {
            let (name, id) = found?;
            object.set(&name, &id);
            call(request.into_inner(), NameAndId { name, id }).await
        };
        audit_entry.close(call).await
    }
}

#[tonic::async_trait]
impl Local for LocalService {
    type RunStream = Pin<Box<dyn Stream<Item = Result<pb::RunEvent, Status>> + Send>>;

    async fn init(&self, request: Request<pb::InitRequest>) -> RpcResult<pb::InitResponse> {
        self.audited(request, async |message| init::init(&self.0, message).await.map(Response::new)).await
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> RpcResult<pb::JoinResponse> {
        self.audited(request, async |message| join::join(&self.0, message).await.map(Response::new)).await
    }

    async fn leave(&self, request: Request<pb::LeaveRequest>) -> RpcResult<pb::LeaveResponse> {
        self.audited(request, async |message: pb::LeaveRequest| {
            leave::leave(&self.0, message.force)
                .await
                .map(|left| Response::new(leave::with_warning(&self.0, left)))
        })
        .await
    }

    async fn rejoin(&self, request: Request<pb::RejoinRequest>) -> RpcResult<pb::RejoinResponse> {
        self.audited(request, async |message| rejoin::rejoin(&self.0, message).await.map(Response::new)).await
    }

    async fn info(&self, _: Request<pb::InfoRequest>) -> RpcResult<pb::InfoResponse> {
        Ok(Response::new(super::info::info(&self.0).await))
    }

    async fn ask_host(&self, request: Request<pb::AskHostRequest>) -> RpcResult<pb::AskHostResponse> {
        // Only a trace is audited, because it sends packets in a sandbox's name. Other requests change nothing.
        let kind = request.get_ref().question.as_ref().and_then(|question| question.kind.as_ref());
        let is_trace = matches!(kind, Some(question::Kind::Trace(_)));
        let ask = async |message: pb::AskHostRequest| {
            let question = required("question", message.question)?;
            let answer = self.0.local_worker()?.answer(question).await;
            Ok(Response::new(pb::AskHostResponse { answer: Some(answer) }))
        };
        if is_trace { self.audited(request, ask).await } else { ask(request.into_inner()).await }
    }

    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> RpcResult<pb::UnlockResponse> {
        let unlock = async |message| {
            unlock::unlock(&self.0, message).await?;
            Ok(Response::new(pb::UnlockResponse {}))
        };
        self.audited(request, unlock).await
    }

    async fn restore(&self, request: Request<Streaming<pb::RestorePart>>) -> RpcResult<pb::RestoreResponse> {
        let caller = LocalCaller::of(&request);
        let mut parts = request.into_inner();
        let begin = restore::read_begin(&mut parts).await?;
        let audit_entry = self.0.audit.open(caller, pb::RestoreBegin::METHOD, begin.summary());
        audit_entry.close(restore::restore(&self.0, begin, parts)).await.map(Response::new)
    }

    async fn run(&self, request: Request<Streaming<pb::RunStep>>) -> RpcResult<Self::RunStream> {
        let (events, stream) = mpsc::channel(2);
        let caller = LocalCaller::of(&request);
        let (daemon, steps) = (self.0.clone(), request.into_inner());
        tokio::spawn(async move {
            if let Err(status) = run(&daemon, caller, steps, &events).await {
                let _ = events.send(Err(status)).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn attach(&self, request: Request<pb::AttachRequest>) -> RpcResult<pb::SandboxResponse> {
        self.audited(request, async |message| Ok(sandbox_response(self.0.worker()?.attach(message).await?)))
            .await
    }

    async fn detach(&self, request: Request<pb::DetachRequest>) -> RpcResult<pb::DetachResponse> {
        let detach = async |message, NameAndId { name, id }| {
            self.0.local_worker()?.detach(message).await?;
            Ok(Response::new(pb::DetachResponse { id, name }))
        };
        self.audited_sandbox(request, |message| &message.reference, detach).await
    }

    async fn list_sandboxes(
        &self,
        request: Request<pb::ListSandboxesRequest>,
    ) -> RpcResult<pb::ListSandboxesResponse> {
        let worker = self.0.local_worker()?;
        let sandboxes = worker.list(request.into_inner().all);
        let status = worker.status();
        // If managers reject this node, the cluster may no longer know the sandboxes listed here.
        let mut warnings = Vec::new();
        if status.is_refused {
            warnings.push(format!("no manager accepts this node: {}", status.session_error));
        }
        Ok(Response::new(pb::ListSandboxesResponse { sandboxes, warnings }))
    }

    async fn get_sandbox(&self, request: Request<pb::GetSandboxRequest>) -> RpcResult<pb::SandboxResponse> {
        let message = request.into_inner();
        // `swarmctl exec` also looks for its sandbox by this request, and that counts as a change.
        let purpose = if message.only_shown { Purpose::Show } else { Purpose::Change };
        let sandbox = self.0.local_worker()?.get(&message.reference, purpose)?;
        Ok(sandbox_response(sandbox))
    }

    async fn remove_sandbox(
        &self,
        request: Request<pb::RemoveSandboxRequest>,
    ) -> RpcResult<pb::RemoveSandboxResponse> {
        let remove = async |message: pb::RemoveSandboxRequest, NameAndId { name, .. }| {
            let id = self.0.local_worker()?.remove(&message.reference, message.force).await?;
            Ok(Response::new(pb::RemoveSandboxResponse { id, name }))
        };
        self.audited_sandbox(request, |message| &message.reference, remove).await
    }

    async fn connect_network(&self, request: Request<pb::ConnectRequest>) -> RpcResult<pb::SandboxResponse> {
        let connect = async |message, _| Ok(sandbox_response(self.0.worker()?.connect(message).await?));
        self.audited_sandbox(request, |message| &message.target, connect).await
    }

    async fn disconnect_network(
        &self,
        request: Request<pb::DisconnectRequest>,
    ) -> RpcResult<pb::DisconnectResponse> {
        let disconnect = async |message, NameAndId { name, id }| {
            self.0.worker()?.disconnect(message).await?;
            Ok(Response::new(pb::DisconnectResponse { id, name }))
        };
        self.audited_sandbox(request, |message| &message.target, disconnect).await
    }

    async fn list_local_networks(
        &self,
        request: Request<pb::ListLocalNetworksRequest>,
    ) -> RpcResult<pb::ListLocalNetworksResponse> {
        super::networks::list(&self.0, request).await
    }

    async fn create_local_network(
        &self,
        request: Request<pb::CreateLocalNetworkRequest>,
    ) -> RpcResult<pb::CreateLocalNetworkResponse> {
        let create = async |message| Ok(Response::new(self.0.local_worker()?.create_network(message).await?));
        self.audited(request, create).await
    }

    async fn remove_local_network(
        &self,
        request: Request<pb::RemoveLocalNetworkRequest>,
    ) -> RpcResult<pb::RemoveLocalNetworkResponse> {
        // `swarmctl network rm` sends this request first, even for a network of the cluster. That changes nothing here, so it gets
        // no entry in the audit log.
        let (name, id) = self.0.local_worker()?.network_name_and_id(&request.get_ref().reference)?;
        let (method, what) = (pb::RemoveLocalNetworkRequest::METHOD, request.get_ref().summary());
        let audit_entry = self.0.audit.open(LocalCaller::of(&request), method, what);
        audit_entry.object().set(&name, &id);
        let remove = async {
            let id = self.0.local_worker()?.remove_network(request.into_inner().reference).await?;
            Ok(Response::new(pb::RemoveLocalNetworkResponse { id, name }))
        };
        audit_entry.close(remove).await
    }

    async fn prune_local_networks(
        &self,
        request: Request<pb::PruneLocalNetworksRequest>,
    ) -> RpcResult<pb::PruneLocalNetworksResponse> {
        let prune = async |_| {
            let names = self.0.local_worker()?.prune_networks().await?;
            Ok(Response::new(pb::PruneLocalNetworksResponse { names }))
        };
        self.audited(request, prune).await
    }
}

fn sandbox_response(sandbox: pb::Sandbox) -> Response<pb::SandboxResponse> {
    Response::new(pb::SandboxResponse { sandbox: Some(sandbox) })
}

/// Handles one `run`. The caller sends Create and gets Ready; it starts the command, sends Started and gets Running. The stream
/// ends when the sandbox is gone. If the caller disconnects before Started, the pending sandbox is dropped, which removes
/// everything that was created for it.
async fn run(
    daemon: &Daemon,
    caller: LocalCaller,
    mut steps: Streaming<pb::RunStep>,
    events: &mpsc::Sender<Result<pb::RunEvent, Status>>,
) -> Result<(), Status> {
    let Some(Step::Create(create)) = next(&mut steps).await? else {
        return Err(Status::invalid_argument("the first step of a run must be Create"));
    };
    let audit_entry = daemon.audit.open(caller, pb::RunCreate::METHOD, create.summary());
    let starting = async {
        let worker = daemon.worker()?;
        let sandbox_id = begin(&worker, create, &mut steps, events).await?;
        Ok((worker, sandbox_id))
    };
    let (worker, sandbox_id) = audit_entry.close(starting).await?;
    let Some(id) = sandbox_id else { return Ok(()) };
    // The stream ends only when the sandbox is gone. Its name and address are then free for the caller's next command.
    tokio::select! {
        () = worker.wait_until_ended(&id) => {}
        () = events.closed() => {}
    }
    Ok(())
}

/// Returns the ID of the sandbox once its command runs. `None` if the caller disconnected before that.
async fn begin(
    worker: &WorkerHandle,
    create: pb::RunCreate,
    steps: &mut Streaming<pb::RunStep>,
    events: &mpsc::Sender<Result<pb::RunEvent, Status>>,
) -> Result<Option<String>, Status> {
    let pending: PendingRun = tokio::select! {
        created = worker.run(create) => created?,
        () = events.closed() => return Ok(None),
    };
    let ready = pb::RunEvent { event: Some(Event::Ready(pending.sandbox().clone())) };
    if events.send(Ok(ready)).await.is_err() {
        return Ok(None);
    }
    let step = tokio::time::timeout(START_DEADLINE, next(steps)).await;
    let Ok(Ok(Some(Step::Started(started)))) = step else {
        return Err(Status::cancelled("the command was not started, so the sandbox was removed"));
    };
    let running = pending.started(started.pid).await?;
    let id = running.id.clone();
    let _ = events.send(Ok(pb::RunEvent { event: Some(Event::Running(running)) })).await;
    Ok(Some(id))
}

async fn next(steps: &mut Streaming<pb::RunStep>) -> Result<Option<Step>, Status> {
    Ok(steps.message().await?.and_then(|step| step.step))
}
