//! Tests networks, references to them, and attaching to them.

use crate::code;
use crate::support::ping_once;
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Setup, eventually, scenario, view, within};

#[test]
fn attaching_to_a_non_attachable_network_is_refused() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable=false sealed")?.ok()?;
        w.host(1).ctl("network create open")?.ok()?;
        for host in w.hosts() {
            let net = host.add_netns("x")?;
            let attach = host.ctl(&format!("attach --network sealed --name x --netns {net}"))?;
            attach.refused_naming(&[code::REFUSED, code::FAILED], &["sealed", "attachable"])?;
            let run = host.ctl("run --network sealed -- true")?;
            run.refused_naming(&[code::RUN_FAILED], &["sealed", "attachable"])?;
            let there = host.run("there", "--network open")?;
            let connect = host.ctl("network connect sealed there")?;
            connect.refused_naming(&[code::REFUSED, code::FAILED], &["sealed", "attachable"])?;
            ensure!(
                there.ip_on("eth1").is_err() || !there.ip_on("eth1")?.to_string().starts_with("10."),
                "the sandbox was connected"
            );
            there.remove()?;
        }
        Ok(())
    });
}

#[test]
#[expect(clippy::string_slice, reason = "the text is ASCII")]
fn network_is_found_by_name_id_or_prefix() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let id = w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let a = w.host(1).run("a", &format!("--network {id}"))?;
        let b = w.host(2).run("b", &format!("--network {}", &id[..12]))?;
        let c = w.host(2).attach("c", &format!("--network {id}"))?;
        all_ping(&[&a, &b, &c])
    });
}

#[test]
#[expect(clippy::string_slice, reason = "the text is ASCII")]
fn unknown_and_ambiguous_references_have_their_own_errors() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        for words in [
            "network inspect nope",
            "network rm nope",
            "node inspect nope",
            "rm nope",
            "detach nope",
            "exec nope -- true",
        ] {
            let expected = if words.starts_with("exec") {
                vec![code::NOT_FOUND, code::RUN_FAILED]
            } else {
                vec![code::NOT_FOUND]
            };
            h1.ctl(words)?.refused_naming(&expected, &["nope", "not found"])?;
        }
        // An id begins with one of 36 characters, so of 37 ids two begin with the same one.
        let mut ids: Vec<String> = Vec::new();
        let shared = loop {
            let id = h1.ctl(&format!("network create n{}", ids.len()))?.ok()?;
            let similar = ids.iter().find(|other| other[..1] == id[..1]).cloned();
            ids.push(id.clone());
            if similar.is_some() {
                break id[..1].to_owned();
            }
        };
        let found = h1.ctl(&format!("network inspect {shared}"))?;
        found.refused_naming(&[code::NOT_FOUND], &["ambiguous", "matches"])?;
        h1.ctl(&format!("network rm {}", ids[0]))?.ok()?;
        h1.ctl("network prune -f")?.ok()?;
        let left = h1.ctl("network ls")?.ok()?;
        ensure!(!view::has_word(&left, "n1") && left.contains("ingress"), "{left}");
        Ok(())
    });
}

