//! A fake daemon, which gives fixed responses or the same error to every request. It records the requests.

use crate::{data, images, release_runs, releases, routes, service_data, ui_overview};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_proto::v1::control_server::{Control, ControlServer};
use swarm_proto::v1::local_server::{Local, LocalServer};
use swarm_proto::v1::streams_server::StreamsServer;
use swarm_proto::v1::{self, run_event::Event, run_step::Step};
use tokio::net::UnixListener;
use tokio::sync::broadcast;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tonic::{Code, Request, Response, Status, Streaming};

const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct Daemon {
    pub dir: Arc<tempfile::TempDir>,
    pub images: Arc<Mutex<images::Store>>,
    pub leader: Arc<Mutex<release_runs::Leader>>,
    state: Arc<Mutex<FakeState>>,
}

struct FakeState {
    /// The error that every request gets.
    refusal: Option<Status>,
    /// The error that every request of the control API gets, because this host is not a manager, or a locked one.
    control_refusal: Option<Status>,
    info: v1::InfoResponse,
    sandbox: Option<v1::Sandbox>,
    asked: Vec<String>,
    cluster: data::Cluster,
    /// Responses are marked as out of date.
    is_stale: bool,
    /// Set if the event stream stays open until the test ends it.
    events: Option<broadcast::Sender<EventItem>>,
    /// The log of every service, or the error that opening a stream gets.
    log: Result<String, Status>,
    /// The responses to the checks of routes, in order. The last one repeats.
    route_checks: Vec<v1::CheckRoutesResponse>,
}

type EventItem = Result<v1::WatchEventsResponse, Status>;

/// The exit code and output of a command.
#[derive(Debug)]
pub struct Outcome {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Daemon {
    pub fn manager() -> Self {
        Self::start(data::info(v1::Role::Manager), None)
    }

    pub fn worker() -> Self {
        let said = "this node is not a manager: ask one of 192.0.2.1:2377, 192.0.2.2:2377";
        Self::start(data::info(v1::Role::Worker), Some(Status::unavailable(said)))
    }

    /// A daemon that belongs to no cluster.
    pub fn outside() -> Self {
        let said = "this host belongs to no swarm: use swarmctl init or swarmctl join";
        Self::start(data::outside(), Some(Status::unavailable(said)))
    }

    pub fn locked() -> Self {
        Self::start(data::locked(), Some(Status::unavailable(data::LOCKED)))
    }

    fn start(info: v1::InfoResponse, control_refusal: Option<Status>) -> Self {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let state = FakeState {
            refusal: None,
            control_refusal,
            info,
            sandbox: None,
            asked: Vec::new(),
            cluster: data::Cluster::default(),
            is_stale: false,
            events: None,
            log: Err(Status::unimplemented("")),
            route_checks: Vec::new(),
        };
        let daemon =
            Self { dir, images: Arc::default(), leader: Arc::default(), state: Arc::new(Mutex::new(state)) };
        let listener = UnixListener::bind(daemon.socket()).unwrap();
        let serving = tonic::transport::Server::builder()
            .add_service(LocalServer::new(daemon.clone()))
            .add_service(ControlServer::new(daemon.clone()))
            .add_service(StreamsServer::new(daemon.clone()))
            .serve_with_incoming(UnixListenerStream::new(listener));
        tokio::spawn(serving);
        daemon
    }

    /// Answers all further requests with this error.
    pub fn refuse(&self, code: Code, said: &str) {
        self.state.lock().unwrap().refusal = Some(Status::new(code, said));
    }

    /// Changes the cluster, and sends an event to those who watch. Also clears the error that `refuse` or `fail` has set.
    pub fn change(&self, change: impl FnOnce(&mut data::Cluster), event: Option<v1::ClusterEvent>) {
        let mut state = self.state.lock().unwrap();
        state.refusal = None;
        change(&mut state.cluster);
        let events = state.events.get_or_insert_with(|| broadcast::Sender::new(64));
        let _ = events.send(Ok(v1::WatchEventsResponse { event, ..Default::default() }));
    }

    /// Simulates a recent loss of quorum: only the next response about the cluster still names a leader.
    pub fn lose_quorum(&self) {
        self.state.lock().unwrap().is_stale = true;
    }

    /// The response about the cluster. After `lose_quorum`, all later responses have no leader.
    fn cluster_once(&self) -> v1::GetClusterResponse {
        let mut state = self.state.lock().unwrap();
        let answer = state.cluster.cluster.clone();
        if state.is_stale {
            let quorum = v1::Quorum { managers: 3, reachable: 1, ..Default::default() };
            state.cluster.cluster.quorum = Some(quorum);
        }
        answer
    }

