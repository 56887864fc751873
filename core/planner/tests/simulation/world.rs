//! The simulated cluster: the replicated state, the leader, the hosts and the clocks.

use crate::app::App;
use crate::checks::Ledger;
use crate::data::DataLedger;
use crate::drains::DrainLedger;
use crate::gates::GateLedger;
use crate::host::Host;
use crate::releases::Releases;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_model::*;
use swarm_planner::{Now, Timers, plan};
use swarm_state::*;

/// The error says which invariant was violated.
pub type Checked = Result<(), String>;

pub const HOSTS: usize = 4;
const START_MS: u64 = 1_700_000_000_000;

/// What the leader keeps for a service. It plans again only after a change or when the last plan is due, as the real one does.
#[derive(Default)]
pub struct Schedule {
    timers: Timers,
    planned: Revision,
    pub due_ms: Option<u64>,
}

pub struct World {
    rng: TestRng,
    pub state: State,
    pub now_ms: u64,
    /// How far the managers' wall clock has jumped.
    pub wall_offset_ms: i64,
    pub hosts: Vec<Host>,
    pub apps: BTreeMap<ServiceId, App>,
    pub schedules: BTreeMap<ServiceId, Schedule>,
    pub ledger: Ledger,
    pub data_ledger: DataLedger,
    pub drain_ledger: DrainLedger,
    pub gate_ledger: GateLedger,
    pub releases: Releases,
    pub seen: BTreeSet<String>,
    events: Vec<String>,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            rng: TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4)),
            state: State::default(),
            now_ms: 0,
            wall_offset_ms: 0,
            hosts: Vec::new(),
            apps: BTreeMap::new(),
            schedules: BTreeMap::new(),
            ledger: Ledger::default(),
            data_ledger: DataLedger::default(),
            drain_ledger: DrainLedger::default(),
            gate_ledger: GateLedger::default(),
            releases: Releases::default(),
            seen: BTreeSet::new(),
            events: Vec::new(),
        };
        world.create_cluster().expect("a cluster without services breaks no invariant");
        world
    }

    /// The manager has no engine. Every fifth cluster begins half upgraded.
    fn create_cluster(&mut self) -> Checked {
        let pools = vec!["10.0.0.0/8".parse().unwrap()];
        // Without records, the scheduler needs the history to find a volume.
        let (feature_level, task_history) =
            if self.percent(20) { (SLOTS_LEVEL - 1, -1) } else { (FEATURE_LEVEL, self.pick(&[0, 1, 1, 5])) };
        let settings = ClusterSettings {
            task_history,
            reschedule_after_ms: self.pick(&[0, 0, 0, 8_000]),
            ..ClusterSettings::with_defaults(pools, "fd12:3456:789a::/48".parse().unwrap())
        };
        let first = admission(self.id(), HOSTS, Role::Manager);
        let creation = CreateCluster {
            cluster: self.id(),
            settings,
            join_secrets: JoinSecrets { worker: "w".repeat(25), manager: "m".repeat(25) },
            root_ca_cert: "root".into(),
            root_ca_key: "key".into(),
            manager: ManagerInfo { raft_id: 1, addr: (first.addr, 2377).into(), member: MemberState::Voter },
            first,
            ingress: self.id(),
            avoid: Vec::new(),
            feature_level,
        };
        self.ask(Command::CreateCluster(Box::new(creation)))?;
        let ipam =
            vec![IpamConfig { subnet: Some("10.77.0.0/28".parse().unwrap()), ..IpamConfig::default() }];
        let (id, spec) =
            (self.id(), NetworkSpec { ipam, ..NetworkSpec::new("small".parse().unwrap(), Driver::Overlay) });
        self.ask(Command::CreateNetwork(CreateNetwork { id, spec, avoid: Vec::new(), is_ingress: false }))?;
        for number in 0..HOSTS {
            let host = Host::new(number, self.id());
            self.hosts.push(host);
            self.join(number)?;
        }
        Ok(())
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.rng.next_u32() as usize % end
    }

    pub fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    pub fn id<K>(&mut self) -> Id<K> {
        Id::from_random(random_bytes(&mut self.rng))
    }

    pub fn wall_ms(&self) -> u64 {
        (START_MS + self.now_ms).saturating_add_signed(self.wall_offset_ms)
    }

    pub fn note(&mut self, event: String) {
        self.events.push(format!("{:8.1} {event}", self.now_ms as f64 / 1000.0));
    }

    pub fn recent_events(&self) -> String {
        self.events[self.events.len().saturating_sub(400)..].join("\n")
    }

    /// Applies a command, and checks what it has changed.
    pub fn ask(&mut self, command: Command) -> Result<Reply, String> {
        let before = self.state.clone();
        let entry = Entry { request: None, now_ms: self.wall_ms(), command };
        let Applied { reply, events } = apply(&mut self.state, before.revision() + 1, &entry);
        if self.has_releases() {
            self.follow_versions(&before);
        }
        self.check_change(&before, &entry.command, &events)?;
        self.count_hook_result(&before, &entry.command);
        self.note_reported_data(&before, &entry.command);
        self.check_given_up(&before, &entry.command).map(|()| reply)
    }

    /// The host joins under a new id, with its volumes and without containers.
    pub fn join(&mut self, number: usize) -> Checked {
        let node = self.id();
        self.hosts[number].assign(BTreeMap::new());
        self.data_ledger.note_new_member(number);
        (self.hosts[number].node, self.hosts[number].is_member) = (node, true);
        self.ask(Command::AdmitNode(admission(node, number, Role::Worker)))?;
        self.connect(number)
    }

    pub fn connect(&mut self, number: usize) -> Checked {
        let AdmitNode { node, hostname, addr, data_path_addr, version, features, .. } =
            admission(self.hosts[number].node, number, Role::Worker);
        let (session, manager) = (self.id(), self.state.managers()[0].node);
        self.ask(Command::RegisterNode(RegisterNode {
            node,
            session,
            manager,
            hostname,
            addr,
            data_path_addr,
            version,
            features,
        }))?;
        let engine = Engine {
            version: "28.0".into(),
            platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
            resources: Resources { nano_cpus: 0, memory_bytes: 4 << 30 },
            labels: Labels::new(),
            refuses_host_rights: false,
            config_networks: Default::default(),
            shares: Default::default(),
            is_disk_full: false,
            is_away: false,
        };
        self.hosts[number].is_connected = true;
        self.ask(Command::NoteEngine(NoteEngine { node, session, engine: Some(engine) })).map(drop)
    }

    /// Plans the services that need it. `twice`: a former leader has proposed a plan for the same state.
    pub fn lead(&mut self, twice: bool) -> Checked {
        for id in self.state.services().map(|service| service.id).collect::<Vec<_>>() {
            let now = Now { wall_ms: self.wall_ms(), steady_ms: self.now_ms };
            // A new hook removes the jobs of the last one.
            let Some(service) = self.state.service(&id) else { continue };
            let schedule = self.schedules.entry(id).or_default();
            if schedule.planned == self.state.revision()
                && schedule.due_ms.is_none_or(|due_ms| due_ms > self.now_ms)
            {
                continue;
            }
            let mut next =
                || plan(&self.state, service, now, &mut schedule.timers, &mut || random_bytes(&mut self.rng));
            let (first, second) = (next(), twice.then(next).unwrap_or_default());
            (schedule.planned, schedule.due_ms) =
                (self.state.revision(), first.due_in_ms.map(|due| self.now_ms + due));
            if first.commands.is_empty() {
                self.check_reasons(id)?;
            }
            for command in first.commands.into_iter().chain(second.commands) {
                if let Reply::Placed { refused } = self.ask(command)?
                    && let Some((_, refusal)) = refused.first()
                {
                    self.note(format!("rejected: {refusal}"));
                }
            }
        }
        self.schedules.retain(|id, _| self.state.service(id).is_some());
        Ok(())
    }

    /// The host gets its assignment, works and reports, as far as it is connected.
    pub fn work(&mut self, number: usize) -> Checked {
        let (node, is_connected) = (self.hosts[number].node, self.hosts[number].is_connected);
        self.note_finished_steps(number);
        self.note_inspection(number);
        if is_connected {
            self.hosts[number].assign(self.state.assigned(&node).tasks);
        }
        for attempt in self.hosts[number].work(self.now_ms) {
            self.check_attempt(number, &attempt)?;
            self.check_data(number, &attempt)?;
            if self.has_releases() {
                self.check_migrations(&attempt)?;
            } else {
                self.check_gates(number, &attempt)?;
            }
        }
        let tasks = self.hosts[number].reports(self.state.feature_level());
        if is_connected && !tasks.is_empty() {
            self.ask(Command::ReportTasks(ReportTasks { node, tasks }))?;
        }
        Ok(())
    }
}

fn random_bytes(rng: &mut TestRng) -> [u8; 16] {
    let mut bytes = [0; 16];
    rng.fill_bytes(&mut bytes);
    bytes
}

fn admission(node: NodeId, number: usize, role: Role) -> AdmitNode {
    let addr = IpAddr::from([192, 168, 0, number as u8 + 1]);
    let labels = Labels::from([("zone".into(), if number < 2 { "a" } else { "b" }.into())]);
    let (hostname, availability, version) = (format!("h{number}"), Availability::Active, "0.1.0".into());
    AdmitNode {
        node,
        hostname,
        role,
        availability,
        labels,
        addr,
        data_path_addr: addr,
        version,
        features: FEATURE_LEVEL,
    }
}
