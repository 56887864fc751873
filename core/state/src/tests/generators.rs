//! Generates random entries. They use few ids and small pools, so that they often concern the same objects.

use super::builders::*;
use super::{access, secrets_and_configs, services};
use crate::*;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::{collection, option};
use swarm_model::*;

/// Nodes 0 to 4. The last one often does not exist yet.
pub const NODES: u64 = 5;
const NETWORKS: u64 = 4;
const ENDPOINTS: u64 = 24;
const SERVICES: u64 = 4;
const TASKS: u64 = 12;
const FILES: u64 = 3;
/// The revision at which most sequences create their first service.
const FIRST_SERVICE: u64 = 10;

/// Most sequences begin with a cluster of three nodes and two networks.
pub fn entries(most: usize) -> impl Strategy<Value = Vec<Entry>> {
    (start(), collection::vec(entry(), 1..most)).prop_map(|(mut first, rest)| {
        first.extend(rest);
        first
    })
}

fn start() -> impl Strategy<Value = Vec<Entry>> {
    // Besides `ingress`, the pool has space for 7 networks with 5 endpoints each, or for 15 with 1 each, so addresses run out.
    (29u8..=30, prop::bool::weighted(0.95), any::<bool>()).prop_map(|(prefix, created, ipv6)| {
        let mut commands = Vec::new();
        if created {
            commands.push(creation(settings("10.9.0.0/26", prefix)));
            commands.push(Command::AdmitNode(admission(1, Role::Worker)));
            commands.push(Command::AdmitNode(admission(2, Role::Manager)));
            commands
                .push(network(0, NetworkSpec { ipv6, ipam: [ipam("10.20.0.0/28")].into(), ..spec("n0") }));
            commands.push(network(1, NetworkSpec { ipv6, ..spec("n1") }));
            for n in 1..3 {
                commands.push(registration(n, 0, 0));
                commands.push(services::engine(n, 0));
            }
            commands.push(services::service(0, services::service_spec("s0", &[0])));
            assert_eq!(commands.len() as u64, FIRST_SERVICE);
        }
        commands.into_iter().map(|command| Entry { request: None, now_ms: 1_000_000, command }).collect()
    })
}

