//! DNS queries for external names, with different resolvers on the host.

use super::manager::MockManager;
use super::names::{addresses, ask};
use super::world::{Host, attach, on_a_host, shell};
use crate::WorkerHandle;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::{Duration, Instant};
use swarm_netns::NetNs;

/// Answers every query with one address after `delay`; `None`: never. Queries for names that begin with `mute` are never answered.
fn resolver(address: &str, answer: &str, delay: Option<Duration>) {
    let socket = UdpSocket::bind(address).unwrap();
    let record = RData::A(answer.parse().unwrap());
    let runtime = tokio::runtime::Handle::current();
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let Some(delay) = delay else { continue };
            let mut answer = Message::from_vec(&buffer[..length]).unwrap();
            answer.metadata.message_type = MessageType::Response;
            answer.metadata.recursion_available = true;
            let name = answer.queries[0].name.clone();
            if name.to_ascii().starts_with("mute") {
                continue;
            }
            answer.add_answer(Record::from_rdata(name, 60, record.clone()));
            let socket = socket.try_clone().unwrap();
            runtime.spawn(async move {
                tokio::time::sleep(delay).await;
                drop(socket.send_to(&answer.to_vec().unwrap(), from));
            });
        }
    });
}

/// Attaches a sandbox on a host with this `resolv.conf`.
async fn sandbox(host: &Host, resolv_conf: &str) -> (MockManager, WorkerHandle, NetNs) {
    let manager = MockManager::start().await;
    manager.add_network(1, "net", |_| {});
    std::fs::write(host.path().join("resolv.conf"), resolv_conf).unwrap();
    let worker = host.worker(&[&manager]).await;
    let (path, ns) = host.make_netns("a");
    worker.attach(attach("a", &path, "net")).await.unwrap();
    (manager, worker, ns)
}

#[test]
fn slow_first_resolver_is_preferred_to_a_fast_second_one() {
    on_a_host(|host| async move {
        resolver("127.0.0.51:53", "198.51.100.1", Some(Duration::from_millis(1800)));
        resolver("127.0.0.52:53", "198.51.100.2", Some(Duration::ZERO));
        let conf = "nameserver 127.0.0.51\nnameserver 127.0.0.52\n";
        let (_manager, worker, ns) = sandbox(&host, conf).await;
        // The answer of the first resolver counts, because the second one may know other names.
        assert_eq!(addresses(&ask(&ns, "www.example.", RecordType::A).await), ["198.51.100.1"]);
        worker.leave().await.unwrap();
    });
}

#[test]
fn silent_resolver_delays_only_the_first_queries() {
    on_a_host(|host| async move {
        resolver("127.0.0.51:53", "198.51.100.1", None);
        resolver("127.0.0.52:53", "198.51.100.2", Some(Duration::ZERO));
        let conf = "nameserver 127.0.0.51\nnameserver 127.0.0.52\noptions timeout:1 attempts:1\n";
        let (_manager, worker, ns) = sandbox(&host, conf).await;
        let mut took = Vec::new();
        for _ in 0..2 {
            let begun = Instant::now();
            assert_eq!(addresses(&ask(&ns, "www.example.", RecordType::A).await), ["198.51.100.2"]);
            took.push(begun.elapsed());
        }
        assert!(took[0] >= Duration::from_secs(1) && took[1] < Duration::from_millis(900), "{took:?}");
        worker.leave().await.unwrap();
    });
}

#[test]
fn resolver_that_was_silent_is_used_if_others_refuse() {
    on_a_host(|host| async move {
        resolver("127.0.0.51:53", "198.51.100.1", Some(Duration::from_millis(300)));
        super::names::resolver("127.0.0.52", Some(ResponseCode::Refused));
        let conf = "nameserver 127.0.0.51\nnameserver 127.0.0.52\noptions timeout:1 attempts:1\n";
        let (_manager, worker, ns) = sandbox(&host, conf).await;
        let refused = ask(&ns, "mute.example.", RecordType::A).await;
        assert_eq!(refused.metadata.response_code, ResponseCode::Refused);
        assert_eq!(addresses(&ask(&ns, "www.example.", RecordType::A).await), ["198.51.100.1"]);
        worker.leave().await.unwrap();
    });
}

#[test]
fn link_local_resolver_is_reached_by_its_zone() {
    on_a_host(|host| async move {
        shell("ip -6 addr add fe80::53/64 dev u0 nodad");
        let index = nix::net::if_::if_nametoindex("u0").unwrap();
        resolver(&format!("[fe80::53%{index}]:53"), "198.51.100.3", Some(Duration::ZERO));
        let (_manager, worker, ns) = sandbox(&host, "nameserver fe80::53%u0\n").await;
        assert_eq!(addresses(&ask(&ns, "www.example.", RecordType::A).await), ["198.51.100.3"]);
        worker.leave().await.unwrap();
    });
}

/// Asks for this many names from one socket. Returns when each was answered.
async fn query_many(ns: &NetNs, names: u16) {
    let bound = ns.run(|| std::net::UdpSocket::bind("127.0.0.1:0")).unwrap().unwrap();
    bound.set_nonblocking(true).unwrap();
    let socket = tokio::net::UdpSocket::from_std(bound).unwrap();
    socket.connect("127.0.0.11:53").await.unwrap();
    for number in 0..names {
        let mut question = Message::new(number, MessageType::Query, OpCode::Query);
        let name = Name::from_ascii(format!("n{number}.example.")).unwrap();
        question.add_query(Query::query(name, RecordType::A));
        socket.send(&question.to_vec().unwrap()).await.unwrap();
        // The kernel's buffers hold a few hundred datagrams.
        if number % 50 == 49 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let (mut buffer, mut answered) = ([0; 4096], BTreeSet::new());
    while answered.len() < names.into() {
        let length = socket.recv(&mut buffer).await.unwrap();
        let answer = Message::from_vec(&buffer[..length]).unwrap();
        assert_eq!(answer.metadata.response_code, ResponseCode::NoError);
        answered.insert(answer.metadata.id);
    }
}

#[test]
fn thousand_queries_at_once_do_not_delay_other_sandboxes() {
    on_a_host(|host| async move {
        resolver("127.0.0.51:53", "198.51.100.1", Some(Duration::from_millis(1500)));
        let (_manager, worker, ns) = sandbox(&host, "nameserver 127.0.0.51\n").await;
        let (path, other) = host.make_netns("b");
        worker.attach(attach("b", &path, "net")).await.unwrap();
        let other = async {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let begun = Instant::now();
            assert_eq!(addresses(&ask(&other, "www.example.", RecordType::A).await), ["198.51.100.1"]);
            begun.elapsed()
        };
        let queried = tokio::time::timeout(Duration::from_secs(5), query_many(&ns, 1000));
        let (queried, waited) = tokio::join!(queried, other);
        assert!(queried.is_ok() && waited < Duration::from_millis(2500), "{queried:?}, {waited:?}");
        worker.leave().await.unwrap();
    });
}
