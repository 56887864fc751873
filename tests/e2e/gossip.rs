//! Tests how nodes notice failures without a manager, and what gossip must not cause (I14, I15).

use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::time::Duration;
use swarm_tests::capture::{Counter, nft};
use swarm_tests::shim;
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, eventually, scenario, view, within};

/// A suspect has at least four seconds to answer, and more time while few members suspect it. Test machines are slow, too.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(90);

fn node_id(host: &Host) -> Result<String> {
    view::text(&host.info()?, "node_id").context("info names no node")
}

/// Returns the node ids under a key of `info`.
fn node_ids_in_info(host: &Host, key: &str) -> Result<Vec<String>> {
    Ok(view::find(&host.info()?, key).map(view::texts).unwrap_or_default())
}

fn declares_dead(host: &Host, expected: &[&str]) -> Result<()> {
    let down = node_ids_in_info(host, "gossip_down")?;
    let same = down.len() == expected.len() && expected.iter().all(|id| down.iter().any(|d| d == id));
    ensure!(same, "{} considers these nodes dead: {down:?}, expected {expected:?}", host.name);
    Ok(())
}

fn suspects_no_node(host: &Host) -> Result<()> {
    declares_dead(host, &[])?;
    let suspects = node_ids_in_info(host, "gossip_suspects")?;
    ensure!(suspects.is_empty(), "{} suspects {suspects:?}", host.name);
    Ok(())
}

fn dropped_frames(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "gossip_dropped").context("info counts no dropped frames")
}

#[test]
fn nodes_notice_failures_without_a_manager() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["worker", "worker", "worker"])?;
        let (h1, h4) = (w.host(1), w.host(4));
        let (first, last) = (node_id(h1)?, node_id(h4)?);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(2).run("a", "--network my_net")?, w.host(3).run("b", "--network my_net")?);
        a.pings_name("b")?;
        for host in w.hosts() {
            eventually("no node is suspected", || suspects_no_node(host))?;
        }
        h1.kill()?;
        h4.kill()?;
        for host in [w.host(2), w.host(3)] {
            within(DETECTION_TIMEOUT, "two of four are dead", || declares_dead(host, &[&first, &last]))?;
        }
        a.pings_name("b")?;
        b.pings_name("a")?;
        // A node restarts without a manager. The others accept its new run, and it answers names from its files.
        w.host(2).restart()?;
        within(DETECTION_TIMEOUT, "the restarted node answers names without a manager", || {
            a.pings_name("b")
        })?;
        b.pings_name("a")?;
        within(DETECTION_TIMEOUT, "the restarted node knows which nodes are dead", || {
            declares_dead(w.host(2), &[&first, &last])
        })?;
        within(DETECTION_TIMEOUT, "others do not declare the restarted node dead", || {
            declares_dead(w.host(3), &[&first, &last])
        })?;
        h4.start()?;
        for host in [w.host(2), w.host(3)] {
            within(DETECTION_TIMEOUT, "h4 is alive again, without a manager", || {
                declares_dead(host, &[&first])
            })?;
        }
        within(DETECTION_TIMEOUT, "the returned node knows which node is dead", || {
            declares_dead(h4, &[&first])
        })?;
        h1.start()?;
        for host in w.hosts() {
            within(DETECTION_TIMEOUT, "every node is alive again", || suspects_no_node(host))?;
        }
        a.pings_name("b")
    });
}

#[test]
fn unauthenticated_clients_get_no_answer_and_old_keys_expire() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        let gossip = Counter::on_bridge(&w.wire.net(), "udp dport 7946")?;
        let gossips = || {
            ensure!(gossip.packets()? >= 4, "fewer than four packets of gossip were seen");
            Ok(())
        };
        eventually("the nodes gossip", gossips)?;
        let before = dropped_frames(h2)?;
        Space::in_net(&w.wire.net(), || {
            let outsider = UdpSocket::bind("10.88.0.253:0")?;
            outsider.set_nonblocking(true)?;
            for length in [0, 1, 40, 60, 300, 1400] {
                outsider.send_to(&vec![7; length], (h2.ip.as_str(), 7946))?;
            }
            let counted = || {
                ensure!(
                    dropped_frames(h2)? >= before + 6,
                    "not all of the six frames are counted as dropped"
                );
                Ok(())
            };
            eventually("the frames are counted", counted)?;
            ensure!(outsider.recv(&mut [0; 2000]).is_err(), "an outsider was answered");
            let mut stream = TcpStream::connect((h2.ip.as_str(), 7946))?;
            stream.set_read_timeout(Some(Duration::from_secs(20)))?;
            stream.write_all(&[&60_u32.to_be_bytes()[..], &[7; 60]].concat())?;
            let read = stream.read(&mut [0; 100]);
            ensure!(matches!(read, Ok(0)), "an outsider on a stream was answered: {read:?}");
            Ok(())
        })?;
        ensure!(!h2.log().contains("10.88.0.253"), "outsiders write into the log");
        h1.ctl("update --key-rotation 10s")?.ok()?;
        within(DETECTION_TIMEOUT, "the first key runs out", || {
            // Up to three generations are valid, so the fourth ends the first.
            ensure!(h1.log().contains("generation=4"), "{}", h1.log_end(5));
            Ok(())
        })?;
        suspects_no_node(h1)?;
        suspects_no_node(h2)?;
        let status: Vec<String> = h1.nodes()?.into_iter().map(|node| node.status).collect();
        ensure!(status == ["Ready", "Ready"], "{status:?}");
        Ok(())
    });
}