fn entry() -> impl Strategy<Value = Entry> {
    let wall = prop_oneof![8 => 1_000_000u64..1_030_000, 1 => any::<u64>()];
    (option::weighted(0.2, 0u64..60), wall, command()).prop_map(|(request, now_ms, command)| Entry {
        request: request.map(id),
        now_ms,
        command,
    })
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        1 => Just(Command::NoOp),
        1 => Just(creation(settings("10.9.0.0/26", 29))),
        1 => any::<bool>().prop_map(|worker| Command::RotateJoinSecret(RotateJoinSecret {
            role: if worker { Role::Worker } else { Role::Manager },
            secret: "x".repeat(25),
        })),
        2 => (0..NODES, any::<bool>()).prop_map(|(n, worker)| {
            Command::AdmitNode(admission(n, if worker { Role::Worker } else { Role::Manager }))
        }),
        1 => (0u8..4).prop_map(|n| Command::SetLock(match n {
            0 => SetLock::Off,
            1 => SetLock::On(UnlockSecret("first".into())),
            2 => SetLock::On(UnlockSecret("second".into())),
            _ => SetLock::Rotate(UnlockSecret("third".into())),
        })),
        1 => (0..NETWORKS, 0u8..4, 28u8..30).prop_map(|(n, third, prefix)| Command::AddSubnet(AddSubnet {
            network: id(n),
            subnet: ipnet::Ipv4Net::new(if third == 0 { [0; 4] } else { [10, 8, third, 0] }.into(), prefix).unwrap(),
            avoid: Vec::new(),
        })),
        3 => register(),
        3 => status(),
        2 => (0..NODES, option::of((0..NODES, any::<bool>()))).prop_map(|(n, place)| Command::SetManager {
            node: id(n),
            manager: place.map(|(number, votes)| {
                manager(number, if votes { MemberState::Voter } else { MemberState::Learner })
            }),
        }),
        1 => (1..NODES).prop_map(|n| Command::LeaveNode { node: id(n) }),
        3 => update_node(),
        1 => (0..NODES, any::<bool>()).prop_map(|(n, force)| Command::RemoveNode { node: id(n), force }),
        1 => (0..NODES, 0..NODES, 0u32..3).prop_map(|(n, place, random)| Command::ReplaceManagers(Box::new(ReplaceManagers {
            survivor: admission(n, Role::Manager),
            manager: manager(place + 10 * n, MemberState::Voter),
            random,
            fork: Some(Default::default()),
        }))),
        1 => (0u32..4, option::of(0u32..4)).prop_map(|(level, features)| Command::SetFeatureLevel {
            level,
            leader_records: features.map(|features| LeaderRecords {
                routes: Vec::new(),
                epoch: Epoch::from_u64(1),
                features: (0..NODES).map(|n| (id(n), features)).collect(),
                past: vec![],
            }),
        }),
        1 => (1u64..4, 0u64..2, any::<bool>()).prop_map(|(days, grace, bad)| Command::UpdateSettings(SettingsChange {
            cert_expiry_ms: Some(if bad { 1 } else { days * 86_400_000 }),
            cert_grace_ms: Some(grace),
            max_snapshots: Some(days as u32),
            ..SettingsChange::default()
        })),
        1 => (0u64..3, 0u64..3).prop_map(|(old, new)| super::ca::rotate(old, new)),
        2 => (0..NODES, 0u64..60).prop_map(|(n, rotation)| Command::NoteRenewed { node: id(n), rotation }),
        1 => (0u64..60).prop_map(|rotation| Command::FinishRotation { rotation }),
        1 => (0u64..4).prop_map(super::key_generations::add_generation),
        3 => (0..NODES, 0u64..3, 0u8..3).prop_map(|(n, session, drawn)| super::pairs::note(n, session, drawn)),
        1 => (0u64..3, option::of(0u32..3), option::of(1_000_000u64..1_030_000))
            .prop_map(|(n, uses, end)| access::token(n, uses, end)),
        2 => (0..NODES, 0u64..3).prop_map(|(n, token)| access::join(n, token)),
        1 => (0u64..3).prop_map(|n| Command::RevokeToken { token: id(n) }),
        1 => (0u64..3, 0u8..3).prop_map(|(n, name)| access::user(n, &format!("u{name}"))),
        1 => (0u64..3).prop_map(|n| Command::RemoveUser { user: id(n) }),
        5 => new_network(),
        2 => (0..NETWORKS).prop_map(|n| Command::RemoveNetwork { network: id(n) }),
        1 => Just(Command::PruneNetworks),
        40 => (0..NODES, collection::vec(new_endpoint(), 1..3)).prop_map(|(n, mut endpoints)| {
            endpoints.iter_mut().zip(0..).for_each(|(new, i)| new.id = own(n, new.id, i));
            attach(n, endpoints)
        }),
        10 => (0..NODES, publishing()).prop_map(|(n, new)| attach(n, vec![NewEndpoint { id: own(n, new.id, 0), ..new }])),
        3 => (0..NODES, collection::vec((0..ENDPOINTS, any::<bool>()), 1..4)).prop_map(|(n, wanted)| {
            let state = |stops| if stops { Readiness::Stopping } else { Readiness::Ready };
            let endpoints = wanted.into_iter().map(|(wish, stops)| (own(n, id(wish), 0), state(stops))).collect();
            Command::SetReadiness(SetReadiness { node: id(n), endpoints, ipv6_disabled: vec![] })
        }),
        4 => (0..SERVICES, 0u8..4, service_spec()).prop_map(|(n, text, spec)| {
            services::service(n, StoredSpec { name: name(&format!("s{text}")), ..spec })
        }),
        3 => (0..SERVICES, 0u8..4, service_spec()).prop_map(|(n, text, spec)| {
            services::change(n, StoredSpec { name: name(&format!("s{text}")), ..spec })
        }),
        1 => (0..SERVICES).prop_map(|n| Command::RemoveService { service: id(n) }),
        2 => (0..SERVICES).prop_map(services::back),
        4 => (0..SERVICES, version(), verdict()).prop_map(|(n, version, verdict)| {
            services::judge(n, version, verdict)
        }),
        20 => (0..TASKS, 0..SERVICES, 0..NODES, 0u32..3, version()).prop_map(|(n, service, node, slot, version)| {
            // How many endpoints the task needs depends on the service, so several numbers are tried.
            let new = |endpoints: u64| NewTask {
                id: services::task_id(n),
                service: id(service),
                version,
                slot,
                node: id(node),
                endpoints: (0..endpoints).map(|i| id(5000 + n * 10 + i)).collect(),
                earlier_failures: 0,
            };
            Command::PlaceTasks((0..3).map(new).collect())
        }),
        15 => (0..TASKS, 0..SERVICES, (0..NODES, 0u32..3), (version(), version()), 0u8..6).prop_map(
            |(n, service, (node, slot), (version, if_revision), kind)| {
                let (task, service) = (services::task_id(n), id(service));
                let new = NewTask { id: task, service, version, slot, node: id(node), endpoints: Vec::new(), earlier_failures: 0 };
                let change = match kind {
                    0 | 1 => TaskChange::Place { task: new, is_held: true, after: 0, instead_of: Vec::new(), replaces_server: false },
                    2 => TaskChange::Release { task, only_reads: false, endpoints: (0..u64::from(slot)).map(|i| id(5000 + n * 10 + i)).collect() },
                    3 => TaskChange::Stop(task),
                    4 => TaskChange::Adopt(task),
                    _ => TaskChange::RemoveSlot(slot),
                };
                Command::ChangeTasks(ChangeTasks { service, if_revision, changes: vec![change] })
            }
        ),
        2 => (0..TASKS).prop_map(|n| Command::StopTasks(vec![services::task_id(n)])),
        8 => (0..NODES, 0..TASKS, select(Vec::from([TaskState::Running, TaskState::Failed, TaskState::Shutdown])))
            .prop_map(|(n, task, state)| {
                let tasks = vec![(services::task_id(task), services::ended(state))];
                Command::ReportTasks(ReportTasks { node: id(n), tasks })
            }),
        4 => (0..NODES, 0u64..3).prop_map(|(n, session)| services::engine(n, session)),
        4 => (0..FILES, 0u8..3, any::<bool>()).prop_map(|(n, text, is_secret)| {
            secrets_and_configs::file(n, file_kind(is_secret), &format!("f{text}"), 10)
        }),
        3 => (0..FILES, 0u8..3, option::weighted(0.2, 0u64..60), 0usize..4).prop_map(|(n, text, if_revision, bytes)| {
            let data = (bytes > 0).then(|| Arc::new(SecretOrConfigData(vec![b'y'; bytes])));
            Command::UpdateFile(UpdateFile { file: id(n), document: format!("{text}").into(), data, if_revision, deferred: Vec::new() })
        }),
        2 => (0..FILES).prop_map(|n| Command::RemoveFile { file: id(n) }),
        25 => (0..NODES, collection::vec(0..ENDPOINTS, 1..6)).prop_map(|(n, ids)| Command::ReleaseEndpoints {
            node: id(n),
            endpoints: ids.into_iter().map(|wish| own(n, id(wish), 0)).collect(),
        }),
    ]
}

