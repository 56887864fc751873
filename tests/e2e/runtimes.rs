//! Tests containers of other runtimes (CNI, Podman, netavark's plugin interface), and taps of virtual machines.

mod podman_networks;

use crate::support::ping_name_once;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
use swarm_tests::cni::CniRequest;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::host::{Host, binary};
use swarm_tests::podman::uses_netavark;
use swarm_tests::service::{Service, call};
use swarm_tests::traffic::tcp_transfer;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, eventually, scenario};

/// Returns the names of the endpoints on a network, sorted.
fn endpoint_names(host: &Host, network: &str) -> Result<Vec<String>> {
    let shown = host.network(network)?;
    let sandboxes = shown["Containers"].as_object().into_iter().flat_map(|all| all.values());
    let mut names: Vec<String> = sandboxes.filter_map(|one| Some(one["Name"].as_str()?.to_owned())).collect();
    names.sort();
    Ok(names)
}

#[test]
fn cni_containers_on_two_hosts_ping_each_other_by_name() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        for (host, name) in [(w.host(1), "one"), (w.host(2), "two")] {
            let netns = host.add_netns(name)?;
            let args = format!("IgnoreUnknown=1;K8S_POD_NAME={name}");
            let asked = CniRequest {
                id: "c0ffee",
                netns: &netns,
                ifname: "eth0",
                args: &args,
                ..CniRequest::default()
            };
            let result = host.cni("my_net")?.add(&asked)?;
            ensure!(result["cniVersion"] == "0.4.0" && result["ips"][0]["version"] == "4", "{result}");
            ensure!(
                result["interfaces"][0]["name"] == "eth0" && result["interfaces"][0]["sandbox"] == netns,
                "{result}"
            );
            ensure!(result["dns"]["nameservers"] == json!(["127.0.0.11"]), "{result}");
        }
        w.host(1).ctl("exec one -- ping -c 1 -W 60 two")?.ok()?;
        w.host(2).ctl("exec two -- ping -c 1 -W 60 one")?.ok()?;
        // If a runtime deletes the namespace without calling DEL, the daemon releases the endpoint by itself.
        w.host(2).sh("ip netns delete two")?.ok()?;
        eventually("the endpoint is gone", || {
            let names = endpoint_names(w.host(1), "my_net")?;
            ensure!(names == ["one"], "{names:?}");
            Ok(())
        })
    });
}