    fn respond<T>(&self, answer: T) -> Response<T> {
        let mut response = Response::new(answer);
        if self.state.lock().unwrap().is_stale {
            response.metadata_mut().insert(swarm_proto::STALE, "1".parse().unwrap());
        }
        response
    }

    /// Ends all streams of events, and answers all further requests with this error.
    pub fn fail(&self, said: &str) {
        let mut state = self.state.lock().unwrap();
        let refusal = Status::unavailable(said);
        if let Some(events) = &state.events {
            let _ = events.send(Err(refusal.clone()));
        }
        state.refusal = Some(refusal);
    }

    fn cluster(&self) -> data::Cluster {
        self.state.lock().unwrap().cluster.clone()
    }

    pub fn set_log(&self, log: Result<String, Status>) {
        self.state.lock().unwrap().log = log;
    }

    pub fn log(&self) -> Result<String, Status> {
        self.state.lock().unwrap().log.clone()
    }

    pub fn set_info(&self, change: impl FnOnce(&mut v1::InfoResponse)) {
        change(&mut self.state.lock().unwrap().info);
    }

    /// Sets the sandbox that `run` creates and `exec` enters.
    #[cfg(target_os = "linux")]
    pub fn set_sandbox(&self, sandbox: v1::Sandbox) {
        self.state.lock().unwrap().sandbox = Some(sandbox);
    }

    /// The requests so far, in Rust's debug format.
    pub fn asked(&self) -> Vec<String> {
        self.state.lock().unwrap().asked.clone()
    }

    /// The number of requests of this type so far.
    pub fn count_asked(&self, kind: &str) -> usize {
        self.asked().iter().filter(|asked| asked.starts_with(kind)).count()
    }

    pub fn set_route_checks(&self, responses: Vec<v1::CheckRoutesResponse>) {
        self.state.lock().unwrap().route_checks = responses;
    }

    fn next_route_check(&self) -> v1::CheckRoutesResponse {
        let responses = &mut self.state.lock().unwrap().route_checks;
        if responses.len() > 1 { responses.remove(0) } else { responses.first().cloned().unwrap_or_default() }
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("swarmd.sock")
    }

    pub fn command(&self, line: &str) -> tokio::process::Command {
        let mut command = swarmctl();
        command.env("SWARM_HOST", format!("unix://{}", self.socket().display()));
        command.args(words(line)).current_dir(self.dir.path());
        command
    }

    pub async fn run(&self, line: &str) -> Outcome {
        finish(self.command(line)).await
    }

    /// Fails with the error that every request gets, if one is set.
    fn record(&self, request: &impl std::fmt::Debug) -> Result<(), Status> {
        let mut state = self.state.lock().unwrap();
        state.asked.push(format!("{request:?}"));
        state.refusal.clone().map_or(Ok(()), Err)
    }

    /// All services if `reference` is empty, or else the one with that name or ID.
    fn services(&self, reference: &str) -> Result<Vec<v1::Service>, Status> {
        if reference == service_data::VANISHING_ID {
            return not_found("service", reference);
        }
        let mut services = self.cluster().services;
        services.retain(|service| [service.id.as_str(), service.name.as_str(), ""].contains(&reference));
        if services.is_empty() && !reference.is_empty() {
            not_found("service", reference)
        } else {
            Ok(services)
        }
    }

    fn is_outside(&self) -> bool {
        self.state.lock().unwrap().info.node.is_empty()
    }

    fn sandbox(&self) -> v1::Sandbox {
        self.state.lock().unwrap().sandbox.clone().unwrap_or_else(|| data::sandboxes(false).remove(0))
    }

