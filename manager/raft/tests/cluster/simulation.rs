//! Interrupts changes of members at every step, on a network with delays, loss and one-way partitions. Clients write and read
//! all the time. `RAFT_SEEDS=n` runs n seeds, and `RAFT_SEED=s` begins with that one.
//!
//! The seed decides the faults. The nodes run in real time, so a failure may need several runs to show again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use parking_lot::Mutex;
use swarm_raft::{Member, MemberError, RaftNode, Role, Timing, VoterSets};
use tokio::time::sleep;

use crate::network::Distance;
use crate::random::Random;
use crate::rig::{Rig, WAIT_LIMIT, until};

#[derive(Debug, Clone, Copy)]
enum Step {
    AddLearner,
    Promote,
    Remove,
}

#[derive(Debug, Clone, Copy)]
enum Interruption {
    CallerGivesUp,
    LeaderRestarts,
    LeaderIsMute,
    LeaderIsDeaf,
    /// The member that is being changed does not hear the leader.
    MemberIsDeaf,
}

/// The running nodes, and everything that they have told their clients.
#[derive(Default)]
struct Clients {
    nodes: BTreeMap<u64, RaftNode>,
    acknowledged: BTreeMap<u64, Vec<u8>>,
    leaders_by_term: BTreeMap<u64, u64>,
    reads: u64,
}

type SharedClients = Arc<Mutex<Clients>>;

/// The nodes that believe that they lead.
fn leaders(clients: &SharedClients) -> Vec<RaftNode> {
    let Clients { nodes, leaders_by_term, .. } = &mut *clients.lock();
    let mut leaders = Vec::new();
    for node in nodes.values() {
        let status = node.status();
        if status.role == Role::Leader {
            let first = *leaders_by_term.entry(status.term).or_insert(status.id);
            assert_eq!(first, status.id, "term {} has two leaders", status.term);
            leaders.push(node.clone());
        }
    }
    leaders
}

async fn write_and_read(clients: &SharedClients, node: RaftNode, command: Vec<u8>) {
    if let Ok(committed) = node.propose(command.clone()).await {
        let earlier = clients.lock().acknowledged.insert(committed.index, command);
        assert_eq!(earlier, None, "entry {} was acknowledged twice", committed.index);
    }
    let newest = clients.lock().acknowledged.keys().last().copied().unwrap_or(0);
    if let Ok(index) = node.read_index().await {
        assert!(index >= newest, "manager {} read at {index}, after {newest} was acknowledged", node.id());
        clients.lock().reads += 1;
    }
}

/// Calls do not wait for each other, so that a leader without a majority delays no other.
async fn run_clients(clients: SharedClients) {
    let mut calls = tokio::task::JoinSet::new();
    for number in 0..u64::MAX {
        for node in leaders(&clients) {
            let command = format!("{number} at {}", node.id()).into_bytes();
            let clients = clients.clone();
            calls.spawn(async move { write_and_read(&clients, node, command).await });
        }
        std::iter::from_fn(|| calls.try_join_next()).for_each(Result::unwrap);
        sleep(Duration::from_millis(50)).await;
    }
}

async fn take_step(leader: RaftNode, step: Step, id: u64, member: Member) -> Result<(), MemberError> {
    match step {
        Step::AddLearner => leader.add_learner(id, member).await,
        Step::Promote => leader.promote(id).await,
        Step::Remove => leader.remove(id).await,
    }
}

struct Simulation {
    rig: Rig,
    random: Random,
    clients: SharedClients,
    voters: Vec<u64>,
}

impl Simulation {
    fn running(&self) -> Vec<u64> {
        self.rig.nodes.keys().copied().collect()
    }

    async fn start(&mut self, id: u64) {
        self.rig.start(id).await.unwrap();
        self.clients.lock().nodes.insert(id, self.rig.nodes[&id].raft.clone());
    }

    async fn crash(&mut self, id: u64) {
        self.clients.lock().nodes.remove(&id);
        self.rig.crash(id).await;
    }

    /// Replaces a random voter, which may be the leader, with a new member.
    async fn replace_voter(&mut self, new: u64, interruption: Interruption) {
        self.start(new).await;
        let round_trip = Duration::from_millis(self.random.pick(&[0, 80, 250, 400]));
        let far = self.running().into_iter().filter(|_| self.random.below(2) == 0).collect();
        let distance = Distance { far, round_trip, loss_percent: 1 };
        println!("{interruption:?} with {distance:?}");
        self.rig.network.set_distance(distance);
        let old = self.random.pick(&self.voters);
        for (step, id) in [(Step::AddLearner, new), (Step::Promote, new), (Step::Remove, old)] {
            self.interrupt(step, id, interruption, round_trip).await;
            self.complete(step, id).await;
        }
        self.voters.retain(|id| *id != old);
        self.voters.push(new);
        self.crash(old).await;
        let wanted: VoterSets = self.voters.iter().copied().collect();
        let agree = || self.rig.nodes.values().all(|node| node.raft.status().voter_sets == wanted);
        until("all to have the new voters", agree).await;
    }

