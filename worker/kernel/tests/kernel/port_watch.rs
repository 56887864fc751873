//! Tests the socket filters that recognize HTTP and TLS.

use crate::net::must;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use swarm_kernel::{HelloWatch, Response, ResponseWatch};
use swarm_netns::{NetNs, set_loopback_up};

const PORT: u16 = 7000;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\n\r\n";
const CLIENT_HELLO: &[u8] = b"\x16\x03\x01\x00\x06\x01hello";
const SERVER_HELLO: &[u8] = b"\x16\x03\x03\x00\x06\x02hello";

/// Returns the client's end and the server's.
fn connect(from: &NetNs, to: &NetNs, ip: &str, port: u16) -> (TcpStream, TcpStream) {
    let listener = to.run(|| TcpListener::bind((ip, port))).unwrap().unwrap();
    let client = from.run(|| TcpStream::connect((ip, port))).unwrap().unwrap();
    (client, listener.accept().unwrap().0)
}

fn send(mut from: &TcpStream, mut to: &TcpStream, data: &[u8]) {
    from.write_all(data).unwrap();
    to.read_exact(&mut vec![0; data.len()]).unwrap();
}

fn namespace() -> NetNs {
    let namespace = NetNs::unnamed().unwrap();
    namespace.run(set_loopback_up).unwrap().unwrap();
    namespace
}

/// The port sends `first`, and then another protocol until the watch has decided.
async fn first_response(ip: &str, first: &[u8]) -> Option<Response> {
    let namespace = namespace();
    let mut watch = ResponseWatch::open(&namespace, PORT).await.unwrap();
    let seen = tokio::spawn(async move { watch.next().await });
    let (client, server) = connect(&namespace, &namespace, ip, PORT);
    let (other_client, other_server) = connect(&namespace, &namespace, ip, PORT + 1);
    send(&other_server, &other_client, RESPONSE);
    send(&client, &server, RESPONSE);
    send(&server, &client, first);
    for _ in 0..100_000 {
        if seen.is_finished() {
            return seen.await.unwrap().unwrap();
        }
        send(&server, &client, b"+PONG\r\n");
        tokio::task::yield_now().await;
    }
    panic!("the watch does not end");
}

#[tokio::test]
async fn only_a_response_that_leaves_the_port_counts() {
    for ip in ["127.0.0.1", "::1"] {
        assert_eq!(first_response(ip, RESPONSE).await, Some(Response::Http), "{ip}");
        assert_eq!(first_response(ip, SERVER_HELLO).await, Some(Response::TlsHandshake), "{ip}");
        assert_eq!(first_response(ip, b"220 HTTP is not spoken here\r\n").await, None, "{ip}");
    }
}

#[tokio::test]
async fn only_the_hello_of_a_client_from_outside_reaches_the_watch() {
    let inside = namespace();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("net");
    let outside = NetNs::create(&path).unwrap();
    must(&inside, &format!("ip link add v0 up type veth peer name v1 netns {}", path.display()));
    swarm_netns::remove(&path).unwrap();
    must(&outside, "ip link set v1 up");
    for (namespace, link, host) in [(&inside, "v0", 1), (&outside, "v1", 2)] {
        must(namespace, &format!("ip address add 10.0.0.{host}/24 dev {link}"));
        must(namespace, &format!("ip address add fd00::{host}/64 dev {link} nodad"));
    }
    let mut watch = HelloWatch::open(&inside, PORT).await.unwrap();
    for ip in ["10.0.0.1", "fd00::1"] {
        for (from, port) in [(&inside, PORT), (&outside, PORT + 1)] {
            let (client, server) = connect(from, &inside, ip, port);
            send(&client, &server, &[CLIENT_HELLO, b" of another"].concat());
        }
        let (client, server) = connect(&outside, &inside, ip, PORT);
        for data in [b"a secret", SERVER_HELLO, CLIENT_HELLO] {
            send(&client, &server, data);
        }
        assert_eq!(watch.next().await.unwrap().as_deref(), Some(CLIENT_HELLO), "{ip}");
    }
}
