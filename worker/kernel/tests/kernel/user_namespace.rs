//! Tests the rules on a host that a user namespace owns, as in unprivileged LXC. Recent kernels reject rules that rewrite packets there.

use crate::net::{DEADLINE, World, must};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use swarm_kernel::PortRedirect;
use swarm_model::NAME_SERVER;
use swarm_netns::NetNs;

/// Set in the process that runs inside.
const INSIDE: &str = "SWARM_TEST_IN_USER_NAMESPACE";

/// Runs the test with this name again in a new process, because a process with threads cannot enter a user namespace.
fn in_user_namespace(name: &str, test: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        return test();
    }
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "--mount"]).arg(std::env::current_exe().unwrap());
    let output =
        command.args(["--exact", &format!("user_namespace::{name}")]).env(INSIDE, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
}

fn udp_socket(ns: &NetNs, address: &str) -> UdpSocket {
    let socket = ns.run(|| UdpSocket::bind(address)).unwrap().unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket
}

fn assert_answered_from_called_address(client: &UdpSocket, server: &UdpSocket, called: &str) {
    let called: SocketAddr = called.parse().unwrap();
    client.send_to(b"?", called).unwrap();
    let (_, caller) = server.recv_from(&mut [0; 8]).unwrap();
    server.send_to(b"!", caller).unwrap();
    assert_eq!(client.recv_from(&mut [0; 8]).unwrap().1, called);
}

#[test]
fn port_is_redirected_in_a_user_namespace_and_again_after_a_flush() {
    in_user_namespace("port_is_redirected_in_a_user_namespace_and_again_after_a_flush", || {
        let ns = NetNs::unnamed().unwrap();
        let redirect = PortRedirect { ip: NAME_SERVER, from: 53, to: 61_053 };
        let (server, client) = (udp_socket(&ns, "127.0.0.11:61053"), udp_socket(&ns, "127.0.0.1:0"));
        let _listener = ns.run(|| TcpListener::bind("127.0.0.11:61053")).unwrap().unwrap();
        let assert_redirected = || {
            assert_answered_from_called_address(&client, &server, "127.0.0.11:53");
            ns.run(|| TcpStream::connect("127.0.0.11:53")).unwrap().unwrap();
        };
        let loaded = ns.run(|| redirect.load()).unwrap().unwrap();
        let is_reloaded = || ns.run(|| loaded.ensure()).unwrap().unwrap();
        assert_redirected();
        assert!(!is_reloaded());
        must(&ns, "nft flush ruleset");
        assert!(is_reloaded());
        assert_redirected();
        ns.run(|| loaded.remove()).unwrap().unwrap();
        assert_eq!(must(&ns, "nft list ruleset").trim(), "");
    });
}

#[test]
fn gateway_works_in_a_user_namespace_and_a_restart_keeps_its_rules() {
    in_user_namespace("gateway_works_in_a_user_namespace_and_a_restart_keeps_its_rules", || {
        let mut world = World::new(2, 1500);
        let network = world.network(1, &["10.0.1.0/24"], |_| {});
        let a = world.sandbox(0, 1);
        world.attach(0, network, a, &["10.0.1.2/24"]);
        world.apply(0).unwrap();
        let (host, inside) = (world.hosts[0].ns.clone(), world.in_sandbox(0, a));
        must(&inside, "ping -c 1 -W 60 192.0.2.2");
        let (server, client) = (udp_socket(&host, "0.0.0.0:7000"), udp_socket(&inside, "0.0.0.0:0"));
        for called in ["192.0.2.1:7000", "172.18.0.1:7000", "192.0.2.1:7000"] {
            assert_answered_from_called_address(&client, &server, called);
        }
        // A table that is loaded again gets another handle.
        let handle = || must(&host, "nft -a list table inet swarmd").lines().next().unwrap().to_owned();
        let before = handle();
        world.hosts[0].restart();
        world.apply(0).unwrap();
        assert_eq!(handle(), before);
    });
}