    async fn interrupt(&mut self, step: Step, id: u64, interruption: Interruption, round_trip: Duration) {
        let running = self.running();
        let leader = self.rig.leader(&running).await;
        let raft = self.rig.nodes[&leader].raft.clone();
        let change = tokio::spawn(take_step(raft, step, id, self.rig.member(id)));
        // The entry is not sent yet, on its way, stored by some, or committed.
        let after = (round_trip + Duration::from_millis(4)) * self.random.pick(&[0, 1, 3, 6]) / 4;
        println!("  {step:?} of {id} at leader {leader}, interrupted after {after:?}");
        sleep(after).await;
        let network = self.rig.network.clone();
        match interruption {
            Interruption::CallerGivesUp => return change.abort(),
            Interruption::LeaderRestarts => {
                self.crash(leader).await;
                self.start(leader).await;
            }
            Interruption::LeaderIsMute => network.cut_directions(running.iter().map(|to| (leader, *to))),
            Interruption::LeaderIsDeaf => network.cut_directions(running.iter().map(|from| (*from, leader))),
            Interruption::MemberIsDeaf => network.cut_directions([(leader, id)]),
        }
        sleep(Duration::from_millis(self.random.pick(&[300, 2_500, 5_000]))).await;
        network.heal();
        change.abort();
    }

    /// Repeats the step, as a manager does.
    async fn complete(&self, step: Step, id: u64) {
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            let leader = self.rig.nodes[&self.rig.leader(&self.running()).await].raft.clone();
            let Err(error) = take_step(leader, step, id, self.rig.member(id)).await else { return };
            assert!(Instant::now() < deadline, "{step:?} of {id} is never completed: {error}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Checks that the group survives the loss of its leader, and has every acknowledged command at its index.
    async fn check_log(&mut self) {
        let leader = self.rig.leader(&self.running()).await;
        self.crash(leader).await;
        self.rig.propose(&self.running(), b"last").await;
        self.rig.wait_until_equal().await;
        let log: BTreeMap<u64, Vec<u8>> =
            self.rig.nodes[&self.running()[0]].command_log.0.lock().iter().cloned().collect();
        let clients = self.clients.lock();
        for (index, command) in &clients.acknowledged {
            assert_eq!(log.get(index), Some(command), "entry {index} was acknowledged");
        }
        let (writes, terms) = (clients.acknowledged.len(), clients.leaders_by_term.len());
        println!("{writes} writes and {} reads in {terms} terms", clients.reads);
        assert!(writes > 0 && clients.reads > 0 && terms > 1);
    }
}

async fn run(seed: u64) {
    println!("RAFT_SEED={seed}");
    let mut random = Random::new(seed);
    let size = random.pick(&[3, 5]);
    let rig = Rig::group_with(size, Timing::default()).await;
    let nodes = rig.nodes.iter().map(|(id, node)| (*id, node.raft.clone())).collect();
    let clients = Arc::new(Mutex::new(Clients { nodes, ..Clients::default() }));
    let calls = tokio::spawn(run_clients(clients.clone()));
    let mut simulation = Simulation { rig, random, clients, voters: (1..=size).collect() };
    let interruptions = [
        Interruption::CallerGivesUp,
        Interruption::LeaderRestarts,
        Interruption::LeaderIsMute,
        Interruption::LeaderIsDeaf,
        Interruption::MemberIsDeaf,
    ];
    for (new, interruption) in (size + 1..).zip(interruptions) {
        simulation.replace_voter(new, interruption).await;
    }
    calls.abort();
    assert!(calls.await.unwrap_err().is_cancelled(), "a client has failed");
    simulation.check_log().await;
    for id in simulation.running() {
        simulation.rig.stop(id).await;
    }
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().unwrap())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn interrupted_changes_complete_and_lose_nothing() {
        let first = number("RAFT_SEED").unwrap_or(1);
        // The seeds mostly wait, so they run side by side.
        let seeds = (first..first + number("RAFT_SEEDS").unwrap_or(1)).map(run);
        futures::stream::iter(seeds).buffer_unordered(4).collect::<()>().await;
    }
}
