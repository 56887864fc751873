//! Tests networks that belong to one host, and how sandboxes reach the outside in spite of other programs' firewall rules.

use crate::code;
use crate::support::ping_once;
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, Setup, eventually, scenario, view, within};

/// Fails if the sandbox reaches this address.
fn cannot_reach(from: &Sandbox<'_>, to: &str) -> Result<()> {
    ensure!(from.pings(to).is_err(), "{} reaches {to}", from.name);
    Ok(())
}

#[test]
fn bridge_network_is_local_and_outlives_the_daemon() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        // A worker can create such a network, too, and managers do not know it.
        let h2 = w.host(2);
        h2.ctl("network create -d bridge --label a=b lan")?.ok()?;
        h2.ctl("network create -d bridge --subnet 10.70.0.0/24 other")?.ok()?;
        h2.ctl("network create -d bridge --internal closed")?.ok()?;
        let listed = h2.ctl("network ls --format '{{.Name}}/{{.Driver}}/{{.Scope}}'")?.ok()?;
        ensure!(listed.contains("lan/bridge/local"), "{listed}");
        let at_manager = w.host(1).ctl("network ls")?.ok()?;
        ensure!(!view::has_word(&at_manager, "lan"), "{at_manager}");
        let (a, b) = (h2.run("a", "--network lan")?, h2.attach("b", "--network lan --alias bee")?);
        let (c, d) = (h2.run("c", "--network other --ip 10.70.0.9")?, h2.run("d", "--network closed")?);
        let e = h2.run("e", "--network closed")?;
        all_ping(&[&a, &b])?;
        all_ping(&[&d, &e])?;
        a.pings_name("bee")?;
        ensure!(a.resolve("b.lan")? == [b.ip()?.to_string()] && a.resolve("c")?.is_empty());
        ensure!(c.ip()?.to_string() == "10.70.0.9");
        for (from, to) in [(&a, &c), (&c, &a), (&a, &d), (&d, &a), (&d, &c)] {
            cannot_reach(from, &to.ip()?.to_string())?;
        }
        eventually("the outside answers", || a.pings(OUTSIDE).and(c.pings(OUTSIDE)))?;
        cannot_reach(&d, OUTSIDE)?;
        cannot_reach(&d, &h2.ip)?;

        let address = a.ip()?;
        h2.kill()?;
        all_ping(&[&a, &b])?;
        h2.start()?;
        w.wait_until_ready(2)?;
        eventually("names are answered again", || a.pings_name("b"))?;
        ensure!(a.ip()? == address);
        let repairs = view::number(&h2.info()?, "repairs");
        ensure!(repairs.unwrap_or(0) == 0, "adoption should find nothing to repair: {repairs:?}");
        h2.ctl("network connect other a")?.ok()?;
        a.pings(&c.ip()?.to_string())?;
        h2.ctl("network disconnect other a")?.ok()?;
        cannot_reach(&a, &c.ip()?.to_string())?;

        let shown = h2.network("lan")?;
        ensure!(shown.to_string().contains(&address.to_string()), "{shown}");
        h2.ctl("network rm lan")?.refused_naming(&[code::FAILED], &["in use", "a, b"])?;
        b.remove()?;
        a.remove()?;
        h2.ctl("network rm lan")?.ok()?;
        ensure!(h2.ctl("network prune -f")?.ok()?.is_empty(), "a network in use was removed");
        [c, d, e].into_iter().try_for_each(Sandbox::remove)?;
        let pruned = h2.ctl("network prune -f")?.ok()?;
        ensure!(pruned.contains("other") && pruned.contains("closed"), "{pruned}");
        eventually("nothing is left", || {
            let left = h2.sh("ls -I '*datapathtest' /run/swarmd/netns")?.ok()?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })
    });
}

