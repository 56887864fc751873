//! Parsing calls as dockerd 20.10 sends them, and planning an engine's networks.

use super::api::{ContainerDetails, CreateNetwork, EngineNetwork};
use super::call::{Call, CallError, parse_call};
use super::names::names;
use super::networks::{id_of, plan};
use super::swarm_mode_conflict;
use crate::DockerConfig;
use serde_json::{Value, json};
use swarm_engine_mock::{MockEngine, whole};
use swarm_model::{Driver, Id, MacvlanNetwork, Network, NetworkSpec, Subnet, Vni};

const NETWORK: &str = "0000000000000000000000007";
const ENDPOINT: &str = "b23f1ee6b9c5a2f41ca8d1d5d5b3c3b4bdbf4b3d2dd5c5e1d8e6cf9b3c1c9a11";

fn means(method: &str, body: &Value) -> Result<Call, CallError> {
    parse_call(method, body.to_string().as_bytes())
}

fn answer(method: &str, body: &Value) -> Value {
    match means(method, body) {
        Ok(Call::Answer(value)) => value,
        other => panic!("{method}: {other:?}"),
    }
}

#[test]
fn pool_id_identifies_the_network() {
    let asked = json!({
        "AddressSpace": "swarmd", "Pool": "10.0.1.0/24", "SubPool": "", "Options": { "swarm.network": NETWORK }, "V6": false
    });
    let pool = answer("IpamDriver.RequestPool", &asked);
    assert_eq!(pool["Pool"], "10.0.1.0/24");
    let request = |address: &str, options: Value| json!({ "PoolID": pool["PoolID"], "Address": address, "Options": options });
    let gateway = json!({ "RequestAddressType": "com.docker.network.gateway" });
    let given = answer("IpamDriver.RequestAddress", &request("10.0.1.1", gateway));
    assert_eq!(given["Address"], "10.0.1.1/24", "a gateway must get the address that the engine has chosen");
    for (text, address) in [("", None), ("10.0.1.9", Some("10.0.1.9".parse().unwrap()))] {
        let Ok(Call::RequestAddress { pool, address: asked }) =
            means("IpamDriver.RequestAddress", &request(text, Value::Null))
        else {
            panic!("{text}")
        };
        assert_eq!((pool.network.to_string().as_str(), asked), (NETWORK, address));
    }
}

/// Engines since 29 release the IPv6 address of a container that has no IPv6, and that container keeps running.
#[test]
fn only_releasing_the_ipv4_address_releases_the_endpoint() {
    let release = |address: &str| json!({ "PoolID": "x", "Address": address });
    let address = "10.0.1.9".parse().unwrap();
    let released = means("IpamDriver.ReleaseAddress", &release("10.0.1.9"));
    assert_eq!(released, Ok(Call::ReleaseAddress { address }));
    assert_eq!(answer("IpamDriver.ReleaseAddress", &release("fd00::9")), json!({}));
}

#[test]
fn network_made_by_hand_is_refused_with_advice() {
    let by_hand = json!({ "Pool": "172.20.0.0/16", "Options": {}, "V6": false });
    let generic = json!({ "NetworkID": "x", "Options": { "com.docker.network.generic": {} } });
    for (method, body) in [("IpamDriver.RequestPool", by_hand), ("NetworkDriver.CreateNetwork", generic)] {
        let Err(CallError::Invalid(said)) = means(method, &body) else { panic!("{method}") };
        assert!(said.contains("swarmctl network create --attachable"), "{said}");
    }
    let ours = json!({ "Options": { "com.docker.network.generic": { "swarm.network": NETWORK } } });
    assert_eq!(answer("NetworkDriver.CreateNetwork", &ours), json!({}));
}