    async fn serve_run(
        self,
        mut steps: Streaming<v1::RunStep>,
        events: tokio::sync::mpsc::Sender<Result<v1::RunEvent, Status>>,
    ) {
        while let Some(Ok(step)) = steps.next().await {
            let event = match step.step {
                Some(Step::Create(create)) => self.record(&create).map(|()| Event::Ready(self.sandbox())),
                Some(Step::Started(started)) => {
                    self.record(&started).map(|()| Event::Running(self.sandbox()))
                }
                None => Err(Status::invalid_argument("no step")),
            };
            let last = !matches!(event, Ok(Event::Ready(_)));
            let sent = events.send(event.map(|event| v1::RunEvent { event: Some(event) })).await;
            if last || sent.is_err() {
                return;
            }
        }
    }
}

pub fn swarmctl() -> tokio::process::Command {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_swarmctl"));
    command.env("XDG_CACHE_HOME", "/dev/null");
    command.env("SWARM_CONFIG", "/nonexistent").env_remove("SWARM_CONTEXT");
    command.env_remove("COLUMNS").env_remove("SWARM_HOST").stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Splits a line into words at spaces. Single quotes keep words together.
pub fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (nth, part) in line.split('\'').enumerate() {
        match nth % 2 {
            0 => words.extend(part.split_whitespace().map(str::to_owned)),
            _ => words.push(part.to_owned()),
        }
    }
    words
}

pub async fn finish(mut command: tokio::process::Command) -> Outcome {
    use std::os::unix::process::ExitStatusExt;
    let output = tokio::time::timeout(DEADLINE, command.output())
        .await
        .expect("swarmctl did not end in time")
        .unwrap();
    Outcome {
        code: output.status.code().unwrap_or_else(|| -output.status.signal().unwrap_or(0)),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Implements a gRPC service for `Daemon`. The items in the inner braces are copied as they are. Each line after them becomes a method
/// that records the request and answers with the result of its closure.
macro_rules! answers {
    ($service:ident { $($extra:item)* } $($method:ident($request:ident) -> $response:ident = $answer:expr;)+) => {
        #[tonic::async_trait]
        impl $service for Daemon {
            $($extra)*
            $(async fn $method(
                &self,
                request: Request<v1::$request>,
            ) -> Result<Response<v1::$response>, Status> {
                let request = request.into_inner();
                self.record(&request)?;
                let answer: fn(&Daemon, v1::$request) -> Result<v1::$response, Status> = $answer;
                answer(self, request).map(|answer| self.respond(answer))
            })+
        }
    };
}

/// The response to a request of the control API, or the error of a host that cannot answer it.
fn control_answer<T>(daemon: &Daemon, answer: T) -> Result<T, Status> {
    daemon.state.lock().unwrap().control_refusal.clone().map_or(Ok(answer), Err)
}

fn not_found<T>(kind: &str, reference: &str) -> Result<T, Status> {
    Err(Status::not_found(format!("{kind} {reference} not found")))
}

answers! {
    Local {
        type RunStream = ReceiverStream<Result<v1::RunEvent, Status>>;
        async fn run(&self, request: Request<Streaming<v1::RunStep>>) -> Result<Response<Self::RunStream>, Status> {
            let (events, stream) = tokio::sync::mpsc::channel(2);
            tokio::spawn(self.clone().serve_run(request.into_inner(), events));
            Ok(Response::new(ReceiverStream::new(stream)))
        }
        async fn restore(
            &self,
            request: Request<Streaming<v1::RestorePart>>,
        ) -> Result<Response<v1::RestoreResponse>, Status> {
            let mut parts = request.into_inner();
            let mut file_bytes = 0;
            while let Some(part) = parts.next().await {
                match part?.part {
                    Some(v1::restore_part::Part::Piece(piece)) => file_bytes += piece.len(),
                    begin => self.record(&begin)?,
                }
            }
            Ok(Response::new(data::restored(file_bytes)))
        }
    }
    init(InitRequest) -> InitResponse = |_, request| Ok(v1::InitResponse {
        node: data::OWN.into(),
        join_token_worker: "SWMTKN-1-digest-secret".into(),
        advertise_addr: "192.0.2.1:2377".into(),
        unlock_key: if request.autolock { data::UNLOCK_KEY.into() } else { String::new() },
        warnings: match request.advertise_addr.as_str() {
            "" => Vec::new(),
            given => vec![format!("{given} is advertised, but is not an address of this host")],
        },
    });
    join(JoinRequest) -> JoinResponse = |_, request| Ok(match request.token.as_str() {
        "slow" => v1::JoinResponse {
            pending: true,
            message: "timeout was reached: 192.0.2.9:2377 does not answer".into(),
            ..Default::default()
        },
        "manager" | data::MANAGER_TOKEN => v1::JoinResponse { role: v1::Role::Manager.into(), ..Default::default() },
        _ => v1::JoinResponse { role: v1::Role::Worker.into(), ..Default::default() },
    });
    leave(LeaveRequest) -> LeaveResponse = |daemon, request| Ok(match (request.force, daemon.is_outside()) {
        (false, false) => v1::LeaveResponse { farewell: swarm_proto::LeaveNotice::Told.into(), ..Default::default() },
        (true, false) => v1::LeaveResponse {
            sandboxes: vec!["blue".into(), "web".into()],
            farewell: swarm_proto::LeaveNotice::NotTold.into(),
            reason: "no manager answered in time; the managers known are: 192.0.2.1:2377".into(),
            containers: vec!["db".into()],
            warning: String::new(),
        },
        (false, true) => v1::LeaveResponse { farewell: swarm_proto::LeaveNotice::JoinCancelled.into(), ..Default::default() },
        (true, true) => v1::LeaveResponse {
            sandboxes: vec!["web".into()],
            farewell: swarm_proto::LeaveNotice::NotOurs.into(),
            reason: "node 1 is connected from 192.0.2.7".into(),
            containers: Vec::new(),
            warning: String::new(),
        },
    });
    rejoin(RejoinRequest) -> RejoinResponse = |_, request| Ok(v1::RejoinResponse {
        manager: data::OWN.into(),
        addr: request.remote_addrs.first().cloned().unwrap_or_default(),
        advertise_addr: "192.0.2.1:2377".into(),
        quorum: request.advertise_addr.is_empty(),
        hostname: "n1".into(),
        warnings: Vec::new(),
    });
    info(InfoRequest) -> InfoResponse = |daemon, _| Ok(daemon.state.lock().unwrap().info.clone());
    ask_host(AskHostRequest) -> AskHostResponse = |_, _| {
        let answer = v1::Answer { error: data::UNTRACEABLE.into(), code: tonic::Code::NotFound.into(), ..Default::default() };
        Ok(v1::AskHostResponse { answer: Some(answer) })
    };
    unlock(UnlockRequest) -> UnlockResponse = |_, request| match request.key.as_str() {
        data::UNLOCK_KEY => Ok(v1::UnlockResponse {}),
        _ => Err(Status::permission_denied("this is not the key that locked this manager")),
    };
    attach(AttachRequest) -> SandboxResponse = |_, _| Ok(v1::SandboxResponse { sandbox: data::sandboxes(false).pop() });
    detach(DetachRequest) -> DetachResponse =
        |_, request| Ok(v1::DetachResponse { id: data::sandboxes(false).remove(0).id, name: request.reference });
    list_sandboxes(ListSandboxesRequest) -> ListSandboxesResponse =
        |_, request| Ok(v1::ListSandboxesResponse { sandboxes: data::sandboxes(request.all), warnings: vec![] });
    get_sandbox(GetSandboxRequest) -> SandboxResponse = |daemon, request| match request.reference.as_str() {
        name @ ("nope" | "shop_web" | "shop_web.2" | "3task0000000") => not_found("sandbox", name),
        _ => Ok(v1::SandboxResponse { sandbox: Some(daemon.sandbox()) }),
    };
    remove_sandbox(RemoveSandboxRequest) -> RemoveSandboxResponse = |_, request| match request.reference.as_str() {
        name @ ("nope" | "shop_web" | "shop_web.2") => not_found("sandbox", name),
        reference => Ok(v1::RemoveSandboxResponse { id: data::sandboxes(false).remove(0).id, name: reference.into() }),
    };
    connect_network(ConnectRequest) -> SandboxResponse = |daemon, _| Ok(v1::SandboxResponse { sandbox: Some(daemon.sandbox()) });
    // The response has no name and no id, like that of a daemon of an earlier release.
    disconnect_network(DisconnectRequest) -> DisconnectResponse = |_, _| Ok(v1::DisconnectResponse::default());
    list_local_networks(ListLocalNetworksRequest) -> ListLocalNetworksResponse =
        |_, request| {
            let mut networks = data::local_networks();
            networks.retain(|network| !request.own || network.scope == "local");
            Ok(v1::ListLocalNetworksResponse { networks })
        };
    create_local_network(CreateLocalNetworkRequest) -> CreateLocalNetworkResponse =
        |_, _| Ok(v1::CreateLocalNetworkResponse { network: data::local_networks().into_iter().next(), warnings: Vec::new() });
    remove_local_network(RemoveLocalNetworkRequest) -> RemoveLocalNetworkResponse =
        |_, request| match request.reference.as_str() {
            "on-host" => Ok(v1::RemoveLocalNetworkResponse { id: "9lan00000000000000000000".into(), name: "on-host".into() }),
            reference => not_found("network", reference),
        };
    prune_local_networks(PruneLocalNetworksRequest) -> PruneLocalNetworksResponse =
        |_, _| Ok(v1::PruneLocalNetworksResponse { names: vec![] });
}

answers! {
    Control {
        type BackupStream = ReceiverStream<Result<v1::BackupPart, Status>>;
        async fn backup(&self, request: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
            let request = request.into_inner();
            self.record(&(&request, &request.passphrase))?;
            let parts = control_answer(self, data::backup(&request.passphrase))?;
            let (send, stream) = tokio::sync::mpsc::channel(parts.len());
            parts.into_iter().for_each(|part| send.try_send(part).unwrap());
            if request.passphrase == "hangs" {
                // The sender is never dropped, so the stream never ends.
                std::mem::forget(send);
            }
            Ok(Response::new(ReceiverStream::new(stream)))
        }
        async fn commit_release(
            &self,
            request: Request<Streaming<v1::CommitReleaseRequest>>,
        ) -> Result<Response<v1::CommitReleaseResponse>, Status> {
            let messages: Vec<_> = request.into_inner().collect::<Result<_, _>>().await?;
            messages.iter().try_for_each(|message| self.record(message))?;
            self.leader.lock().unwrap().commit(&messages).map(Response::new)
        }
        async fn check_changes(
            &self,
            request: Request<Streaming<v1::PlannedChange>>,
        ) -> Result<Response<v1::CheckChangesResponse>, Status> {
            let changes: Vec<_> = request.into_inner().collect::<Result<_, _>>().await?;
            let results = changes.iter().map(service_data::check).collect();
            Ok(Response::new(control_answer(self, v1::CheckChangesResponse { results, warnings: Vec::new() })?))
        }
        type WatchEventsStream = ReceiverStream<Result<v1::WatchEventsResponse, Status>>;
        async fn watch_events(
            &self,
            request: Request<v1::WatchEventsRequest>,
        ) -> Result<Response<Self::WatchEventsStream>, Status> {
            self.record(request.get_ref())?;
            let events = control_answer(self, data::events())?;
            let live = self.state.lock().unwrap().events.as_ref().map(broadcast::Sender::subscribe);
            if let Some(mut live) = live {
                let (send, stream) = tokio::sync::mpsc::channel(16);
                tokio::spawn(async move {
                    while let Ok(item) = live.recv().await {
                        if send.send(item).await.is_err() {
                            return;
                        }
                    }
                });
                return Ok(Response::new(ReceiverStream::new(stream)));
            }
            let (send, stream) = tokio::sync::mpsc::channel(events.len() + 1);
            events.into_iter().for_each(|event| send.try_send(Ok(v1::WatchEventsResponse { event, ..Default::default() })).unwrap());
            send.try_send(Err(Status::unavailable("this manager is stopping: watch the events of another one"))).unwrap();
            Ok(Response::new(ReceiverStream::new(stream)))
        }
    }
    examine(ExamineRequest) -> ExamineResponse = |daemon, _| control_answer(daemon, v1::ExamineResponse::default());
    ask_node(AskNodeRequest) -> AskNodeResponse = |daemon, request| {
        // Each request to a node counts as one more second of traffic. This request has been recorded already, so the first count is 1.
        let asked = daemon.asked().iter().filter(|asked| **asked == format!("{request:?}")).count();
        let traffic = data::traffic(&daemon.cluster(), &request.reference, asked as u64);
        let kind = Some(match request.question.and_then(|question| question.kind) {
            Some(v1::question::Kind::MeasureHost(_)) => v1::answer::Kind::HostUsage(ui_overview::host_usage()),
            _ => v1::answer::Kind::Traffic(traffic),
        });
        control_answer(daemon, v1::AskNodeResponse { answer: Some(v1::Answer { kind, ..Default::default() }) })
    };
    get_cluster(GetClusterRequest) -> GetClusterResponse = |daemon, _| control_answer(daemon, daemon.cluster_once());
    get_join_token(GetJoinTokenRequest) -> JoinTokenResponse =
        |daemon, _| control_answer(daemon, v1::JoinTokenResponse { token: "SWMTKN-1-digest-secret".into() });
    rotate_join_token(RotateJoinTokenRequest) -> JoinTokenResponse =
        |daemon, _| control_answer(daemon, v1::JoinTokenResponse { token: "SWMTKN-1-digest-rotated".into() });
    update_cluster(UpdateClusterRequest) -> UpdateClusterResponse =
        |daemon, _| control_answer(daemon, v1::UpdateClusterResponse { cluster: data::cluster().cluster, warnings: Vec::new() });
    update_notifications(UpdateNotificationsRequest) -> UpdateNotificationsResponse =
        |daemon, _| control_answer(daemon, v1::UpdateNotificationsResponse::default());
    update_user(UpdateUserRequest) -> UpdateUserResponse = |_, request| not_found("user", &request.reference);
    rotate_root(RotateRootRequest) -> RotateRootResponse = |daemon, _| control_answer(daemon, v1::RotateRootResponse {});
    list_nodes(ListNodesRequest) -> ListNodesResponse =
        |daemon, _| control_answer(daemon, v1::ListNodesResponse { nodes: daemon.cluster().nodes, warnings: vec![data::WARNING.into()] });
    get_node(GetNodeRequest) -> GetNodeResponse = |daemon, request| {
        let matches = |node: &v1::Node| node.id == request.reference || node.hostname == request.reference;
        let data::Cluster { nodes, mut endpoints, .. } = daemon.cluster();
        let Some(node) = nodes.into_iter().find(matches) else {
            return not_found("node", &request.reference);
        };
        endpoints.retain(|endpoint| endpoint.node == node.id);
        control_answer(daemon, v1::GetNodeResponse { node: Some(node), endpoints })
    };
    update_node(UpdateNodeRequest) -> UpdateNodeResponse = |daemon, request| {
        let Some(node) = data::nodes().into_iter().find(|node| node.hostname == request.reference) else {
            return not_found("node", &request.reference);
        };
        let mut endpoints = data::endpoints();
        endpoints.retain(|endpoint| endpoint.node == node.id);
        control_answer(daemon, v1::UpdateNodeResponse { node: Some(node), endpoints, tasks: 0, warnings: Vec::new() })
    };
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse = |daemon, request| match request.reference.as_str() {
        "nope" => not_found("node", "nope"),
        id if id == data::OWN => {
            control_answer(daemon, v1::RemoveNodeResponse { id: id.to_owned(), name: "n1".into() })
        }
        name => {
            let node = data::nodes().into_iter().find(|node| node.hostname == name).unwrap_or_default();
            control_answer(daemon, v1::RemoveNodeResponse { id: node.id, name: node.hostname })
        }
    };
    create_network(CreateNetworkRequest) -> CreateNetworkResponse =
        |daemon, _| control_answer(daemon, v1::CreateNetworkResponse { network: Some(data::network()), warnings: Vec::new() });
    list_networks(ListNetworksRequest) -> ListNetworksResponse =
        |daemon, _| control_answer(daemon, v1::ListNetworksResponse { networks: daemon.cluster().networks });
    get_network(GetNetworkRequest) -> GetNetworkResponse = |daemon, request| {
        let answer = v1::GetNetworkResponse {
            network: Some(data::network()),
            endpoints: data::endpoints(),
            peers: data::peers(),
        };
        let answer = control_answer(daemon, answer)?;
        if request.reference == "my_net" { Ok(answer) } else { not_found("network", &request.reference) }
    };
    remove_network(RemoveNetworkRequest) -> RemoveNetworkResponse = |daemon, request| match request.reference.as_str() {
        "nope" => not_found("network", "nope"),
        name => control_answer(daemon, v1::RemoveNetworkResponse { id: data::network().id, name: name.to_owned() }),
    };
    prune_networks(PruneNetworksRequest) -> PruneNetworksResponse =
        |daemon, _| control_answer(daemon, v1::PruneNetworksResponse { names: vec!["a".into(), "b".into()] });
    set_lock(SetLockRequest) -> UnlockKeyResponse = |daemon, request| control_answer(daemon, v1::UnlockKeyResponse {
        key: match request.lock() {
            v1::Lock::Off => String::new(),
            v1::Lock::On | v1::Lock::Rotate => request.key,
        },
    });
    get_unlock_key(GetUnlockKeyRequest) -> UnlockKeyResponse =
        |daemon, _| control_answer(daemon, v1::UnlockKeyResponse { key: data::UNLOCK_KEY.into() });
    create_service(CreateServiceRequest) -> CreateServiceResponse =
        |daemon, _| control_answer(daemon, v1::CreateServiceResponse { id: "5service00000000000000000".into(), warnings: Vec::new() });
    update_service(UpdateServiceRequest) -> UpdateServiceResponse =
        |daemon, _| control_answer(daemon, v1::UpdateServiceResponse::default());
    run_job(JobRequest) -> RunJobResponse =
        |daemon, _| control_answer(daemon, v1::RunJobResponse::default());
    stop_job(JobRequest) -> StopJobResponse =
        |daemon, _| control_answer(daemon, v1::StopJobResponse::default());
    rebalance_service(RebalanceServiceRequest) -> RebalanceServiceResponse =
        |daemon, _| control_answer(daemon, v1::RebalanceServiceResponse::default());
    remove_service(RemoveServiceRequest) -> RemoveServiceResponse = |daemon, request| {
        let v1::Service { id, name, .. } = daemon.services(&request.reference)?.remove(0);
        control_answer(daemon, v1::RemoveServiceResponse { id, name })
    };
    list_services(ListServicesRequest) -> ListServicesResponse =
        |daemon, request| control_answer(daemon, v1::ListServicesResponse { services: daemon.services(&request.reference)?, ..Default::default() });
    list_tasks(ListTasksRequest) -> ListTasksResponse = |daemon, request| {
        let (services, mut tasks) = (daemon.services(&request.service)?, daemon.cluster().tasks);
        tasks.retain(|task| request.service.is_empty() || task.service == services[0].id);
        control_answer(daemon, v1::ListTasksResponse { tasks, ..Default::default() })
    };
    read_stats(ReadStatsRequest) -> ReadStatsResponse = |daemon, request| {
        let services = daemon.services(request.services.first().map_or("", String::as_str))?;
        control_answer(daemon, service_data::stats(&services, &daemon.cluster().tasks))
    };
    get_drain(GetDrainRequest) -> GetDrainResponse = |daemon, request| control_answer(daemon, service_data::drain(&request));
    resolve_image(ResolveImageRequest) -> ImageResolution =
        |daemon, request| control_answer(daemon, service_data::resolve(&request.image));
    create_file(CreateFileRequest) -> CreateFileResponse =
        |daemon, _| control_answer(daemon, v1::CreateFileResponse::default());
    update_file(UpdateFileRequest) -> UpdateFileResponse =
        |daemon, _| control_answer(daemon, v1::UpdateFileResponse::default());
    remove_file(RemoveFileRequest) -> RemoveFileResponse =
        |daemon, _| control_answer(daemon, v1::RemoveFileResponse::default());
    list_files(ListFilesRequest) -> ListFilesResponse =
        |daemon, _| control_answer(daemon, v1::ListFilesResponse::default());
    list_volumes(ListVolumesRequest) -> ListVolumesResponse =
        |daemon, _| control_answer(daemon, v1::ListVolumesResponse { volumes: data::volumes() });
    adopt_volumes(AdoptVolumesRequest) -> AdoptVolumesResponse = |daemon, request| {
        let warnings = vec![format!("{} runs an older release and cannot confirm that it has these volumes", request.node)];
        control_answer(daemon, v1::AdoptVolumesResponse { hostname: request.node, names: vec!["shop_data".into()], warnings })
    };
    back_up_stack(BackUpStackRequest) -> BackUpStackResponse = |daemon, _| {
        let volumes = vec![v1::SavedVolume { name: "shop_data".into(), bytes: 2048, is_unproven: true, ..Default::default() }];
        let backups = vec![v1::StoredBackup { id: "820446a0ff".into(), volumes, ..Default::default() }];
        let failures = vec!["cannot back up shop_uploads: no space".into()];
        control_answer(daemon, v1::BackUpStackResponse { backups, failures, unprotected: vec!["shop_cache".into()] })
    };
    restore_stack(RestoreStackRequest) -> RestorePlan = |daemon, request| {
        assert!(request.dry_run, "the client has not asked");
        control_answer(daemon, v1::RestorePlan { stopped: vec!["shop_db".into()], ..Default::default() })
    };
    remove_backups(RemoveBackupsRequest) -> RemoveBackupsResponse = |_, _| Err(Status::unimplemented(""));
    forget_volume(ForgetVolumeRequest) -> ForgetVolumeResponse = |daemon, request| match request.name.as_str() {
        "nope" => not_found("volume", "nope"),
        "busy" => Err(Status::failed_precondition("volume \"busy\" is in use; scale\nit to 0")),
        _ => control_answer(daemon, v1::ForgetVolumeResponse {}),
    };
    update_network(UpdateNetworkRequest) -> UpdateNetworkResponse =
        |daemon, _| control_answer(daemon, v1::UpdateNetworkResponse { network: Some(data::network()), warnings: Vec::new() });
    list_policies(ListPoliciesRequest) -> ListPoliciesResponse =
        |daemon, _| control_answer(daemon, v1::ListPoliciesResponse { policies: vec![data::policy()], warnings: Vec::new() });
    test_policy(TestPolicyRequest) -> TestPolicyResponse = |daemon, request| {
        let verdict = if request.port == 5432 { v1::PolicyVerdict::Allowed } else { v1::PolicyVerdict::Denied };
        control_answer(daemon, v1::TestPolicyResponse { verdict: verdict.into(), rule: "web:5432".into(), warnings: Vec::new() })
    };
    list_routes(ListRoutesRequest) -> ListRoutesResponse =
        |daemon, _| control_answer(daemon, v1::ListRoutesResponse { routes: routes::listed() });
    check_routes(CheckRoutesRequest) -> CheckRoutesResponse = |daemon, _| control_answer(daemon, daemon.next_route_check());
    read_route_logs(ReadRouteLogsRequest) -> ReadRouteLogsResponse = |daemon, _| control_answer(daemon, routes::logged());
    read_route_traffic(ReadRouteTrafficRequest) -> ReadRouteTrafficResponse =
        |daemon, request| control_answer(daemon, ui_overview::traffic(&request));
    list_certificates(ListCertificatesRequest) -> ListCertificatesResponse = |daemon, _| {
        let certificates = routes::certificates(daemon.count_asked("RenewCertificateRequest") as u64);
        control_answer(daemon, v1::ListCertificatesResponse { certificates })
    };
    renew_certificate(RenewCertificateRequest) -> RenewCertificateResponse =
        |daemon, _| control_answer(daemon, v1::RenewCertificateResponse {});
    list_images(ListImagesRequest) -> ListImagesResponse = |daemon, _| control_answer(daemon, images::listed());
    reuse_image(ReuseImageRequest) -> ReuseImageResponse = |daemon, request| {
        let is_stored = daemon.images.lock().unwrap().has(&request.reference);
        control_answer(daemon, v1::ReuseImageResponse { is_stored })
    };
    remove_image(RemoveImageRequest) -> RemoveImageResponse =
        |daemon, request| control_answer(daemon, v1::RemoveImageResponse { reference: request.image });
    get_release_progress(GetReleaseProgressRequest) -> ReleaseProgress =
        |daemon, _| control_answer(daemon, daemon.leader.lock().unwrap().progress());
    begin_release(BeginReleaseRequest) -> BeginReleaseResponse =
        |daemon, _| control_answer(daemon, v1::BeginReleaseResponse { number: 5 });
    fail_release(FailReleaseRequest) -> FailReleaseResponse = |daemon, _| control_answer(daemon, v1::FailReleaseResponse {});
    remove_release(RemoveReleaseRequest) -> RemoveReleaseResponse = |daemon, _| control_answer(daemon, v1::RemoveReleaseResponse {});
    list_releases(ListReleasesRequest) -> ListReleasesResponse =
        |daemon, request| control_answer(daemon, releases::listed(&request.stack));
    get_release(GetReleaseRequest) -> GetReleaseResponse = |daemon, request| control_answer(daemon, releases::get(request.number));
    promote_service(PromoteServiceRequest) -> PromoteServiceResponse = |daemon, _| control_answer(daemon, v1::PromoteServiceResponse {});
    list_endpoints(ListEndpointsRequest) -> ListEndpointsResponse =
        |daemon, _| control_answer(daemon, v1::ListEndpointsResponse { endpoints: daemon.cluster().endpoints });
    create_join_token(CreateJoinTokenRequest) -> CreateJoinTokenResponse = |daemon, _| {
        let record = data::tokens().pop();
        control_answer(daemon, v1::CreateJoinTokenResponse { token: "SWMTKN-1-digest-made".into(), record })
    };
    list_join_tokens(ListJoinTokensRequest) -> ListJoinTokensResponse =
        |daemon, _| control_answer(daemon, v1::ListJoinTokensResponse { tokens: data::tokens() });
    revoke_join_token(RevokeJoinTokenRequest) -> RevokeJoinTokenResponse = |daemon, request| match request.reference.as_str() {
        "nope" => not_found("join token", "nope"),
        id => control_answer(daemon, v1::RevokeJoinTokenResponse { id: id.to_owned() }),
    };
    create_user(CreateUserRequest) -> CreateUserResponse =
        |daemon, _| control_answer(daemon, v1::CreateUserResponse { user: data::users().pop(), certificate_chain: String::new() });
    renew_user(RenewUserRequest) -> CreateUserResponse = |_, request| not_found("user", &request.reference);
    list_users(ListUsersRequest) -> ListUsersResponse =
        |daemon, _| control_answer(daemon, v1::ListUsersResponse { users: data::users() });
    remove_user(RemoveUserRequest) -> RemoveUserResponse = |daemon, request| match request.reference.as_str() {
        "nope" => not_found("user", "nope"),
        reference => control_answer(daemon, v1::RemoveUserResponse { id: "7user00000000000000000001".into(), name: reference.to_owned() }),
    };
}
