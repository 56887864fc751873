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

/// Timeout for the caller of `run` to start its command, from the event Ready to the step Started.
const START_DEADLINE: Duration = Duration::from_secs(30);

/// Calls that need a manager use `Daemon::worker`. The others use `Daemon::local_worker`, which also works while this host's manager
/// is locked.
pub struct LocalService(pub Arc<Daemon>);

type Answer<T> = Result<Response<T>, Status>;

struct NameAndId {
    name: String,
    id: String,
}

impl LocalService {
    /// Runs a call and writes its result to the audit log.
    async fn audited<R: Audited, T>(
        &self,
        request: Request<R>,
        call: impl AsyncFnOnce(R) -> Answer<T>,
    ) -> Answer<T> {
        let opened = self.0.audit.open(LocalCaller::of(&request), R::METHOD, request.get_ref().summary());
        opened.close(call(request.into_inner())).await
    }

    /// Like [`Self::audited`], for a change of one sandbox. The log and `call` get its name and ID, because the request may have only a
    /// part of the ID.
    async fn audited_sandbox<R: Audited, T>(
        &self,
        request: Request<R>,
        reference: impl FnOnce(&R) -> &str,
        call: impl AsyncFnOnce(R, NameAndId) -> Answer<T>,
    ) -> Answer<T> {
        let opened = self.0.audit.open(LocalCaller::of(&request), R::METHOD, request.get_ref().summary());
        let object = opened.object();
        let found =
            self.0.local_worker().and_then(|worker| Ok(worker.name_and_id(reference(request.get_ref()))?));
        let call = async {
            let (name, id) = found?;
            object.set(&name, &id);
            call(request.into_inner(), NameAndId { name, id }).await
        };
        opened.close(call).await
    }
}

#[tonic::async_trait]
impl Local for LocalService {
    type RunStream = Pin<Box<dyn Stream<Item = Result<pb::RunEvent, Status>> + Send>>;