/// The numbers are error codes. CNI defines 3 (unknown container), 4 (invalid environment), 7 (invalid configuration), 11 (try again
/// later) and 50 (plugin not available). Codes from 100 on are the plugin's own.
#[test]
fn cni_commands_follow_the_specification() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        for name in ["my_net", "other"] {
            h1.ctl(&format!("network create --attachable {name}"))?.ok()?;
        }
        let netns = h1.add_netns("one")?;
        let (first, second) = (h1.cni("my_net")?.version("1.0.0"), h1.cni("other")?.version("1.1.0"));
        let eth0 = CniRequest {
            id: "c1",
            netns: &netns,
            ifname: "eth0",
            args: "NAME=web;ALIASES=www,shop",
            ..CniRequest::default()
        };
        let eth1 = CniRequest { ifname: "eth1", args: "NAME=web", ..eth0.clone() };
        ensure!(first.refusal("ADD", &CniRequest { netns: "/run/netns/nowhere", ..eth0.clone() })? == 3);
        ensure!(first.refusal("ADD", &CniRequest { args: "IP=10.0", ..eth0.clone() })? == 7);
        ensure!(first.refusal("ADD", &CniRequest { id: "", ..eth0.clone() })? == 4);
        let result = first.add(&eth0)?;
        second.add(&eth1)?;
        let found = h1.ctl("exec web -- getent hosts shop")?.ok()?;
        let ip = result["ips"][0]["address"]
            .as_str()
            .and_then(|cidr| cidr.split('/').next())
            .context("no address")?;
        ensure!(found.starts_with(ip), "{found}");
        // CHECK accepts the result of ADD and refuses any other.
        let checked = |result: &Value| CniRequest { fields: json!({ "prevResult": result }), ..eth0.clone() };
        first.call("CHECK", &checked(&result))?.ok()?;
        let mut wrong = result.clone();
        wrong["ips"][0]["address"] = json!("10.255.0.9/24");
        ensure!(first.refusal("CHECK", &checked(&wrong))? == 101);
        ensure!(first.refusal("CHECK", &eth0)? == 7, "CHECK without the result of an ADD must be refused");
        // DEL removes one interface and may be repeated. The sandbox ends with its last interface.
        for _ in 0..2 {
            first.call("DEL", &eth0)?.ok()?;
        }
        ensure!(first.refusal("CHECK", &checked(&result))? == 101);
        ensure!(endpoint_names(h1, "my_net")?.is_empty() && endpoint_names(h1, "other")? == ["web"]);
        // GC keeps the attachments on its list, and those of other configurations.
        let valid = |all: Value| CniRequest {
            fields: json!({ "cni.dev/valid-attachments": all }),
            ..CniRequest::default()
        };
        let of_another = json!({ "name": "another", "cni.dev/valid-attachments": [] });
        second.call("GC", &CniRequest { fields: of_another, ..CniRequest::default() })?.ok()?;
        second.call("GC", &valid(json!([{ "containerID": "c1", "ifname": "eth1" }])))?.ok()?;
        ensure!(endpoint_names(h1, "other")? == ["web"]);
        second.call("GC", &valid(json!([])))?.ok()?;
        ensure!(endpoint_names(h1, "other")?.is_empty());
        second.call("STATUS", &CniRequest::default())?.ok()?;
        second.call("DEL", &CniRequest { netns: "", ..eth1.clone() })?.ok()?;
        // After a crash a runtime calls ADD without DEL. Its old namespace may be left, or the new one has the same path.
        let old = h1.add_netns("old")?;
        first.add(&CniRequest { netns: &old, ..eth0.clone() })?;
        let another = CniRequest { id: "c2", ..eth0.clone() };
        ensure!(first.call("ADD", &another)?.stdout.contains("is taken"), "another container got the name");
        first.add(&eth0)?;
        for request in [&another, &eth0] {
            h1.sh("ip netns delete one && ip netns add one")?.ok()?;
            first.add(request)?;
        }
        ensure!(endpoint_names(h1, "my_net")? == ["web"]);
        // Without a daemon DEL succeeds only if the namespace is already gone.
        h1.stop()?;
        ensure!(
            first.refusal("DEL", &eth0)? == 11 && second.refusal("STATUS", &CniRequest::default())? == 50
        );
        h1.sh("ip netns delete one")?.ok()?;
        first.call("DEL", &eth0)?.ok()?;
        h1.start()?;
        eventually("the endpoint is released", || {
            ensure!(endpoint_names(h1, "my_net")?.is_empty());
            Ok(())
        })
    });
}