/// Usually returns one of the ids that only this node uses, so that most releases find an endpoint. Sometimes returns `wish`,
/// which may be the id of another node's endpoint.
fn own(node: u64, wish: EndpointId, step: u64) -> EndpointId {
    let wished: u64 = wish.as_str().parse().unwrap_or_default();
    if wished == ENDPOINTS - 1 { wish } else { id(1000 + node * ENDPOINTS + (wished + step) % 8) }
}

/// The version of a service.
fn version() -> impl Strategy<Value = u64> {
    prop_oneof![Just(FIRST_SERVICE), 0u64..60]
}

fn register() -> impl Strategy<Value = Command> {
    (0..NODES, 0u64..3, 0u8..3).prop_map(|(n, session, variant)| registration(n, session, variant))
}

/// Each `variant` has another data-path address. Variant 2 also has the host name of the next node.
fn registration(n: u64, session: u64, variant: u8) -> Command {
    Command::RegisterNode(RegisterNode {
        node: id(n),
        session: id(session),
        manager: id(0),
        hostname: format!("h{}", n + u64::from(variant / 2)),
        addr: [192, 168, 0, n as u8].into(),
        data_path_addr: [192, 168, variant, n as u8].into(),
        version: String::from("0.1.0"),
        features: FEATURE_LEVEL,
    })
}

fn update_node() -> impl Strategy<Value = Command> {
    let role = option::of(select(Vec::from([Role::Worker, Role::Manager])));
    let availability = option::of(select(Vec::from([Availability::Active, Availability::Drain])));
    let labels = (option::of(0u8..3), option::weighted(0.2, 0u8..3));
    (0..NODES, role, availability, labels, option::weighted(0.1, 0u64..40)).prop_map(
        |(n, role, availability, (add, remove), if_revision)| {
            let label = |n: u8| format!("l{n}");
            let update = NodeUpdate {
                role,
                availability,
                keeps_stuck_tasks: false,
                prepares_reboot: false,
                labels_add: add.into_iter().map(|n| (label(n), String::from("x"))).collect(),
                labels_remove: remove.into_iter().map(label).collect(),
            };
            Command::UpdateNode(UpdateNode { node: id(n), update, if_revision })
        },
    )
}

fn status() -> impl Strategy<Value = Command> {
    use NodeState::{Disconnected, Down, Pending, Ready, Unknown};
    let state = select(Vec::from([Pending, Ready, Unknown, Down, Disconnected]));
    (0..NODES, state, option::of(0u64..3)).prop_map(|(n, state, session)| Command::SetNodeStatus {
        node: id(n),
        state,
        message: String::new(),
        session: session.map(id),
    })
}