    async fn init(&self, request: Request<pb::InitRequest>) -> Answer<pb::InitResponse> {
        self.audited(request, async |asked| init::init(&self.0, asked).await.map(Response::new)).await
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> Answer<pb::JoinResponse> {
        self.audited(request, async |asked| join::join(&self.0, asked).await.map(Response::new)).await
    }

    async fn leave(&self, request: Request<pb::LeaveRequest>) -> Answer<pb::LeaveResponse> {
        self.audited(request, async |asked: pb::LeaveRequest| {
            leave::leave(&self.0, asked.force).await.map(Response::new)
        })
        .await
    }

    async fn rejoin(&self, request: Request<pb::RejoinRequest>) -> Answer<pb::RejoinResponse> {
        self.audited(request, async |asked| rejoin::rejoin(&self.0, asked).await.map(Response::new)).await
    }

    async fn info(&self, _: Request<pb::InfoRequest>) -> Answer<pb::InfoResponse> {
        Ok(Response::new(super::info::info(&self.0).await))
    }

    async fn ask_host(&self, request: Request<pb::AskHostRequest>) -> Answer<pb::AskHostResponse> {
        // A trace sends packets in a sandbox's name. Other requests change nothing.
        let kind = request.get_ref().question.as_ref().and_then(|question| question.kind.as_ref());
        let is_trace = matches!(kind, Some(question::Kind::Trace(_)));
        let ask = async |asked: pb::AskHostRequest| {
            let question = required("question", asked.question)?;
            let answer = self.0.local_worker()?.answer(question).await;
            Ok(Response::new(pb::AskHostResponse { answer: Some(answer) }))
        };
        match is_trace {
            true => self.audited(request, ask).await,
            false => ask(request.into_inner()).await,
        }
    }

    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Answer<pb::UnlockResponse> {
        let unlock = async |asked| {
            unlock::unlock(&self.0, asked).await?;
            Ok(Response::new(pb::UnlockResponse {}))
        };
        self.audited(request, unlock).await
    }

    async fn restore(&self, request: Request<Streaming<pb::RestorePart>>) -> Answer<pb::RestoreResponse> {
        let caller = LocalCaller::of(&request);
        let mut parts = request.into_inner();
        let begin = restore::read_begin(&mut parts).await?;
        let opened = self.0.audit.open(caller, pb::RestoreBegin::METHOD, begin.summary());
        opened.close(restore::restore(&self.0, begin, parts)).await.map(Response::new)
    }

    async fn run(&self, request: Request<Streaming<pb::RunStep>>) -> Answer<Self::RunStream> {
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

    async fn attach(&self, request: Request<pb::AttachRequest>) -> Answer<pb::SandboxResponse> {
        self.audited(request, async |asked| Ok(answer(self.0.worker()?.attach(asked).await?))).await
    }

    async fn detach(&self, request: Request<pb::DetachRequest>) -> Answer<pb::DetachResponse> {
        let detach = async |asked, NameAndId { name, id }| {
            self.0.local_worker()?.detach(asked).await?;
            Ok(Response::new(pb::DetachResponse { id, name }))
        };
        self.audited_sandbox(request, |asked| &asked.reference, detach).await
    }

    async fn list_sandboxes(
        &self,
        request: Request<pb::ListSandboxesRequest>,
    ) -> Answer<pb::ListSandboxesResponse> {
        let worker = self.0.local_worker()?;
        let sandboxes = worker.list(request.into_inner().all);
        let status = worker.status();
        // If managers reject this node, the cluster may no longer know the sandboxes listed here.
        let refused = status.is_refused.then_some(status.session_error);
        let warnings =
            refused.map(|why| format!("no manager accepts this node: {why}")).into_iter().collect();
        Ok(Response::new(pb::ListSandboxesResponse { sandboxes, warnings }))
    }

    async fn get_sandbox(&self, request: Request<pb::GetSandboxRequest>) -> Answer<pb::SandboxResponse> {
        let asked = request.into_inner();
        // `swarmctl exec` also looks for its sandbox by this request.
        let purpose = if asked.only_shown { Purpose::Show } else { Purpose::Change };
        let sandbox = self.0.local_worker()?.get(&asked.reference, purpose)?;
        Ok(answer(sandbox))
    }

    async fn remove_sandbox(
        &self,
        request: Request<pb::RemoveSandboxRequest>,
    ) -> Answer<pb::RemoveSandboxResponse> {
        let remove = async |asked: pb::RemoveSandboxRequest, NameAndId { name, .. }| {
            let id = self.0.local_worker()?.remove(&asked.reference, asked.force).await?;
            Ok(Response::new(pb::RemoveSandboxResponse { id, name }))
        };
        self.audited_sandbox(request, |asked| &asked.reference, remove).await
    }

    async fn connect_network(&self, request: Request<pb::ConnectRequest>) -> Answer<pb::SandboxResponse> {
        let connect = async |asked, _| Ok(answer(self.0.worker()?.connect(asked).await?));
        self.audited_sandbox(request, |asked| &asked.target, connect).await
    }

    async fn disconnect_network(
        &self,
        request: Request<pb::DisconnectRequest>,
    ) -> Answer<pb::DisconnectResponse> {
        let disconnect = async |asked, NameAndId { name, id }| {
            self.0.worker()?.disconnect(asked).await?;
            Ok(Response::new(pb::DisconnectResponse { id, name }))
        };
        self.audited_sandbox(request, |asked| &asked.target, disconnect).await
    }

    async fn list_local_networks(
        &self,
        request: Request<pb::ListLocalNetworksRequest>,
    ) -> Answer<pb::ListLocalNetworksResponse> {
        super::networks::list(&self.0, request).await
    }

    async fn create_local_network(
        &self,
        request: Request<pb::CreateLocalNetworkRequest>,
    ) -> Answer<pb::CreateLocalNetworkResponse> {
        let create = async |asked| Ok(Response::new(self.0.local_worker()?.create_network(asked).await?));
        self.audited(request, create).await
    }

    async fn remove_local_network(
        &self,
        request: Request<pb::RemoveLocalNetworkRequest>,
    ) -> Answer<pb::RemoveLocalNetworkResponse> {
        // `swarmctl network rm` sends this request first, even for a network of the cluster. That changes nothing here, so it gets
        // no entry in the audit log.
        let (name, id) = self.0.local_worker()?.network_name_and_id(&request.get_ref().reference)?;
        let (method, what) = (pb::RemoveLocalNetworkRequest::METHOD, request.get_ref().summary());
        let opened = self.0.audit.open(LocalCaller::of(&request), method, what);
        opened.object().set(&name, &id);
        let remove = async {
            let id = self.0.local_worker()?.remove_network(request.into_inner().reference).await?;
            Ok(Response::new(pb::RemoveLocalNetworkResponse { id, name }))
        };
        opened.close(remove).await
    }

    async fn prune_local_networks(
        &self,
        request: Request<pb::PruneLocalNetworksRequest>,
    ) -> Answer<pb::PruneLocalNetworksResponse> {
        let prune = async |_| {
            let names = self.0.local_worker()?.prune_networks().await?;
            Ok(Response::new(pb::PruneLocalNetworksResponse { names }))
        };
        self.audited(request, prune).await
    }
}

fn answer(sandbox: pb::Sandbox) -> Response<pb::SandboxResponse> {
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
    let opened = daemon.audit.open(caller, pb::RunCreate::METHOD, create.summary());
    let begun = async {
        let worker = daemon.worker()?;
        Ok((begin(&worker, create, &mut steps, events).await?, worker))
    };
    let (Some(id), worker) = opened.close(begun).await? else { return Ok(()) };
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
        made = worker.run(create) => made?,
        () = events.closed() => return Ok(None),
    };
    let ready = pb::RunEvent { event: Some(Event::Ready(pending.sandbox().clone())) };
    if events.send(Ok(ready)).await.is_err() {
        return Ok(None);
    }
    let step = tokio::time::timeout(START_DEADLINE, next(steps)).await;
    let Ok(Some(Step::Started(started))) = step.unwrap_or(Ok(None)) else {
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
