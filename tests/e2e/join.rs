//! Tests joining a cluster.

use crate::code;
use crate::init::join_line;
use crate::support::with_server;
use anyhow::{Result, ensure};
use std::io::Write;
use std::net::TcpStream;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Setup, World, eventually, scenario, view};

fn ensure_pending(host: &Host) -> Result<()> {
    let info = host.ctl("info")?.ok()?.to_lowercase();
    ensure!(info.contains("pending"), "the join should still be pending: {info}");
    Ok(())
}

/// Sets the link between a host and the others `up` or `down`.
fn set_link(world: &World, host: usize, state: &str) -> Result<()> {
    world.wire.sh(&format!("ip link set p{host} {state}"))?.ok().map(drop)
}

#[test]
fn cluster_works_over_ipv6() {
    scenario(Setup::hosts(2).ipv6(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        h1.start()?;
        h2.start()?;
        let (token, address) =
            join_line(&h1.ctl("init --listen-addr [fd88::1]:2377 --advertise-addr [fd88::1]:2377")?.ok()?)?;
        ensure!(address == "[fd88::1]:2377", "{address}");
        h2.ctl(&format!("join --token {token} --advertise-addr fd88::2 {address}"))?.ok()?;
        w.wait_until_ready(2)?;
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        ensure!(
            a.mtu("eth0")? == 1430,
            "an IPv6 underlay takes 70 bytes of 1500, eth0 has {}",
            a.mtu("eth0")?
        );
        Ok(())
    });
}

#[test]
#[expect(clippy::string_slice, reason = "the text is ASCII")]
fn bad_tokens_have_three_different_errors() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.host(1).start()?;
        w.host(1).ctl("init")?.ok()?;
        w.host(3).start()?;
        w.host(3).ctl("init")?.ok()?;
        let h2 = w.host(2);
        h2.start()?;
        let (own, foreign) = (w.host(1).token("worker")?, w.host(3).token("worker")?);
        // The CA digest of the cluster to join, with another cluster's secret.
        let wrong = format!("{}{}", &own[..own.len() - 25], &foreign[foreign.len() - 25..]);
        let mut said = Vec::new();
        for token in ["garbage", "SWMTKN-1-abc-def", &foreign, &wrong] {
            said.push(h2.ctl(&format!("join --token {token} 10.88.0.1:2377"))?.refused(&[code::REFUSED])?);
            h2.ensure_outside()?;
        }
        // The first two tokens are both malformed, so one of their errors is enough.
        said.remove(0);
        said.sort();
        said.dedup();
        ensure!(said.len() == 3, "malformed, foreign and wrong tokens should be told apart: {said:?}");
        h2.ctl("join 10.88.0.1:2377")?.refused(&[code::USAGE])?;
        h2.ensure_outside()?;
        ensure!(w.host(1).nodes()?.len() == 1, "a refused node is listed");
        h2.ctl(&format!("join --token {own} 10.88.0.1:2377"))?.ok().map(drop)
    });
}

#[test]
fn the_token_decides_the_role() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "manager"])?;
        let rows = w.host(1).nodes()?;
        let manager = |name: &str| rows.iter().find(|r| r.hostname == name).map(|r| r.manager.clone());
        ensure!(manager("h2").as_deref() == Some(""), "{rows:?}");
        ensure!(matches!(manager("h3").as_deref(), Some("Reachable" | "Leader")), "{rows:?}");
        let role =
            |n: usize| Ok::<_, anyhow::Error>(view::text(&w.host(n).info()?, "role").unwrap_or_default());
        ensure!(role(2)?.to_lowercase().contains("worker") && role(3)?.to_lowercase().contains("manager"));
        ensure!(w.host(3).nodes()?.len() == 3, "the second manager does not list all nodes");
        Ok(())
    });
}

#[test]
fn token_is_read_from_a_file_or_standard_input() {
    scenario(Setup::hosts(3), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        w.host(1).ctl("init")?.ok()?;
        let token = w.host(1).token("worker")?;
        w.host(2).sh(&format!("echo {token} >/run/token"))?.ok()?;
        w.host(2).ctl("join --token-file /run/token 10.88.0.1:2377")?.ok()?;
        let swarmctl = swarm_tests::host::binary("swarmctl")?;
        w.host(3).sh(&format!("echo {token} | {swarmctl} join --token-file - 10.88.0.1:2377"))?.ok()?;
        w.wait_until_ready(3)
    });
}

