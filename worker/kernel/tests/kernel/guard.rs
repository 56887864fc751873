//! Tests that the guard drops forged VXLAN packets: from an ordinary program on a node, from a host that is not on the network, from a
//! sandbox through the gateway, and unencrypted ones into an encrypted network.

use crate::net::{self, World, eventually, must, received, run};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, sendto, socket,
};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use swarm_model::{NetworkId, Vni};
use swarm_netns::NetNs;
use swarm_overlay::esp::{GUARD_TABLE, Guard, GuardElement};

/// A VXLAN packet with an Ethernet frame for the second host's sandbox.
fn vxlan(vni: u32) -> Vec<u8> {
    // The VXLAN header: flags and VNI. Then destination MAC, source MAC, EtherType and an empty payload.
    let mut bytes = vec![8, 0, 0, 0];
    bytes.extend((vni << 8).to_be_bytes());
    bytes.extend([0x02, 0x42, 10, 0, 1, 3, 0x02, 0x42, 10, 0, 1, 2, 8, 0]);
    bytes.extend([0; 46]);
    bytes
}

/// Sends from an ordinary socket. Returns true if the kernel accepted the packet.
fn send(from: &NetNs, to: &str, vni: u32) -> bool {
    let to: IpAddr = to.parse().unwrap();
    from.run(|| UdpSocket::bind("0.0.0.0:0").unwrap().send_to(&vxlan(vni), (to, 4789)).is_ok()).unwrap()
}

/// True if a frame arrives. Packets are handled in order, so all earlier ones have been counted or dropped by then.
fn arrives(before: u64, ns: &NetNs, device: &str) -> bool {
    std::panic::catch_unwind(|| eventually("a frame arrives", || received(ns, device) > before)).is_ok()
}

struct Pair {
    world: World,
    network: NetworkId,
    a: NetNs,
    b: NetNs,
}

/// Three hosts, with a sandbox on each of the first two. Nothing is set up on the third.
fn pair() -> Pair {
    let mut world = World::new(3, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(1, 2));
    world.attach(0, network, a, &["10.0.1.2/24"]);
    world.attach(1, network, b, &["10.0.1.3/24"]);
    (0..2).for_each(|host| world.apply(host).unwrap());
    let (a, b) = (world.in_sandbox(0, a), world.in_sandbox(1, b));
    Pair { world, network, a, b }
}

const VNI: u32 = 4097;

#[test]
fn only_a_members_kernel_can_send_into_a_network() {
    let Pair { world, network, a, .. } = pair();
    must(&a, "ping -c 1 -W 60 10.0.1.3");
    let (one, two, three) = (&world.hosts[0].ns, world.hosts[1].overlay(network), &world.hosts[2].ns);
    let before = received(&two, "vxlan0");
    assert!(!send(one, "192.0.2.2", VNI), "a program on a node must not send VXLAN packets");
    assert!(!send(one, "192.0.2.2", 77), "nor with a VNI that only the other host has");
    assert!(send(three, "192.0.2.2", VNI), "nothing stops a host that is not on the network from sending");
    send(&a, "192.0.2.2", VNI);
    must(&a, "ping -c 3 -i 0.01 10.0.1.3");
    assert_eq!(received(&two, "vxlan0"), before + 3, "only the three pings may arrive");
    // Without the guard the packet arrives, so it is the guard that drops it.
    let before = received(&two, "vxlan0");
    // The host may load the guard again before the packet is sent.
    let delete = format!("nft delete table inet {GUARD_TABLE}");
    eventually("a packet leaves without the guard", || {
        run(one, &delete).is_ok() && send(one, "192.0.2.2", VNI)
    });
    assert!(arrives(before, &two, "vxlan0"), "without the guard the packet must arrive");
}

