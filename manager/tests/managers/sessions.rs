//! Worker sessions: complete and incremental assignments, and what happens to silent nodes.

use crate::harness::{Host, WorkerHost};
use crate::poll::until;
use std::time::{Duration, Instant};
use swarm_model::NodeAssignment;
use swarm_proto::v1::manager_message::Message;
use swarm_proto::v1::{self, worker_message};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status, Streaming};

/// A third of the heartbeat interval of `Host::first`.
const BEAT: Duration = Duration::from_millis(100);

/// The worker's side of a session with its current assignment. Sends heartbeats until it is dropped.
pub struct Session {
    decoder: swarm_proto::AssignmentDecoder,
    _beats: Option<AbortOnDropHandle<()>>,
    from_manager: Streaming<v1::ManagerMessage>,
    /// The assignment after all messages so far.
    pub held: NodeAssignment,
    pub id: String,
    /// Incremental messages taken so far.
    pub steps: usize,
    /// Every message that came, as text.
    pub heard: String,
}

fn message(message: worker_message::Message) -> v1::WorkerMessage {
    v1::WorkerMessage { message: Some(message) }
}

async fn beat(to_manager: mpsc::Sender<v1::WorkerMessage>) {
    let beat = || message(worker_message::Message::Heartbeat(v1::Heartbeat::default()));
    while to_manager.send(beat()).await.is_ok() {
        sleep(BEAT).await;
    }
}

impl Session {
    /// `held`: the IDs of the endpoints that the node reports as its own.
    pub async fn open(worker: &WorkerHost, to: &Host, held: &[String]) -> Result<Self, Status> {
        let (mut session, to_manager) = Self::open_silent(worker, to, held).await?;
        session._beats = Some(AbortOnDropHandle::new(tokio::spawn(beat(to_manager))));
        Ok(session)
    }

    /// A session without heartbeats. It ends when the returned sender is dropped.
    pub async fn open_silent(
        worker: &WorkerHost,
        to: &Host,
        held: &[String],
    ) -> Result<(Self, mpsc::Sender<v1::WorkerMessage>), Status> {
        let (session, to_manager) = Self::open_with(worker, to, held, None).await?;
        assert_eq!(session.steps, 0, "no complete assignment");
        Ok((session, to_manager))
    }

    /// `known`: the node's current assignment, and the feature level of the manager that sent it.
    pub async fn open_with(
        worker: &WorkerHost,
        to: &Host,
        held: &[String],
        known: Option<(NodeAssignment, u32)>,
    ) -> Result<(Self, mpsc::Sender<v1::WorkerMessage>), Status> {
        let (known, assigned_at_level) = known.unwrap_or_default();
        let register = v1::Register {
            hostname: worker.hostname.clone(),
            addr: "127.0.0.1".to_owned(),
            data_path_addr: "127.0.0.1".to_owned(),
            is_translated: false,
            version: "1.0".to_owned(),
            features: swarm_model::FEATURE_LEVEL,
            held: held.to_vec(),
            revision: if assigned_at_level == 0 { u64::MAX } else { known.revision },
            last_session: None,
            epoch: known.settings.lineage.epoch.as_u64(),
            past: Vec::new(),
            assigned_at_level,
            // Needed because `revision` can be later than any that the manager has. The manager then asks for the endpoints.
            endpoints: Some(v1::HeldEndpoints::default()),
        };
        let (to_manager, messages) = mpsc::channel(8);
        to_manager.send(message(worker_message::Message::Register(register))).await.unwrap();
        let mut client = worker.dispatcher(to).await;
        let from_manager = client.session(ReceiverStream::new(messages)).await?.into_inner();
        let (held, id) = (known, String::new());
        let mut session = Self {
            _beats: None,
            decoder: Default::default(),
            from_manager,
            held,
            id,
            steps: 0,
            heard: String::new(),
        };
        let Some(Message::Welcome(welcome)) = session.next().await? else { panic!("no welcome") };
        session.id = welcome.session;
        session.step().await?;
        Ok((session, to_manager))
    }

    pub async fn next(&mut self) -> Result<Option<Message>, Status> {
        let next = timeout(Duration::from_secs(60), self.from_manager.message());
        let next = next.await.expect("the manager must send a message in time")?;
        self.heard += &format!("{next:?}");
        Ok(next.and_then(|message| message.message))
    }

