//! Tests that every object is the same after a conversion to its message and back, and that invalid messages
//! are refused without a panic.
#![cfg(test)]

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use prost::Message;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use swarm_model::*;
use swarm_proto::{AssignmentDecoder, AssignmentEncoder};
use swarm_proto::{ConvertError, v1};

fn id<K>() -> impl Strategy<Value = Id<K>> {
    any::<[u8; 16]>().prop_map(Id::from_random)
}
fn text() -> impl Strategy<Value = String> {
    vec(any::<char>(), 0..6).prop_map(String::from_iter)
}
fn name() -> impl Strategy<Value = DnsName> {
    "[a-zA-Z0-9]([a-zA-Z0-9_-]{0,20}[a-zA-Z0-9])?".prop_map(|name| name.parse().unwrap())
}
fn mac() -> impl Strategy<Value = MacAddr> {
    any::<[u8; 6]>().prop_map(MacAddr)
}
fn net() -> impl Strategy<Value = ipnet::IpNet> {
    (any::<IpAddr>(), 0u8..=128).prop_map(|(ip, length)| {
        let most = if ip.is_ipv4() { 32 } else { 128 };
        ipnet::IpNet::new(ip, length.min(most)).unwrap()
    })
}
fn words() -> impl Strategy<Value = BTreeMap<String, String>> {
    btree_map(text(), text(), 0..4)
}
fn aux() -> impl Strategy<Value = BTreeMap<String, IpAddr>> {
    btree_map(text(), any::<IpAddr>(), 0..3)
}
fn socket() -> impl Strategy<Value = std::net::SocketAddr> {
    (any::<IpAddr>(), any::<u16>()).prop_map(Into::into)
}
fn pick<T: Copy + Debug + 'static>(all: &'static [T]) -> impl Strategy<Value = T> {
    (0..all.len()).prop_map(|i| all[i])
}