/// Proxmox, for example, creates such devices. Since Linux 4.19 their packets belong to the socket of the program that sent the frame.
#[test]
fn foreign_vxlan_devices_keep_working_beside_a_network() {
    let Pair { world, a, .. } = pair();
    net::foreign_vxlan(&world, 100);
    let (one, two) = (&world.hosts[0].ns, &world.hosts[1].ns);
    must(one, "ping -c 3 -i 0.01 -W 60 10.9.9.2");
    let listener = two.run(|| UdpSocket::bind("10.9.9.2:7000")).unwrap().unwrap();
    listener.set_read_timeout(Some(net::DEADLINE)).unwrap();
    let sender = one.run(|| UdpSocket::bind("10.9.9.1:0")).unwrap().unwrap();
    // Larger than the device's MTU, so it is sent in fragments.
    sender.send_to(&[7; 4000], "10.9.9.2:7000").unwrap();
    assert_eq!(listener.recv(&mut [0; 8000]).unwrap(), 4000);
    must(&a, "ping -c 1 -W 60 10.0.1.3");
    assert!(!send(one, "192.0.2.2", 100), "a program must not send VXLAN packets with the foreign VNI");
    assert!(!send(one, "192.0.2.2", VNI));
}

/// The network keeps working while the guard is missing.
#[test]
fn a_deleted_guard_is_loaded_again() {
    let Pair { world, a, b, .. } = pair();
    must(&world.hosts[0].ns, &format!("nft delete table inet {GUARD_TABLE}"));
    must(&a, "ping -c 1 -W 60 10.0.1.3");
    let listed = || run(&world.hosts[0].ns, &format!("nft list table inet {GUARD_TABLE}")).is_ok();
    eventually("the guard is back", listed);
    must(&b, "ping -c 1 -W 60 10.0.1.2");
    assert!(!send(&world.hosts[0].ns, "192.0.2.2", VNI));
}

/// Loading the table takes longer than the other steps of an attach, and other hosts would drop the first packets in
/// the meantime.
#[test]
fn a_new_network_and_its_members_change_only_the_sets_of_the_guard() {
    let mut world = pair().world;
    // The kernel numbers the tables of a host in the order they are made, and loading makes this one again.
    let listed = |world: &World| must(&world.hosts[0].ns, &format!("nft -a list table inet {GUARD_TABLE}"));
    let table = |world: &World| listed(world).lines().next().unwrap().to_owned();
    let before = table(&world);
    let (network, here, there) =
        (world.network(2, &["10.0.2.0/24"], |_| {}), world.sandbox(0, 12), world.sandbox(2, 13));
    let endpoint = world.attach(0, network, here, &["10.0.2.2/24"]);
    world.apply(0).unwrap();
    // nft lists the new network's VNI, 4098, as 0x1002.
    assert!(!listed(&world).contains("0x1002 . "), "the network has no other members yet");
    world.attach(2, network, there, &["10.0.2.3/24"]);
    world.apply_all();
    assert!(listed(&world).contains("0x1002 . 192.0.2.3"), "{}", listed(&world));
    must(&world.in_sandbox(0, here), "ping -c 1 -W 60 10.0.2.3");
    world.assigned.endpoints.remove(&endpoint);
    world.apply(0).unwrap();
    eventually("the guard no longer covers the network", || !listed(&world).contains("0x1002"));
    assert_eq!(table(&world), before);
}

/// This also holds if the daemon was stopped while the network was removed.
#[test]
fn vni_of_a_removed_network_is_free_for_other_programs() {
    for restarts in [false, true] {
        let Pair { mut world, .. } = pair();
        if restarts {
            (0..2).for_each(|host| world.hosts[host].restart());
        }
        world.assigned.endpoints.clear();
        (0..2).for_each(|host| world.apply(host).unwrap());
        let covers = |host: usize| {
            let guard = run(&world.hosts[host].ns, &format!("nft list table inet {GUARD_TABLE}"));
            guard.is_ok_and(|guard| guard.contains("0x1001"))
        };
        eventually("the guards no longer cover the network", || !covers(0) && !covers(1));
        net::foreign_vxlan(&world, VNI);
        must(&world.hosts[0].ns, "ping -c 1 -W 60 10.9.9.2");
    }
}

