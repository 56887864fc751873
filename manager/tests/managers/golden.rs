//! Reads and writes samples of the log, the snapshot and the messages of each feature level. Later releases must be
//! able to read them.

use prost::Message;
use std::fmt::{Display, Write};
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use swarm_model::*;
use swarm_proto::v1;
use swarm_state::*;

/// One line of the log: the command's name, the entry and the reply as they were written.
pub struct Logged {
    pub verb: String,
    pub entry: Vec<u8>,
    pub reply: Vec<u8>,
}

pub struct Golden {
    pub log: Vec<Logged>,
    pub snapshot: Vec<u8>,
    /// Message types and encoded messages.
    pub messages: Vec<(String, Vec<u8>)>,
}

fn dir(level: impl Display) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/level-{level}"))
}

pub fn exists(level: u32) -> bool {
    dir(level).exists()
}

/// `level` is a number, or the name of a further sample such as `9-services`.
pub fn read(level: impl Display + Copy) -> Golden {
    let text = |name: &str| fs::read_to_string(dir(level).join(name)).unwrap();
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let log = text("log.txt");
    let log = log.lines().map(words).map(|columns| Logged {
        verb: columns[0].clone(),
        entry: from_hex(&columns[1]),
        reply: from_hex(&columns[2]),
    });
    let messages = text("messages.txt");
    let messages = messages.lines().map(words).map(|columns| (columns[0].clone(), from_hex(&columns[1])));
    Golden {
        log: log.collect(),
        snapshot: from_hex(text("snapshot.txt").trim()),
        messages: messages.collect(),
    }
}