#[test]
fn local_network_works_without_a_manager_and_keeps_its_name() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable web")?.ok()?;
        let there = h1.run("there", "--network web")?;
        let known = h1.ctl("network create -d bridge web")?;
        known.refused_naming(&[code::FAILED], &["the cluster already has a network \"web\""])?;
        h2.ctl("network create -d bridge lan")?.ok()?;
        let cluster = h1.ctl("network create --attachable lan")?.ok()?;
        // Both networks are called `lan`. On h2 the name means the local one, and the cluster's is chosen by its id.
        let (own, its) = (h2.run("own", "--network lan")?, h2.run("its", &format!("--network {cluster}"))?);
        let far = h1.run("far", "--network lan")?;
        all_ping(&[&its, &far])?;
        cannot_reach(&own, &far.ip()?.to_string())?;
        h1.stop()?;
        let alone = h2.run("alone", "--network lan")?;
        all_ping(&[&own, &alone])?;
        alone.remove()?;
        h2.ctl("network create -d bridge second")?.ok()?;
        h2.ctl("network rm second")?.ok()?;
        h1.start()?;
        w.wait_until_ready(2)?;
        // `web` and the cluster's `lan` must still be separate.
        there.pings(&far.ip()?.to_string()).err().ok_or_else(|| anyhow::anyhow!("two networks are one"))?;
        Ok(())
    });
}

#[test]
fn predefined_networks_bridge_host_and_none_work() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        let before = h1.ctl("network ls -q --no-trunc -f name=bridge")?.ok()?;
        let (a, b) = (h1.run("a", "--network bridge")?, h1.run("b", "--network bridge")?);
        all_ping(&[&a, &b])?;
        eventually("the outside answers", || a.pings(OUTSIDE))?;
        ensure!(
            h1.ctl("network ls -q --no-trunc -f name=bridge")?.ok()? == before,
            "the network was created again"
        );
        h1.ctl("network rm bridge")?.refused_naming(&[code::FAILED], &["bridge", "cannot be removed"])?;

        let host = h1
            .ctl_args(&["run", "--network", "host", "--", "sh", "-c", "hostname; ls /sys/class/net"])?
            .ok()?;
        ensure!(host.starts_with("h1\n") && host.contains("swarm_gwbridge"), "{host}");
        let (c, d) = (h1.run("c", "--network host")?, h1.run("d", "--network host")?);
        h1.restart()?;
        ensure!(h1.ctl("ps -q")?.ok()?.lines().count() == 4);
        h1.ctl("network connect bridge c")?.refused_naming(&[code::FAILED], &["uses the host network"])?;
        let both = h1.ctl("run --network host --network bridge -- true")?;
        both.refused_naming(&[code::RUN_FAILED], &["another network"])?;
        c.remove()?;
        d.remove()?;
        h1.sh("ip link show eth0")?.ok()?;
        let none = h1.ctl("run --network none -- ip -br link")?.ok()?;
        ensure!(none.lines().count() == 1, "{none}");
        Ok(())
    });
}

#[test]
fn macvlan_sandboxes_are_on_the_network_of_the_host() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let make = |host: &Host, range: &str| {
            let flags = format!("--subnet 10.88.0.0/24 --gateway {OUTSIDE} --ip-range {range}");
            host.ctl(&format!("network create -d macvlan --opt parent=eth0 {flags} lan"))?.ok()
        };
        make(w.host(1), "10.88.0.64/27")?;
        make(w.host(2), "10.88.0.96/27")?;
        let (a, b) = (w.host(1).run("a", "--network lan")?, w.host(2).run("b", "--network lan")?);
        let near = w.host(1).attach("near", "--network lan")?;
        all_ping(&[&a, &b, &near])?;
        ping_once(&a, OUTSIDE)?;
        ensure!(
            a.sh("ip route show default")?.ok()?.contains(OUTSIDE),
            "the default route does not lead to the gateway of the parent's network"
        );
        // The kernel passes nothing between a macvlan interface and its parent.
        cannot_reach(&a, &w.host(1).ip)?;
        ping_once(&a, &w.host(2).ip)?;
        w.host(1).kill()?;
        ping_once(&a, &b.ip()?.to_string())?;
        w.host(1).start()?;
        w.wait_until_ready(2)?;
        ensure!(view::number(&w.host(1).info()?, "repairs").unwrap_or(0) == 0);
        near.sh("ip link delete eth0")?.ok()?;
        eventually("the interface is made again", || near.pings(OUTSIDE))?;
        w.host(1).ctl("network disconnect lan near")?.ok()?;
        near.sh("ip link show eth0")?.fails()?;

        for (options, said) in [
            ("", "parent=eth0"),
            ("--opt parent=eth7", "parent interface \"eth7\" does not exist"),
            ("--opt parent=eth0.10", "type vlan id 10"),
        ] {
            let made =
                w.host(1).ctl(&format!("network create -d macvlan {options} --subnet 10.71.0.0/24 bad"))?;
            made.refused_naming(&code::BAD_INPUT, &[said])?;
        }
        // Only the kernel knows that this mode is not possible here, so the error comes when a sandbox starts.
        let alone = "network create -d macvlan --opt parent=eth0 --opt macvlan_mode=passthru --subnet 10.73.0.0/24 alone";
        w.host(1).ctl(alone)?.ok()?;
        let run = w.host(1).ctl("run --network alone -- true")?;
        run.refused_naming(&[code::RUN_FAILED], &["passthru", "eth0"])?;
        ensure!(w.host(1).ctl("ps -aq")?.ok()?.lines().count() == 2, "the refused sandbox is listed");
        ping_once(&a, &b.ip()?.to_string())
    });
}

