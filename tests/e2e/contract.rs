//! Tests documented behaviour that no numbered scenario covers.

use crate::code;
use crate::support::{ping_name_once, ping_once};
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::capture::Counter;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, World, eventually, scenario, view, wait_until_writable, within};

#[test]
fn sandboxes_on_three_hosts_ping_each_other_by_name() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "manager"])?;
        w.host(1).ctl("node promote h2")?.ok()?;
        wait_until_writable("h2 serves as a manager", w.host(2), "by_h2")?;
        check_names_across_hosts(w, DEFAULT_LIMIT)
    });
}

#[test]
fn names_resolve_on_three_hosts_within_100_ms() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "manager"])?;
        check_names_across_hosts(w, Duration::from_millis(100))
    });
}

/// `limit`: the time in which a name must resolve after `run` has returned.
fn check_names_across_hosts(w: &World, limit: Duration) -> Result<()> {
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    let boxes = [
        w.host(1).run("one", "--network my_net")?,
        w.host(2).run("two", "--network my_net")?,
        w.host(3).run("three", "--network my_net")?,
    ];
    for from in &boxes {
        for to in boxes.iter().filter(|to| to.name != from.name) {
            within(limit, "resolves", || {
                let found = from.resolve(&to.name)?;
                ensure!(found == [to.ip()?.to_string()], "{found:?}");
                Ok(())
            })?;
            // The ping is not repeated: the route must work as soon as the name resolves.
            from.exec(&format!("ping -n -c 1 -W {} {}", limit.as_secs().max(1), to.name))?.ok()?;
        }
    }
    Ok(())
}

#[test]
fn run_returns_the_exit_code_of_its_command() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        for (script, expected) in [("true", 0), ("exit 7", 7), ("kill -9 $$", 137)] {
            let out = h1.ctl_args(&["run", "--network", "my_net", "--", "sh", "-c", script])?;
            ensure!(out.code == expected, "expected {expected}: {out}");
        }
        h1.ctl("run --network no-such-net -- true")?
            .refused_naming(&[code::RUN_FAILED], &["no-such-net", "not found"])?;
        h1.ctl("run --network my_net -- /no/such/program")?.refused(&[code::RUN_FAILED, 126, 127])?;
        eventually("nothing is left of them", || {
            let left = h1.ctl("ps -q")?.ok()?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })
    });
}

#[test]
fn end_of_a_command_ends_its_children_and_frees_its_name() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let run = ["run", "--name", "a", "--network", "my_net", "--", "sh", "-c"];
        // A child that the command leaves behind must have ended when `run` returns.
        for _ in 0..3 {
            let script = "sleep 1000 >/dev/null 2>&1 & setsid sleep 1000 >/dev/null 2>&1 & echo $!";
            let left = h1.ctl_args(&[&run[..], &[script]].concat())?.ok()?;
            h1.sh(&format!("! grep -q 'State:.*[RSD]' /proc/{left}/status"))?.ok()?;
        }
        // The name of a killed command must be free again as soon as its process has ended.
        for _ in 0..3 {
            let b = h1.run("b", "--network my_net")?;
            let pid = h1.sandbox_pid(&b.name)?;
            let runs = format!("grep -q 'State:.*[RSD]' /proc/{pid}/status 2>/dev/null");
            h1.sh(&format!("kill -9 {pid}; while {runs}; do :; done"))?.ok()?;
        }
        h1.run("b", "--network my_net").map(drop)
    });
}

#[test]
fn run_sets_the_hostname_resolver_and_environment() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let script = "hostname; cat /etc/resolv.conf; echo var=$COLOUR; ip -o addr show eth0; cat /etc/hosts";
        let args = [
            "run",
            "--name",
            "web",
            "--hostname",
            "front",
            "--network",
            "my_net",
            "-e",
            "COLOUR=blue",
            "--",
            "sh",
            "-c",
            script,
        ];
        let said = h1.ctl_args(&args)?.ok()?;
        for fact in ["front\n", "nameserver 127.0.0.11", "var=blue", "inet 10.0.", "127.0.0.1"] {
            ensure!(said.contains(fact), "no {fact:?} in {said}");
        }
        ensure!(h1.sh("hostname")?.ok()? == "h1", "the host's own name changed");
        let resolv = h1.sh("cat /etc/resolv.conf")?.ok()?;
        ensure!(!resolv.contains("127.0.0.11"), "the host's own resolver changed: {resolv}");
        Ok(())
    });
}

#[test]
fn commands_without_a_daemon_or_cluster_are_refused() {
    scenario(Setup::hosts(1), |w| {
        let h1 = w.host(1);
        h1.ctl("info")?.refused_naming(&[code::UNAVAILABLE], &["swarmd"])?;
        h1.start()?;
        for words in ["node ls", "join-token worker", "network create x", "leave"] {
            h1.ctl(words)?.refused(&[code::FAILED, code::UNAVAILABLE])?;
        }
        h1.ctl("no-such-verb")?.refused(&[code::USAGE])?;
        h1.ctl("network create")?.refused(&[code::USAGE])?;
        Ok(())
    });
}