/// A program may also change single elements.
#[test]
fn changed_elements_of_the_guard_are_repaired() {
    let Pair { world, a, .. } = pair();
    let ns = &world.hosts[0].ns;
    let listed = || must(ns, &format!("nft list table inet {GUARD_TABLE}"));
    let before = listed();
    must(ns, &format!("nft delete element inet {GUARD_TABLE} members {{ 4097 . 192.0.2.2 }}"));
    eventually("the member is back", || listed() == before);
    must(ns, &format!("nft add element inet {GUARD_TABLE} members {{ 4097 . 192.0.2.3 }}"));
    eventually("the outsider is gone", || listed() == before);
    must(&a, "ping -c 1 -W 60 10.0.1.3");
}

#[test]
fn the_guard_is_removed_with_the_last_network() {
    let Pair { world, .. } = pair();
    let host = &world.hosts[0];
    host.block_on(|reconciler| async move { reconciler.teardown_all().await }).unwrap();
    assert_eq!(must(&host.ns, "nft list ruleset").trim(), "");
}

/// A VXLAN device on a host without a daemon that would repair the guard.
fn bare_device() -> (World, NetNs, NetNs) {
    let world = World::new(2, 1500);
    let (from, to) = (world.hosts[0].ns.clone(), world.hosts[1].ns.clone());
    must(&to, "ip link add vx type vxlan id 4097 dstport 4789 local 192.0.2.2 nolearning");
    must(&to, "ip link set vx up");
    (world, from, to)
}

/// Loads a guard in which the first host is a member of all networks.
fn load(ns: &NetNs, plain: &[u32], encrypted: &[u32]) {
    let members = plain.iter().chain(encrypted).map(|vni| (*vni, 1)).collect::<Vec<_>>();
    load_with(ns, [plain, encrypted], &members);
}

/// Loads a guard for these VNIs. Each of `members` is a VNI and the last byte of a host's address.
fn load_with(ns: &NetNs, [plain, encrypted]: [&[u32]; 2], members: &[(u32, u8)]) {
    let vni = |number: &u32| Vni::new(*number).unwrap();
    let member = |(of, host): &(u32, u8)| GuardElement::Member(vni(of), IpAddr::from([192, 0, 2, *host]));
    let plain = plain.iter().map(|number| GuardElement::Plain(vni(number)));
    let encrypted = encrypted.iter().map(|number| GuardElement::Encrypted(vni(number)));
    let elements = plain.chain(encrypted).chain(members.iter().map(member)).collect();
    let guard = Guard { vtep: IpAddr::from([192, 0, 2, 2]), port: 4789, phase: Default::default(), elements };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, Guard::removal() + &guard.creation()).unwrap();
    must(ns, &format!("nft -f {}", file.path().display()));
}

/// Sends the datagram in two fragments. The first ends with the UDP header, before the VNI.
fn send_in_pieces(from: &NetNs, vni: u32) {
    let payload = vxlan(vni);
    let mut udp = Vec::new();
    let length = u16::try_from(payload.len() + 8).unwrap();
    for word in [5000, 4789, length, 0] {
        udp.extend(word.to_be_bytes());
    }
    udp.extend(payload);
    let (first, second) = udp.split_at(8);
    from.run(|| {
        let raw = socket(AddressFamily::Inet, SockType::Raw, SockFlag::empty(), SockProtocol::Raw).unwrap();
        // The offset counts in units of 8 bytes, and 0x2000 is the flag "more fragments".
        for (offset, more, part) in [(0u16, 0x2000, first), (1, 0, second)] {
            let mut packet = vec![0x45, 0];
            packet.extend(u16::try_from(part.len() + 20).unwrap().to_be_bytes());
            packet.extend([0, 7]);
            packet.extend((offset | more).to_be_bytes());
            packet.extend([64, 17, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2]);
            packet.extend(part);
            let to = SockaddrIn::from(std::net::SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 2), 0));
            sendto(raw.as_raw_fd(), &packet, &to, MsgFlags::empty()).unwrap();
        }
    })
    .unwrap();
}