/// One or two letters may be a mistyped name. Twelve are what lists show, and what scripts use.
#[test]
fn few_letters_of_an_id_change_nothing() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        let network = h1.ctl("network create my_net")?.ok()?;
        let local = h1.ctl("network create -d bridge lan")?.ok()?;
        let a = h1.run("a-sandbox", "--network my_net")?;
        h1.ctl("join-token create --role worker")?.ok()?;
        let token = h1.ctl("join-token ls -q")?.ok()?;
        let node = view::text(&h2.info()?, "NodeID").context("h2 has no id")?;
        let short = |id: &str, length: usize| id.get(..length).unwrap_or_default().to_owned();
        let commands = |length| {
            let [network, local, node] = [&network, &local, &node].map(|id| short(id, length));
            let (sandbox, token) = (short(&a.id, length), short(&token, length));
            [
                format!("node update --label-add a=b {node}"),
                format!("node promote {node}"),
                format!("node demote {node}"),
                format!("network disconnect {network} {sandbox}"),
                format!("network connect {network} {sandbox}"),
                format!("exec {sandbox} -- true"),
                format!("rm -f {sandbox}"),
                format!("network rm {network}"),
                format!("network rm -f {local}"),
                format!("join-token revoke {token}"),
                format!("node rm --force {node}"),
            ]
        };
        for length in [2, 11] {
            for words in commands(length) {
                // The node is a worker already, so `node demote` only looks it up. A short prefix is enough for that.
                if !words.starts_with("node demote") {
                    h1.ctl(&words)?
                        .refused_naming(&[code::FAILED, code::RUN_FAILED], &["too short for an ID"])?;
                }
            }
        }
        for words in commands(12) {
            if words.starts_with("node promote") || words.starts_with("node demote") {
                continue;
            }
            let said = h1.ctl(&words)?.ok()?;
            let (name, id) = match words.split(' ').next() {
                Some("node") => ("h2", &node),
                Some("rm") => ("a-sandbox", &a.id),
                _ if words.starts_with("network rm -f") => ("lan", &local),
                _ if words.starts_with("network rm") => ("my_net", &network),
                Some("network") => ("a-sandbox", &a.id),
                _ => continue,
            };
            ensure!(said.contains(name) && said.contains(id.as_str()), "{words}: {said}");
        }
        let log = eventually("the removal of the node is in the audit log", || {
            let log = std::fs::read_to_string(h1.state_dir().join("audit/audit.log"))?;
            ensure!(log.contains("Control/RemoveNode"), "{log}");
            Ok(log)
        })?;
        ensure!(log.contains(&format!(r#""object":"h2 {node}""#)), "{log}");
        Ok(())
    });
}

#[test]
fn network_in_use_is_not_removed() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (near, far) = (h1.run("near", "--network my_net")?, w.host(2).attach("far", "--network my_net")?);
        h1.ctl("network rm my_net")?.refused_naming(&[code::FAILED], &["in use", "near", "far"])?;
        all_ping(&[&near, &far])?;
        near.remove()?;
        h1.ctl("network rm my_net")?.refused_naming(&[code::FAILED], &["in use", "far"])?;
        far.remove()?;
        h1.ctl("network rm my_net")?.ok()?;
        for host in w.hosts() {
            eventually("no device of it is left", || no_vxlan_device_is_left(host))?;
        }
        Ok(())
    });
}

/// Fails if a network's VXLAN device is left in one of the daemon's namespaces on this host.
fn no_vxlan_device_is_left(host: &swarm_tests::Host) -> Result<()> {
    let found = host.sh("for n in $(ls -d /run/swarmd/netns/* | grep -v datapathtest); do nsenter --net=$n ip -o link show type vxlan; done; true")?.ok()?;
    ensure!(found.is_empty(), "{}: {found}", host.name);
    Ok(())
}

#[test]
fn endpoints_of_a_node_that_leaves_are_released() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        let address = b.ip()?.to_string();
        h2.attach("c", "--network my_net")?;
        all_ping(&[&a, &b])?;
        h2.ctl("leave")?.ok()?;
        h2.ensure_outside()?;
        no_vxlan_device_is_left(h2)?;
        let left = h2
            .sh("ps ax | grep -c '[s]leep 1000' || true; ip -o link show type veth | grep -v eth0@ || true")?
            .ok()?;
        ensure!(left.trim() == "0", "the sandbox or its devices are still there: {left}");
        eventually("the names and addresses are gone", || {
            ensure!(a.resolve("b")?.is_empty() && a.resolve("c")?.is_empty());
            let shown = h1.network("my_net")?.to_string();
            ensure!(!shown.contains(&address), "{shown}");
            Ok(())
        })?;
        a.remove()?;
        h1.ctl("network rm my_net")?.ok().map(drop)
    });
}

#[test]
fn disconnected_sandbox_can_be_connected_again() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        h1.ctl("network create --attachable other")?.ok()?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        let before = b.ip()?;
        all_ping(&[&a, &b])?;
        h2.ctl("network disconnect my_net b")?.ok()?;
        eventually("the name of b is gone", || {
            ensure!(a.resolve("b")?.is_empty());
            Ok(())
        })?;
        a.pings(&before.to_string()).err().context("the disconnected sandbox still answers")?;
        // Another sandbox takes an address in between, so that b gets a new one.
        let between = h1.run("between", "--network my_net")?;
        h2.ctl("network connect --alias again my_net b")?.ok()?;
        let after = b.ip()?;
        within(Duration::from_secs(1), "the new address is known", || {
            ensure!(a.resolve("b")? == [after.to_string()] && a.resolve("again")? == [after.to_string()]);
            Ok(())
        })?;
        all_ping(&[&a, &b, &between])?;
        h2.ctl("network connect other b")?.ok()?;
        ensure!(
            b.ip_on("eth0")? == after && b.ip_on("eth1").is_ok(),
            "a second network must become a second interface"
        );
        h2.ctl("network disconnect other b")?.ok()?;
        ensure!(b.ip_on("eth0")? == after, "the first interface has lost its address");
        Ok(())
    });
}