#[test]
fn worker_and_manager_tokens_rotate_separately() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        w.form_first(2, &["worker"])?;
        let h1 = w.host(1);
        let (old, manager) = (h1.token("worker")?, h1.token("manager")?);
        let new = h1.ctl("join-token --rotate -q worker")?.ok()?;
        ensure!(new != old && new == h1.token("worker")? && manager == h1.token("manager")?);
        w.host(3).start()?;
        w.host(3).ctl(&format!("join --token {old} 10.88.0.1:2377"))?.refused(&[code::REFUSED])?;
        w.host(3).ensure_outside()?;
        w.host(3).ctl(&format!("join --token {manager} 10.88.0.1:2377"))?.ok()?;
        w.host(4).start()?;
        w.host(4).ctl(&format!("join --token {new} 10.88.0.1:2377"))?.ok()?;
        w.wait_until_ready(4)
    });
}

#[test]
fn unanswered_join_stays_pending_until_leave() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (token, h2) = (w.host(1).token("worker")?, w.host(2));
        h2.start()?;
        let joined = h2.ctl(&format!("join --token {token} 10.88.0.77:2377"))?;
        let took = joined.took;
        joined.refused_naming(&[code::UNAVAILABLE], &["10.88.0.77", "leave"])?;
        ensure!((15..=25).contains(&took.as_secs()), "gave up after {took:?}, expected about 20 s");
        ensure_pending(h2)?;
        h2.ctl("leave")?.ok()?;
        h2.ensure_outside()?;
        h2.ctl(&format!("join --token {token} 10.88.0.77:2377 10.88.0.1:2377"))?.ok()?;
        w.wait_until_ready(2)
    });
}

#[test]
fn pending_join_survives_a_daemon_restart() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (token, h2) = (w.host(1).token("worker")?, w.host(2));
        h2.start()?;
        set_link(w, 1, "down")?;
        h2.ctl(&format!("join --token {token} 10.88.0.1:2377"))?.refused(&[code::UNAVAILABLE])?;
        ensure_pending(h2)?;
        h2.restart()?;
        ensure_pending(h2)?;
        set_link(w, 1, "up")?;
        w.wait_until_ready(2)?;
        eventually("the joined node no longer shows the join as pending", || {
            ensure!(!h2.ctl("info")?.ok()?.to_lowercase().contains("pending"));
            Ok(())
        })
    });
}

#[test]
fn join_at_an_address_without_a_manager_is_refused() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (token, h2) = (w.host(1).token("worker")?, w.host(2));
        h2.start()?;
        let closed = format!("{}:1", w.host(1).ip);
        let listener = swarm_tests::space::Space::in_net(&w.wire.net(), || {
            Ok(std::net::TcpListener::bind("10.88.0.253:2377")?)
        })?;
        let respond_without_tls = |stream: &mut TcpStream| stream.write_all(b"220 mail.example ESMTP\r\n");
        with_server(&listener, respond_without_tls, || {
            for address in ["10.88.0.253:2377", &closed] {
                let out = h2.ctl(&format!("join --token {token} {address}"))?;
                out.refused_naming(&[code::FAILED, code::UNAVAILABLE], &[address])?;
                h2.ctl("leave --force")?;
                h2.ensure_outside()?;
            }
            Ok(())
        })
    });
}

#[test]
fn node_that_left_joins_again_as_a_new_node() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let before = view::text(&w.host(2).info()?, "node_id").unwrap_or_default();
        w.host(2).ctl("leave")?.ok()?;
        w.host(2).ensure_outside()?;
        let token = w.host(1).token("worker")?;
        eventually("joins again", || w.host(2).ctl(&format!("join --token {token} 10.88.0.1:2377"))?.ok())?;
        let after = view::text(&w.host(2).info()?, "node_id").unwrap_or_default();
        ensure!(before != after, "a node that left and joined again must get a new id");
        Ok(())
    });
}