#[test]
fn calls_for_an_endpoint_are_parsed() {
    let interface = json!({ "Address": "10.0.1.5/24", "AddressIPv6": "", "MacAddress": "" });
    let made = json!({ "NetworkID": "n", "EndpointID": ENDPOINT, "Interface": interface, "Options": {} });
    let endpoint = ENDPOINT.to_owned();
    let address = "10.0.1.5".parse().unwrap();
    let expected = Call::CreateEndpoint { endpoint: endpoint.clone(), address, mac: None, mac_option: None };
    assert_eq!(means("NetworkDriver.CreateEndpoint", &made), Ok(expected));
    let joined = json!({ "NetworkID": "n", "EndpointID": ENDPOINT, "SandboxKey": "/var/run/docker/netns/5e1", "Options": null });
    let (network, key) = ("n".into(), "/var/run/docker/netns/5e1".into());
    let expected = Call::Join { network, endpoint: endpoint.clone(), key };
    assert_eq!(means("NetworkDriver.Join", &joined), Ok(expected));
    let gone = json!({ "EndpointID": ENDPOINT });
    assert_eq!(means("NetworkDriver.Leave", &gone), Ok(Call::Leave { endpoint: endpoint.clone() }));
    assert_eq!(means("NetworkDriver.DeleteEndpoint", &gone), Ok(Call::DeleteEndpoint { endpoint }));
}

