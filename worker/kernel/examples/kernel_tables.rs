//! Measures the reconciler with full kernel tables, for `make bench`. Reads one command per line and answers with one line of JSON.
//!
//! `fill`: create 100,000 endpoints on two other hosts and two networks. `few`: create only 1,000. `empty`: remove them. `add`, `move`,
//! `remove`: change one endpoint. `arrive`: add the first endpoint of another host. `raw`: send the messages of `fill`, built beforehand,
//! as fast as the kernel accepts them.
#![allow(clippy::restriction, reason = "test code may panic")]
#![allow(clippy::unwrap_used, reason = "a failed measurement ends the program")]

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/kernel/net/mod.rs"]
mod net;
#[path = "kernel_tables/raw.rs"]
mod raw;

use net::World;
use std::io::BufRead;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;
use swarm_model::{Assignment, Change, EndpointId, NetworkId, SandboxId};
use swarm_overlay::local::HostObjects;
use swarm_overlay::{Desired, IndexedAssignment, PortMemo};

const NETWORKS: u32 = 2;
/// Endpoints on each network.
const MAX_ENTRIES: u32 = 50_000;
const FEW: u32 = 500;

struct Tables {
    /// Its assignment has everything but the endpoint that is changed.
    world: World,
    /// The first host's assignment.
    assigned: IndexedAssignment,
    ports: PortMemo,
    networks: Vec<(NetworkId, SandboxId)>,
    extra: Option<EndpointId>,
}

fn main() {
    let mut tables = Tables::new();
    for word in std::io::stdin().lock().lines() {
        println!("{}", tables.act(&word.unwrap()));
    }
}

impl Tables {
    /// Creates four hosts. The first one has an endpoint on each network, because a host builds only networks on which it has endpoints.
    fn new() -> Self {
        let mut world = World::new(4, 1500);
        let mut networks = Vec::new();
        for number in 1..=NETWORKS {
            let network = world.network(number, &[&format!("10.{number}.0.0/16")], |_| {});
            let sandbox = world.sandbox(0, number);
            world.attach(0, network, sandbox, &[&format!("10.{number}.255.250/16")]);
            networks.push((network, sandbox));
        }
        let assigned = IndexedAssignment::new(world.hosts[0].node, world.assigned.clone());
        let mut tables = Self { world, assigned, networks, ports: PortMemo::default(), extra: None };
        tables.reconcile_all();
        tables
    }

    fn act(&mut self, word: &str) -> String {
        match word {
            "fill" => self.fill(MAX_ENTRIES),
            "few" => self.fill(FEW),
            "empty" => {
                self.world.assigned.endpoints.retain(|_, e| e.node == self.world.hosts[0].node);
                self.reconcile_all()
            }
            "add" => self.add(1),
            "arrive" => self.add(3),
            "move" => {
                let (node, id) = (self.world.hosts[2].node, self.extra.unwrap());
                let mut endpoint = self.assigned.endpoints[&id].clone();
                endpoint.node = node;
                self.change(Change::PutEndpoint(endpoint))
            }
            "remove" => {
                let id = self.extra.take().unwrap();
                self.change(Change::DropEndpoint(id))
            }
            "raw" => raw::fill(NETWORKS, MAX_ENTRIES),
            other => format!("{{\"error\":\"unknown word {other}\"}}"),
        }
    }

    fn add(&mut self, host: usize) -> String {
        let (network, sandbox) = self.networks[0];
        let id = self.world.endpoint(host, network, sandbox, &["10.1.255.251/16"]);
        self.extra = Some(id);
        let endpoint = self.world.assigned.endpoints.remove(&id).unwrap();
        self.change(Change::PutEndpoint(endpoint))
    }

    fn fill(&mut self, each: u32) -> String {
        for at in 0..self.networks.len() {
            let (network, sandbox) = self.networks[at];
            for number in 0..each {
                let ip = address(at, number);
                let host = if number == 0 { 2 } else { 1 };
                self.world.endpoint(host, network, sandbox, &[&format!("{ip}/16")]);
            }
        }
        self.reconcile_all()
    }

    fn reconcile_all(&mut self) -> String {
        self.reconcile(Assignment::Complete(self.world.assigned.clone()))
    }

    fn change(&mut self, change: Change) -> String {
        let applies_to = self.assigned.revision;
        let (results_in, changes) = (applies_to + 1, vec![change]);
        self.reconcile(Assignment::Incremental { applies_to, results_in, changes })
    }

    /// Applies a manager's message to the assignment, derives the desired state, and makes the kernel match it.
    fn reconcile(&mut self, message: Assignment) -> String {
        let begun = Instant::now();
        self.assigned.apply(message).unwrap();
        let (networks, endpoints) = Default::default();
        let host = &self.world.hosts[0];
        let sandboxes = host.shared_sandboxes();
        let here = HostObjects { sandboxes: &sandboxes, networks: &networks, endpoints: &endpoints };
        let (facts, memo) = (&host.facts, &mut self.ports);
        let desired = Arc::new(Desired::derive_with_host_networks(&self.assigned, here, facts, memo));
        let derived = begun.elapsed();
        let entries: usize = desired.segments.values().map(|s| s.fdb.len() + s.neighbours.len()).sum();
        let begun = Instant::now();
        self.world.hosts[0].block_on(|reconciler| async move { reconciler.apply(desired).await }).unwrap();
        answer(entries, derived.as_secs_f64(), begun.elapsed().as_secs_f64())
    }
}

fn answer(entries: usize, derive: f64, apply: f64) -> String {
    let [derive, apply] = [derive, apply].map(|seconds| seconds * 1e3);
    format!("{{\"entries\":{entries},\"derive_ms\":{derive},\"apply_ms\":{apply}}}")
}

/// The address of an endpoint by its number, on the network at this index.
fn address(at: usize, number: u32) -> Ipv4Addr {
    let [.., high, low] = (number + 2).to_be_bytes();
    Ipv4Addr::new(10, u8::try_from(at + 1).unwrap(), high, low)
}
