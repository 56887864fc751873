//! Tests the socket filter that recognizes HTTP responses.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use swarm_kernel::HttpWatch;
use swarm_netns::{NetNs, set_loopback_up};

const PORT: u16 = 7000;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\n\r\n";

/// Returns the client's end and the server's.
fn connect(namespace: &NetNs, ip: &str, port: u16) -> (TcpStream, TcpStream) {
    let listener = namespace.run(|| TcpListener::bind((ip, port))).unwrap().unwrap();
    let client = namespace.run(|| TcpStream::connect((ip, port))).unwrap().unwrap();
    (client, listener.accept().unwrap().0)
}

fn send(mut from: &TcpStream, mut to: &TcpStream, data: &[u8]) {
    from.write_all(data).unwrap();
    to.read_exact(&mut vec![0; data.len()]).unwrap();
}

/// The port sends `first`, and then another protocol until the watch has decided.
async fn is_seen(ip: &str, first: &[u8]) -> bool {
    let namespace = NetNs::unnamed().unwrap();
    namespace.run(set_loopback_up).unwrap().unwrap();
    let seen = tokio::spawn(HttpWatch::open(&namespace, PORT).await.unwrap().sees_response());
    let (client, server) = connect(&namespace, ip, PORT);
    let (other_client, other_server) = connect(&namespace, ip, PORT + 1);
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
        assert!(is_seen(ip, RESPONSE).await, "{ip}");
        assert!(!is_seen(ip, b"220 HTTP is not spoken here\r\n").await, "{ip}");
    }
}
