//! Nodes that are gone, have another address or another node's name, lost managers, and a root CA that expires.

use super::with_sandboxes;
use anyhow::{Context, Result, ensure};
use std::fs;
use swarm_health::commands;
use swarm_identity::{RootCa, random};
use swarm_tests::fix::{Fix, ensure_healthy, findings, run_as_operator, text};
use swarm_tests::{Host, Setup, eventually, scenario, view};

#[test]
fn nodes_that_are_gone_are_removed() {
    scenario(Setup::hosts(5).quick_elections(), |w| {
        w.form(&["manager", "manager", "worker", "worker"])?;
        let (h1, h3, h4) = (w.host(1), w.host(3), w.host(4));
        h4.kill()?;
        // `doctor` notices the death a few seconds before the managers record it, and they remove no node that may be running.
        eventually("h4 is down", || {
            let nodes = h1.nodes()?;
            ensure!(nodes.iter().any(|node| node.hostname == "h4" && node.status == "Down"), "{nodes:?}");
            Ok(())
        })?;
        Fix::new("node-down", commands::remove_node("h4")).clears_finding(h1, h1)?;
        h3.kill()?;
        Fix::new("node-down", commands::remove_manager("h3")).run(h1, h1)?;
        Fix::new("two-managers", commands::promote_nodes(&["h5"])).clears_finding(h1, h1)?;
        ensure!(h1.nodes()?.len() == 3, "{:?}", h1.nodes()?);
        h1.ctl("network create still_decides")?.ok().map(drop)
    });
}

/// Hosts that were installed from the same image all have the same name.
#[test]
fn nodes_with_one_name_are_removed_by_their_ids() {
    scenario(Setup::named(&["h1", "h2", "h3"]), |w| {
        for host in w.hosts() {
            host.start_with(&["--hostname", "raspberrypi"])?;
        }
        let h1 = w.host(1);
        h1.ctl("init")?.ok()?;
        for host in &w.hosts()[1..] {
            host.ctl(&format!("join --token {} {}", h1.token("manager")?, h1.ip))?.ok()?;
        }
        w.wait_until_ready(3)?;
        let found = eventually("the shared name is named", || {
            let mut all = findings(h1)?;
            ensure!(all.len() == 1 && text(&all[0], "Code") == "duplicate-hostname", "{all:#?}");
            Ok(all.remove(0))
        })?;
        let id = view::text(&w.host(3).info()?, "node_id").context("info has no node id")?;
        ensure!(text(&found, "What").contains(&id), "{found:#}");
        let refused = h1.ctl(&format!("node rm {id}"))?;
        ensure!(refused.stderr.contains(&format!("`swarmctl node demote {id}`")), "{refused}");
        w.host(3).kill()?;
        Fix::new("node-down", commands::remove_manager(&id)).run(h1, h1)?;
        eventually("the node is gone", || {
            ensure!(h1.nodes()?.len() == 2);
            Ok(())
        })?;
        Fix::new("two-managers", commands::show_manager_token()).run(h1, h1).map(drop)
    });
}

#[test]
fn stopped_service_and_shared_name_are_repaired_on_the_host() {
    scenario(Setup::hosts(2).booted(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.stop()?;
        Fix::new("node-down", commands::restart_daemon()).clears_finding(h1, h2)?;
        h2.sh("hostname h1 && systemctl restart swarmd")?.ok()?;
        let renamed =
            Fix { words: &[("NAME", "h2")], ..Fix::new("duplicate-hostname", commands::rename_host()) };
        renamed.clears_finding(h1, h2)?;
        ensure!(h1.nodes()?.iter().any(|node| node.hostname == "h2"));
        ensure!(h2.sh("cat /etc/hostname")?.ok()? == "h2");
        Ok(())
    });
}