/// When two nodes report that a node without a session does not answer, it is Down before its grace period (here 100 s) ends.
#[test]
fn two_reports_make_a_node_without_a_session_down() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h4) = (w.host(1), w.host(4));
        h1.ctl("update --dispatcher-heartbeat 50s")?.ok()?;
        for host in w.hosts() {
            eventually("no node is suspected", || suspects_no_node(host))?;
        }
        let last = node_id(h4)?;
        h4.kill()?;
        eventually("h4 is down", || {
            let shown = h1.ctl(&format!("node inspect {last}"))?.ok()?;
            ensure!(shown.contains("other nodes have no answer from it"), "{shown}");
            Ok(())
        })?;
        h4.start()?;
        w.wait_until_ready(4)
    });
}

/// Returns what `node ls` at one manager shows of a host: gossip, session, and whether a round trip was measured.
fn liveness(at: &Host, of: &Host) -> Result<(String, String, bool)> {
    let listed = at.ctl("node ls --format json")?.ok()?;
    let rows = view::lines(&listed)?;
    let row = rows.iter().find(|row| view::text(row, "hostname").as_deref() == Some(of.name.as_str()));
    let row = row.with_context(|| format!("{} is not listed: {listed}", of.name))?;
    let word = |key: &str| view::text(row, key).unwrap_or_default();
    Ok((word("gossip"), word("session"), !word("round_trip").is_empty()))
}

fn shows_liveness(at: &Host, of: &Host, expected: (&str, &str, bool)) -> Result<()> {
    let (gossip, session, has_round_trip) = liveness(at, of)?;
    let found = (gossip.as_str(), session.as_str(), has_round_trip);
    ensure!(found == expected, "{} says of {}: {found:?}, expected {expected:?}", at.name, of.name);
    Ok(())
}

#[test]
fn every_manager_shows_gossip_and_session_of_each_node() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        for at in [h1, h2] {
            eventually("the manager shows itself and the worker", || {
                shows_liveness(at, at, ("self", "held", false))?;
                shows_liveness(at, h3, ("alive", "held", true))
            })?;
        }
        let pretty = h1.ctl("node inspect --pretty h3")?.ok()?;
        ensure!(["Liveness:", "Round trip:", "Session with:"].iter().all(|w| pretty.contains(w)), "{pretty}");
        h3.kill()?;
        for at in [h1, h2] {
            within(DETECTION_TIMEOUT, "both managers show the worker as down", || {
                shows_liveness(at, h3, ("down", "none", false))
            })?;
        }
        h3.start()?;
        within(DETECTION_TIMEOUT, "both managers show the worker as alive", || {
            shows_liveness(h1, h3, ("alive", "held", true))?;
            shows_liveness(h2, h3, ("alive", "held", true))
        })
        .map(drop)
    });
}

/// Datagrams to one node are lost, but streams are not. The node refutes the suspicion over a stream, so it is not declared dead.
#[test]
fn node_that_gets_no_datagrams_is_not_declared_dead() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        for host in w.hosts() {
            eventually("no node is suspected", || suspects_no_node(host))?;
        }
        let net = w.wire.net();
        let rule = format!("ip daddr {} udp dport 7946", h3.ip);
        let lost = Counter::on_bridge(&net, &rule)?;
        nft(
            &net,
            &format!(
                "add table bridge deaf; add chain bridge deaf c {{ type filter hook forward priority -200; }}; \
                 add rule bridge deaf c {rule} drop"
            ),
        )?;
        let before = lost.packets()?;
        // Keeps the first wrong declaration of death, because `within` would retry after it.
        let mut died = None;
        within(DETECTION_TIMEOUT, "enough datagrams were lost", || {
            for host in w.hosts() {
                died = died.take().or(declares_dead(host, &[]).err());
            }
            let now = lost.packets()?;
            ensure!(now >= before + 40, "only {} were lost", now - before);
            Ok(())
        })?;
        died.map_or(Ok(()), Err)?;
        let status: Vec<String> = h1.nodes()?.into_iter().map(|node| node.status).collect();
        ensure!(status == ["Ready", "Ready", "Ready"], "{status:?}");
        nft(&net, "delete table bridge deaf")?;
        for host in w.hosts() {
            within(DETECTION_TIMEOUT, "no node is suspected", || suspects_no_node(host))?;
        }
        let gone = node_id(h3)?;
        h3.kill()?;
        within(DETECTION_TIMEOUT, "a dead node is declared dead", || declares_dead(h2, &[&gone])).map(drop)
    });
}

/// A clock without a battery is ten days ahead at the start, until the time server answers.
#[test]
fn node_is_heard_again_after_its_date_was_corrected() {
    const TEN_DAYS_S: i64 = 10 * 24 * 3_600;
    scenario(Setup::hosts(3), |w| {
        let clocks = shim::load_everywhere(w)?;
        w.form(&["worker", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        for host in w.hosts() {
            eventually("no node is suspected", || suspects_no_node(host))?;
        }
        let second = node_id(h2)?;
        h2.stop()?;
        clocks[1].wrong_clock(TEN_DAYS_S)?;
        h2.start()?;
        within(DETECTION_TIMEOUT, "its gossip is ignored", || declares_dead(h1, &[&second]))?;
        clocks[1].wrong_clock(0)?;
        within(DETECTION_TIMEOUT, "its gossip is heard again", || suspects_no_node(h1))?;
        h2.restart()?;
        for host in [h1, h2, h3] {
            within(DETECTION_TIMEOUT, "all are heard after a restart", || suspects_no_node(host))?;
        }
        Ok(())
    });
}