#[test]
fn new_cluster_lists_the_predefined_networks() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        for host in w.hosts() {
            let text = host.ctl("network ls")?.ok()?;
            let rows = view::table(&text, &["NETWORK ID", "NAME", "DRIVER", "SCOPE"])?;
            let scope = |name: &str| rows.iter().find(|r| r[1] == name).map(|r| r[3].clone());
            for name in ["bridge", "host", "none", "swarm_gwbridge"] {
                ensure!(scope(name).as_deref() == Some("local"), "{} lists {name}: {text}", host.name);
            }
            let ingress = rows.iter().find(|r| r[1] == "ingress");
            ensure!(ingress.is_some_and(|r| r[2] == "overlay" && r[3] == "swarm"), "{}: {text}", host.name);
            ensure!(rows.iter().all(|r| r[0].len() == 12), "a short id does not have 12 characters: {text}");
        }
        for network in ["ingress", "bridge"] {
            w.host(1).ctl(&format!("network rm {network}"))?.refused_naming(&[code::FAILED], &[network])?;
        }
        Ok(())
    });
}

#[test]
fn sandbox_reaches_the_outside_unless_its_network_is_internal() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let _upstream =
            Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::Address([192, 0, 2, 1].into()))?;
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable open")?.ok()?;
        h1.ctl("network create --attachable --internal closed")?.ok()?;
        let (free, kept) = (h1.run("free", "--network open")?, h1.run("kept", "--network closed")?);
        let masqueraded = Counter::at_input(&w.wire.net(), "ip saddr 10.88.0.1 icmp type echo-request")?;
        let bare = Counter::at_input(&w.wire.net(), "ip saddr 172.16.0.0/12")?;
        ping_once(&free, OUTSIDE)?;
        ensure!(
            masqueraded.packets()? > 0 && bare.packets()? == 0,
            "packets to the outside do not have the host's address"
        );
        ensure!(free.resolve("www.example.com")? == ["192.0.2.1"], "a name of the outside does not resolve");
        kept.sh(&format!("ping -n -c 1 -W 1 {OUTSIDE}"))?.fails()?;
        ensure!(
            kept.resolve("www.example.com")?.is_empty(),
            "a sandbox on an internal network can resolve a name of the outside"
        );
        Ok(())
    });
}

#[test]
fn sandboxes_on_different_networks_are_isolated() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable red")?.ok()?;
        h1.ctl("network create --attachable blue")?.ok()?;
        let (r1, r2) = (h1.run("r1", "--network red")?, h2.run("r2", "--network red")?);
        let b1 = h1.run("b1", "--network blue")?;
        let both = h2.run("both", "--network red --network blue")?;
        swarm_tests::sandbox::all_ping(&[&r1, &r2])?;
        for from in [&r1, &r2] {
            from.sh(&format!("ping -n -c 1 -W 1 {}", b1.ip()?))?.fails()?;
            ensure!(from.resolve("b1")?.is_empty(), "{} resolves a name of another network", from.name);
        }
        eventually("b1 reaches the sandbox on both networks", || b1.pings_name("both"))?;
        eventually("r1 reaches the sandbox on both networks", || r1.pings_name("both"))?;
        let (on_red, on_blue) = (both.ip_on("eth0")?, both.ip_on("eth1")?);
        ensure!(
            r1.resolve("both")? == [on_red.to_string()],
            "the name must resolve to the address on the asker's network"
        );
        ensure!(
            b1.resolve("both")? == [on_blue.to_string()],
            "the name must resolve to the address on the asker's network"
        );
        Ok(())
    });
}

#[test]
fn first_ping_after_a_name_resolves_is_answered() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let near = w.host(2).run("near", "--network my_net")?;
        for round in 0..10 {
            let name = format!("new{round}");
            let far = w.host(1).run(&name, "--network my_net")?;
            eventually("the new name is known", || {
                ensure!(near.resolve(&name)? == [far.ip()?.to_string()]);
                Ok(())
            })?;
            ping_name_once(&near, &name)?;
            ping_name_once(&far, "near")?;
            far.remove()?;
        }
        Ok(())
    });
}

#[test]
fn endpoint_is_released_when_the_command_ends() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let near = h1.run("near", "--network my_net")?;
        h2.run("far", "--network my_net")?;
        eventually("far is known by name", || near.pings_name("far"))?;
        ensure!(
            h2.ctl_args(&["exec", "far", "--", "sh", "-c", "exit 7"])?.code == 7,
            "`exec` must return the command's exit code"
        );
        h2.sh("kill -9 $(pgrep -x sleep)")?.ok()?;
        eventually("nothing is left of it", || {
            ensure!(near.resolve("far")?.is_empty() && h2.ctl("ps -q")?.ok()?.is_empty());
            ensure!(
                h2.sh("ls -I '*datapathtest' /run/swarmd/netns")?.ok()?.is_empty(),
                "a network namespace is left"
            );
            ensure!(!h1.network("my_net")?.to_string().contains("\"far\""), "the endpoint is left");
            Ok(())
        })?;
        h2.ctl("exec far -- true")?.refused(&[code::NOT_FOUND, code::RUN_FAILED]).map(drop)
    });
}

#[test]
fn last_manager_leaves_only_with_force() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        h1.run("a", "--network my_net")?;
        h1.ctl("leave")?.refused_naming(&[code::FAILED, code::REFUSED], &["--force"])?;
        w.wait_until_ready(1)?;
        h1.ctl("leave --force")?.ok()?;
        h1.ensure_outside()?;
        let left = h1
            .sh("ls /run/swarmd/netns; nft list tables; ip -o link show type veth | grep -v eth0@ || true")?
            .ok()?;
        ensure!(left.is_empty(), "left behind: {left}");
        h1.ctl("init")?.ok()?;
        ensure!(
            !h1.ctl("network ls")?.ok()?.contains("my_net"),
            "the new cluster knows the old one's network"
        );
        Ok(())
    });
}
