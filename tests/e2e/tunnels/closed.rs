//! An encrypted cluster neither sends nor accepts clear text, whatever is missing.

use super::{
    join, markers_on_wire, reach_each_other, sandboxes, switch, wait_for_tunnels, wait_until_removed,
};
use crate::fixes::firewalls::load_filter;
use anyhow::{Result, ensure};
use swarm_tests::capture::Counter;
use swarm_tests::fix::{ensure_healthy, run_as_operator};
use swarm_tests::{Sandbox, Setup, World, eventually, scenario};

const MARKER: &str = "marker-of-sandbox";
const DELETE_RULES: &str = "while ip rule del pref 90; do :; done 2>/dev/null";

fn send_marker(from: &Sandbox<'_>, to: &Sandbox<'_>) -> Result<()> {
    from.sh(&format!("bash -c 'for n in 1 2 3; do echo {MARKER} >/dev/udp/{}/7777; done'", to.ip()?))?
        .ok()
        .map(drop)
}

fn is_marker_readable(w: &World, from: &Sandbox<'_>, to: &Sandbox<'_>) -> Result<bool> {
    Ok(!markers_on_wire(w, &[MARKER], || send_marker(from, to))?.is_empty())
}

/// With other ports than the default ones.
fn form_encrypted(w: &World) -> Result<Vec<Sandbox<'_>>> {
    for host in w.hosts() {
        host.sh("sysctl -w net.ipv4.conf.all.rp_filter=1")?.ok()?;
        host.start()?;
    }
    w.host(1).ctl("init --encryption on --encryption-port 5001 --data-path-port 5000")?.ok()?;
    for host in &w.hosts()[1..] {
        let joined = join(w.host(1), host, "")?;
        ensure!(joined.code == 0 && joined.stderr.is_empty(), "{joined}");
    }
    sandboxes(w.hosts())
}

mod slow {
    use super::*;

    #[test]
    fn damaged_tunnel_leaks_nothing_without_the_daemon() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            let all = form_encrypted(w)?;
            let h2 = w.host(2);
            load_filter(h2, "udp dport 5000 reject;", "")?;
            ensure!(!is_marker_readable(w, &all[0], &all[1])?, "an ICMP error quotes the packet");
            load_filter(h2, "", "")?;
            for damage in ["ip link del swarm-wg; nft flush ruleset", DELETE_RULES] {
                h2.kill()?;
                reach_each_other(&all)?;
                h2.sh(damage)?.ok()?;
                ensure!(!is_marker_readable(w, &all[1], &all[0])?, "clear text after `{damage}`");
                h2.start()?;
                reach_each_other(&all)?;
            }
            h2.sh("ip link del swarm-wg")?.ok()?;
            reach_each_other(&all)?;

            let arrived = Counter::at_input(&all[0].net(), "udp dport 7777")?;
            h2.kill()?;
            h2.sh(&format!("{DELETE_RULES}; nft flush ruleset"))?.ok()?;
            ensure!(is_marker_readable(w, &all[1], &all[0])?, "the test sends no clear text");
            ensure!(arrived.packets()? == 0, "a member's clear text was accepted");
            Ok(())
        });
    }

    #[test]
    fn tunnels_survive_a_reboot_without_managers_until_node_rm() {
        scenario(Setup::hosts(3).never_retried(), |w| {
            let clear = Counter::on_bridge(&w.wire.net(), "udp dport 5000")?;
            let all = form_encrypted(w)?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            let h3 = w.host(3);
            let traced = h1.ctl("trace s1 s2")?.ok()?;
            ensure!(traced.contains("encrypted by WireGuard (UDP 5001"), "{traced}");
            h1.stop()?;
            h3.kill()?;
            h3.clear_run_dir()?;
            h3.sh(&format!("ip link del swarm-wg; {DELETE_RULES}; nft flush ruleset"))?.ok()?;
            h3.start()?;
            wait_for_tunnels(h3, 1)?;
            h1.start()?;
            wait_for_tunnels(h1, 2)?;

            // A stolen node keeps its key, and its kernel keeps sending.
            h2.kill()?;
            reach_each_other(&all[..2])?;
            eventually("the node is removed", || h1.ctl("node rm --force h2")?.ok())?;
            eventually("its key is revoked", || {
                h2.sh(&format!("timeout 2 bash -c ': </dev/tcp/{}/7946'", h1.ip))?.fails()
            })?;
            h3.ctl("leave")?.ok()?;
            wait_until_removed(h3)?;
            ensure!(clear.packets()? == 0, "VXLAN packets have crossed the wire");
            Ok(())
        });
    }

    #[test]
    fn node_that_was_down_is_named_and_catches_up() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            w.form(&["worker"])?;
            let all = sandboxes(w.hosts())?;
            let h1 = w.host(1);
            for setting in ["on", "off"] {
                w.host(2).kill()?;
                eventually("the node is down", || run_as_operator(h1, "swarmctl node ls | grep Down")?.ok())?;
                let switched = switch(h1, setting)?;
                ensure!(switched.code == 0 && switched.stderr.contains("daemons return: h2"), "{switched}");
                ensure!(is_marker_readable(w, &all[0], &all[1])? == (setting == "off"));
                w.host(2).start()?;
                reach_each_other(&all)?;
                eventually("doctor finds nothing", || ensure_healthy(h1))?;
            }
            w.hosts().iter().try_for_each(wait_until_removed)
        });
    }
}
