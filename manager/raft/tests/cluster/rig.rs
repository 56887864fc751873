//! Starts test nodes and groups of them.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::TryStreamExt;
use parking_lot::Mutex;
use swarm_raft::{
    AnyReply, FreeSpace, Member, ProposeError, RaftConfig, RaftNode, ReplicatedStateMachine,
    SnapshotSettings, StartError, StateMachineError, StoreKey, Timing,
};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;

use crate::network::TestNetwork;

pub const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// A stall of a busy machine starts no election, so a test may rely on who leads. An election takes about six seconds.
pub const LONG_TIMING: Timing = Timing {
    heartbeat_ms: 100,
    election_min_ms: 2_000,
    election_max_ms: 3_200,
    request_ms: 60_000,
    ..Timing::DEFAULT
};
/// For tests that wait until a request times out.
pub const SHORT_REQUESTS: Timing = Timing { request_ms: 5_000, ..LONG_TIMING };
/// A stall of two seconds can start an election, so a test must tolerate that or run alone.
pub const SHORT_TIMING: Timing = Timing {
    heartbeat_ms: 60,
    election_min_ms: 300,
    election_max_ms: 600,
    request_ms: 3_000,
    ..Timing::DEFAULT
};

/// Applied commands with their index, oldest first.
pub type Entries = Vec<(u64, Vec<u8>)>;

/// A state machine that keeps all commands, and rejects the command `poison`.
#[derive(Clone, Default)]
pub struct CommandLog(pub Arc<Mutex<Entries>>);

impl ReplicatedStateMachine for CommandLog {
    fn apply(&mut self, index: u64, entry: &[u8]) -> Result<AnyReply, StateMachineError> {
        if entry == b"poison" {
            return Err(StateMachineError("command 255 is unknown to this version".to_owned()));
        }
        self.0.lock().push((index, entry.to_vec()));
        Ok(Box::new([b"done:", entry].concat()))
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let entries = self.0.lock().clone();
        Box::new(move || rmp_serde::to_vec_named(&entries).unwrap())
    }

    fn restore(&mut self, _: u64, bytes: &[u8]) -> Result<(), StateMachineError> {
        *self.0.lock() = rmp_serde::from_slice(bytes).map_err(|e| StateMachineError(e.to_string()))?;
        Ok(())
    }
}

/// A running node.
pub struct Node {
    pub raft: RaftNode,
    pub command_log: CommandLog,
    pub member: Member,
    server: tokio::task::JoinHandle<()>,
}

impl Node {
    pub fn entries(&self) -> Vec<Vec<u8>> {
        self.command_log.0.lock().iter().map(|(_, entry)| entry.clone()).collect()
    }

    pub async fn stop(self) {
        self.raft.shutdown().await;
        self.server.abort();
    }

    /// Stops the node after cutting it off, so that it cannot hand over leadership. A real crash is not possible within
    /// one process.
    pub async fn crash(self, network: &TestNetwork, id: u64, others: &[u64]) {
        network.cut_off(id, others);
        self.stop().await;
    }
}

/// The first storage key of every node.
pub const STORE_KEY: [u8; 32] = [7; 32];

pub fn config(id: u64, dir: &Path) -> RaftConfig {
    RaftConfig {
        timing: LONG_TIMING,
        snapshot_settings: SnapshotSettings { interval: 100, keep: 0, log_entries: None }.fixed(),
        // Disks are only full if a test says so.
        reserve_bytes: 0,
        ..RaftConfig::new(id, dir.to_owned(), StoreKey::new(STORE_KEY))
    }
}

/// Nodes by Raft ID. Each has a directory that survives restarts.
pub struct Rig {
    pub network: TestNetwork,
    pub nodes: BTreeMap<u64, Node>,
    /// Raft IDs whose messages are rejected.
    pub refused_senders: Arc<Mutex<HashSet<u64>>>,
    /// Raft IDs whose disk is full, and the bytes that are left on it.
    pub full: Arc<Mutex<BTreeMap<u64, u64>>>,
    /// Raft IDs that await [`RaftNode::confirm_files`] after a start.
    pub unchecked: HashSet<u64>,
    /// The storage keys of nodes that no longer use [`STORE_KEY`].
    pub keys: BTreeMap<u64, StoreKey>,
    timing: Timing,
    addrs: BTreeMap<u64, SocketAddr>,
    dir: TempDir,
}