/// The standard plugin `bandwidth` works on the host's end of a container's interface.
#[test]
fn chained_bandwidth_plugin_limits_both_directions() {
    const BYTES: usize = 600_000;
    /// The limit is 1,000,000 bytes a second after a burst of 100,000, so the transfer takes 0.5 s. This allows for some inaccuracy.
    const LEAST: Duration = Duration::from_millis(450);
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let has_ifb = h1.sh("ip link add probe type ifb && ip link delete probe")?.code == 0;
        let mut limits = json!({ "ingressRate": 8_000_000, "ingressBurst": 800_000 });
        if has_ifb {
            limits["egressRate"] = json!(8_000_000);
            limits["egressBurst"] = json!(800_000);
        } else {
            println!(
                "not tested: this kernel has no ifb, which the plugin needs for traffic from the container"
            );
        }
        let (one, two) = (h1.add_netns("one")?, h1.add_netns("two")?);
        let limited = CniRequest {
            id: "c1",
            netns: &one,
            ifname: "eth0",
            args: "NAME=one",
            fields: json!({ "runtimeConfig": { "bandwidth": limits } }),
        };
        let free =
            CniRequest { id: "c2", netns: &two, args: "NAME=two", fields: Value::Null, ..limited.clone() };
        let list = h1.cni("my_net --bandwidth")?;
        let result = list.add_all(&limited)?;
        let other = h1.cni("my_net")?.add(&free)?;
        let ip = |result: &Value| {
            let address = result["ips"][0]["address"].as_str().and_then(|cidr| cidr.split('/').next());
            anyhow::Ok(address.context("no address")?.parse::<IpAddr>()?)
        };
        let (one_net, two_net) = (h1.space.path(&one), h1.space.path(&two));
        let are_limited = || {
            let begun = Instant::now();
            tcp_transfer(&two_net, &one_net, ip(&result)?, BYTES)?;
            ensure!(begun.elapsed() > LEAST, "to the container: {:?}", begun.elapsed());
            let begun = Instant::now();
            tcp_transfer(&one_net, &two_net, ip(&other)?, BYTES)?;
            ensure!(!has_ifb || begun.elapsed() > LEAST, "from the container: {:?}", begun.elapsed());
            list.check_all(&limited, &result)
        };
        are_limited()?;
        h1.stop()?;
        h1.start()?;
        h1.ctl("exec one -- ping -c 1 -W 60 two")?.ok()?;
        are_limited()?;
        list.del_all(&limited)?;
        let left = h1.sh("ip -br link")?.ok()?;
        ensure!(!left.lines().any(|link| link.starts_with("sw-") || link.starts_with("bwp")), "{left}");
        Ok(())
    });
}

#[test]
fn podman_containers_on_two_hosts_ping_each_other_by_name() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable --subnet 10.7.0.0/24 my_net")?.ok()?;
        // The company has a machine for every short name, and none of them answers a ping.
        let _company =
            Upstream::start(&w.wire.net(), OUTSIDE, |name| match name.ends_with(".corp.example") {
                true => DnsAnswer::Address([10, 88, 0, 99].into()),
                false => DnsAnswer::NxDomain,
            })?;
        w.host(2).sh("echo search corp.example >>/etc/resolv.conf")?.ok()?;
        let (one, two) = (w.host(1).podman()?, w.host(2).podman()?);
        for podman in [&one, &two] {
            podman.add_cluster_network("my_net")?;
            let listed = podman.call_ok("network ls")?;
            ensure!(listed.lines().any(|line| line.contains("my_net") && line.contains("swarm")), "{listed}");
        }
        one.run("alpine1", "--network my_net --network-alias web --ip 10.7.0.77")?;
        one.call_ok("network reload alpine1")?;
        two.run("alpine2", "--network my_net")?;
        let sandbox = w.host(1).run("plain", "--network my_net")?;
        for (podman, from, to) in
            [(&one, "alpine1", "alpine2"), (&two, "alpine2", "alpine1"), (&two, "alpine2", "web")]
        {
            podman.call_ok(&format!("exec {from} ping -c 1 -W 2 {to}"))?;
        }
        one.call_ok("exec alpine1 ping -c 1 -W 2 plain")?;
        for name in ["web.corp.example", "mail"] {
            let said = two.call(&format!("exec alpine2 ping -c 1 -W 1 {name}"))?;
            ensure!(said.stdout.contains("(10.88.0.99)"), "{name} is the company's machine: {said}");
        }
        sandbox.pings_name("alpine2")?;
        ensure!(sandbox.resolve("web")? == ["10.7.0.77"], "alpine1 lacks the address of `--ip`");
        let told =
            two.call_ok("inspect alpine2 --format '{{.NetworkSettings.Networks.my_net.IPAddress}}'")?;
        ensure!(sandbox.resolve("alpine2")? == [told.clone()], "Podman shows {told}");
        // A restarted container has a new namespace, but keeps its name.
        two.call_ok("restart -t 0 alpine2")?;
        one.call_ok("exec alpine1 ping -c 1 -W 2 alpine2")?;
        // When Podman disconnects a network, it deletes that network's name server from resolv.conf.
        w.host(1).ctl("network create other")?.ok()?;
        two.add_cluster_network("other")?;
        w.host(1).run("beyond", "--network other")?;
        two.call_ok("network connect other alpine2")?;
        two.call_ok("network disconnect my_net alpine2")?;
        let finds_names = || two.call_ok("exec alpine2 ping -c 1 -W 2 beyond");
        eventually("the names of the other network are left", finds_names)?;
        w.host(2).restart()?;
        eventually("a restarted daemon answers them too", finds_names)?;
        two.call_ok("restart -t 0 alpine2")?;
        eventually("a restarted container finds them too", finds_names)?;
        one.remove("alpine1")?;
        two.remove("alpine2")?;
        let left = endpoint_names(w.host(1), "my_net")?;
        ensure!(left == ["plain"], "{left:?}");
        Ok(())
    });
}

