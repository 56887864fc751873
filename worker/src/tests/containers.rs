//! A mock container engine. It sends what a real engine sends, in the same order: it asks for an address, an endpoint and an interface,
//! moves the interface into a container that it makes after that, and returns everything.

use super::manager::MockManager;
use super::names::{addresses, ask, ask_from};
use super::world::{Host, on_a_host, shell, until};
use crate::dns::CONNTRACK_TURN;
use crate::{DockerConfig, Worker, WorkerHandle};
use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};
use serde_json::{Value, json};
use std::net::{SocketAddrV4, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{NAME_SERVER, NetworkId};
use swarm_netns::NetNs;
use swarm_overlay::engine_dns::{NAMES_TABLE, table};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

const ENDPOINT: &str = "b23f1ee6b9c5a2f4";

/// The engine's side of the plugin's socket.
struct MockEngine(PathBuf);

impl MockEngine {
    async fn call(&self, method: &str, body: &Value) -> Value {
        let mut stream = UnixStream::connect(&self.0).await.unwrap();
        let body = body.to_string();
        let head = format!("POST /{method} HTTP/1.0\r\nHost: x\r\nContent-Length: {}\r\n\r\n", body.len());
        stream.write_all(format!("{head}{body}").as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    async fn call_ok(&self, method: &str, body: &Value) -> Value {
        let answer = self.call(method, body).await;
        assert!(answer.get("Err").or(answer.get("Error")).is_none(), "{method}: {answer}");
        answer
    }

    /// Does what an engine does before it makes the container. Returns the address and the name of the interface.
    async fn join(&self, network: NetworkId, key: &str) -> (String, String) {
        let pool = json!({ "Pool": "10.0.7.0/24", "Options": { "swarm.network": network.to_string() } });
        let pool = self.call_ok("IpamDriver.RequestPool", &pool).await["PoolID"].clone();
        let given =
            self.call_ok("IpamDriver.RequestAddress", &json!({ "PoolID": pool, "Address": "" })).await;
        let address = given["Address"].as_str().unwrap().to_owned();
        let endpoint =
            json!({ "EndpointID": ENDPOINT, "Interface": { "Address": address, "MacAddress": "" } });
        let made = self.call_ok("NetworkDriver.CreateEndpoint", &endpoint).await;
        assert!(made["Interface"]["MacAddress"].as_str().unwrap().starts_with("02:42:"), "{made}");
        let joined =
            self.call_ok("NetworkDriver.Join", &json!({ "EndpointID": ENDPOINT, "SandboxKey": key })).await;
        (address, joined["InterfaceName"]["SrcName"].as_str().unwrap().to_owned())
    }

    /// Ends the container: the engine returns the interface before it deletes the endpoint.
    async fn leave(&self, (inside, name): (&NetNs, &str), address: &str) {
        self.call_ok("NetworkDriver.Leave", &json!({ "EndpointID": ENDPOINT })).await;
        let own = std::process::id();
        inside
            .run(|| {
                shell(&format!(
                    "ip link set eth0 down && ip link set eth0 name {name} && ip link set {name} netns {own}"
                ))
            })
            .unwrap();
        self.call_ok("NetworkDriver.DeleteEndpoint", &json!({ "EndpointID": ENDPOINT })).await;
        let ip = address.split('/').next().unwrap();
        self.call_ok("IpamDriver.ReleaseAddress", &json!({ "PoolID": "x", "Address": ip })).await;
    }
}

async fn worker(host: &Host, manager: &MockManager) -> (WorkerHandle, MockEngine) {
    let docker = DockerConfig { socket: host.path().join("none.sock"), plugins: host.path().join("plugins") };
    let config = crate::WorkerConfig { docker: Some(docker), ..host.config(&[manager]) };
    let socket = config.plugin_socket();
    let worker = Worker::start(config, Arc::new(super::world::PlainDial)).await.unwrap();
    until("the plugin listens", || socket.exists()).await;
    until("there is a session", || worker.status().session_error.is_empty()).await;
    (worker, MockEngine(socket))
}

/// Does what the engine does once the container's namespace exists.
fn move_interface_in(inside: &NetNs, key: &std::path::Path, (name, address): (&str, &str)) {
    shell(&format!("ip link set {name} netns {}", key.display()));
    let lines = [
        format!("link set {name} name eth0"),
        format!("addr add {address} dev eth0"),
        "link set eth0 up".into(),
    ];
    lines.iter().for_each(|line| drop(inside.run(|| shell(&format!("ip {line}"))).unwrap()));
}

/// Starts the engine's own DNS server, which gets the queries to 127.0.0.11. It has one answer for all names.
fn start_engine_dns(inside: &NetNs) {
    let socket = inside.run(|| UdpSocket::bind("127.0.0.11:0")).unwrap().unwrap();
    let port = socket.local_addr().unwrap().port();
    let rule = format!("ip daddr 127.0.0.11 udp dport 53 dnat to 127.0.0.11:{port}");
    let table = format!("table ip engine {{ chain out {{ type nat hook output priority -100; {rule}; }}; }}");
    inside.run(|| shell(&format!("echo '{table}' | nft -f -"))).unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let mut answer = Message::from_vec(&buffer[..length]).unwrap();
            answer.metadata.message_type = MessageType::Response;
            answer.metadata.response_code = ResponseCode::NoError;
            let name = answer.queries[0].name.clone();
            answer.add_answer(Record::from_rdata(name, 60, RData::A("198.51.100.7".parse().unwrap())));
            socket.send_to(&answer.to_vec().unwrap(), from).unwrap();
        }
    });
}

