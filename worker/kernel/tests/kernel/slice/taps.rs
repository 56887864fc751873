//! Tests virtual machines behind taps: they are on the network like sandboxes, and cannot forge their address either.

use super::frames;
use super::spoofing::{arp, ip4};
use crate::net::{self, World, eventually, must, run};
use std::fs::File;
use std::io::{Read, Write};
use std::sync::mpsc::channel;
use swarm_netns::{NetNs, open_tap};

/// A virtual machine with 10.0.1.2 on the first host and a sandbox with 10.0.1.3 on the second. Returns the virtual machine's end of the
/// tap.
fn vm_and_sandbox(world: &mut World) -> (File, NetNs) {
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let (vm, sandbox) = (world.virtual_machine(0, 1), world.sandbox(1, 2));
    world.attach(0, network, vm, &["10.0.1.2/24"]);
    world.attach(1, network, sandbox, &["10.0.1.3/24"]);
    world.apply_all();
    let host = &world.hosts[0].ns;
    let tap = host.run(|| open_tap("vm0")).unwrap().unwrap();
    // The kernel drops a tap's frames until it has noticed that a program opened it.
    eventually("the tap is connected", || must(host, "ip link show dev vm0").contains("state UP"));
    (tap, world.in_sandbox(1, sandbox))
}

#[test]
fn virtual_machines_cannot_forge_their_address() {
    let mut world = World::new(2, 1500);
    let (mut tap, sandbox) = vm_and_sandbox(&mut world);
    let frames = [
        // Description, whether it arrives, source MAC, EtherType, payload.
        ("own IP", true, "0242 0a00 0102", "0800", ip4([10, 0, 1, 2])),
        ("a foreign IP", false, "0242 0a00 0102", "0800", ip4([10, 0, 1, 9])),
        ("a foreign MAC", false, "0242 0a00 0109", "0800", ip4([10, 0, 1, 2])),
        ("ARP for a foreign IP", false, "0242 0a00 0102", "0806", arp("02420a000102", [10, 0, 1, 9])),
        ("a VLAN tag", false, "0242 0a00 0102", "8100", format!("00010800{}", ip4([10, 0, 1, 2]))),
    ];
    let (ready, is_ready) = channel();
    let receiving = std::thread::spawn(move || sandbox.run(|| frames::listen(&ready)).unwrap());
    is_ready.recv_timeout(net::DEADLINE).unwrap();
    let mut send = |source: &str, rest: String, number: usize| {
        tap.write_all(&frames::bytes(&format!("02420a000103{source}{rest}{}", frames::trailer(number))))
            .unwrap();
    };
    for (number, (_, _, source, kind, payload)) in frames.iter().enumerate() {
        send(source, format!("{kind}{payload}"), number);
    }
    send("02420a000102", format!("0800{}", ip4([10, 0, 1, 2])), frames::END);
    let arrived = receiving.join().unwrap();
    for (number, (what, passes, ..)) in frames.iter().enumerate() {
        assert_eq!(arrived.contains(&number), *passes, "{what}");
    }
}

/// Answers the virtual machine's next ping.
fn answer(tap: &mut File) {
    let mut buffer = [0; 2048];
    loop {
        let got = tap.read(&mut buffer).unwrap();
        let frame = &mut buffer[..got];
        // IPv4, ICMP, an echo request.
        if frame.len() < 42 || frame[12..14] != [8, 0] || frame[23] != 1 || frame[34] != 8 {
            continue;
        }
        let (to, from): ([u8; 6], [u8; 6]) =
            (frame[..6].try_into().unwrap(), frame[6..12].try_into().unwrap());
        frame[..6].copy_from_slice(&from);
        frame[6..12].copy_from_slice(&to);
        let (from, to): ([u8; 4], [u8; 4]) =
            (frame[26..30].try_into().unwrap(), frame[30..34].try_into().unwrap());
        frame[26..30].copy_from_slice(&to);
        frame[30..34].copy_from_slice(&from);
        // The type of a reply is lower by eight, so the checksum is higher by as much.
        frame[34] = 0;
        let sum = u32::from(u16::from_be_bytes([frame[36], frame[37]])) + 0x0800;
        let sum = u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
        frame[36..38].copy_from_slice(&sum.to_be_bytes());
        return tap.write_all(frame).unwrap();
    }
}

#[test]
fn a_virtual_machine_is_reached_past_the_hosts_firewall() {
    let mut world = World::new(2, 1500);
    let (mut tap, sandbox) = vm_and_sandbox(&mut world);
    // This firewall forwards nothing. Docker's firewall drops bridged packets in the same way.
    must(&world.hosts[0].ns, "nft add table inet t");
    must(&world.hosts[0].ns, "nft add chain inet t f { type filter hook forward priority 0; policy drop; }");
    let answering = std::thread::spawn(move || {
        answer(&mut tap);
        tap
    });
    must(&sandbox, "ping -c 1 -W 60 10.0.1.2");
    drop(answering.join().unwrap());
    assert!(run(&world.hosts[0].ns, "ping -c 1 -W 0.3 10.0.1.2").is_err(), "the host is not on the network");
    assert_eq!(must(&world.hosts[0].ns, "ip -br address show dev vm0").matches("fe80").count(), 0);
}

#[test]
fn taps_survive_a_restart_and_are_repaired_and_removed() {
    let mut world = World::new(2, 1500);
    let before = must(&world.hosts[0].ns, "ip -br link");
    let (tap, _) = vm_and_sandbox(&mut world);
    world.hosts[0].restart();
    world.apply_all();
    let adopted = world.hosts[0].reconciler.counters();
    assert_eq!((adopted.steps, adopted.last_error), (0, None), "a restarted daemon must change nothing");
    drop(tap);
    for damage in ["ip link set vm0 down", "ip link set vm0 mtu 1200", "ip link delete vm0"] {
        must(&world.hosts[0].ns, damage);
        let repaired =
            || run(&world.hosts[0].ns, "ip link show dev vm0 up").is_ok_and(|said| said.contains("mtu 1450"));
        eventually(damage, repaired);
    }
    world.hosts[0].sandboxes[0].interfaces.clear();
    world.apply(0).unwrap();
    world.hosts[0].block_on(|r| async move { r.teardown_all().await }).unwrap();
    let after = || must(&world.hosts[0].ns, "ip -br link");
    eventually("the host looks as before", || after().lines().count() == before.lines().count());
}
