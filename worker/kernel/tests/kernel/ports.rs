//! Tests published ports in the kernel: nothing but the published port is opened, even if br_netfilter is on, and the rules are repaired.

use crate::net::{self, World, must, run};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, recv, sendto, setsockopt, socket,
    sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;
use swarm_kernel::{
    conntrack_setting, delete_outdated_flows, delete_unanswered, ensure_table, stalled_targets,
};
use swarm_model::VirtualAddress;
use swarm_netns::NetNs;
use swarm_overlay::IndexedAssignment;
use swarm_overlay::mesh::{HOST_TABLE, INSIDE_TABLE, Mesh, TIMEOUTS_TABLE, Table, Tables, timeouts};

/// Answers every connection to this port of the namespace with the caller's address as seen there.
fn serve(ns: &NetNs, port: u16) {
    let listener = ns.run(|| TcpListener::bind(("0.0.0.0", port))).unwrap().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let peer = stream.peer_addr().map(|peer| peer.ip().to_string()).unwrap_or_default();
            let _ = (&stream).write_all(peer.as_bytes());
        }
    });
}

/// Connects and returns the address that the server sees.
fn call(ns: &NetNs, to: &str) -> Result<IpAddr, std::io::Error> {
    call_within(ns, to, net::DEADLINE)
}

/// For calls that must fail: their packets may be dropped without an error.
fn call_briefly(ns: &NetNs, to: &str) -> Result<IpAddr, std::io::Error> {
    call_within(ns, to, Duration::from_millis(500))
}

fn call_within(ns: &NetNs, to: &str, limit: Duration) -> Result<IpAddr, std::io::Error> {
    let to: SocketAddr = to.parse().unwrap();
    let mut stream = ns.run(|| TcpStream::connect_timeout(&to, limit)).unwrap()?;
    stream.set_read_timeout(Some(limit * 2))?;
    let mut seen = String::new();
    stream.read_to_string(&mut seen)?;
    Ok(seen.parse().unwrap())
}

fn tables(world: &World) -> Tables {
    let host = &world.hosts[0];
    let assigned = IndexedAssignment::new(host.node, world.assigned.clone());
    Mesh::derive(&assigned, &host.shared_sandboxes(), &world.desired(0))
        .tables(&Default::default(), &Default::default())
}

#[test]
fn only_the_published_port_is_opened() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(0, 2));
    world.attach(0, network, a, &["10.0.1.2/24"]);
    world.attach(0, network, b, &["10.0.1.3/24"]);
    world.hosts[0].sandboxes[1].ports = vec!["published=8080,target=80,mode=host".parse().unwrap()];
    world.apply_all();
    let wanted = tables(&world).host.unwrap();
    let host = world.hosts[0].ns.clone();
    let ensure = || host.run(|| ensure_table(HOST_TABLE, Some(&wanted))).unwrap().unwrap();
    assert!(ensure() && !ensure(), "the table must be loaded exactly once");

    let (a, b, other) = (world.in_sandbox(0, a), world.in_sandbox(0, b), world.hosts[1].ns.clone());
    [80, 81].into_iter().for_each(|port| serve(&b, port));
    let address = must(&b, "ip -4 -br address show gw0");
    let inside = address.split_whitespace().nth(2).and_then(|a| a.split('/').next()).unwrap().to_owned();
    must(&other, &format!("ip route add {inside}/32 via 192.0.2.1"));
    let gateway = IpAddr::from([172, 18, 0, 1]);
    for br_netfilter in ["1", "0"] {
        // Without br_netfilter the setting does not exist.
        let _ = run(&host, &format!("sysctl -qw net.bridge.bridge-nf-call-iptables={br_netfilter}"));
        assert_eq!(
            call(&other, "192.0.2.1:8080").unwrap(),
            world.hosts[1].addr,
            "the caller's address must be kept"
        );
        assert_eq!(call(&host, "192.0.2.1:8080").unwrap(), world.hosts[0].addr);
        assert_eq!(
            call(&a, "192.0.2.1:8080").unwrap(),
            gateway,
            "from a neighbour, br_netfilter {br_netfilter}"
        );
        assert_eq!(call(&b, "192.0.2.1:8080").unwrap(), gateway, "from itself, br_netfilter {br_netfilter}");
        for (from, who) in [(&a, "a neighbour"), (&other, "another host")] {
            for port in [80, 81] {
                assert!(
                    call_briefly(from, &format!("{inside}:{port}")).is_err(),
                    "{who} reaches port {port} of the sandbox directly"
                );
            }
        }
    }

    for damage in ["flush chain ip swarmd-ports tcp8080", "flush ruleset", "delete table ip swarmd-ports"] {
        ensure();
        must(&host, &format!("nft {damage}"));
        assert!(ensure(), "the rules were not repaired after `nft {damage}`");
    }
    assert!(host.run(|| ensure_table(HOST_TABLE, None)).unwrap().unwrap());
    assert!(!must(&host, "nft list tables").contains(HOST_TABLE));
}