prop_compose! {
    fn status()(state in pick(&[NodeState::Pending, NodeState::Ready, NodeState::Unknown, NodeState::Down,
        NodeState::Disconnected]), message in text(), since_ms: u64) -> NodeStatus {
        NodeStatus { state, message, since_ms }
    }
}
prop_compose! {
    fn manager()(raft_id: u64, addr in socket(), member in pick(&[MemberState::Learner, MemberState::Voter]))
        -> ManagerInfo {
        ManagerInfo { raft_id, addr, member }
    }
}
prop_compose! {
    fn engine()(version in text(), platform in (text(), text()), resources in any::<(u64, u64)>(),
        labels in words(), flags: (bool, bool), is_disk_full: bool) -> Engine {
        let (os, architecture) = platform;
        let (nano_cpus, memory_bytes) = resources;
        let (platform, resources) = (Platform { os, architecture }, Resources { nano_cpus, memory_bytes });
        let (refuses_host_rights, is_away) = flags;
        let config_networks = labels.keys().cloned().collect();
        let shares = labels.values().cloned().collect();
        Engine { version, platform, resources, labels, refuses_host_rights, is_away, config_networks, is_disk_full, shares }
    }
}
prop_compose! {
    /// Ports with an address come last, as they do in a message.
    fn host_ports()(mut ports in vec(service_port(), 0..3)) -> Vec<ServicePort> {
        ports.sort_by_key(|port| port.ip.is_some());
        ports
    }
}
prop_compose! {
    fn service_port()(port in port(), is_chosen: bool, host: bool, ip: Option<std::net::IpAddr>) -> ServicePort {
        let PublishedPort { protocol, published, target } = port;
        let mode = if host { PublishMode::Host } else { PublishMode::Ingress };
        ServicePort { protocol, target, published: (!is_chosen).then_some(published), mode, ip: ip.filter(|_| host) }
    }
}
prop_compose! {
    fn attempt_end()(number: u32, is_periodic: bool, message in text(), container in text(), failure in option::of(pick(&[
        FailureReason::ExitCode, FailureReason::OutOfMemory, FailureReason::Unhealthy, FailureReason::ImagePull,
        FailureReason::RegistryLogin, FailureReason::StartError, FailureReason::ContainerRemoved, FailureReason::NetworkLost,
        FailureReason::EngineStopped]))) -> AttemptEnd {
        AttemptEnd { number, failure, message, container, is_periodic }
    }
}
prop_compose! {
    fn task_status()(state in pick(&[TaskState::Starting, TaskState::Running, TaskState::Complete, TaskState::Failed,
        TaskState::Shutdown]), message in text(), container in text(), output in text(), exit_code: Option<i32>, failures: u32,
        since_ms: u64, ports in vec(port(), 0..3), progress: (bool, u32), last_attempt in option::of(attempt_end())) -> TaskStatus {
        let (is_prepared, attempts) = progress;
        let missing = [None, Some(MissingData::Volume("data".into())), Some(MissingData::Path("/srv".into()))];
        let data = DataStatus {
            anonymous_volumes: vec![AnonymousVolume { name: "0a".into(), target: "/data".into() }],
            anonymous_paths: vec!["/empty".into()],
            has_only_image_files: attempts % 2 == 0,
            local_binds: [None, Some(0)].map(|fingerprint| swarm_model::LocalBind { target: "/uploads".into(), fingerprint }).into(),
            unchanged_paths: vec!["/data".into()],
            missing: missing[attempts as usize % 3].clone(),
            notices: [VolumeNoticeKind::HidesVolume, VolumeNoticeKind::HidesImage, VolumeNoticeKind::LeftBehind, VolumeNoticeKind::Deleted, VolumeNoticeKind::UsesCopy]
                .map(|kind| VolumeNotice { kind, target: "/data".into(), volume: "0b".into() }).into(),
        };
        TaskStatus { state, message, container, exit_code, output, ports, failures, since_ms, is_prepared, attempts, last_attempt, data, has_exited_unattended: false, start: Default::default(),}
    }
}
prop_compose! {
    fn file_use()(kind in pick(&[SecretOrConfigKind::Secret, SecretOrConfigKind::Config]), file in id(), target in text(), owner: (u32, u32),
        mode: u32, version: u64, is_template: bool) -> SecretOrConfigRef {
        let (uid, gid) = owner;
        SecretOrConfigRef { kind, file, version, is_template, target, uid, gid, mode }
    }
}
prop_compose! {
    fn task()(ids in (id(), id()), service_name in name(), service_labels in words(), slot: u32,
        flags: (bool, bool, bool, bool), earlier: (u32, u32), status in task_status(), endpoints in vec(id(), 0..3),
        host_ports in host_ports(), files in vec(file_use(), 0..3), template in text(),
        login in "[a-z]{0,3}") -> AssignedTask {
        let ((id, service), (is_job, wanted, hands_over, is_held), (earlier_failures, earlier_attempts)) = (ids, flags, earlier);
        let login = Some(login).filter(|login| !login.is_empty()).map(RegistryLogin).map(Into::into);
        let (service_labels, files) = (service_labels.into(), files.into());
        AssignedTask {
            id, service, service_name, service_labels, slot, is_job, wanted, hands_over, earlier_failures, status, endpoints, host_ports,
            files, template: template.into(), login, is_held, earlier_attempts, checked_volumes: vec!["data".into()],
            expected_volumes: vec!["db".into()],
            is_probed: true,
            macvlans: vec![MacvlanNetwork { id: Id::from_random([1; 16]), name: "lan".parse().unwrap(), config_from: "lan.config".into() }], has_safe_defaults: false, must_serve: Default::default(),
            is_rechecked: true,}
    }
}
prop_compose! {
    fn node()(id in id(), hostname in text(), role in pick(&[Role::Worker, Role::Manager]),
        availability in pick(&[Availability::Active, Availability::Pause, Availability::Drain]), labels in words(),
        addr: IpAddr, data_path_addr: IpAddr, version in text(), status in status(),
        manager in option::of(manager()), joined_ms: u64, numbers in any::<(u64, u32)>(),
        engine in option::of(engine())) -> Node {
        let (revision, features) = numbers;
        Node { reboot_announced_ms: None,
            id, hostname, role, availability, labels, addr, data_path_addr, version, status, manager, joined_ms,
            revision, features, incarnation: None, engine, keeps_stuck_tasks: false, is_cut_off: false, tunnel: None, announced_stop: false, last_absence: None,
        }
    }
}
prop_compose! {
    fn node_ref()(id in id(), hostname in text()) -> NodeRef {
        NodeRef { id, hostname }
    }
}
prop_compose! {
    fn finding()(texts in vec(text(), 5), severity in pick(&[Severity::Broken, Severity::Risk]),
        node in option::of(node_ref()), other in option::of(node_ref()), since_ms: u64) -> Finding {
        let [code, object, what, breaks, fix] = texts.try_into().unwrap();
        Finding { code, severity, node, other, object, what, breaks, fix, since_ms }
    }
}
prop_compose! {
    fn ipam()(subnet in option::of(net()), gateway in option::of(any::<IpAddr>()), ip_range in option::of(net()),
        aux_addresses in aux()) -> IpamConfig {
        IpamConfig { subnet, gateway, ip_range, aux_addresses }
    }
}
prop_compose! {
    fn spec()(name in name(), driver in pick(&[Driver::Overlay, Driver::Bridge, Driver::Macvlan]),
        flags: [bool; 4], mtu in option::of(1u16..), vni in option::of(1..=Vni::MAX), ipam in vec(ipam(), 0..3),
        options in words(), labels in words()) -> NetworkSpec {
        let [attachable, internal, ipv6, encrypted] = flags;
        let vni = vni.and_then(Vni::new);
        let config_from = (driver == Driver::Macvlan).then(|| "lan-config".to_owned());
        NetworkSpec { name, driver, attachable, internal, ipv6, encrypted, mtu, vni, ipam, options, labels, config_from }
    }
}
prop_compose! {
    fn subnet()(cidr in net(), gateway: IpAddr, ip_range in option::of(net()), aux_addresses in aux()) -> Subnet {
        Subnet { cidr, gateway, ip_range, aux_addresses }
    }
}
prop_compose! {
    fn network()(id in id(), spec in spec(), vni in 1..=Vni::MAX, subnets in vec(subnet(), 0..3), predefined: bool,
        created_ms: u64) -> Network {
        Network { id, spec, vni: Vni::new(vni).unwrap(), subnets, predefined, stack: None, created_ms }
    }
}
prop_compose! {
    fn port()(protocol in pick(&[Protocol::Tcp, Protocol::Udp]), published in 1u16.., target in 1u16..) -> PublishedPort {
        PublishedPort { protocol, published, target }
    }
}
prop_compose! {
    fn publication()(port in port(), host: bool, ip: Option<std::net::Ipv4Addr>) -> Publication {
        let mode = if host { PublishMode::Host } else { PublishMode::Ingress };
        Publication { port, mode, ip: ip.filter(|_| host) }
    }
}
prop_compose! {
    fn endpoint()(ids in (id(), id(), id(), id()), name in name(), aliases in vec(name(), 0..3),
        addresses in vec(net(), 0..3), mac in mac(), created_ms: u64, ports in vec(port(), 0..3),
        virtuals in vec((name(), any::<std::net::Ipv4Addr>()), 0..3),
        readiness in pick(&[Readiness::Ready, Readiness::Starting, Readiness::Unhealthy, Readiness::Paused,
            Readiness::Stopping])) -> Endpoint {
        let (id, network, node, sandbox) = ids;
        let virtuals = virtuals.into_iter().map(|(alias, ip)| VirtualAddress { alias, ip }).collect();
        let route_target = (created_ms % 3 == 1).then(|| RouteTarget { service: sandbox.to_string().parse().unwrap(), ports: [80, 65_535].into() }.into());
        Endpoint { id, network, node, sandbox, name, aliases, addresses, mac, created_ms, ports, virtuals, readiness, labels: None, is_ipv6_disabled: created_ms % 2 == 1, route_target, is_fallback: false,}
    }
}
prop_compose! {
    fn settings()(pools in vec((any::<std::net::Ipv4Addr>(), 0u8..=32), 0..3), subnet_prefix: u8,
        v6 in (any::<std::net::Ipv6Addr>(), 0u8..=128), data_path_port: u16, times: [u64; 6], max_snapshots: u32,
        flags: (bool, bool), task_history: i64, log_entries_kept: Option<u64>, force_rotate: u64) -> ClusterSettings {
        let (autolock, is_scheduling_paused) = flags;
        let [cert_expiry_ms, heartbeat_ms, snapshot_interval, cert_grace_ms, key_rotation_ms, reschedule_after_ms] = times;
        ClusterSettings {
            default_addr_pools: pools.into_iter().map(|(ip, n)| ipnet::Ipv4Net::new(ip, n).unwrap()).collect(),
            ipv6_pool: ipnet::Ipv6Net::new(v6.0, v6.1).unwrap(),
            subnet_prefix, data_path_port, cert_expiry_ms, heartbeat_ms, snapshot_interval, max_snapshots, autolock,
            cert_grace_ms, key_rotation_ms, reschedule_after_ms, task_history, log_entries_kept, force_rotate, is_scheduling_paused,
            http: HttpSettings { http_port: data_path_port, edge_constraints: vec!["node.role==manager".parse().unwrap()], ..HttpSettings::default() }, images: Default::default(),
            encryption: Encryption { phase: EncryptionPhase::Send, port: data_path_port, step: force_rotate } }
    }
}
fn manager_peer() -> impl Strategy<Value = ManagerPeer> {
    (id(), socket()).prop_map(|(node, addr)| ManagerPeer { node, addr })
}
fn peer() -> impl Strategy<Value = Peer> {
    (id(), text(), any::<(IpAddr, bool, bool, bool)>()).prop_map(
        |(node, hostname, (data_path_addr, is_drained, answers_checks, is_absent))| Peer {
            node,
            hostname,
            data_path_addr,
            is_drained,
            answers_checks,
            is_absent,
        },
    )
}
fn roots() -> impl Strategy<Value = String> {
    vec("[a-z]{1,8}", 0..3).prop_map(|bodies| {
        let root = |body: String| format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
        bodies.into_iter().map(root).collect::<String>()
    })
}
fn worker_settings() -> impl Strategy<Value = WorkerSettings> {
    let past = proptest::collection::vec(any::<u64>(), 0..3);
    let keys = vec(any::<(u64, [u8; 32])>(), 0..3);
    (any::<(u16, u64, u64, u32)>(), past, roots(), keys).prop_map(
        |((data_path_port, heartbeat_ms, epoch, feature_level), past, roots, keys)| WorkerSettings {
            encryption: Encryption { phase: EncryptionPhase::ProbeClear, port: data_path_port, step: epoch },
            address_pools: vec!["10.0.0.0/8".parse().unwrap()],
            feature_level,
            data_path_port,
            heartbeat_ms,
            lineage: swarm_proto::lineage(epoch, &past),
            roots,
            gossip_keys: keys
                .into_iter()
                .map(|(generation, secret)| GossipKey { generation, secret: SecretBytes(secret) })
                .collect(),
        },
    )
}
fn role() -> impl Strategy<Value = Role> {
    pick(&[Role::Worker, Role::Manager])
}
fn member() -> impl Strategy<Value = Member> {
    let target = (text(), any::<IpAddr>())
        .prop_map(|(hostname, data_path_addr)| PathTarget { hostname, data_path_addr });
    let tunnel = any::<([u8; 32], IpAddr, Option<IpAddr>, IpAddr, IpAddr)>().prop_map(
        |(key, addr, nat_gateway, outer_addr, control_addr)| {
            Box::new(MemberTunnel {
                identity: TunnelIdentity { key: TunnelKey(key), addr, nat_gateway },
                outer_addr,
                control_addr,
            })
        },
    );
    (id(), socket(), option::of(target), any::<bool>(), option::of(tunnel)).prop_map(
        |(node, addr, path_target, is_cut_off, tunnel)| Member {
            is_cut_off,
            node,
            addr,
            path_target,
            tunnel,
        },
    )
}
prop_compose! {
    fn pair()(node in id(), incarnation in option::of(any::<[u8; 16]>()), current: u64,
        secrets in proptest::collection::btree_map(any::<u64>(), any::<[u8; 32]>(), 0..3)) -> Pair {
        let secrets = secrets.into_iter().map(|(generation, secret)| (generation, PairSecret(secret))).collect();
        Pair { node, incarnation: incarnation.map(Incarnation), ring: PairRing { current, secrets } }
    }
}
fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        network().prop_map(Change::PutNetwork),
        id().prop_map(Change::DropNetwork),
        endpoint().prop_map(Change::PutEndpoint),
        id().prop_map(Change::DropEndpoint),
        peer().prop_map(Change::PutPeer),
        id().prop_map(Change::DropPeer),
        vec(manager_peer(), 0..3).prop_map(Change::Managers),
        worker_settings().prop_map(Change::Settings),
        role().prop_map(Change::Role),
        member().prop_map(Change::PutMember),
        id().prop_map(Change::DropMember),
        pair().prop_map(Change::PutPair),
        id().prop_map(Change::DropPair),
        task().prop_map(|task| Change::PutTask(Box::new(task))),
        id().prop_map(Change::DropTask),
        retired().prop_map(Change::PutRetired),
        retired().prop_map(|retired| Change::DropRetired(retired.network, retired.ip)),
        stack_service().prop_map(Change::PutStackService),
        stack_service().prop_map(|service| Change::DropStackService(service.network, service.id)),
    ]
}
prop_compose! {
    fn stack_service()(network in id(), id in id(), name in name(), stack in text(), aliases in vec(name(), 0..3)) -> StackService {
        StackService { network, id, name, stack, aliases }
    }
}
prop_compose! {
    fn retired()(network in id(), ip: std::net::Ipv4Addr, service in name()) -> RetiredAddress {
        RetiredAddress { network, ip, service }
    }
}
prop_compose! {
    fn assigned()(revision: u64, settings in worker_settings(), managers in vec(manager_peer(), 0..3),
        networks in vec(network(), 0..3), endpoints in vec(endpoint(), 0..3), peers in vec(peer(), 0..3),
        members in vec(member(), 0..3), pairs in vec(pair(), 0..3), role in option::of(role()),
        tasks in vec(task(), 0..3), retired in vec(retired(), 0..3), services in vec(stack_service(), 0..3)) -> NodeAssignment {
        NodeAssignment {
            revision, settings, managers, role,
            networks: networks.into_iter().map(|n| (n.id, n)).collect(),
            endpoints: endpoints.into_iter().map(|e| (e.id, e)).collect(),
            peers: peers.into_iter().map(|p| (p.node, p)).collect(),
            members: members.into_iter().map(|m| (m.node, m)).collect(),
            pairs: pairs.into_iter().map(|p| (p.node, p)).collect(),
            tasks: tasks.into_iter().map(|t| (t.id, t)).collect(),
            retired: retired.into_iter().map(|r| (r.network, [(r.ip, r.service)].into())).collect(),
            stack_services: services.into_iter().map(|s| (s.network, [(s.id, s)].into())).collect(),
            edge: None,
        }
    }
}
fn assignment() -> impl Strategy<Value = Assignment> {
    let steps = (any::<(u64, u64)>(), vec(change(), 0..4));
    prop_oneof![
        assigned().prop_map(Assignment::Complete),
        steps.prop_map(|((applies_to, results_in), changes)| Assignment::Incremental {
            applies_to,
            results_in,
            changes
        }),
    ]
}

