//! DNS in sandboxes, tested with real sockets and mock resolvers on the host.
//!
//! `MockManager::add_remote` gives each endpoint the alias `everybody`.

use super::manager::MockManager;
use super::world::{attach, on, on_a_host, shell, until};
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use swarm_netns::NetNs;
use swarm_proto::v1;

const SERVER: &str = "127.0.0.11:53";

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(4711, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

pub(super) async fn ask(ns: &NetNs, name: &str, kind: RecordType) -> Message {
    let (ns, name) = (ns.clone(), name.to_owned());
    let answer = tokio::task::spawn_blocking(move || {
        ask_from(&ns.run(|| UdpSocket::bind("127.0.0.1:0")).unwrap().unwrap(), &name, kind)
    });
    answer.await.unwrap()
}

/// Blocks.
pub(super) fn ask_from(socket: &UdpSocket, name: &str, kind: RecordType) -> Message {
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    socket.send_to(&query(name, kind).to_vec().unwrap(), SERVER).unwrap();
    let mut buffer = [0; 4096];
    let length = socket.recv(&mut buffer).unwrap();
    Message::from_vec(&buffer[..length]).unwrap()
}

async fn ask_tcp(ns: &NetNs, name: &str, kind: RecordType) -> Message {
    let (ns, bytes) = (ns.clone(), query(name, kind).to_vec().unwrap());
    let answer = tokio::task::spawn_blocking(move || {
        let mut stream = ns.run(|| TcpStream::connect(SERVER)).unwrap().unwrap();
        stream.write_all(&[&(bytes.len() as u16).to_be_bytes()[..], &bytes].concat()).unwrap();
        let mut length = [0; 2];
        stream.read_exact(&mut length).unwrap();
        let mut answer = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut answer).unwrap();
        Message::from_vec(&answer).unwrap()
    });
    answer.await.unwrap()
}

pub(super) fn addresses(message: &Message) -> Vec<String> {
    let mut all: Vec<String> = message.answers.iter().map(|record| record.data.to_string()).collect();
    all.sort();
    all
}

/// A mock resolver of the host that answers every query with this code; `None`: never. Returns the number of queries so far.
pub(super) fn resolver(ip: &str, code: Option<ResponseCode>) -> Arc<AtomicU64> {
    let socket = UdpSocket::bind((ip, 53)).unwrap();
    let asked = Arc::new(AtomicU64::new(0));
    let count = asked.clone();
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            count.fetch_add(1, Ordering::Relaxed);
            let Some(code) = code else { continue };
            let mut answer = Message::from_vec(&buffer[..length]).unwrap();
            answer.metadata.message_type = MessageType::Response;
            answer.metadata.response_code = code;
            if code == ResponseCode::NoError {
                let name = answer.queries[0].name.clone();
                let record = RData::A("198.51.100.1".parse().unwrap());
                answer.add_answer(hickory_proto::rr::Record::from_rdata(name, 60, record));
            }
            socket.send_to(&answer.to_vec().unwrap(), from).unwrap();
        }
    });
    asked
}

#[test]
fn names_of_own_networks_resolve_over_udp_and_tcp() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let one = manager.add_network(1, "one", |_| {});
        let two = manager.add_network(2, "two", |_| {});
        manager.add_remote(one, 11, "Far", "10.0.1.77");
        manager.add_remote(two, 12, "hidden", "10.0.2.77");
        for n in 0..60 {
            manager.add_remote(one, 100 + n, &format!("r{n}"), &format!("10.0.1.{}", 100 + n));
        }
        let asked = resolver("127.0.0.53", Some(ResponseCode::NXDomain));
        std::fs::write(host.path().join("resolv.conf"), "nameserver 127.0.0.53\n").unwrap();
        let worker = host.worker(&[&manager]).await;
        let (path, ns) = host.make_netns("a");
        let a = worker.attach(attach("a", &path, "one")).await.unwrap();

        for name in ["far.", "FAR.One.", "a."] {
            let answer = ask(&ns, name, RecordType::A).await;
            assert_eq!(
                (answer.metadata.response_code, answer.answers.len()),
                (ResponseCode::NoError, 1),
                "{name}"
            );
            assert_eq!(answer.answers[0].ttl, 5);
        }
        for kind in [RecordType::AAAA, RecordType::MX] {
            let answer = ask(&ns, "fAr.", kind).await;
            assert_eq!((answer.metadata.response_code, answer.answers.len()), (ResponseCode::NoError, 0));
        }
        assert_eq!(addresses(&ask(&ns, "77.1.0.10.in-addr.arpa.", RecordType::PTR).await), ["far.one."]);
        assert_eq!(asked.load(Ordering::Relaxed), 0, "a query for a name of the cluster was forwarded");

        let cut = ask(&ns, "everybody.", RecordType::A).await;
        assert!(cut.metadata.truncation && cut.to_vec().unwrap().len() <= 512);
        assert_eq!(ask_tcp(&ns, "everybody.", RecordType::A).await.answers.len(), 61);

        assert_eq!(ask(&ns, "hidden.", RecordType::A).await.metadata.response_code, ResponseCode::NXDomain);
        assert_eq!(
            ask(&ns, "hidden.two.", RecordType::A).await.metadata.response_code,
            ResponseCode::NXDomain
        );
        assert_eq!(asked.load(Ordering::Relaxed), 2);
        worker.connect(v1::ConnectRequest { target: a.id, attachment: Some(on("two")) }).await.unwrap();
        assert_eq!(addresses(&ask(&ns, "hidden.", RecordType::A).await), ["10.0.2.77"]);
        worker.leave().await.unwrap();
    });
}