#[test]
fn neighbor_does_not_reach_a_port_at_the_loopback_address() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let sandbox = world.sandbox(0, 1);
    world.attach(0, network, sandbox, &["10.0.1.2/24"]);
    world.hosts[0].sandboxes[0].ports = vec!["127.0.0.1:8080:80".parse().unwrap()];
    world.apply_all();
    let (wanted, host) = (tables(&world).host.unwrap(), world.hosts[0].ns.clone());
    host.run(|| ensure_table(HOST_TABLE, Some(&wanted))).unwrap().unwrap();
    must(&host, "sysctl -qw net.ipv4.conf.swarm_gwbridge.route_localnet=1");
    serve(&world.in_sandbox(0, sandbox), 80);
    let neighbor = world.hosts[1].ns.clone();
    must(&neighbor, "ip address flush dev lo");
    must(&neighbor, "sysctl -qw net.ipv4.conf.all.route_localnet=1");
    must(&neighbor, "ip route add 127.0.0.1/32 via 192.0.2.1");
    assert!(call(&host, "127.0.0.1:8080").is_ok());
    assert!(call_briefly(&neighbor, "127.0.0.1:8080").is_err());
}

#[test]
fn datagrams_from_one_port_follow_changes_of_published_ports() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let both = [1, 2].map(|number| world.sandbox(0, number));
    for (number, sandbox) in both.into_iter().enumerate() {
        world.attach(0, network, sandbox, &[&format!("10.0.1.{}/24", number + 2)]);
    }
    world.apply_all();
    let publish = |world: &mut World, number: usize| {
        world.hosts[0].sandboxes.iter_mut().for_each(|sandbox| sandbox.ports.clear());
        world.hosts[0].sandboxes[number].ports =
            vec!["published=53,target=53,protocol=udp,mode=host".parse().unwrap()];
        world.apply_all();
        let table = tables(world).host.unwrap();
        world.hosts[0].ns.run(|| ensure_table(HOST_TABLE, Some(&table))).unwrap().unwrap();
        table
    };
    let host = world.hosts[0].ns.clone();
    let delete_outdated = |wanted: Option<&Table>, held: Option<&Table>| {
        let unanswered = host.run(|| delete_outdated_flows(wanted, held)).unwrap().unwrap();
        assert!(unanswered.is_empty(), "datagrams need no second look");
    };
    for (name, sandbox) in ["first", "second"].into_iter().zip(both) {
        let socket = world.in_sandbox(0, sandbox).run(|| UdpSocket::bind("0.0.0.0:53")).unwrap().unwrap();
        std::thread::spawn(move || {
            let mut buffer = [0; 16];
            while let Ok((_, peer)) = socket.recv_from(&mut buffer) {
                let _ = socket.send_to(&[&buffer[..1], name.as_bytes()].concat(), peer);
            }
        });
    }
    let caller = world.hosts[1].ns.run(|| UdpSocket::bind("0.0.0.0:0")).unwrap().unwrap();
    caller.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    // A datagram can be lost while new links come up. Each question has its own echo, so that a late answer is not taken for a new one.
    let questions = std::cell::Cell::new(0_u8);
    let ask = |attempts: usize| {
        let (mut buffer, question) = ([0; 16], questions.replace(questions.get() + 1));
        (0..attempts).find_map(|_| {
            caller.send_to(&[question], "192.0.2.1:53").unwrap();
            loop {
                let length = caller.recv(&mut buffer).ok()?;
                if buffer[0] == question {
                    return Some(String::from_utf8_lossy(&buffer[1..length]).into_owned());
                }
            }
        })
    };
    let (briefly, long) = (1, 600);
    assert_eq!(ask(briefly), None, "nothing is published yet");
    let first = publish(&mut world, 0);
    assert_eq!(ask(briefly), None, "connection tracking remembers that there was no target");
    delete_outdated(Some(&first), None);
    assert_eq!(ask(long).as_deref(), Some("first"));
    let second = publish(&mut world, 1);
    assert_eq!(ask(long).as_deref(), Some("first"), "connection tracking remembers the target");
    delete_outdated(Some(&second), Some(&first));
    assert_eq!(ask(long).as_deref(), Some("second"));
    host.run(|| ensure_table(HOST_TABLE, None)).unwrap().unwrap();
    delete_outdated(None, Some(&second));
    assert_eq!(ask(briefly), None, "nothing is published any more");
}