#[test]
fn node_that_never_connected_is_removed() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.start()?;
        let token = h1.token("worker")?;
        // h2 gets its certificate, and then loses its connections to the manager.
        let (joined, cut) = std::thread::scope(|scope| {
            let joining = scope.spawn(|| h2.ctl(&format!("join --token {token} {}", h1.ip)));
            let cut = "for i in $(seq 2000); do [ -e STATE/certificates/swarm-node.crt ] && break; sleep 0.002; done; \
                       nft 'table inet fault { chain out { type filter hook output priority 0; tcp dport 2377 drop; }; }'";
            let cut = h2.sh(&cut.replace("STATE", &h2.state_dir().display().to_string()));
            (joining.join(), cut)
        });
        cut?.ok()?;
        // The result of the interrupted join does not matter.
        drop(joined);
        // The daemon on h2 must say why it does not connect.
        let told = run_as_operator(h2, &commands::show_node())?.ok()?;
        h2.kill()?;
        ensure!(told.contains("no manager"), "{told}");
        let state = eventually("h2 is listed", || h1.nodes()?.into_iter().nth(1).context("one node"))?;
        ensure!(state.status != "Ready", "the test came too late: {state:?}");
        swarm_tests::within(std::time::Duration::from_secs(90), "the node is named", || {
            ensure!(findings(h1)?.iter().any(|one| text(one, "Code") == "node-pending"));
            Ok(())
        })?;
        Fix::new("node-pending", commands::remove_pending_node("h2")).clears_finding(h1, h1)
    });
}

#[test]
fn cluster_goes_on_with_the_manager_that_is_left() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let h1 = w.host(1);
        h1.ctl("network create my_net")?.ok()?;
        [2, 3].into_iter().try_for_each(|number| w.host(number).kill())?;
        Fix::new("quorum-lost", commands::force_new_cluster()).run(h1, h1)?;
        for lost in ["h2", "h3"] {
            Fix::new("node-down", commands::remove_node(lost)).run(h1, h1)?;
        }
        eventually("the cluster is healthy", || ensure_healthy(h1))?;
        h1.ctl("network inspect my_net")?.ok().map(drop)
    });
}

fn change_address(host: &Host, last: u8) -> Result<String> {
    let (old, ip) = (&host.ip, format!("10.88.0.{last}"));
    let route = format!("ip route add default via {}", swarm_tests::world::OUTSIDE);
    host.sh(&format!("ip addr del {old}/24 dev eth0; ip addr add {ip}/24 dev eth0; {route}"))?.ok()?;
    Ok(ip)
}

#[test]
fn nodes_find_a_manager_at_its_new_address() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        // The worker cannot follow, because it is off meanwhile.
        h2.kill()?;
        let ip = change_address(h1, 101)?;
        eventually("h1 has its new address", || {
            ensure!(view::text(&h1.info()?, "node_addr").as_deref() == Some(ip.as_str()));
            Ok(())
        })?;
        h2.start()?;
        Fix { words: &[("MANAGER", ip.as_str())], ..Fix::new("no-session", commands::rejoin()) }
            .clears_finding(h2, h2)?;
        eventually("the cluster is healthy", || ensure_healthy(h1))
    });
}

/// An address given with `--advertise-addr` stays until an operator gives another one.
#[test]
fn manager_with_a_new_address_is_found_there() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("init --advertise-addr 10.88.0.1")?.ok()?;
        for host in &w.hosts()[1..] {
            let flags = format!("--advertise-addr {} 10.88.0.1", host.ip);
            host.ctl(&format!("join --token {} {flags}", h1.token("manager")?))?.ok()?;
        }
        w.wait_until_ready(3)?;
        let (_outside, _sandboxes) = with_sandboxes(w)?;
        let ip = change_address(h2, 102)?;
        let words = [("ADDRESS", ip.as_str()), ("MANAGER", "10.88.0.1")];
        // The node can call the others, but they cannot call it. So it counts as up at times, and as down at others.
        let fix = Fix::new("manager-silent", commands::rejoin_with_address());
        let fix = Fix { words: &words, other_code: Some("node-down"), ..fix };
        fix.clears_finding(h1, h2)
    });
}

#[test]
fn expiring_root_ca_is_replaced() {
    const DAY_MS: u64 = 24 * 3_600_000;
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let h1 = w.host(1);
        let now_ms = swarm_os::now_ms();
        // A root CA is valid for twenty years.
        let old = RootCa::generate(random::new_id(), now_ms - (20 * 365 - 10) * DAY_MS)?;
        let file = w.dir().join("old.pem");
        fs::write(&file, format!("{}{}", *old.key_pem()?, old.cert_pem()))?;
        // No root CA may end before the certificates that it issues.
        h1.ctl("update --cert-expiry 24h")?.ok()?;
        h1.ctl(&format!("ca --rotate --ca-cert {0} --ca-key {0}", file.display()))?.ok()?;
        Fix::new("root-ca-expires", commands::replace_root_ca()).clears_finding(h1, h1)
    });
}