#[test]
fn interface_moves_into_a_container_and_back() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "web", |_| {});
        let (worker, engine) = worker(&host, &manager).await;
        let key = host.path().join("key");
        let (address, name) = engine.join(network, key.to_str().unwrap()).await;
        manager.add_remote(network, 9, "far", "10.0.7.99");
        assert!(
            shell("ip -o link").contains(&name),
            "the interface is not in the daemon's namespace, where the engine looks for it"
        );

        let inside = NetNs::create(&key).unwrap();
        start_engine_dns(&inside);
        move_interface_in(&inside, &key, (&name, &address));
        let routes = || inside.run(|| shell("ip route show proto 83")).unwrap();
        until("the interface is reconciled", || routes().contains("10.0.7.0/24")).await;
        assert_eq!(addresses(&ask(&inside, "far.", RecordType::A).await), ["10.0.7.99"]);
        assert_eq!(addresses(&ask(&inside, "local-only.", RecordType::A).await), ["198.51.100.7"]);

        engine.leave((&inside, &name), &address).await;
        until("the managers have no endpoint left", || manager.endpoints().is_empty()).await;
        assert!(!shell("ip -o link").contains("sd-"), "{}", shell("ip -o link"));
        assert!(worker.list(true).is_empty());
        // The container keeps running, and the engine answers its queries.
        assert_eq!(addresses(&ask(&inside, "far.", RecordType::A).await), ["198.51.100.7"]);
        worker.shutdown().await;
    });
}

#[test]
fn restart_keeps_containers_and_releases_vanished_ones() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "web", |_| {});
        let (first, engine) = worker(&host, &manager).await;
        let key = host.path().join("key");
        let (address, name) = engine.join(network, key.to_str().unwrap()).await;
        // The engine continues while the daemon is stopped.
        first.shutdown().await;
        let inside = NetNs::create(&key).unwrap();
        move_interface_in(&inside, &key, (&name, &address));
        let (second, _) = worker(&host, &manager).await;
        let routes = || inside.run(|| shell("ip route show proto 83")).unwrap();
        until("the interface is reconciled", || routes().contains("10.0.7.0/24")).await;
        assert_eq!(manager.endpoints().len(), 1);

        second.shutdown().await;
        swarm_netns::remove(&key).unwrap();
        let (third, engine) = worker(&host, &manager).await;
        until("the address is released", || manager.endpoints().is_empty()).await;
        assert!(third.list(true).is_empty());
        // These calls succeed if there is nothing left to end.
        for method in ["Leave", "DeleteEndpoint"] {
            engine.call_ok(&format!("NetworkDriver.{method}"), &json!({ "EndpointID": ENDPOINT })).await;
        }
        engine.call_ok("IpamDriver.ReleaseAddress", &json!({ "PoolID": "x", "Address": "10.0.7.2" })).await;
        // An endpoint that does not exist cannot join a container.
        let unknown =
            engine.call("NetworkDriver.Join", &json!({ "EndpointID": "x", "SandboxKey": "/k" })).await;
        assert!(!unknown["Err"].as_str().unwrap().is_empty(), "{unknown}");
        third.shutdown().await;
    });
}

#[test]
fn socket_that_asked_the_engine_reaches_our_server_after_the_takeover() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "web", |_| {});
        let (first, engine) = worker(&host, &manager).await;
        let key = host.path().join("key");
        let (address, name) = engine.join(network, key.to_str().unwrap()).await;
        manager.add_remote(network, 9, "far", "10.0.7.99");
        first.shutdown().await;
        let inside = NetNs::create(&key).unwrap();
        start_engine_dns(&inside);
        move_interface_in(&inside, &key, (&name, &address));
        let socket = inside.run(|| UdpSocket::bind("127.0.0.1:0")).unwrap().unwrap();
        let resolve = || addresses(&ask_from(&socket, "far.", RecordType::A));
        assert_eq!(resolve(), ["198.51.100.7"]);
        // A daemon was killed right after it had loaded its rule.
        let rule = table(SocketAddrV4::new(NAME_SERVER, 53));
        inside.run(|| swarm_kernel::ensure_table(NAMES_TABLE, Some(&rule))).unwrap().unwrap();
        let (second, _) = worker(&host, &manager).await;
        until("the socket reaches our server", || resolve() == ["10.0.7.99"]).await;
        second.shutdown().await;
    });
}