#[test]
fn unencrypted_packets_into_an_encrypted_network_are_dropped() {
    let (_world, from, to) = bare_device();
    let mut before = received(&to, "vx");
    for guard in [false, true] {
        if guard {
            load(&to, &[4097], &[]);
        }
        send(&from, "192.0.2.2", VNI);
        assert!(arrives(before, &to, "vx"), "a plain network must accept a packet from its member");
        send_in_pieces(&from, VNI);
        assert!(arrives(before + 1, &to, "vx"), "a plain network must accept fragments too");
        before += 2;
    }
    load(&to, &[4098], &[4097]);
    send(&from, "192.0.2.2", VNI);
    send_in_pieces(&from, VNI);
    // Packets are handled in order: when the packet on a second, unencrypted network has arrived, the earlier ones have been handled.
    must(&to, "ip link add other type vxlan id 4098 dstport 4789 local 192.0.2.2 nolearning");
    must(&to, "ip link set other up");
    send(&from, "192.0.2.2", 4098);
    assert!(arrives(0, &to, "other"));
    assert_eq!(received(&to, "vx"), before, "neither the whole packet nor its fragments may arrive");
}

#[test]
fn members_of_one_network_cannot_send_into_another() {
    let (_world, from, to) = bare_device();
    must(&to, "ip link add other type vxlan id 4098 dstport 4789 local 192.0.2.2 nolearning");
    must(&to, "ip link set other up");
    load_with(&to, [&[4097, 4098], &[]], &[(4097, 9), (4098, 1)]);
    let before = received(&to, "vx");
    send(&from, "192.0.2.2", VNI);
    send(&from, "192.0.2.2", 4098);
    assert!(arrives(0, &to, "other"));
    assert_eq!(received(&to, "vx"), before);
    // A network without other members accepts nothing.
    load_with(&to, [&[4097, 4098], &[]], &[(4098, 1)]);
    send(&from, "192.0.2.2", VNI);
    send(&from, "192.0.2.2", 4098);
    assert!(arrives(1, &to, "other"));
    assert_eq!(received(&to, "vx"), before);
}

/// Without IPsec a host sends nothing into an encrypted network, rather than unencrypted packets.
#[test]
fn encrypted_networks_never_send_unencrypted_packets() {
    let (world, other, host) = bare_device();
    // The device gets a namespace of its own, like an overlay's device, so that its packets belong to no socket of the host.
    let path = world.hosts[1].dir.join("netns/inner");
    let inner = NetNs::create(&path).unwrap();
    must(&host, &format!("ip link set vx netns {}", path.display()));
    must(&inner, "ip link set vx up");
    must(&other, "ip link add vx type vxlan id 4097 dstport 4789 local 192.0.2.1 nolearning");
    must(&other, "ip link set vx up");
    must(&inner, "ip addr add 10.9.9.2/24 dev vx");
    must(&inner, "ip neigh add 10.9.9.1 lladdr 02:42:0a:00:00:01 dev vx");
    must(&inner, "bridge fdb add 02:42:0a:00:00:01 dev vx dst 192.0.2.1 self");
    let before = received(&other, "vx");
    let _ = run(&inner, "ping -c 1 -W 0.1 10.9.9.1");
    assert!(arrives(before, &other, "vx"), "without a guard the packet must arrive");
    load(&host, &[], &[4097]);
    let before = received(&other, "vx");
    let _ = run(&inner, "ping -c 3 -i 0.05 -W 0.1 10.9.9.1");
    load(&host, &[4097], &[]);
    let _ = run(&inner, "ping -c 1 -W 0.1 10.9.9.1");
    eventually("the packet on the plain network arrives", || received(&other, "vx") > before);
    assert_eq!(received(&other, "vx"), before + 1);
}