/// Ordinary programs ask for both types before each connection.
#[test]
fn every_endpoint_comes_first_if_clients_ask_for_a_and_aaaa() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(1, "net", |_| {});
        let all: Vec<String> = (1..=4).map(|n| format!("10.0.1.{}", 100 + n)).collect();
        for (number, ip) in (11..).zip(&all) {
            manager.add_remote(network, number, &format!("w{number}"), ip);
        }
        let worker = host.worker(&[&manager]).await;
        let (path, ns) = host.make_netns("a");
        worker.attach(attach("a", &path, "net")).await.unwrap();
        let mut first = BTreeSet::new();
        // Eight answers contain a whole round of four.
        for _ in 0..8 {
            first.insert(ask(&ns, "everybody.", RecordType::A).await.answers[0].data.to_string());
            assert_eq!(ask(&ns, "everybody.", RecordType::AAAA).await.answers.len(), 0);
        }
        assert_eq!(first.into_iter().collect::<Vec<_>>(), all);
        worker.leave().await.unwrap();
    });
}

#[test]
fn unknown_names_go_to_the_hosts_resolvers_in_turn() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let (broken, silent) =
            (resolver("127.0.0.51", Some(ResponseCode::ServFail)), resolver("127.0.0.52", None));
        let good = resolver("127.0.0.53", Some(ResponseCode::NoError));
        let conf = host.path().join("resolv.conf");
        let servers = "nameserver 127.0.0.51\nnameserver 127.0.0.52\nnameserver 127.0.0.53\n";
        std::fs::write(&conf, format!("{servers}options timeout:1\n")).unwrap();
        let worker = host.worker(&[&manager]).await;
        let (path, ns) = host.make_netns("a");
        worker.attach(attach("a", &path, "net")).await.unwrap();
        let answer = ask(&ns, "www.example.", RecordType::A).await;
        assert_eq!(answer.metadata.id, 4711);
        assert_eq!(addresses(&answer), ["198.51.100.1"]);
        let counts = [&broken, &silent, &good].map(|asked| asked.load(Ordering::Relaxed));
        assert_eq!(counts, [1, 1, 1]);
        // The only resolver answers with an error, which is passed on.
        std::fs::write(&conf, "nameserver 127.0.0.51\n").unwrap();
        let answered = async {
            while ask(&ns, "www.example.", RecordType::A).await.metadata.response_code
                != ResponseCode::ServFail
            {}
        };
        tokio::time::timeout(Duration::from_secs(60), answered)
            .await
            .expect("the changed resolv.conf was not read in time");
        worker.leave().await.unwrap();
    });
}

#[test]
fn sandbox_can_run_its_own_dns_server_on_port_53() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(1, "net", |_| {});
        manager.add_remote(network, 11, "far", "10.0.1.77");
        let worker = host.worker(&[&manager]).await;
        let (path, ns) = host.make_netns("a");
        let listen = || Some((UdpSocket::bind("0.0.0.0:53").ok()?, TcpListener::bind("0.0.0.0:53").ok()?));
        let before = ns.run(listen).unwrap().expect("the port is free");
        worker.attach(attach("a", &path, "net")).await.unwrap();
        drop(before);
        // If another test forks at this moment, its child holds copies of the sockets until it calls exec.
        let mut own = None;
        until("the server can listen again", || {
            own = ns.run(listen).unwrap();
            own.is_some()
        })
        .await;
        assert_eq!(addresses(&ask(&ns, "far.", RecordType::A).await), ["10.0.1.77"]);
        assert_eq!(addresses(&ask_tcp(&ns, "far.", RecordType::A).await), ["10.0.1.77"]);
        // Firewall scripts often begin with this.
        ns.run(|| shell("nft flush ruleset")).unwrap();
        let leads = || ns.run(|| shell("nft list tables")).unwrap().contains("swarmd_redirect");
        until("the redirect is loaded again", leads).await;
        assert_eq!(addresses(&ask(&ns, "far.", RecordType::A).await), ["10.0.1.77"]);
        let detach = v1::DetachRequest { reference: "a".into(), network: String::new() };
        worker.detach(detach).await.unwrap();
        until("no rule is left", || !leads()).await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn sandbox_on_internal_networks_cannot_resolve_outside() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "inside", |spec| spec.internal = true);
        let asked = resolver("127.0.0.53", Some(ResponseCode::NoError));
        std::fs::write(host.path().join("resolv.conf"), "nameserver 127.0.0.53\n").unwrap();
        let worker = host.worker(&[&manager]).await;
        let (path, ns) = host.make_netns("a");
        worker.attach(attach("a", &path, "inside")).await.unwrap();
        let answer = ask(&ns, "www.example.", RecordType::A).await;
        assert_eq!(answer.metadata.response_code, ResponseCode::NXDomain);
        assert_eq!(asked.load(Ordering::Relaxed), 0);
        assert_eq!(ask(&ns, "a.inside.", RecordType::A).await.answers.len(), 1);
        worker.leave().await.unwrap();
    });
}

#[test]
fn alias_that_is_another_sandboxs_name_is_refused() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let worker = host.worker(&[&manager]).await;
        let driver = v1::Driver::Bridge.into();
        let spec = v1::NetworkSpec { name: "lan".into(), driver, attachable: true, ..Default::default() };
        worker.create_network(v1::CreateLocalNetworkRequest { spec: Some(spec) }).await.unwrap();
        let (path, _) = host.make_netns("s1");
        worker.attach(attach("s1", &path, "lan")).await.unwrap();
        let (path, _) = host.make_netns("thief");
        let mut thief = attach("thief", &path, "lan");
        thief.attachment.iter_mut().for_each(|to| to.aliases.push("s1.lan".into()));
        let refused = worker.attach(thief).await.unwrap_err().to_string();
        assert!(refused.contains("s1.lan"), "{refused}");
        worker.leave().await.unwrap();
    });
}