#[expect(clippy::string_slice, reason = "the text is ASCII")]
fn from_hex(text: &str) -> Vec<u8> {
    (0..text.len() / 2).map(|i| u8::from_str_radix(&text[2 * i..2 * i + 2], 16).unwrap()).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

pub fn pack<T: serde::Serialize>(value: &T) -> Vec<u8> {
    rmp_serde::to_vec_named(value).unwrap()
}

/// Writes the samples of the current feature level.
pub fn write() {
    let dir = dir(FEATURE_LEVEL);
    fs::create_dir_all(&dir).unwrap();
    let mut state = State::default();
    let mut log = String::new();
    for (index, command) in (1u64..).zip(commands()) {
        let verb = command.verb();
        // Every second entry has a request ID, so that the samples contain both forms.
        let request = index.is_multiple_of(2).then(|| id(300 + index));
        let entry = Entry { request, now_ms: 1_700_000_000_000 + index * 1_000, command };
        let reply = apply(&mut state, index, &entry).reply;
        writeln!(log, "{verb:?} {} {}", hex(&pack(&entry)), hex(&pack(&reply))).unwrap();
    }
    let messages: String =
        messages(&state).iter().map(|(name, bytes)| format!("{name} {}\n", hex(bytes))).collect();
    fs::write(dir.join("log.txt"), log).unwrap();
    fs::write(dir.join("snapshot.txt"), format!("{}\n", hex(&pack(&state.snapshot())))).unwrap();
    fs::write(dir.join("messages.txt"), messages).unwrap();
}

pub fn id<K>(n: u64) -> Id<K> {
    format!("{n:0>25}").parse().unwrap()
}

fn admission(n: u64, role: Role) -> AdmitNode {
    let addr = IpAddr::from([192, 0, 2, n as u8]);
    AdmitNode {
        node: id(n),
        hostname: format!("h{n}"),
        role,
        availability: Availability::Active,
        labels: [("zone".to_owned(), format!("z{n}"))].into(),
        addr,
        data_path_addr: addr,
        version: "0.1.0".to_owned(),
        features: FEATURE_LEVEL,
    }
}

fn manager_info(n: u64) -> ManagerInfo {
    let addr = format!("192.0.2.{n}:2377").parse().unwrap();
    ManagerInfo { raft_id: 100 + n, addr, member: MemberState::Voter }
}

pub fn register(n: u64) -> Command {
    let AdmitNode { node, hostname, addr, data_path_addr, version, features, .. } =
        admission(n, Role::Worker);
    let (session, manager) = (id(200 + n), id(1));
    Command::RegisterNode(RegisterNode {
        node,
        session,
        manager,
        hostname,
        addr,
        data_path_addr,
        version,
        features,
    })
}

fn creation() -> Command {
    Command::CreateCluster(Box::new(CreateCluster {
        cluster: id(1),
        settings: ClusterSettings {
            reschedule_after_ms: 0,
            default_addr_pools: vec!["10.0.0.0/8".parse().unwrap()],
            subnet_prefix: 24,
            ipv6_pool: "fd12:3456:789a::/48".parse().unwrap(),
            data_path_port: 4789,
            cert_expiry_ms: 7_776_000_000,
            heartbeat_ms: 1_500,
            snapshot_interval: 1_000,
            max_snapshots: 0,
            autolock: false,
            cert_grace_ms: ClusterSettings::DEFAULT_CERT_GRACE_MS,
            key_rotation_ms: ClusterSettings::DEFAULT_KEY_ROTATION_MS,
            task_history: 3,
            log_entries_kept: Some(1_200),
            force_rotate: 1,
            is_scheduling_paused: false,
            http: Default::default(),
            images: Default::default(),
            encryption: Default::default(),
        },
        join_secrets: JoinSecrets { worker: "w".repeat(25), manager: "m".repeat(25) },
        root_ca_cert: "certificate".to_owned(),
        root_ca_key: "key".to_owned(),
        first: admission(1, Role::Manager),
        manager: manager_info(1),
        ingress: id(999),
        avoid: vec!["192.0.2.0/24".parse().unwrap()],
        feature_level: FEATURE_LEVEL,
    }))
}

fn network(n: u64, name: &str, ipam: Vec<IpamConfig>) -> Command {
    let spec = NetworkSpec {
        attachable: true,
        ipv6: true,
        mtu: Some(1400),
        ipam,
        options: [("a".to_owned(), "b".to_owned())].into(),
        labels: [("c".to_owned(), "d".to_owned())].into(),
        ..NetworkSpec::new(name.parse().unwrap(), Driver::Overlay)
    };
    Command::CreateNetwork(CreateNetwork { id: id(n), spec, avoid: Vec::new(), is_ingress: false })
}

fn ipam() -> Vec<IpamConfig> {
    vec![IpamConfig {
        subnet: Some("10.7.0.0/16".parse().unwrap()),
        gateway: Some("10.7.0.9".parse().unwrap()),
        ip_range: Some("10.7.1.0/24".parse().unwrap()),
        aux_addresses: [("router".to_owned(), "10.7.1.5".parse().unwrap())].into(),
    }]
}

fn endpoint(n: u64, network: u64) -> NewEndpoint {
    NewEndpoint {
        id: id(n),
        network: id(network),
        sandbox: id(n),
        name: format!("e{n}").parse().unwrap(),
        aliases: vec!["web".parse().unwrap()],
        ip: None,
        mac: None,
        ports: Vec::new(),
        second_ip: None,
        is_router: false,
        existed: false,
        readiness: Default::default(),
        virtuals: Vec::new(),
        labels: None,
        route_target: None,
    }
}

/// Most kinds of commands. Some are rejected.
fn commands() -> Vec<Command> {
    let attach = |node, endpoints| Command::CreateEndpoints(CreateEndpoints { node: id(node), endpoints });
    let lost = Command::SetNodeStatus {
        node: id(3),
        state: NodeState::Unknown,
        message: "silent".to_owned(),
        session: Some(id(203)),
    };
    let update = NodeUpdate {
        availability: Some(Availability::Drain),
        labels_add: [("disk".to_owned(), "ssd".to_owned())].into(),
        ..NodeUpdate::default()
    };
    vec![
        Command::NoOp,
        creation(),
        Command::RotateJoinSecret(RotateJoinSecret { role: Role::Worker, secret: "x".repeat(25) }),
        Command::AdmitNode(admission(2, Role::Manager)),
        Command::AdmitNode(admission(3, Role::Worker)),
        Command::AdmitNode(admission(4, Role::Worker)),
        Command::AdmitNode(admission(5, Role::Worker)),
        register(1),
        register(2),
        register(3),
        register(4),
        Command::SetManager { node: id(2), manager: Some(manager_info(2)) },
        lost,
        register(3),
        network(11, "first", ipam()),
        network(12, "overlaps", ipam()),
        network(13, "second", Vec::new()),
        attach(3, vec![endpoint(21, 11), endpoint(22, 13)]),
        attach(4, vec![endpoint(23, 11)]),
        Command::ReleaseEndpoints { node: id(3), endpoints: vec![id(22)] },
        Command::RemoveNetwork { network: id(11) },
        Command::PruneNetworks,
        Command::LeaveNode { node: id(4) },
        Command::UpdateNode(UpdateNode { node: id(3), update, if_revision: None }),
        Command::RemoveNode { node: id(5), force: true },
        Command::SetFeatureLevel {
            level: FEATURE_LEVEL,
            leader_records: Some(LeaderRecords {
                routes: Vec::new(),
                epoch: Epoch::default(),
                features: (1..=4).map(|n| (id(n), FEATURE_LEVEL)).collect(),
                past: Vec::new(),
            }),
        },
        network(14, "third", Vec::new()),
        attach(3, vec![NewEndpoint { existed: true, ..endpoint(24, 14) }]),
        Command::SetReadiness(SetReadiness {
            node: id(3),
            endpoints: vec![(id(24), Readiness::Stopping)],
            ipv6_disabled: vec![],
        }),
        Command::ReplaceManagers(Box::new(ReplaceManagers {
            survivor: admission(1, Role::Manager),
            manager: ManagerInfo { raft_id: 777, ..manager_info(1) },
            random: 7,
            fork: None,
        })),
    ]
}

fn messages(state: &State) -> Vec<(&'static str, Vec<u8>)> {
    use v1::worker_message::Message::{Heartbeat, Programmed, Register};
    let worker = |message| v1::WorkerMessage { message: Some(message) }.encode_to_vec();
    let registration = v1::Register {
        hostname: "h3".to_owned(),
        addr: "192.0.2.3".to_owned(),
        data_path_addr: "192.0.2.3".to_owned(),
        version: "0.1.0".to_owned(),
        held: vec![id::<Endpoint>(21).to_string()],
        revision: 20,
        features: FEATURE_LEVEL,
        ..v1::Register::default()
    };
    let issue = v1::IssueRequest {
        token: "SWMTKN-1-a-b".to_owned(),
        csr_der: vec![1, 2, 3],
        hostname: "h5".to_owned(),
        version: "0.1.0".to_owned(),
        request_id: id::<Node>(7).to_string(),
        addr: "192.0.2.5".to_owned(),
        data_path_addr: "192.0.2.5".to_owned(),
        features: FEATURE_LEVEL,
        ..v1::IssueRequest::default()
    };
    let propose = v1::ProposeRequest {
        method: "Control/PruneNetworks".to_owned(),
        request_id: id::<Node>(8).to_string(),
        command: pack(&Command::PruneNetworks),
    };
    let assigned = state.assigned(&id(3));
    vec![
        ("WorkerMessage", worker(Register(registration))),
        ("WorkerMessage", worker(Heartbeat(v1::Heartbeat::default()))),
        ("WorkerMessage", worker(Programmed(v1::Programmed { revision: 20 }))),
        ("ManagerMessage", v1::ManagerMessage::from(&Assignment::Complete(assigned.clone())).encode_to_vec()),
        ("ManagerMessage", v1::ManagerMessage::from(&incremental(&assigned)).encode_to_vec()),
        ("IssueRequest", issue.encode_to_vec()),
        ("ProposeRequest", propose.encode_to_vec()),
    ]
}

/// An assignment with most kinds of changes.
fn incremental(assigned: &NodeAssignment) -> Assignment {
    let network = assigned.networks.values().next().unwrap();
    let endpoint = assigned.endpoints.values().next().unwrap();
    let peer = assigned.peers.values().next().unwrap();
    let changes = vec![
        Change::PutNetwork(network.clone()),
        Change::DropNetwork(network.id),
        Change::PutEndpoint(endpoint.clone()),
        Change::DropEndpoint(endpoint.id),
        Change::PutPeer(peer.clone()),
        Change::DropPeer(peer.node),
        Change::Managers(assigned.managers.clone()),
        Change::Settings(assigned.settings.clone()),
        Change::Role(Role::Worker),
    ];
    Assignment::Incremental { applies_to: assigned.revision, results_in: assigned.revision + 1, changes }
}