/// Subnets to ask for: inside the IPv4 pool, outside it and around it, and one IPv6 subnet.
const SUBNETS: &[&[&str]] = &[
    &[],
    &["10.9.0.8/29"],
    &["10.9.0.16/30", "172.30.0.0/30"],
    &["172.30.0.0/29"],
    &["10.9.0.0/16"],
    &["fd00:1::/126"],
    &["172.30.0.4/30", "172.30.0.0/30"],
];

fn new_network() -> impl Strategy<Value = Command> {
    let subnets = select(SUBNETS);
    let flags =
        (any::<bool>(), prop::bool::weighted(0.9), option::weighted(0.2, 4096u32..4099), any::<bool>());
    (0..NETWORKS, 0u8..6, subnets, flags, prop::bool::weighted(0.2)).prop_map(
        |(n, text, subnets, (ipv6, attachable, vni, encrypted), avoid)| {
            let mut spec = spec(&format!("n{text}"));
            spec.ipam = subnets.iter().map(|subnet| ipam(subnet)).collect();
            (spec.ipv6, spec.attachable, spec.vni) = (ipv6, attachable, vni.and_then(Vni::new));
            spec.encrypted = encrypted;
            if text % 2 == 0 {
                spec.set_option("vip", "").unwrap();
            }
            let avoid = if avoid { ["10.9.0.0/27".parse().unwrap()].into() } else { Vec::new() };
            Command::CreateNetwork(CreateNetwork { id: id(n), spec, avoid, is_ingress: false })
        },
    )
}

/// Endpoints on `ingress`: services that may publish the same port, and routers.
fn publishing() -> impl Strategy<Value = NewEndpoint> {
    let port = (80u16..83, any::<bool>()).prop_map(|(published, tcp)| PublishedPort {
        protocol: if tcp { Protocol::Tcp } else { Protocol::Udp },
        published,
        target: 80,
    });
    let aliases = collection::vec(0u8..3, 0..3);
    (0..ENDPOINTS, 0u8..40, collection::vec(port, 0..3), aliases).prop_map(|(n, text, ports, aliases)| {
        NewEndpoint {
            aliases: aliases.into_iter().map(|a| name(&format!("alias{a}"))).collect(),
            is_router: ports.is_empty(),
            ports,
            ..endpoint(n, 999, &format!("p{text}"))
        }
    })
}

fn verdict() -> impl Strategy<Value = Verdict> {
    let reason = || "a task has failed".to_string();
    select(Vec::from([
        Verdict::Good,
        Verdict::Accepted,
        Verdict::Pause(reason()),
        Verdict::RollBack(reason()),
    ]))
}

fn file_kind(is_secret: bool) -> SecretOrConfigKind {
    if is_secret { SecretOrConfigKind::Secret } else { SecretOrConfigKind::Config }
}

fn service_spec() -> impl Strategy<Value = StoredSpec> {
    let port = select(Vec::from([None, Some(None), Some(Some(80)), Some(Some(81))]));
    let file = option::weighted(0.3, (0..FILES, any::<bool>()));
    (collection::vec(0..NETWORKS, 0..3), port, any::<bool>(), 0u8..3, file).prop_map(
        |(networks, port, vip, text, file)| {
            let discovery = if vip { Discovery::VirtualAddress } else { Discovery::Tasks };
            StoredSpec {
                ports: port.into_iter().map(services::on_every_node).collect(),
                discovery,
                files: file
                    .into_iter()
                    .map(|(n, secret)| secrets_and_configs::used(file_kind(secret), n))
                    .collect(),
                template: format!("{text}").into(),
                ..services::service_spec("s", &networks)
            }
        },
    )
}

fn new_endpoint() -> impl Strategy<Value = NewEndpoint> {
    let asked = select(&["10.9.0.10", "172.30.0.2", "172.30.0.6", "fd00:1::2", "10.20.0.9", "10.20.0.15"]);
    let mac = select(&["02:42:0a:09:00:0a", "02:00:00:00:00:01", "01:00:00:00:00:01"]);
    let place = (0..ENDPOINTS, 0..NETWORKS, 0u8..40);
    (place, option::weighted(0.15, asked), option::weighted(0.05, mac), 0usize..3).prop_map(
        |((n, network, text), asked, mac, aliases)| NewEndpoint {
            aliases: (0..aliases).map(|a| name(&format!("alias{a}"))).collect(),
            ip: asked.map(ip),
            mac: mac.map(|mac| mac.parse().unwrap()),
            ..endpoint(n, network, &format!("e{text}"))
        },
    )
}