#[test]
fn unreadable_calls_are_errors() {
    assert_eq!(parse_call("Plugin.Activate", b"").map(|_| ()), Ok(()));
    assert_eq!(parse_call("NetworkDriver.Dance", b"{}"), Err(CallError::UnknownMethod));
    for (method, body) in [
        ("NetworkDriver.Join", "{}"),
        ("NetworkDriver.Join", "{"),
        ("IpamDriver.RequestAddress", r#"{"PoolID":"x"}"#),
        ("IpamDriver.ReleaseAddress", r#"{"Address":"10.0.1"}"#),
        ("NetworkDriver.CreateEndpoint", r#"{"EndpointID":"a","Interface":{}}"#),
    ] {
        assert!(matches!(parse_call(method, body.as_bytes()), Err(CallError::Invalid(_))), "{method} {body}");
    }
}

proptest::proptest! {
    #[test]
    fn any_bytes_are_parsed_without_panic(method in "(NetworkDriver|IpamDriver)\\.(Join|CreateEndpoint|RequestPool|RequestAddress)", body: Vec<u8>) {
        let _ = parse_call(&method, &body);
    }
}

fn network(number: u8, name: &str) -> Network {
    let spec = NetworkSpec { attachable: true, ..NetworkSpec::new(name.parse().unwrap(), Driver::Overlay) };
    let cidr = format!("10.0.{number}.0/24").parse().unwrap();
    let gateway = std::net::IpAddr::from([10, 0, number, 1]);
    let subnet = Subnet { cidr, gateway, ip_range: None, aux_addresses: Default::default() };
    let (id, vni) = (Id::from_random([number; 16]), Vni::new(4096).unwrap());
    Network { id, spec, vni, subnets: vec![subnet], predefined: false, stack: None, created_ms: 0 }
}

/// The network as the engine lists it after it was created.
fn held(id: &str, network: &Network) -> EngineNetwork {
    let made = plan(&[network], &[], &[]).create.remove(0);
    let (id, containers) = (id.to_owned(), Default::default());
    let CreateNetwork { name, driver, attachable, options, .. } = made;
    EngineNetwork { id, name, driver, attachable, options, containers, ..EngineNetwork::default() }
}

#[test]
fn plan_adds_missing_networks_and_removes_old_ones() {
    let (web, db) = (network(1, "web"), network(2, "db"));
    let first = plan(&[&web, &db], &[], &[]);
    assert_eq!(first.create.iter().map(|made| made.name.as_str()).collect::<Vec<_>>(), ["web", "db"]);
    let there = [held("a", &web), held("b", &db)];
    assert_eq!(id_of(&there[0]), Some(web.id));
    assert_eq!(plan(&[&web, &db], &[], &there), Default::default(), "a second plan must change nothing");
    assert_eq!(plan(&[&db], &[], &there).remove, ["a"]);
    // A network that was removed and recreated under the same name has another id, so the engine's network is replaced.
    let anew = plan(&[&network(3, "web"), &db], &[], &there);
    assert_eq!((anew.remove.as_slice(), anew.create.len()), (["a".to_owned()].as_slice(), 1));
    // The engine's own networks are left alone.
    let own = EngineNetwork {
        id: "c".into(),
        name: "web".into(),
        driver: "bridge".into(),
        ..EngineNetwork::default()
    };
    let blocked = plan(&[&web], &[], &[own]);
    assert_eq!((blocked.taken.as_slice(), blocked.remove.len()), (["web".to_owned()].as_slice(), 0));
}

#[test]
fn macvlan_network_is_copied_from_the_config_only_network_and_follows_it() {
    let lan = [MacvlanNetwork {
        id: Id::from_random([1; 16]),
        name: "lan".parse().unwrap(),
        config_from: "config".into(),
    }];
    let subnets = json!([{ "Subnet": "192.0.2.0/24", "IPRange": "192.0.2.64/28", "AuxiliaryAddresses": { "tv": "192.0.2.65" } }]);
    let listed =
        |network: &serde_json::Value| serde_json::from_value::<EngineNetwork>(network.clone()).unwrap();
    let config = |id: &str| {
        listed(
            &json!({ "Id": id, "Name": "config", "ConfigOnly": true, "Options": { "parent": "eth0" }, "IPAM": { "Config": subnets } }),
        )
    };
    assert_eq!(plan(&[], &lan, &[]), Default::default());
    let request = json!(plan(&[], &lan, &[config("a")]).create[0]);
    assert_eq!((&request["IPAM"]["Config"], &request["Options"]), (&subnets, &json!({ "parent": "eth0" })));
    let copy = || EngineNetwork { id: "copy".into(), ..listed(&request) };
    assert_eq!(plan(&[], &lan, &[config("a"), copy()]), Default::default());
    assert_eq!(plan(&[], &lan, &[copy()]), Default::default(), "tasks keep the network without its original");
    assert_eq!(Vec::from_iter(super::macvlan::config_names(&[copy()])), ["config"]);
    assert_eq!(plan(&[], &lan, &[config("b"), copy()]).replace[0].0, "copy");
    assert_eq!(plan(&[], &[], &[config("a"), copy()]).remove, ["copy"]);
    let own = || listed(&json!({ "Id": "own", "Name": "lan", "Driver": "macvlan" }));
    assert_eq!(plan(&[], &[], &[own()]), Default::default(), "a user's network stays");
    assert_eq!(plan(&[], &lan, &[config("a"), own()]).taken, ["lan"]);
}

#[test]
fn containers_answer_to_name_alias_and_short_id() {
    let inspected: ContainerDetails = serde_json::from_value(json!({
        "Id": "4f66ad9a0b2e3c51d2d7",
        "Name": "/alpine1",
        "NetworkSettings": { "Networks": {
            "my_net": { "IPAddress": "10.0.1.5", "Aliases": ["db", "not a name", "4f66ad9a0b2e"] },
            "stopped": { "IPAddress": "" },
        } }
    }))
    .unwrap();
    let found = names(&inspected);
    let [(address, called)] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!(address.to_string(), "10.0.1.5");
    assert_eq!(called.name.as_str(), "alpine1");
    assert_eq!(called.aliases.iter().map(|a| a.as_str()).collect::<Vec<_>>(), ["db", "4f66ad9a0b2e"]);
}

/// `init` and `join` warn of such an engine, because it uses the same ports.
#[tokio::test]
async fn only_an_engine_in_swarm_mode_is_a_conflict() {
    for (state, is_conflict) in [("active", true), ("locked", true), ("inactive", false)] {
        let info = json!({ "Swarm": { "LocalNodeState": state } });
        let engine = MockEngine::start(vec![whole("200 OK", &info.to_string())]);
        let config = DockerConfig { socket: engine.socket(), plugins: "/nonexistent".into() };
        assert_eq!(swarm_mode_conflict(&config).await.is_some(), is_conflict, "{state}");
    }
}