#[test]
fn only_podman_containers_that_ran_before_start_on_a_drained_node() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let far = h1.run("far", "--network my_net")?;
        let podman = h2.podman()?;
        podman.add_cluster_network("my_net")?;
        podman.run("db", "--network my_net")?;
        h1.ctl("node update --availability drain h2")?.ok()?;
        podman.call_ok("restart -t 0 db")?;
        eventually("db is reached by name", || far.pings_name("db"))?;
        podman.call_ok("stop -t 0 db")?;
        h2.stop()?;
        h2.start()?;
        eventually("db starts after a restart of the daemon", || podman.call_ok("start db"))?;
        eventually("db is reached by name again", || far.pings_name("db"))?;
        let refused = podman.run("new", "--network my_net").err().context("a new container started")?;
        ensure!(format!("{refused:#}").contains("accepts no new endpoints"), "{refused:#}");
        podman.remove("db new")
    });
}

#[test]
fn ports_published_by_podman_reach_its_containers() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        h1.ctl("network create --attachable --internal inner")?.ok()?;
        let podman = h2.podman()?;
        for name in ["my_net", "inner"] {
            podman.add_cluster_network(name)?;
        }
        let at = |port| Ok::<_, anyhow::Error>(SocketAddr::new(h2.ip.parse()?, port));
        let answers = |name: &str, port: u16| {
            let _service = Service::begin(&podman.net(name)?, 80, name)?;
            eventually(&format!("{name} answers at port {port}"), || {
                let told = call(&h1.space.net(), at(port)?)?;
                ensure!(told.name == name && told.seen.to_string() == h1.ip, "{told:?}");
                call(&h2.space.net(), at(port)?).map(drop)
            })
        };
        podman.run("web", "--network my_net -p 8080:80")?;
        answers("web", 8080)?;
        podman.call_ok("restart -t 0 web")?;
        answers("web", 8080)?;
        // Podman passes the ports with each network, in any order, and also publishes them itself. For a container with a user
        // namespace it listens on them before it asks for any network.
        podman.call_ok("network create --subnet 10.99.0.0/24 own")?;
        let networks = "--network inner --network own --network my_net";
        podman.run("all", &format!("--uidmap 0:100000:65536 {networks} -p 10.88.0.2:8081:80"))?;
        answers("all", 8081)?;
        podman.call_ok("exec all ping -c 1 -W 2 web").context("no DNS in a user namespace")?;
        ensure!(
            h2.ctl("ps")?.ok()?.contains("10.88.0.2:8081->80/tcp"),
            "`ps` does not show the published port"
        );
        let taken = podman
            .run("second", "--network my_net -p 8080:80")
            .err()
            .context("two containers could publish the same port")?;
        // Podman 5 listens on the port before it calls the plugin.
        let cause =
            if uses_netavark() { "address already in use" } else { "already published by sandbox \"web\"" };
        ensure!(taken.to_string().contains(cause), "{taken}");
        // When its container ends, a port is free again.
        podman.remove("web all second")?;
        podman.run("next", "--network my_net -p 8080:80")?;
        answers("next", 8080)?;
        podman.remove("next")
    });
}