/// A target that answers nothing, like one on a host that has failed. The caller's kernel retransmits the first packet
/// from the same port.
#[test]
fn unanswered_connection_reaches_the_new_target() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let both = [1, 2].map(|number| world.sandbox(0, number));
    for (number, sandbox) in both.into_iter().enumerate() {
        world.attach(0, network, sandbox, &[&format!("10.0.1.{}/24", number + 2)]);
    }
    let mut publish = |number: usize| {
        world.hosts[0].sandboxes.iter_mut().for_each(|sandbox| sandbox.ports.clear());
        world.hosts[0].sandboxes[number].ports = vec!["published=8080,target=80,mode=host".parse().unwrap()];
        world.apply_all();
        let table = tables(&world).host.unwrap();
        world.hosts[0].ns.run(|| ensure_table(HOST_TABLE, Some(&table))).unwrap().unwrap();
        table
    };
    // This gets the tables for both targets, and leaves the first one loaded.
    let first = publish(0);
    let second = publish(1);
    publish(0);
    let (host, caller) = (world.hosts[0].ns.clone(), world.hosts[1].ns.clone());
    let [a, b] = both.map(|sandbox| world.in_sandbox(0, sandbox));
    let to: SocketAddr = "192.0.2.1:8080".parse().unwrap();
    let (old, new) = (Server::listen(&a, 80), Server::listen(&b, 80));
    let mut open = connect(&caller, "192.0.2.1:8080", &old);
    for command in [
        "add table ip broken",
        "add chain ip broken arriving { type filter hook input priority 0 ; policy drop ; }",
    ] {
        must(&a, &format!("nft {command}"));
    }
    let calling = std::thread::spawn(move || caller.run(|| TcpStream::connect_timeout(&to, net::DEADLINE)));
    let tracked = || std::fs::read_to_string("/proc/thread-self/net/nf_conntrack").unwrap();
    let is_waiting = || host.run(tracked).unwrap().contains("SYN_SENT");
    net::eventually("the first packet is redirected", is_waiting);

    host.run(|| ensure_table(HOST_TABLE, Some(&second))).unwrap().unwrap();
    let unanswered = host.run(|| delete_outdated_flows(Some(&second), Some(&first))).unwrap().unwrap();
    assert_eq!(unanswered.len(), 1, "only the new connection has no answer: {unanswered:?}");
    host.run(|| delete_unanswered(&unanswered)).unwrap().unwrap();
    calling.join().unwrap().unwrap().unwrap();
    let Server(_, new_listener) = &new;
    new_listener.accept().unwrap();

    // The connection that was open before still leads to the first target.
    must(&a, "nft delete table ip broken");
    open.client.write_all(b"b").unwrap();
    open.server.read_exact(&mut [0]).unwrap();
}

#[test]
fn router_lists_only_the_targets_that_do_not_respond() {
    let world = World::new(2, 1500);
    let id = net::id(3, 1);
    let mesh = Mesh { router: Some((id, [172, 18, 0, 2].into())), ..Mesh::default() };
    let table = mesh.tables(&Default::default(), &Default::default()).inside[&id].clone();
    let router = &world.hosts[0].ns;
    let stalled = || router.run(stalled_targets).unwrap().unwrap();
    assert!(stalled().is_empty(), "there is no table yet");
    router.run(|| ensure_table(INSIDE_TABLE, Some(&table))).unwrap().unwrap();
    net::eventually("only the silent target is listed", || {
        call_briefly(router, "192.0.2.77:80").unwrap_err();
        call_briefly(router, "192.0.2.2:80").unwrap_err();
        stalled().into_iter().eq([IpAddr::from([192, 0, 2, 77])])
    });
    net::eventually("it is forgotten", || stalled().is_empty());
}

/// How long connection tracking keeps the flows to this port, in seconds.
fn remembered(ns: &NetNs, port: u16) -> Vec<u32> {
    let entries = ns.run(|| std::fs::read_to_string("/proc/thread-self/net/nf_conntrack")).unwrap().unwrap();
    let to_port = entries.lines().filter(|line| line.contains(&format!("dport={port} ")));
    to_port.map(|line| line.split_whitespace().nth(4).unwrap().parse().unwrap()).collect()
}

