//! What an examination finds on a host and in its sandboxes. Where the finding names a command, that command fixes the fault.

use super::manager::MockManager;
use super::names::{addresses, ask};
use super::world::{Host, attach, on_a_host, shell, until};
use crate::WorkerHandle;
use hickory_proto::rr::RecordType;
use std::io::Write;
use std::net::{TcpListener, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use swarm_health::Finding;
use swarm_model::Purpose;
use swarm_netns::NetNs;
use swarm_proto::v1;

const WITHIN: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

async fn examine(worker: &WorkerHandle) -> Vec<Finding> {
    let examined = worker.health().examine(WITHIN).await;
    assert!(examined.unfinished.is_empty(), "{examined:?}");
    examined.findings
}

/// Waits until an examination finds this and nothing else.
async fn finds(worker: &WorkerHandle, code: &str) -> Finding {
    let begun = Instant::now();
    loop {
        let found = examine(worker).await;
        match found.as_slice() {
            [only] if only.code == code => return only.clone(),
            _ => assert!(begun.elapsed() < WITHIN, "expected {code:?} and found {found:?}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits until an examination finds nothing.
async fn finds_nothing(worker: &WorkerHandle) {
    let begun = Instant::now();
    loop {
        let found = examine(worker).await;
        if found.is_empty() {
            return;
        }
        assert!(begun.elapsed() < WITHIN, "expected nothing and found {found:?}");
        tokio::time::sleep(PAUSE).await;
    }
}

/// Answers every query with an error. Any answer shows that the server works.
fn name_server(address: &str) {
    let socket = UdpSocket::bind(address).unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            buffer[2..4].copy_from_slice(&[0x81, 0x85]);
            drop(socket.send_to(&buffer[..length], from));
        }
    });
}

/// A host with external access, a name server and one sandbox.
async fn healthy(host: &Host) -> (MockManager, WorkerHandle, NetNs) {
    shell("ip route add default via 192.0.2.9");
    name_server("127.0.0.53:53");
    std::fs::write(host.path().join("resolv.conf"), "nameserver 127.0.0.53\n").unwrap();
    let manager = MockManager::start().await;
    manager.add_network(1, "net", |_| {});
    let worker = host.worker(&[&manager]).await;
    let (path, ns) = host.make_netns("a");
    let port = v1::PublishedPort { protocol: v1::Protocol::Tcp.into(), published: 8080, target: 80 };
    let port = v1::Publication { port: Some(port), mode: v1::PublishMode::Host.into(), ip: String::new() };
    worker.attach(v1::AttachRequest { publish: vec![port], ..attach("web", &path, "net") }).await.unwrap();
    assert_eq!(examine(&worker).await, []);
    (manager, worker, ns)
}

#[test]
fn host_faults_are_found_and_their_commands_fix_them() {
    on_a_host(|host| async move {
        let (_manager, worker, _ns) = healthy(&host).await;
        for (fault, code) in [
            ("sysctl -qw net.ipv4.conf.u0.forwarding=0", "forwarding-off"),
            ("ip address del 192.0.2.1/24 dev u0", "address-gone"),
            ("ip link set u0 down", "interface-down"),
        ] {
            shell(fault);
            let found = finds(&worker, code).await;
            assert!(found.what.contains("mock") && found.what.contains("u0"), "{found:?}");
            shell(&found.fix);
            finds_nothing(&worker).await;
        }
        shell("ip link set u1 down");
        finds(&worker, "no-carrier").await;
        shell("ip link set u1 up");
        finds_nothing(&worker).await;
        shell("ip route add 10.0.1.64/26 via 192.0.2.9");
        let found = finds(&worker, "subnet-overlap").await;
        assert!(found.what.contains("10.0.1.64/26") && found.object == "net", "{found:?}");
        shell("ip route del 10.0.1.64/26");
        finds_nothing(&worker).await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn examination_right_after_a_change_is_up_to_date() {
    on_a_host(|host| async move {
        let (_manager, worker, _ns) = healthy(&host).await;
        let (off, on) =
            ("sysctl -qw net.ipv4.conf.u0.forwarding=0", "sysctl -qw net.ipv4.conf.u0.forwarding=1");
        let drop_all = "nft 'add table ip own; add chain ip own passing { type filter hook forward priority 0; policy drop; }'";
        let accept = "nft 'add rule ip own passing iifname swarm_gwbridge accept; add rule ip own passing oifname swarm_gwbridge accept'";
        for (fault, code, fix) in [(off, "forwarding-off", on), (drop_all, "firewall-drops", accept)] {
            shell(fault);
            let found = examine(&worker).await;
            assert_eq!(found.iter().map(|one| one.code.as_str()).collect::<Vec<_>>(), [code], "{found:?}");
            shell(fix);
            assert_eq!(examine(&worker).await, [], "{code} is repaired");
        }
        worker.leave().await.unwrap();
    });
}

#[test]
fn full_connection_table_is_found() {
    on_a_host(|host| async move {
        let (_manager, worker, _ns) = healthy(&host).await;
        // A test cannot change the limit, which belongs to the whole machine. So this host sees another file in its place.
        let (limit, setting) = (host.path().join("limit"), "/proc/sys/net/netfilter/nf_conntrack_max");
        std::fs::write(&limit, "1\n").unwrap();
        let _tracked = UdpSocket::bind("192.0.2.1:0").unwrap().send_to(b"x", "192.0.2.9:9");
        shell(&format!("mount --bind {} {setting}", limit.display()));
        let found = finds(&worker, "conntrack-full").await;
        assert!(found.fix.starts_with("sysctl -w net.netfilter.nf_conntrack_max=2 >"), "{found:?}");
        shell(&format!("umount {setting}"));
        finds_nothing(&worker).await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn resolver_that_stops_answering_is_found() {
    on_a_host(|host| async move {
        let (_manager, worker, _ns) = healthy(&host).await;
        let conf = host.path().join("resolv.conf");
        std::fs::write(&conf, "nameserver 127.0.0.54\n").unwrap();
        let found = finds(&worker, "resolver-silent").await;
        assert!(found.what.contains("127.0.0.54"), "{found:?}");
        std::fs::write(&conf, "nameserver 127.0.0.53\n").unwrap();
        finds_nothing(&worker).await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn unused_resolver_that_never_answered_is_not_reported() {
    on_a_host(|host| async move {
        std::fs::write(host.path().join("resolv.conf"), "nameserver 127.0.0.54\n").unwrap();
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = host.worker(&[&manager]).await;
        let (path, _ns) = host.make_netns("a");
        worker.attach(attach("web", &path, "net")).await.unwrap();
        assert_eq!(examine(&worker).await, []);
        worker.leave().await.unwrap();
    });
}

#[test]
fn faults_in_a_sandbox_are_found() {
    on_a_host(|host| async move {
        let (manager, worker, ns) = healthy(&host).await;
        let sandbox = worker.get("web", Purpose::Show).unwrap();
        let conf = std::fs::read(&sandbox.resolv_conf).unwrap();
        std::fs::write(&sandbox.resolv_conf, "nameserver 192.0.2.53\n").unwrap();
        let found = finds(&worker, "resolv-conf").await;
        assert!(found.what.contains("192.0.2.53") && found.fix.contains("web -- sh"), "{found:?}");
        std::fs::write(&sandbox.resolv_conf, conf).unwrap();
        finds_nothing(&worker).await;

        // A program that listens on loopback only is not reported in the first ten seconds of its sandbox.
        let local = ns.run(|| TcpListener::bind("127.0.0.1:80").unwrap()).unwrap();
        let old_enough = || sandbox.created_ms + 10_000 < swarm_os::now_ms();
        until("the sandbox is old enough", old_enough).await;
        let found = finds(&worker, "listens-elsewhere").await;
        assert!(found.what.contains("127.0.0.1") && found.object == "web 8080/tcp", "{found:?}");
        drop(local);
        // A program that another test starts at this moment holds the listener until it runs.
        let mut reachable = None;
        until("the port is free", || {
            reachable = ns.run(|| TcpListener::bind("0.0.0.0:80").ok()).unwrap();
            reachable.is_some()
        })
        .await;
        finds_nothing(&worker).await;

        let (path, _other) = host.make_netns("b");
        let other = worker.attach(attach("db", &path, "net")).await.unwrap();
        let address = other.endpoints[0].addresses[0].replace("/24", "/32");
        ns.run(|| shell(&format!("ip address add {address} dev lo"))).unwrap();
        let found = finds(&worker, "foreign-address").await;
        assert!(found.what.contains("belongs to \"db\""), "{found:?}");
        let command = found.fix.strip_prefix("swarmctl sandbox exec web -- ").unwrap();
        ns.run(|| shell(command)).unwrap();
        finds_nothing(&worker).await;
        worker.leave().await.unwrap();
        assert!(manager.endpoints().is_empty());
    });
}

/// Replaces a table with an empty one that no other program can change until [`release_table`].
async fn hold_table(ns: &NetNs, table: &str) -> Child {
    let start = || Command::new("nft").arg("-i").stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
    let mut holder = ns.run(start).unwrap().unwrap();
    let table = format!("table ip {table}");
    let commands = format!("add {table}; delete {table}; add {table} {{ flags owner; }}\n");
    holder.stdin.as_mut().unwrap().write_all(commands.as_bytes()).unwrap();
    until("the table is held", || ns.run(|| shell("nft list ruleset")).unwrap().contains("flags owner"))
        .await;
    holder
}

fn release_table(mut holder: Child) {
    holder.kill().unwrap();
    holder.wait().unwrap();
}

#[test]
fn rules_that_cannot_be_loaded_are_reported_until_a_retry_succeeds() {
    on_a_host(|host| async move {
        let (_manager, worker, _web) = healthy(&host).await;
        let (path, ns) = host.make_netns("b");
        let assert_reported_until_released = async |holder| {
            let found = finds(&worker, "dns-not-served").await;
            assert!(found.what.contains("\"db\"") && found.what.contains("not permitted"), "{found:?}");
            release_table(holder);
            finds_nothing(&worker).await;
            assert_eq!(addresses(&ask(&ns, "web.", RecordType::A).await).len(), 1);
        };
        // First the server cannot start, then it loses its redirect.
        let holder = hold_table(&ns, "swarmd_redirect").await;
        worker.attach(attach("db", &path, "net")).await.unwrap();
        assert_reported_until_released(holder).await;
        assert_reported_until_released(hold_table(&ns, "swarmd_redirect").await).await;

        let holder = hold_table(&NetNs::current().unwrap(), "swarmd-source-ports").await;
        let found = finds(&worker, "rules-not-loaded").await;
        assert!(found.what.contains("source ports on mock"), "{found:?}");
        release_table(holder);
        finds_nothing(&worker).await;
        worker.leave().await.unwrap();
    });
}