/// Converts model → message → bytes → message → model.
fn round<M, W>(given: &M) -> Result<M, ConvertError>
where
    W: Message + Default + for<'a> From<&'a M>,
    M: TryFrom<W, Error = ConvertError>,
{
    M::try_from(W::decode(&*W::from(given).encode_to_vec()).expect("own encoding decodes"))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..Default::default() })]

    #[test]
    fn objects_survive_encoding_and_decoding(node in node(), network in network(), endpoint in endpoint(), settings in settings(),
        publication in publication(), finding in finding()) {
        prop_assert_eq!(round::<_, v1::Finding>(&finding), Ok(finding));
        prop_assert_eq!(round::<_, v1::Publication>(&publication), Ok(publication));
        prop_assert_eq!(round::<_, v1::Node>(&node), Ok(node));
        prop_assert_eq!(round::<_, v1::Network>(&network), Ok(network));
        prop_assert_eq!(round::<_, v1::Endpoint>(&endpoint), Ok(endpoint));
        prop_assert_eq!(round::<_, v1::ClusterSettings>(&settings), Ok(settings));
    }

    #[test]
    fn assignments_survive_encoding_and_decoding(assignment in assignment()) {
        for message in [v1::ManagerMessage::from(&assignment), AssignmentEncoder::default().encode(&assignment)] {
            prop_assert_eq!(AssignmentDecoder::default().decode(message), Some(Ok(assignment.clone())));
        }
    }

    /// Four tasks of one service come, go and change between three specs.
    #[test]
    fn spec_is_sent_only_if_no_task_of_the_receiver_has_it(base in task(), steps in vec((0..4u8, 0..5usize), 1..40)) {
        let (mut encoder, mut decoder) = (AssignmentEncoder::default(), AssignmentDecoder::default());
        let mut held = NodeAssignment::default();
        for (number, step) in steps {
            let (id, template) = (TaskId::from_random([number; 16]), format!("<spec {step}>"));
            let change = |change| Assignment::Incremental { applies_to: held.revision, results_in: held.revision + 1, changes: vec![change] };
            let specs: std::collections::BTreeSet<&str> = held.tasks.values().map(|task| &*task.template).collect();
            let (assignment, expected) = match step {
                3 => (change(Change::DropTask(id)), 0),
                4 => (Assignment::Complete(held.clone()), specs.len()),
                _ => {
                    let task = AssignedTask { id, template: template.as_str().into(), ..base.clone() };
                    (change(Change::PutTask(Box::new(task))), usize::from(!specs.contains(template.as_str())))
                }
            };
            let message = encoder.encode(&assignment);
            prop_assert_eq!(message.encode_to_vec().windows(6).filter(|text| *text == b"<spec ").count(), expected);
            prop_assert_eq!(decoder.decode(message), Some(Ok(assignment.clone())));
            held.apply(assignment).unwrap();
        }
    }

    /// Puts a random text into one field of a valid message.
    #[test]
    fn bad_text_is_refused_with_the_name_of_its_field(endpoint in endpoint(), bad in text(), which in 0usize..8) {
        let mut wire = v1::Endpoint::from(&endpoint);
        wire.aliases.push("a".into());
        wire.addresses.push("10.0.0.2/24".into());
        let (field, slot) = match which {
            0 => ("id", &mut wire.id),
            1 => ("network", &mut wire.network),
            2 => ("node", &mut wire.node),
            3 => ("sandbox", &mut wire.sandbox),
            4 => ("name", &mut wire.name),
            5 => ("aliases", wire.aliases.last_mut().unwrap()),
            6 => ("addresses", wire.addresses.last_mut().unwrap()),
            _ => ("mac", &mut wire.mac),
        };
        *slot = bad;
        if let Err(error) = Endpoint::try_from(wire) {
            prop_assert_eq!(error.field, field);
        }
    }

    /// Decodes random bytes, and valid messages with one changed byte.
    #[test]
    fn converting_random_bytes_never_panics(bytes in vec(any::<u8>(), 0..200), assignment in assignment(), at: prop::sample::Index) {
        let mut damaged = v1::ManagerMessage::from(&assignment).encode_to_vec();
        if !damaged.is_empty() {
            let at = at.index(damaged.len());
            damaged[at] = damaged[at].wrapping_add(1);
        }
        for bytes in [&bytes[..], &damaged[..]] {
            let Ok(message) = v1::ManagerMessage::decode(bytes) else { continue };
            let _ = AssignmentDecoder::default().decode(message);
        }
        let _ = v1::Node::decode(&bytes[..]).map(Node::try_from);
    }
}