#[test]
fn address_that_moves_to_another_host_is_reached_at_once() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("network create --attachable --subnet 10.80.0.0/24 my_net")?.ok()?;
        let watch = h3.run("watch", "--network my_net")?;
        for (round, host) in [h1, h2, h3, h2, h1].into_iter().enumerate() {
            let name = format!("mover{round}");
            let mover = host.run(&name, "--network my_net --ip 10.80.0.77")?;
            ensure!(mover.ip()?.to_string() == "10.80.0.77");
            within(Duration::from_millis(500), "reached at once", || watch.pings("10.80.0.77"))?;
            within(Duration::from_millis(500), "the name follows", || {
                ensure!(watch.resolve(&name)? == ["10.80.0.77"]);
                Ok(())
            })?;
            let taken = h2.ctl("run --network my_net --ip 10.80.0.77 -- true")?;
            taken.refused_naming(&[code::RUN_FAILED], &["10.80.0.77"])?;
            mover.remove()?;
        }
        let outside = h1.ctl("run --network my_net --ip 10.81.0.1 -- true")?;
        outside.refused_naming(&[code::RUN_FAILED], &["10.81.0.1"])?;
        let gateway = h1.ctl("run --network my_net --ip 10.80.0.1 -- true")?;
        gateway.refused_naming(&[code::RUN_FAILED], &["10.80.0.1"]).map(drop)
    });
}

#[test]
fn interface_name_in_use_is_refused() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let net = h1.add_netns("x")?;
        h1.sh("ip -n x link add eth7 type veth peer name eth8")?.ok()?;
        let words = format!("attach --network my_net --name x --netns {net}");
        h1.ctl(&format!("{words} --ifname eth7"))?.refused_naming(&[code::FAILED], &["eth7"])?;
        h1.ctl(&format!("{words} --ifname name-of-sixteen-"))?.refused(&code::BAD_INPUT)?;
        ensure!(h1.ctl("ps -q")?.ok()?.is_empty(), "the refused sandbox is listed");
        let shown = h1.network("my_net")?.to_string();
        ensure!(!shown.contains("\"x\""), "an endpoint is left: {shown}");
        h1.ctl(&format!("{words} --ifname lan0"))?.ok()?;
        let x = h1.sh("ip -n x -o -4 addr show dev lan0")?.ok()?;
        ensure!(x.contains("inet 10."), "{x}");
        let again = h1.ctl(&format!("attach --network my_net --name x --netns {net}"))?;
        again.refused_naming(&[code::FAILED], &["x"])?;
        let listed = view::lines(&h1.ctl("ps --format json")?.ok()?)?;
        ensure!(listed.len() == 1, "{listed:?}");
        Ok(())
    });
}

#[test]
fn attach_by_pid_uses_the_chosen_addresses() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable --subnet 10.82.0.0/24 my_net")?.ok()?;
        let a = h1.run("a", "--network my_net")?;
        let pid = h1.sleep_in_new_network()?;
        let flags = format!("--pid {pid} --ip 10.82.0.9 --mac 02:00:00:00:00:99 --alias nine");
        h1.ctl(&format!("attach --network my_net --name x {flags}"))?.ok()?;
        ping_once(&a, "10.82.0.9")?;
        ensure!(a.resolve("nine")? == ["10.82.0.9"]);
        let mac = h1.sh(&format!("nsenter -t {pid} -n ip -o link show dev eth0"))?.ok()?;
        ensure!(mac.contains("02:00:00:00:00:99"), "{mac}");
        h1.ctl("detach x")?.ok()?;
        h1.sh(&format!("nsenter -t {pid} -n ip -o link show dev eth0"))?.fails()?;
        h1.ctl("attach --network my_net --name y --pid 999999")?
            .refused_naming(&[code::FAILED, code::NOT_FOUND], &["999999"])?;
        h1.ctl("attach --network my_net --name y --netns /no/such/file")?
            .refused(&[code::FAILED, code::NOT_FOUND])
            .map(drop)
    });
}
