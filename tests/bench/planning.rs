//! Measures how long the leader needs to decide about services, without networks and disks.

use crate::report::Row;
use crate::rig::Rig;
use crate::stats::Sample;
use anyhow::{Context, Result, ensure};
use std::net::IpAddr;
use std::time::Instant;
use swarm_identity::random;
use swarm_model::{
    Availability, ClusterSettings, Discovery, Engine, FEATURE_LEVEL, Id, JoinSecrets, Labels, ManagerInfo,
    MemberState, PlacementRules, Platform, Resources, Role, Service, ServiceId, ServiceMode, StoredSpec,
    UpdateRules,
};
use swarm_planner::{Now, Plan, Timers, plan};
use swarm_state::{
    AdmitNode, Command, CreateCluster, CreateService, Entry, NoteEngine, RegisterNode, Reply, State,
};

const NODES: u32 = 1_000;
const SERVICES: u32 = 100;
const REPLICAS: u32 = 200;
const ROUNDS: usize = 20;

struct Cluster {
    state: State,
    index: u64,
}

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let mut cluster = Cluster::new()?;
    // All services but the last get their tasks now. Planning the last one is measured.
    for number in 1..SERVICES {
        cluster.create(number)?;
        while cluster.advance(number)? {}
    }
    let tasks = cluster.state.tasks().len();
    ensure!(tasks == ((SERVICES - 1) * REPLICAS) as usize, "{tasks} tasks");
    cluster.create(SERVICES)?;
    let (mut next, mut all) = (Sample::default(), Sample::default());
    for _ in 0..ROUNDS {
        let service = cluster.service(SERVICES)?;
        let begun = Instant::now();
        let step = cluster.plan(service);
        next.push_time(begun.elapsed());
        ensure!(!step.commands.is_empty(), "the new service gets no tasks");
    }
    while cluster.advance(SERVICES)? {}
    for _ in 0..ROUNDS {
        let begun = Instant::now();
        let steps: Vec<Plan> = cluster.state.services().map(|service| cluster.plan(service)).collect();
        all.push_time(begun.elapsed());
        ensure!(steps.iter().all(|step| step.commands.is_empty()), "something is left to do");
    }
    Ok(vec![
        Row::time("Planning one service, 1,000 nodes and 20,000 tasks", &next),
        Row::time("Planning all 100 services, 1,000 nodes and 20,000 tasks", &all),
    ])
}

/// An id that is unique for its kind.
fn id<K>(number: u32) -> Id<K> {
    let mut bytes = [7; 16];
    bytes[..4].copy_from_slice(&number.to_be_bytes());
    Id::from_random(bytes)
}

fn admission(number: u32, role: Role) -> AdmitNode {
    let addr = IpAddr::from((0x0a64_0000 + number).to_be_bytes());
    AdmitNode {
        node: id(number),
        hostname: format!("host-{number}"),
        role,
        availability: Availability::Active,
        labels: Labels::new(),
        addr,
        data_path_addr: addr,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        features: FEATURE_LEVEL,
    }
}

impl Cluster {
    /// Has ready nodes with engines, and no service.
    fn new() -> Result<Self> {
        let mut cluster = Self { state: State::default(), index: 0 };
        let first = admission(1, Role::Manager);
        let settings =
            ClusterSettings::with_defaults(vec!["10.0.0.0/10".parse()?], "fd12:3456:789a::/48".parse()?);
        cluster.apply(Command::CreateCluster(Box::new(CreateCluster {
            cluster: id(1),
            settings,
            join_secrets: JoinSecrets { worker: "w".repeat(25), manager: "m".repeat(25) },
            root_ca_cert: "root".to_owned(),
            root_ca_key: "key".to_owned(),
            manager: ManagerInfo { raft_id: 1, addr: (first.addr, 2377).into(), member: MemberState::Voter },
            first,
            ingress: id(1),
            avoid: Vec::new(),
            feature_level: FEATURE_LEVEL,
        })))?;
        for number in 1..=NODES {
            if number > 1 {
                cluster.apply(Command::AdmitNode(admission(number, Role::Worker)))?;
            }
            let AdmitNode { node, hostname, addr, data_path_addr, version, features, .. } =
                admission(number, Role::Worker);
            let (session, manager) = (id(number), id(1));
            cluster.apply(Command::RegisterNode(RegisterNode {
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
                resources: Resources { nano_cpus: 64_000_000_000, memory_bytes: 256 << 30 },
                labels: Labels::new(),
                refuses_host_rights: false,
                config_networks: Default::default(),
                shares: Default::default(),
                is_disk_full: false,
                is_away: false,
            };
            cluster.apply(Command::NoteEngine(NoteEngine { node, session, engine: Some(engine) }))?;
        }
        Ok(cluster)
    }

    fn apply(&mut self, command: Command) -> Result<Reply> {
        self.index += 1;
        let entry = Entry { request: None, now_ms: self.now_ms(), command };
        match swarm_state::apply(&mut self.state, self.index, &entry).reply {
            Reply::Refused(refusal) => anyhow::bail!("the state refused: {refusal}"),
            reply => Ok(reply),
        }
    }

    fn now_ms(&self) -> u64 {
        1_000_000 + self.index
    }

    fn create(&mut self, number: u32) -> Result<()> {
        let spec = StoredSpec {
            name: format!("service-{number}").parse().map_err(|e| anyhow::anyhow!("{e}"))?,
            labels: Default::default(),
            mode: ServiceMode::Replicated { replicas: REPLICAS },
            networks: Vec::new(),
            ports: Vec::new(),
            discovery: Discovery::VirtualAddress,
            files: Default::default(),
            placement: PlacementRules::default(),
            reserved: Resources { nano_cpus: 1_000_000, memory_bytes: 1 << 20 },
            update: UpdateRules::default(),
            rollback: UpdateRules::default(),
            local_volumes: Vec::new(),
            leaves_volumes: false,
            schedule: None,
            has_host_rights: false,
            checked_volumes: Vec::new(),
            document: "{}".into(),
            template: r#"{"ContainerSpec":{"Image":"busybox"}}"#.into(),
            login: None,
            routes: Vec::new(),
            images: Vec::new(),
            has_project_files: false,
            has_project_volumes: false,
            backups: Default::default(),
            hook_steps: 0,
            canaries: 0,
        };
        self.apply(Command::CreateService(Box::new(CreateService {
            id: id(number),
            spec,
            release: Default::default(),
        })))
        .map(drop)
    }

    fn service(&self, number: u32) -> Result<&Service> {
        let id: ServiceId = id(number);
        self.state.service(&id).context("the service exists")
    }

    fn plan(&self, service: &Service) -> Plan {
        let now = Now { wall_ms: self.now_ms(), steady_ms: self.index };
        plan(&self.state, service, now, &mut Timers::default(), &mut random::bytes)
    }

    /// Carries out the next step. False if there was none.
    fn advance(&mut self, number: u32) -> Result<bool> {
        let commands = self.plan(self.service(number)?).commands;
        let has_acted = !commands.is_empty();
        commands.into_iter().try_for_each(|command| self.apply(command).map(drop))?;
        Ok(has_acted)
    }
}