#[test]
fn idle_flows_through_the_bridge_are_remembered_for_longer() {
    let world = World::new(2, 1500);
    let [host, other] = [0, 1].map(|number: usize| world.hosts[number].ns.clone());
    let table = || host.run(|| timeouts(Some("eth0"), &conntrack_setting)).unwrap();
    let ensure = || host.run(|| ensure_table(TIMEOUTS_TABLE, Some(&table()))).unwrap().unwrap();
    assert!(ensure() && !ensure(), "the table must be loaded exactly once");
    let (away, here) = (Server::listen(&other, 80), Server::listen(&host, 81));
    let half_closed = |to: &str| {
        let to: SocketAddr = to.parse().unwrap();
        let stream = host.run(|| TcpStream::connect_timeout(&to, net::DEADLINE)).unwrap().unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        stream
    };
    let _open = (half_closed("192.0.2.2:80"), half_closed("127.0.0.1:81"));
    let datagrams = host.run(|| UdpSocket::bind("0.0.0.0:0")).unwrap().unwrap();
    [53, 99].into_iter().for_each(|port| drop(datagrams.send_to(b"?", ("192.0.2.2", port))));
    let is_kept = |port: u16, least: u32, most: u32| {
        let kept = remembered(&host, port);
        kept.len() == 1 && (least..=most).contains(&kept[0])
    };
    net::eventually("a half-closed connection is kept for two hours", || is_kept(80, 7200, 7440));
    net::eventually("a flow that does not pass the bridge is not kept", || is_kept(81, 30, 60));
    assert!(is_kept(99, 90, 120) && is_kept(53, 10, 30), "two minutes, and half a minute for resolvers");
    drop((away, here));
}

/// The firewall was flushed while a sandbox was sending. The sandbox keeps its source port.
#[test]
fn datagrams_are_masqueraded_again_after_rules_were_missing() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let a = world.sandbox(0, 1);
    world.attach(0, network, a, &["10.0.1.2/24"]);
    world.apply(0).unwrap();
    let (host, inside) = (world.hosts[0].ns.clone(), world.in_sandbox(0, a));
    let server = world.hosts[1].ns.run(|| UdpSocket::bind("192.0.2.2:53")).unwrap().unwrap();
    server.set_read_timeout(Some(net::DEADLINE)).unwrap();
    let sender = inside.run(|| UdpSocket::bind("0.0.0.0:5000")).unwrap().unwrap();
    let seen_as = || {
        sender.send_to(b"?", "192.0.2.2:53").unwrap();
        server.recv_from(&mut [0; 16]).unwrap().1.ip()
    };
    world.hosts[0].block_on(|reconciler| async move { reconciler.shutdown().await });
    must(&host, "nft delete table inet swarmd");
    // Another program's rules still turn connection tracking on.
    must(&host, "nft add table inet other");
    must(&host, "nft add chain inet other onward { type filter hook forward priority 0 ; }");
    must(&host, "nft add rule inet other onward ct state new counter");
    assert_ne!(seen_as(), world.hosts[0].addr, "without our rules nothing may be masqueraded");
    world.hosts[0].restart();
    world.apply(0).unwrap();
    assert_eq!(seen_as(), world.hosts[0].addr);
}

/// A connection that has carried one byte, and the sequence numbers that its server has seen.
struct TranslatedConnection {
    client: TcpStream,
    server: TcpStream,
    /// The server's next sequence number and acknowledgment number.
    numbers: [u32; 2],
}

/// A server's namespace, and its listening socket.
struct Server<'a>(&'a NetNs, TcpListener);

impl<'a> Server<'a> {
    fn listen(ns: &'a NetNs, port: u16) -> Self {
        Self(ns, ns.run(|| TcpListener::bind(("0.0.0.0", port))).unwrap().unwrap())
    }
}

fn connect(from: &NetNs, to: &str, Server(ns, listener): &Server<'_>) -> TranslatedConnection {
    let (raw, port) = (ns.run(raw_socket).unwrap(), listener.local_addr().unwrap().port());
    let to: SocketAddr = to.parse().unwrap();
    let mut client = from.run(|| TcpStream::connect_timeout(&to, net::DEADLINE)).unwrap().unwrap();
    let (mut server, peer) = listener.accept().unwrap();
    for stream in [&client, &server] {
        stream.set_read_timeout(Some(net::DEADLINE)).unwrap();
    }
    client.write_all(b"a").unwrap();
    server.read_exact(&mut [0]).unwrap();
    // Finds the segment with that byte on the raw socket. The lengths of the IP and TCP headers count in words of 4 bytes.
    let mut packet = [0; 2048];
    loop {
        let length = recv(raw.as_raw_fd(), &mut packet, MsgFlags::empty()).unwrap();
        let segment = &packet[usize::from(packet[0] & 15) * 4..length];
        let ports =
            [segment[0..2].try_into().unwrap(), segment[2..4].try_into().unwrap()].map(u16::from_be_bytes);
        if ports == [peer.port(), port]
            && segment.ends_with(b"a")
            && segment.len() == usize::from(segment[12] >> 4) * 4 + 1
        {
            let [sent, acknowledged] =
                [segment[4..8].try_into().unwrap(), segment[8..12].try_into().unwrap()]
                    .map(u32::from_be_bytes);
            return TranslatedConnection { client, server, numbers: [acknowledged, sent.wrapping_add(1)] };
        }
    }
}

