//! A switch that would cut nodes off fails, says why, and leaves the traffic on its path.

use super::{encryption_state, join, reach_each_other, sandboxes, switch, wait_until_removed};
use crate::code;
use crate::fixes::firewalls::{load_filter, own_directory, start_firewalld};
use anyhow::{Result, ensure};
use swarm_health::commands;
use swarm_tests::capture::nft;
use swarm_tests::fix::{Fix, ensure_healthy, only_finding, run_as_operator};
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// Replaces the rule of the provider's firewall.
fn filter_wire(w: &World, rule: &str) -> Result<()> {
    let table = "table bridge provider";
    let chain = format!("chain c {{ type filter hook forward priority 0; {rule}; }};");
    nft(&w.wire.net(), &format!("add {table}; delete {table}; {table} {{ {chain} }}")).map(drop)
}

/// Only the port of the tunnels is open.
fn turn_on_firewall(host: &Host, firewall: &str) -> Result<()> {
    let script = match firewall {
        "nftables" => return load_filter(host, "udp dport 4789 drop;", ""),
        "ufw" => own_directory(host, "ufw").map(|()| "ufw --force enable && ufw allow 4790/udp")?,
        "firewalld" => start_firewalld(host).map(|()| "firewall-cmd --add-port=4790/udp")?,
        _ => "iptables -I INPUT -p udp --dport 4789 -j DROP",
    };
    host.sh(script)?.ok().map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn closed_port_stops_the_switch_in_both_directions() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            let all = sandboxes(w.hosts())?;
            let h1 = w.host(1);
            filter_wire(w, "udp dport 4790 drop")?;
            switch(h1, "on")?
                .refused_naming(&[code::FAILED], &["stays off", "(UDP 4790) between h1 and h2"])?;
            reach_each_other(&all)?;
            wait_until_removed(w.host(2))?;

            filter_wire(w, "accept")?;
            run_as_operator(h1, &commands::turn_encryption_on())?.ok()?;
            filter_wire(w, "ether type ip th dport != { 2377, 4790 } th sport != 2377 drop")?;
            switch(h1, "off")?.refused_naming(
                &[code::FAILED],
                &["stays on", "(UDP 4789) between h1 and h2", "port 7946"],
            )?;
            ensure!(encryption_state(h1)? == "on");
            reach_each_other(&all)?;
            eventually("two ports are enough", || ensure_healthy(h1))?;
            filter_wire(w, "udp dport 7946 drop")?;
            switch(h1, "off")?
                .refused_naming(&[code::FAILED], &["stays on", "(UDP 7946) between h1 and h2"])?;
            let examined = h1.ctl("doctor")?.to_string();
            ensure!(examined.contains("turn encryption off failed"), "{examined}");

            filter_wire(w, "udp dport 4790 drop")?;
            only_finding(h1, "tunnel-lost")?;
            switch(h1, "off")?.ok()?;
            reach_each_other(&all)
        });
    }

    #[test]
    fn firewall_that_blocks_the_inside_of_the_tunnel_gets_its_rule() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            let [(ufw, rule), others @ ..] = commands::accept_tunnel();
            turn_on_firewall(h2, ufw)?;
            switch(h1, "on")?.refused_naming(&[code::FAILED], &["swarm-wg on h2", &rule])?;
            h2.sh(&rule)?.ok()?;
            switch(h1, "on")?.ok()?;
            h2.sh("ufw disable")?.ok()?;
            for (firewall, rule) in others {
                turn_on_firewall(h2, firewall)?;
                // firewalld would let the probes continue as an established flow.
                h1.restart()?;
                Fix::new("tunnel-blocked", rule).clears_finding(h1, h2)?;
            }
            Ok(())
        });
    }

    #[test]
    fn older_node_and_taken_port_stop_the_switch() {
        scenario(Setup::hosts(2), |w| {
            w.form_first(1, &[])?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            h2.start_with(&["--feature-level", "11"])?;
            join(h1, h2, "")?.ok()?;
            switch(h1, "on")?.refused_naming(&[code::FAILED], &["h2 is too old"])?;
            h2.ctl("leave")?.ok()?;
            h1.sh("ip link add other up type vxlan id 1 dstport 4790")?.ok()?;
            switch(h1, "on")?.refused_naming(&[code::FAILED], &["h1", "uses UDP port 4790"])?;
            h1.ctl("update --encryption on --encryption-port 4791")?.ok()?;
            join(h1, h2, "")?.refused_naming(&[code::FAILED], &["h2 is too old"]).map(drop)
        });
    }
}