/// Calls the plugin as netavark 1.6 and newer do, with the fields of netavark's documentation.
fn netavark(host: &Host, words: &str, input: &Value) -> Result<Value> {
    let text = input.to_string().replace('\'', r"'\''");
    let said = host.sh(&format!("printf %s '{text}' | {} {words}", binary("swarm-cni")?))?.ok()?;
    if said.is_empty() { Ok(Value::Null) } else { serde_json::from_str(&said).context(said) }
}

#[test]
fn netavark_plugin_creates_sets_up_and_tears_down() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable --subnet 10.7.0.0/24 my_net")?.ok()?;
        ensure!(netavark(h1, "info", &json!({}))?["api_version"] == "1.0.0");
        let network = json!({
            "name": "podnet", "id": "2f259bab93aaaaa2542ba43ef33eb990d0999ee1b9924b557b7be53c0b7a1bb9", "driver": "swarm",
            "network_interface": "", "ipv6_enabled": false, "internal": false, "dns_enabled": true,
            "options": { "network": "my_net" }, "ipam_options": {}
        });
        let network = netavark(h1, "create", &network)?;
        ensure!(
            network["subnets"][0]["subnet"] == "10.7.0.0/24" && network["ipam_options"]["driver"] == "none",
            "{network}"
        );
        ensure!(
            network["id"].as_str().is_some_and(|id| id.starts_with("2f25"))
                && network["dns_enabled"] == false,
            "{network}"
        );
        let netns = h1.add_netns("pod")?;
        let exec = json!({
            "container_id": "752947ff91f961eb3cb47ffe9315016979f3ffbec09e4d96a4fae3fb03391697", "container_name": "testctr",
            "port_mappings": [{ "container_port": 80, "host_ip": "", "host_port": 8080, "protocol": "tcp", "range": 1 }],
            "network": network,
            "network_options": {
                "aliases": ["752947ff91f9"], "interface_name": "eth0", "static_ips": ["10.7.0.50"], "static_mac": "aa:bb:cc:dd:aa:00"
            }
        });
        let status = netavark(h1, &format!("setup {netns}"), &exec)?;
        ensure!(
            status["interfaces"]["eth0"]
                == json!({ "mac_address": "aa:bb:cc:dd:aa:00", "subnets": [{ "ipnet": "10.7.0.50/24" }] }),
            "{status}"
        );
        let sandbox = h1.run("plain", "--network my_net")?;
        ping_name_once(&sandbox, "testctr")?;
        ping_name_once(&sandbox, "752947ff91f9")?;
        ensure!(
            h1.ctl("ps")?.ok()?.contains("0.0.0.0:8080->80/tcp"),
            "`ps` does not show the published port"
        );
        for _ in 0..2 {
            netavark(h1, &format!("teardown {netns}"), &exec)?;
        }
        ensure!(endpoint_names(h1, "my_net")? == ["plain"]);
        Ok(())
    });
}

#[test]
fn attach_creates_a_tap_and_detach_removes_it() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable --subnet 10.7.0.0/24 my_net")?.ok()?;
        let told = h1.ctl("attach --network my_net --name vm1 --tap tap1 --ip 10.7.0.9")?.ok()?;
        for part in ["10.7.0.9/24", "02:42:0a:07:00:09", "tap1", "1450"] {
            ensure!(told.contains(part), "{part} is missing in {told}");
        }
        h1.sh("ip link show dev tap1 up | grep -q tap1")?.ok()?;
        h1.ctl("attach --network my_net --name vm2 --tap tap1")?.refused_naming(&[1], &["tap1", "--tap"])?;
        let doctor = h1.ctl("doctor")?;
        ensure!(
            !doctor.stdout.contains("forward"),
            "a virtual machine needs no way to the outside: {doctor}"
        );
        h1.ctl("exec vm1 -- true")?.refused_naming(&[1, 125], &["vm1"])?;
        h1.stop()?;
        h1.start()?;
        ensure!(h1.ctl("ps")?.ok()?.contains("vm1") && endpoint_names(h1, "my_net")? == ["vm1"]);
        h1.ctl("detach vm1")?.ok()?;
        h1.sh("ip link show dev tap1")?.fails()?;
        ensure!(endpoint_names(h1, "my_net")?.is_empty());
        Ok(())
    });
}