#[test]
fn container_keeps_its_names_without_a_worker_until_an_uninstall() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "web", |_| {});
        let (worker, engine) = worker(&host, &manager).await;
        let key = host.path().join("key");
        let (address, name) = engine.join(network, key.to_str().unwrap()).await;
        manager.add_remote(network, 9, "far", "10.0.7.99");
        let inside = NetNs::unnamed().unwrap();
        start_engine_dns(&inside);
        let socket = || inside.run(|| UdpSocket::bind("127.0.0.1:0")).unwrap().unwrap();
        let resolve = |name| addresses(&ask_from(&socket(), name, RecordType::A));
        // The kernel remembers that this port has asked the engine, and the worker has to wait before it can delete that entry.
        let early = socket();
        assert_eq!(addresses(&ask_from(&early, "far.", RecordType::A)), ["198.51.100.7"]);
        let turn = CONNTRACK_TURN.acquire().await.unwrap();
        inside.bind_at(&key).unwrap();
        move_interface_in(&inside, &key, (&name, &address));
        until("our server answers", || resolve("far.") == ["10.0.7.99"]).await;

        shut_down_during(&worker, || drop(turn)).await;
        assert_eq!(addresses(&ask_from(&early, "far.", RecordType::A)), ["10.0.7.99"]);
        assert_eq!(resolve("far."), ["10.0.7.99"]);
        assert_eq!(resolve("example.com."), ["198.51.100.7"]);
        crate::stop_standbys(&host.config(&[]).run_dir).await;
        assert_eq!(resolve("far."), ["198.51.100.7"]);
    });
}

/// Does `step` when the worker has begun to stop.
async fn shut_down_during(worker: &WorkerHandle, step: impl FnOnce()) {
    let later = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        step();
    };
    tokio::join!(worker.shutdown(), later);
}

/// Engines before 28 create the container's namespace after they have asked for its interfaces.
#[test]
fn container_that_starts_while_the_worker_stops_gets_its_names() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "web", |_| {});
        manager.add_remote(network, 9, "far", "10.0.7.99");
        let (worker, engine) = worker(&host, &manager).await;
        let key = host.path().join("key");
        engine.join(network, key.to_str().unwrap()).await;
        let inside = NetNs::unnamed().unwrap();
        start_engine_dns(&inside);
        shut_down_during(&worker, || inside.bind_at(&key).unwrap()).await;
        assert_eq!(addresses(&ask(&inside, "far.", RecordType::A).await), ["10.0.7.99"]);
    });
}

/// The engine starts the container then, even if the daemon is killed.
#[test]
fn existing_namespace_asks_our_server_when_the_engine_gets_the_interface() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "web", |_| {});
        manager.add_remote(network, 9, "far", "10.0.7.99");
        let (worker, engine) = worker(&host, &manager).await;
        let (key, inside) = host.make_netns("key");
        start_engine_dns(&inside);
        let socket = inside.run(|| UdpSocket::bind("127.0.0.1:0")).unwrap().unwrap();
        engine.join(network, key.to_str().unwrap()).await;
        assert_eq!(addresses(&ask_from(&socket, "far.", RecordType::A)), ["10.0.7.99"]);
        worker.shutdown().await;
    });
}

/// If swarmd passed such a query on to the engine, the engine would ask the host's resolvers (CVE-2024-29018).
#[test]
fn container_on_internal_networks_cannot_resolve_outside() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let network = manager.add_network(7, "inner", |spec| spec.internal = true);
        let (worker, engine) = worker(&host, &manager).await;
        let key = host.path().join("key");
        let (address, name) = engine.join(network, key.to_str().unwrap()).await;
        manager.add_remote(network, 9, "far", "10.0.7.99");
        let inside = NetNs::create(&key).unwrap();
        start_engine_dns(&inside);
        move_interface_in(&inside, &key, (&name, &address));
        let routes = || inside.run(|| shell("ip route show proto 83")).unwrap();
        until("the interface is reconciled", || routes().contains("10.0.7.0/24")).await;
        assert_eq!(addresses(&ask(&inside, "far.", RecordType::A).await), ["10.0.7.99"]);
        let outside = || ask(&inside, "www.example.", RecordType::A);
        assert_eq!(outside().await.metadata.response_code, ResponseCode::NXDomain);
        // On a network of the engine's own, the engine answers.
        inside.run(|| shell("ip link add eth1 type veth peer name other && ip link set eth1 up")).unwrap();
        assert_eq!(addresses(&outside().await), ["198.51.100.7"]);
        worker.shutdown().await;
    });
}