    /// Takes the next assignment.
    pub async fn step(&mut self) -> Result<(), Status> {
        loop {
            let message = self.next().await?;
            self.steps += usize::from(matches!(message, Some(Message::Incremental(_))));
            let Some(assignment) = self.decoder.decode(v1::ManagerMessage { message }) else { continue };
            self.held.apply(assignment.unwrap()).expect("each assignment must continue the one before");
            return Ok(());
        }
    }

    /// Takes assignments until this revision is reached.
    pub async fn reach(&mut self, revision: u64) {
        while self.held.revision < revision {
            self.step().await.unwrap();
        }
    }

    /// Waits for the end of the session and returns its status.
    pub async fn end(mut self) -> Status {
        loop {
            match self.next().await {
                Ok(Some(_)) => {}
                Ok(None) => return Status::ok("closed"),
                Err(status) => return status,
            }
        }
    }

    /// Names of the assigned networks, without the predefined ones.
    pub fn networks(&self) -> Vec<String> {
        let own = self.held.networks.values().filter(|network| !network.predefined);
        own.map(|network| network.name().to_string()).collect()
    }
}

async fn state_of(host: &Host, hostname: &str) -> v1::NodeState {
    host.node_named(hostname).await.status.unwrap().state()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_gets_only_changes_of_its_own_networks() {
    let host = Host::first_with_lasting_sessions().await;
    let (one, two) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    host.create_network("web").await.unwrap();
    host.create_network("db").await.unwrap();
    let mut first = Session::open(&one, &host, &[]).await.unwrap();
    let mut second = Session::open(&two, &host, &[]).await.unwrap();
    assert!(first.networks().is_empty() && first.held.managers.len() == 1);
    let (_, revision) = one.attach(&host, "web", "a").await.unwrap();
    first.reach(revision).await;
    assert_eq!(first.networks(), ["web"]);
    let (_, revision) = two.attach(&host, "web", "b").await.unwrap();
    first.reach(revision).await;
    second.reach(revision).await;
    assert_eq!((first.held.endpoints.len(), second.held.endpoints.len()), (2, 2));
    assert_eq!(first.held.peers.len(), 2);
    // The first node gets no message about an unused network, or about an endpoint on a network that only the other
    // node uses.
    let before = first.steps;
    host.create_network("idle").await.unwrap();
    let (_, revision) = two.attach(&host, "db", "c").await.unwrap();
    second.reach(revision).await;
    let (endpoint, revision) = two.attach(&host, "web", "d").await.unwrap();
    first.reach(revision).await;
    assert_eq!((first.steps - before, first.networks()), (1, vec!["web".to_owned()]));
    let revision = two.detach(&host, &endpoint.id).await.unwrap();
    first.reach(revision).await;
    assert_eq!(first.held.endpoints.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_session_is_lost_and_ready_with_a_new_one() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let session = Session::open(&worker, &host, &[]).await.unwrap();
    assert_eq!(state_of(&host, "w1").await, v1::NodeState::Ready);
    drop(session);
    until("the node is seen as lost", async || {
        (state_of(&host, "w1").await != v1::NodeState::Ready).then_some(())
    })
    .await;
    until("the node is down", async || (state_of(&host, "w1").await == v1::NodeState::Down).then_some(()))
        .await;
    let _session = Session::open(&worker, &host, &[]).await.unwrap();
    assert_eq!(state_of(&host, "w1").await, v1::NodeState::Ready);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missed_heartbeats_end_a_session() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let (mut session, _to_manager) = Session::open_silent(&worker, &host, &[]).await.unwrap();
    let status = session.next().await.unwrap_err();
    assert_eq!(status.code(), Code::DeadlineExceeded);
    until("the node is down", async || (state_of(&host, "w1").await == v1::NodeState::Down).then_some(()))
        .await;
}

/// Without the reports of other nodes, the grace period would be a minute.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_node_without_a_session_is_down_in_two_seconds() {
    let host = Host::first_with_heartbeat(20_000).await;
    let mut others = Vec::new();
    for name in ["w1", "w2"] {
        let worker = WorkerHost::joined(&host, name).await;
        others.push(Session::open_silent(&worker, &host, &[]).await.unwrap());
    }
    let worker = WorkerHost::joined(&host, "w3").await;
    let session = Session::open(&worker, &host, &[]).await.unwrap();
    let missed = host.node_named("w3").await.id;
    let report_unreachable = |which: usize| {
        let doubts = v1::Doubts { nodes: vec![missed.clone()] };
        let (_, to_manager): &(Session, _) = &others[which];
        to_manager.send(message(worker_message::Message::Doubts(doubts)))
    };
    report_unreachable(0).await.unwrap();
    report_unreachable(1).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(state_of(&host, "w3").await, v1::NodeState::Ready, "a node with a session must stay Ready");
    let begun = Instant::now();
    drop(session);
    until("the node is down after its session ended", async || {
        (state_of(&host, "w3").await == v1::NodeState::Down).then_some(())
    })
    .await;
    assert!(begun.elapsed() <= Duration::from_secs(2), "{:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_session_replaces_the_old_one_of_a_ready_node() {
    let host = Host::first_with_lasting_sessions().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let old = Session::open(&worker, &host, &[]).await.unwrap();
    let applied = host.manager.read(|state| state.revision());
    let _new = Session::open(&worker, &host, &[]).await.unwrap();
    assert_eq!(
        host.manager.read(|state| state.revision()),
        applied,
        "the new session must not need a Raft entry"
    );
    assert_eq!(old.end().await.code(), Code::Aborted);
    assert_eq!(state_of(&host, "w1").await, v1::NodeState::Ready);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_manager_resumes_sessions_without_writing() {
    let host = Host::first_with_lasting_sessions().await;
    let mut workers = Vec::new();
    for number in 0..20 {
        let worker = WorkerHost::joined(&host, &format!("w{number}")).await;
        let session = Session::open(&worker, &host, &[]).await.unwrap();
        workers.push((worker, session));
    }
    let revision = host.manager.read(|state| state.revision());
    // Shut down before the crash, because the crash ends the manager's tasks one after another, and some of them
    // could still write.
    host.manager.shutdown().await;
    let host = host.crash().restart().await;
    let mut sessions = Vec::new();
    for (worker, old) in &workers {
        let new = until("a session after the restart", async || Session::open(worker, &host, &[]).await.ok());
        sessions.push((new.await, &old.id));
    }
    assert!(sessions.iter().all(|(new, old)| new.id == **old));
    assert_eq!(host.manager.read(|state| state.revision()), revision);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_missing_at_registration_are_released() {
    let host = Host::first_with_lasting_sessions().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    host.create_network("web").await.unwrap();
    let (kept, _) = worker.attach(&host, "web", "kept").await.unwrap();
    worker.attach(&host, "web", "lost").await.unwrap();
    let mut session = Session::open(&worker, &host, std::slice::from_ref(&kept.id)).await.unwrap();
    while session.held.endpoints.len() > 1 {
        session.step().await.unwrap();
    }
    assert!(session.held.endpoints.values().all(|endpoint| endpoint.id.to_string() == kept.id));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_left_has_no_endpoints_and_no_permissions() {
    let host = Host::first_with_lasting_sessions().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    host.create_network("web").await.unwrap();
    worker.attach(&host, "web", "a").await.unwrap();
    let session = Session::open(&worker, &host, &[]).await.unwrap();
    let mut dispatcher = worker.dispatcher(&host).await;
    dispatcher.leave(v1::LeaveClusterRequest::default()).await.unwrap();
    assert_eq!(session.end().await.code(), Code::PermissionDenied);
    assert_eq!(state_of(&host, "w1").await, v1::NodeState::Disconnected);
    assert_eq!(host.manager.read(|state| state.endpoints().len()), 0);
    let refused = Session::open(&worker, &host, &[]).await.map(drop).unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    dispatcher.leave(v1::LeaveClusterRequest::default()).await.expect("a node may leave twice");
}

/// The removal is committed shortly before or after the registration, depending on the delay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_removed_while_it_registers_keeps_no_session() {
    let host = Host::first_with_lasting_sessions().await;
    host.create_network("web").await.unwrap();
    let mut control = host.control().await;
    for delay_ms in 0..30 {
        let worker = WorkerHost::joined(&host, &format!("w{delay_ms}")).await;
        // The manager releases this endpoint between the registration and the start of the session.
        worker.attach(&host, "web", "a").await.unwrap();
        let removal = async {
            sleep(Duration::from_millis(delay_ms)).await;
            let reference = worker.hostname.clone();
            control.remove_node(v1::RemoveNodeRequest { reference, force: true, ..Default::default() }).await
        };
        let (opened, removed) = tokio::join!(Session::open(&worker, &host, &[]), removal);
        removed.unwrap();
        if let Ok(session) = opened {
            let end = timeout(Duration::from_secs(60), session.end()).await;
            assert_eq!(end.expect("the session of a removed node must end").code(), Code::PermissionDenied);
        }
    }
}

/// A copy of a node's files has its certificate but does not know its session.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_holder_of_the_session_may_leave() {
    let host = Host::first_with_lasting_sessions().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    host.create_network("web").await.unwrap();
    let (held, _) = worker.attach(&host, "web", "a").await.unwrap();
    let session = Session::open(&worker, &host, std::slice::from_ref(&held.id)).await.unwrap();
    let mut dispatcher = worker.dispatcher(&host).await;
    for last_session in ["", "0session00000000000000000"] {
        let request = v1::LeaveClusterRequest { last_session: Some(last_session.into()) };
        assert_eq!(dispatcher.leave(request).await.unwrap_err().code(), Code::AlreadyExists);
    }
    assert_eq!(state_of(&host, "w1").await, v1::NodeState::Ready);
    assert_eq!(host.manager.read(|state| state.endpoints().len()), 1);
    let holder = v1::LeaveClusterRequest { last_session: Some(session.id.clone()) };
    dispatcher.leave(holder).await.unwrap();
    assert_eq!(state_of(&host, "w1").await, v1::NodeState::Disconnected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_are_made_for_the_caller_only() {
    let host = Host::first().await;
    let (one, two) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    host.create_network("web").await.unwrap();
    let (endpoint, _) = one.attach(&host, "web", "a").await.unwrap();
    assert_eq!(endpoint.node, one.node().to_string());
    let taken = one.attach(&host, "web", "a").await.unwrap_err();
    assert_eq!(taken.code(), Code::AlreadyExists);
    assert_eq!(one.attach(&host, "nope", "b").await.unwrap_err().code(), Code::NotFound);
    assert_eq!(two.detach(&host, &endpoint.id).await.unwrap_err().code(), Code::PermissionDenied);
    one.detach(&host, &endpoint.id).await.unwrap();
    assert_eq!(one.detach(&host, &endpoint.id).await.unwrap(), 0, "nothing left to release");
}

/// Registers with this hostname and data-path address, and returns whether that was accepted.
async fn registered(worker: &WorkerHost, host: &Host, hostname: &str, data_path: &str) -> Result<(), Status> {
    let register = v1::Register {
        hostname: hostname.to_owned(),
        data_path_addr: data_path.to_owned(),
        features: swarm_model::FEATURE_LEVEL,
        ..Default::default()
    };
    let (to_manager, messages) = mpsc::channel(8);
    to_manager.send(message(worker_message::Message::Register(register))).await.unwrap();
    worker.dispatcher(host).await.session(ReceiverStream::new(messages)).await.map(drop)
}

/// Other nodes would print the name and send to the address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_names_and_addresses_are_refused_when_registering() {
    let host = Host::first().await;
    let data_paths = ["fe80::1", "224.0.0.1", "0.0.0.0", "255.255.255.255", "::"];
    let names = ["h3 \u{1b}[7mX", "a\nb", "", "a b"];
    let claims = data_paths.map(|data_path| ("w", data_path, "data-path address"));
    let claims = claims.into_iter().chain(names.map(|name| (name, "127.0.0.1", "is not a DNS name")));
    for (hostname, data_path, why) in claims {
        // The number of sessions per node is limited, so each case has its own node.
        let worker = WorkerHost::joined(&host, "w").await;
        let refused = registered(&worker, &host, hostname, data_path).await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
        assert!(refused.message().contains(why), "{refused}");
        assert!(!refused.message().chars().any(char::is_control), "{refused}");
        let record = host.manager.read(|state| state.node(&worker.node()).cloned()).unwrap();
        assert_eq!(
            (record.hostname.as_str(), record.data_path_addr.to_string().as_str()),
            ("w", "127.0.0.1")
        );
    }
    let (token, members) =
        (host.token(swarm_model::Role::Worker).await, host.manager.read(|s| s.nodes().len()));
    for name in names {
        let refused = crate::harness::admit(host.addr, &token, name).await.map(drop).unwrap_err();
        assert!(refused.message().contains("is not a DNS name"), "{refused}");
        assert!(!refused.message().chars().any(char::is_control), "{refused}");
    }
    assert_eq!(host.manager.read(|state| state.nodes().len()), members);
}