impl Rig {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (network, nodes, refused_senders, full) = Default::default();
        let (unchecked, keys, addrs) = Default::default();
        Self { network, nodes, refused_senders, full, unchecked, keys, timing: LONG_TIMING, addrs, dir }
    }

    pub fn dir(&self, id: u64) -> std::path::PathBuf {
        self.dir.path().join(id.to_string())
    }

    /// Starts a node, at its previous address if it had one.
    pub async fn start(&mut self, id: u64) -> Result<(), StartError> {
        let listener = match self.addrs.get(&id) {
            Some(addr) => bind_again(*addr).await,
            None => TcpListener::bind("127.0.0.1:0").await.unwrap(),
        };
        let member = Member { node: id.to_string(), addr: listener.local_addr().unwrap() };
        self.addrs.insert(id, member.addr);
        let command_log = CommandLog::default();
        let dial = self.network.dialler(id);
        let full = self.full.clone();
        let free = move |_: &Path| Ok(full.lock().get(&id).copied().unwrap_or(u64::MAX));
        let defaults = RaftConfig { timing: self.timing, ..config(id, &self.dir(id)) };
        let key = self.keys.get(&id).unwrap_or(&defaults.key).clone();
        let awaits_file_check = self.unchecked.contains(&id);
        let free_space = FreeSpace::from_fn(free);
        let config = RaftConfig { key, reserve_bytes: 64 << 20, free_space, awaits_file_check, ..defaults };
        let raft = RaftNode::start(config, command_log.clone(), dial).await?;
        let refused_senders = self.refused_senders.clone();
        let service =
            raft.service(Arc::new(move |_, from, _| match refused_senders.lock().contains(&from) {
                true => Err(format!("messages of {from} are refused")),
                false => Ok(()),
            }));
        let incoming = TcpListenerStream::new(listener).map_ok(|tcp| {
            // Otherwise responses wait for delayed acknowledgments, 40 ms for each heartbeat.
            tcp.set_nodelay(true).unwrap();
            tcp
        });
        let serve = Server::builder().add_service(service).serve_with_incoming(incoming);
        let server = tokio::spawn(async move { serve.await.unwrap() });
        self.nodes.insert(id, Node { raft, command_log, member, server });
        Ok(())
    }

    /// Gives `id` the address of another node, which must not be running.
    pub fn take_address(&mut self, id: u64, of: u64) {
        self.addrs.insert(id, self.addrs[&of]);
    }

    /// Chooses an address for `id` before it starts.
    pub async fn reserve_address(&mut self, id: u64) {
        let addr = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        self.addrs.insert(id, addr);
    }

    pub fn member(&self, id: u64) -> Member {
        Member { node: id.to_string(), addr: self.addrs[&id] }
    }

    /// Makes `id` start at a new address.
    pub fn forget_address(&mut self, id: u64) {
        self.addrs.remove(&id);
    }

    /// Starts a group of voters 1, 2, … with 1 as the leader.
    pub async fn group(size: u64) -> Self {
        Self::group_with(size, LONG_TIMING).await
    }

    /// With [`SHORT_TIMING`], any of the voters may lead.
    pub async fn group_with(size: u64, timing: Timing) -> Self {
        let mut rig = Self::with_timing(timing);
        for id in 1..=size {
            rig.start(id).await.unwrap();
        }
        rig.form_group().await;
        rig
    }

    pub fn with_timing(timing: Timing) -> Self {
        Self { timing, ..Self::new() }
    }

    /// Makes the running nodes 1, 2, … the voters of a group.
    pub async fn form_group(&self) {
        let first = &self.nodes[&1];
        first.raft.bootstrap(first.member.clone()).await.unwrap();
        for id in self.nodes.keys().skip(1) {
            self.add_voter(*id).await;
        }
    }

    async fn add_voter(&self, id: u64) {
        let deadline = Instant::now() + WAIT_LIMIT;
        let members: Vec<u64> = (1..=id).collect();
        loop {
            let leader = &self.nodes[&self.leader(&members).await].raft;
            let added = match leader.add_learner(id, self.member(id)).await {
                Ok(()) => leader.promote(id).await,
                failed => failed,
            };
            let Err(error) = added else { return };
            assert!(self.timing == SHORT_TIMING && Instant::now() < deadline, "{error}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub async fn stop(&mut self, id: u64) {
        self.nodes.remove(&id).unwrap().stop().await;
    }

    pub async fn crash(&mut self, id: u64) {
        let others: Vec<u64> = self.addrs.keys().copied().filter(|other| *other != id).collect();
        self.nodes.remove(&id).unwrap().crash(&self.network, id, &others).await;
        self.network.heal();
    }

    /// Waits until one of the given nodes leads with a majority, and returns it.
    pub async fn leader(&self, among: &[u64]) -> u64 {
        let deadline = Instant::now() + WAIT_LIMIT;
        while Instant::now() < deadline {
            let leads = |id: &&u64| self.nodes[*id].raft.status().leads_with_majority();
            if let Some(id) = among.iter().find(leads) {
                return *id;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        panic!(
            "no leader among {among:?}: {:?}",
            self.nodes.values().map(|n| n.raft.status()).collect::<Vec<_>>()
        );
    }

    /// Proposes a command to the leader until it is committed. The command may be applied more than once.
    pub async fn propose(&self, among: &[u64], command: &[u8]) {
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            let leader = self.leader(among).await;
            match self.nodes[&leader].raft.propose(command.to_vec()).await {
                Ok(_) => return,
                Err(ProposeError::NotLeader(_) | ProposeError::Unknown) if Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Waits until every running node has applied the same entries, and returns them.
    pub async fn wait_until_equal(&self) -> Vec<Vec<u8>> {
        let all = || self.nodes.values().map(|node| node.command_log.0.lock().clone()).collect::<Vec<_>>();
        let same_index =
            || self.nodes.values().map(|node| node.raft.status().applied).collect::<HashSet<_>>().len() == 1;
        until("all nodes to apply the same", || {
            same_index() && all().windows(2).all(|pair| pair[0] == pair[1])
        })
        .await;
        self.nodes.values().next().unwrap().entries()
    }
}

async fn bind_again(addr: SocketAddr) -> TcpListener {
    let deadline = Instant::now() + WAIT_LIMIT;
    loop {
        match TcpListener::bind(addr).await {
            Ok(listener) => return listener,
            Err(error) if Instant::now() > deadline => panic!("{addr}: {error}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

pub async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_LIMIT;
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