#[test]
fn error_names_the_path_to_the_field() {
    let spec = v1::NetworkSpec {
        name: "a".into(),
        driver: v1::Driver::Overlay.into(),
        ipam: vec![v1::IpamConfig { gateway: "10.0.0.300".into(), ..Default::default() }],
        ..Default::default()
    };
    let network = v1::Network { id: "0".repeat(25), spec: Some(spec), vni: 1, ..Default::default() };
    let error = Network::try_from(network).unwrap_err();
    assert_eq!(error.to_string(), r#"the field spec.ipam.gateway is "10.0.0.300": expected an IP address"#);
    let status = tonic::Status::from(error);
    assert_eq!(status.code(), tonic::Code::InvalidArgument);
}

#[test]
fn answer_keeps_the_error_of_the_node() {
    let error = v1::Answer::new(7, Err(tonic::Status::not_found("there is no sandbox web")));
    let status = v1::Answer::decode(&error.encode_to_vec()[..]).unwrap().into_result().unwrap_err();
    assert_eq!((status.code(), status.message()), (tonic::Code::NotFound, "there is no sandbox web"));
    let findings = v1::answer::Kind::Findings(v1::Findings::default());
    assert_eq!(v1::Answer::new(7, Ok(findings.clone())).into_result().unwrap(), findings);
    for unclear in [v1::Answer::default(), v1::Answer { error: "no".into(), ..Default::default() }] {
        assert!(unclear.into_result().is_err());
    }
}

#[test]
fn findings_of_a_newer_release_are_left_out() {
    let known =
        v1::Finding { code: "clock".into(), severity: v1::Severity::Risk.into(), ..Default::default() };
    let newer = v1::Finding { severity: 77, ..known.clone() };
    let readable = v1::Findings { findings: vec![newer, known], ..Default::default() }.readable();
    assert_eq!(readable.iter().map(|finding| finding.code.as_str()).collect::<Vec<_>>(), ["clock"]);
}

#[test]
fn missing_and_unknown_enum_values_have_errors() {
    let error = Node::try_from(v1::Node { id: "0".repeat(25), ..Default::default() }).unwrap_err();
    assert_eq!(error.to_string(), "the field role is missing: expected worker or manager");
    let error = swarm_proto::enum_field::<Driver>("driver", 77).unwrap_err();
    assert_eq!(error.to_string(), r#"the field driver is "77": expected overlay, bridge or macvlan"#);
    assert_eq!(swarm_proto::enum_field_or("availability", 0, Availability::Active), Ok(Availability::Active));
}