fn raw_socket() -> OwnedFd {
    let raw = socket(AddressFamily::Inet, SockType::Raw, SockFlag::empty(), SockProtocol::Tcp).unwrap();
    setsockopt(&raw, sockopt::ReceiveTimeout, &TimeVal::seconds(10)).unwrap();
    raw
}

impl TranslatedConnection {
    /// Sends a segment far beyond the window from the server's host, like one that a busy network delivers much too late.
    fn inject_stale_segment(&self, server: &NetNs) {
        let (SocketAddr::V4(from), SocketAddr::V4(to)) =
            (self.server.local_addr().unwrap(), self.server.peer_addr().unwrap())
        else {
            panic!("expected IPv4 addresses");
        };
        let [next, acknowledged] = self.numbers;
        let mut segment = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
        segment.extend(next.wrapping_add(50_000_000).to_be_bytes());
        segment.extend(acknowledged.to_be_bytes());
        // 20 bytes of header, PSH and ACK, a window, and room for the checksum.
        segment.extend([0x50, 0x18, 1, 0xf4, 0, 0, 0, 0]);
        segment.extend(b"late");
        // The checksum (RFC 1071) includes a pseudo header: addresses, protocol 6, and the segment's 24 bytes.
        let pseudo = [&from.ip().octets()[..], &to.ip().octets(), &[0, 6, 0, 24], &segment].concat();
        let sum: u32 = pseudo.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
        let folded = (sum & 0xffff) + (sum >> 16);
        segment[16..18]
            .copy_from_slice(&(!u16::try_from((folded & 0xffff) + (folded >> 16)).unwrap()).to_be_bytes());
        let raw = server.run(raw_socket).unwrap();
        sendto(raw.as_raw_fd(), &segment, &SockaddrIn::from(to), MsgFlags::empty()).unwrap();
    }

    /// Sends a byte in each direction.
    fn exchange_bytes(&mut self) -> std::io::Result<()> {
        self.client.write_all(b"b")?;
        self.server.read_exact(&mut [0])?;
        self.server.write_all(b"c")?;
        self.client.read_exact(&mut [0])
    }
}

#[test]
fn an_out_of_window_segment_ends_no_translated_connection() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(0, 2));
    world.attach(0, network, a, &["10.0.1.2/24"]);
    let of_b = world.attach(0, network, b, &["10.0.1.3/24"]);
    let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: [10, 0, 1, 200].into() };
    world.assigned.endpoints.get_mut(&of_b).unwrap().virtuals.push(alias);
    world.hosts[0].sandboxes[1].ports = vec!["published=8080,target=99,mode=host".parse().unwrap()];
    world.apply(0).unwrap();
    let Tables { host: published, inside } = tables(&world);
    let (host, outside) = (&world.hosts[0].ns, &world.hosts[1].ns);
    let (in_a, in_b) = (world.in_sandbox(0, a), world.in_sandbox(0, b));
    let (at_outside, at_b) = (Server::listen(outside, 99), Server::listen(&in_b, 99));
    host.run(|| ensure_table(HOST_TABLE, published.as_ref())).unwrap().unwrap();
    in_a.run(|| ensure_table(INSIDE_TABLE, Some(&inside[&a]))).unwrap().unwrap();
    for (what, from, to, server) in [
        ("from a sandbox to the outside", &in_a, "192.0.2.2:99", &at_outside),
        ("from outside to a published port", outside, "192.0.2.1:8080", &at_b),
        ("from the host to a published port", host, "192.0.2.1:8080", &at_b),
        ("from a neighbour to a published port", &in_a, "192.0.2.1:8080", &at_b),
        ("to the address of an alias", &in_a, "10.0.1.200:99", &at_b),
    ] {
        let mut connection = connect(from, to, server);
        connection.inject_stale_segment(server.0);
        connection.exchange_bytes().unwrap_or_else(|error| panic!("{what}: {error}"));
    }
}