/// The firewall rules and the policy that Docker 20.10 sets when it starts.
const DOCKER: &str = "iptables -N DOCKER && iptables -N DOCKER-ISOLATION-STAGE-1 && iptables -N DOCKER-USER && \
    iptables -A DOCKER-USER -j RETURN && iptables -A DOCKER-ISOLATION-STAGE-1 -j RETURN && \
    iptables -I FORWARD -o docker0 -j DOCKER && iptables -I FORWARD -j DOCKER-ISOLATION-STAGE-1 && \
    iptables -I FORWARD -j DOCKER-USER && iptables -P FORWARD DROP";

#[test]
fn sandboxes_reach_the_outside_despite_foreign_rules() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create -d bridge lan")?.ok()?;
        h1.ctl("network create -d bridge --internal closed")?.ok()?;
        let (a, closed) = (h1.run("a", "--network lan")?, h1.run("closed", "--network closed")?);
        eventually("the outside answers", || a.pings(OUTSIDE))?;
        ensure!(
            !h1.sh("nft list tables")?.ok()?.contains("ip filter"),
            "the table was made although nothing drops the packets"
        );
        for damage in [
            DOCKER,
            "iptables -F",
            "nft flush ruleset",
            "iptables -P FORWARD DROP",
            "iptables -P FORWARD ACCEPT && iptables -A FORWARD -j REJECT",
            "iptables-save | sed /SWARMD/d | iptables-restore",
        ] {
            h1.sh(damage)?.ok()?;
            within(Duration::from_secs(4), &format!("out again after: {damage}"), || a.pings(OUTSIDE))?;
            cannot_reach(&closed, OUTSIDE)?;
            eventually("no problem is reported", || {
                let info = h1.info()?.to_string();
                ensure!(!info.contains("swarm_gwbridge"), "{info}");
                Ok(())
            })?;
        }
        // Answers from outside come in through eth0, so it must forward packets.
        for (forwarding, is_named) in [(0, true), (1, false)] {
            h1.sh(&format!("sysctl -qw net.ipv4.conf.eth0.forwarding={forwarding}"))?.ok()?;
            eventually("eth0 is named, with what to type, exactly while it does not forward", || {
                let info = h1.ctl("info")?.ok()?;
                ensure!(info.contains("sysctl -w net.ipv4.conf.eth0.forwarding=1") == is_named, "{info}");
                Ok(())
            })?;
        }
        h1.sh("nft add table inet mine && nft 'add chain inet mine onward { type filter hook forward priority 5; policy drop; }'")?
            .ok()?;
        eventually("the table that drops the packets is named", || {
            let info = h1.ctl("info")?.ok()?;
            ensure!(info.contains("inet mine"), "{info}");
            Ok(())
        })?;
        h1.ctl("leave --force")?.ok()?;
        let left = h1.sh("iptables-save; nft list tables")?.ok()?;
        ensure!(!left.contains("SWARMD") && !left.contains("inet swarmd"), "{left}");
        ensure!(left.contains("-A FORWARD -j REJECT"), "a rule of another program is gone: {left}");
        Ok(())
    });
}
