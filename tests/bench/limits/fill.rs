//! Fills a state up to its limits, but for one stack.

use super::{LAST_STACK_SERVICES, LAST_STACK_TASKS};
use crate::seed::{NODE, SeedState, id, node};
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::sync::Arc;
use swarm_model::{
    Engine, Labels, Platform, Resources, Role, SecretOrConfigData, SecretOrConfigKind, ServiceMode,
    StoredSpec, UserRole,
};
use swarm_services::read_service;
use swarm_state::{
    AdmitNode, Command, CreateFile, CreateService, CreateToken, CreateUser, NewTask, NoteEngine,
    RegisterNode, ServiceChange, UpdateService,
};
use swarm_state::{
    MAX_ENDPOINTS, MAX_FILE_BYTES, MAX_NETWORKS, MAX_NODES, MAX_SECRETS_AND_CONFIGS, MAX_SERVICES,
    MAX_SPEC_BYTES, MAX_TASKS, MAX_TASKS_PER_COMMAND, MAX_TOKENS, MAX_USERS, MAX_VOLUMES,
};

/// The kinds of ids, after those of `seed`.
const SESSION: u8 = 5;
const TOKEN: u8 = 6;
const USER: u8 = 7;
const FILE: u8 = 8;
const SERVICE: u8 = 9;
const TASK: u8 = 10;
/// The manager is a node too.
const WORKERS: usize = MAX_NODES - 1;
/// `ingress` and the last stack have one each.
const NETWORKS: usize = MAX_NETWORKS - 2;
const SERVICES: usize = MAX_SERVICES - LAST_STACK_SERVICES;
const TASKS: usize = MAX_TASKS - LAST_STACK_TASKS;
/// A service that was changed keeps two more specs for rollbacks.
const SPECS_PER_SERVICE: usize = 3;
/// A service takes less than this besides its environment.
const SERVICE_BYTES: usize = 1_400;

pub fn fill(seed: &mut SeedState) -> Result<()> {
    for number in 0..WORKERS {
        match number {
            ..NETWORKS => seed.add_node_with_network(
                number.try_into()?,
                share(MAX_ENDPOINTS, NETWORKS, number).try_into()?,
            )?,
            _ => seed.apply(Command::AdmitNode(node(number.try_into()?)?))?,
        }
        add_engine(seed, number.try_into()?)?;
    }
    add_access(seed)?;
    for number in 0..MAX_SECRETS_AND_CONFIGS {
        let (name, data) = (
            format!("config-{number}"),
            Arc::new(SecretOrConfigData(vec![b'x'; MAX_FILE_BYTES / MAX_SECRETS_AND_CONFIGS])),
        );
        let (id, document) = (id(FILE, number.try_into()?, 0), json!({ "Name": name }).to_string().into());
        let kind = SecretOrConfigKind::Config;
        seed.apply(Command::CreateFile(CreateFile { id, kind, name, document, data, is_template: false }))?;
    }
    (0..SERVICES).try_for_each(|number| add_service(seed, number))
}

/// The part of `total` that falls to one of `parts`.
fn share(total: usize, parts: usize, number: usize) -> usize {
    total / parts + usize::from(number < total % parts)
}

fn add_engine(seed: &mut SeedState, number: u32) -> Result<()> {
    let manager = seed.state.managers().first().context("a manager")?.node;
    let AdmitNode { node, hostname, addr, data_path_addr, version, features, .. } = node(number)?;
    let session = id(SESSION, number, 0);
    let registration =
        RegisterNode { node, session, manager, hostname, addr, data_path_addr, version, features };
    seed.apply(Command::RegisterNode(registration))?;
    let engine = Engine {
        version: "28.0".into(),
        platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
        resources: Resources { nano_cpus: 8_000_000_000, memory_bytes: 32 << 30 },
        labels: Labels::new(),
        refuses_host_rights: false,
        config_networks: Default::default(),
        shares: Default::default(),
        is_disk_full: false,
        is_away: false,
    };
    seed.apply(Command::NoteEngine(NoteEngine { node, session, engine: Some(engine) }))
}

fn add_access(seed: &mut SeedState) -> Result<()> {
    for number in 0..u32::try_from(MAX_TOKENS)? {
        let (token, mut digest) = (id(TOKEN, number, 0), [0; 32]);
        digest[..4].copy_from_slice(&number.to_be_bytes());
        let (role, labels) = (Role::Worker, Labels::new());
        seed.apply(Command::CreateToken(CreateToken {
            token,
            role,
            digest,
            labels,
            uses: None,
            expires_ms: None,
        }))?;
    }
    let expires_ms = swarm_os::now_ms() + 86_400_000;
    (0..u32::try_from(MAX_USERS)?).try_for_each(|number| {
        let (user, name) = (id(USER, number, 0), format!("user-{number}"));
        seed.apply(Command::CreateUser(CreateUser {
            user,
            name,
            role: UserRole::Viewer,
            expires_ms,
            grants: None,
        }))
    })
}

/// Adds a service with its share of the tasks, of the volumes and of the bytes of all specs.
fn add_service(seed: &mut SeedState, number: usize) -> Result<()> {
    let (replicas, name) = (share(TASKS, SERVICES, number), format!("service-{number}"));
    let volume =
        |at| json!({ "Type": "volume", "Source": format!("{name}-{at}"), "Target": format!("/{at}") });
    let mounts: Vec<Value> = (0..MAX_VOLUMES / MAX_TASKS).map(volume).collect();
    let env = [format!("A={}", "x".repeat(MAX_SPEC_BYTES / SERVICES / SPECS_PER_SERVICE - SERVICE_BYTES))];
    let document = json!({
        "Name": name,
        "Mode": { "Replicated": { "Replicas": replicas } },
        "TaskTemplate": { "ContainerSpec": { "Image": "busybox", "Env": env, "Mounts": mounts } },
    });
    let name = name.parse().map_err(|e| anyhow::anyhow!("{e}"))?;
    let spec = read_service(&document.to_string(), None, &name, None, &|_| None)?.spec;
    let (service, placed) = (id(SERVICE, number.try_into()?, 0), seed.state.tasks().len());
    let unscaled = StoredSpec { mode: ServiceMode::Replicated { replicas: 0 }, ..spec.clone() };
    seed.apply(Command::CreateService(Box::new(CreateService {
        id: service,
        spec: unscaled,
        release: Default::default(),
    })))?;
    let change = ServiceChange::To(Box::new(spec));
    let scale = UpdateService {
        service,
        change,
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy: false,
        release: Default::default(),
    };
    seed.apply(Command::UpdateService(Box::new(scale)))?;
    let version = seed.state.service(&service).context("the service")?.version;
    let task = |slot: usize| {
        Ok(NewTask {
            id: id(TASK, number.try_into()?, slot.try_into()?),
            service,
            version,
            slot: slot.try_into()?,
            node: id(NODE, ((placed + slot) % WORKERS).try_into()?, 0),
            endpoints: Vec::new(),
            earlier_failures: 0,
        })
    };
    let tasks: Vec<NewTask> = (1..=replicas).map(task).collect::<Result<_>>()?;
    tasks.chunks(MAX_TASKS_PER_COMMAND).try_for_each(|some| seed.apply(Command::PlaceTasks(some.into())))
}
