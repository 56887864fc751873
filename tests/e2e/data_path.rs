//! Tests that nodes notice by themselves what is wrong between them: each fault is named with its direction and its fix while it lasts.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::time::{Duration, Instant};
use swarm_health::commands;
use swarm_tests::poll::pause;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Sandbox, Setup, World, eventually, scenario, view, within};

/// A fault is known after this time, without anybody asking.
const SOON: Duration = Duration::from_secs(10);
/// The same for lost large packets. Each host sends one full-sized test packet in nine seconds, and then looks for the size that
/// passes.
const SOON_IF_LARGE: Duration = Duration::from_secs(15);
/// How long healthy hosts are watched.
const WATCHED: Duration = Duration::from_secs(40);
/// Nodes are not judged in the first ten seconds after they have started, or share their first network.
const GRACE: Duration = Duration::from_secs(12);

/// The findings that a manager knows without running any check.
fn known_findings(manager: &Host) -> Result<Vec<Value>> {
    let info = manager.info()?;
    let findings = view::find(&info, "Findings").context("info lists no findings")?;
    Ok(findings.as_array().cloned().unwrap_or_default())
}

fn ensure_healthy(manager: &Host) -> Result<()> {
    let mut findings = known_findings(manager)?;
    findings.retain(|finding| finding["Code"] != "two-managers");
    ensure!(findings.is_empty(), "{findings:#?}");
    Ok(())
}

/// Checks that nothing is reported for some time.
fn ensure_stays_healthy(manager: &Host, time: Duration) -> Result<()> {
    let begun = Instant::now();
    while begun.elapsed() < time {
        ensure_healthy(manager)?;
        pause(Duration::from_millis(500));
    }
    Ok(())
}

/// Fails unless there is exactly one finding, with this code, and its text contains all of `facts`.
fn ensure_only_finding(findings: Vec<Value>, code: &str, facts: &[&str]) -> Result<()> {
    let all = format!("{findings:#?}");
    let [finding] = &findings[..] else { anyhow::bail!("expected only {code}: {all}") };
    ensure!(view::text(finding, "Code").as_deref() == Some(code), "expected {code}: {all}");
    let text = ["What", "Cure"].map(|key| view::text(finding, key).unwrap_or_default()).join(" ");
    ensure!(facts.iter().all(|fact| text.contains(fact)), "{facts:?} are not all in {all}");
    Ok(())
}

/// Runs scripts on hosts, given by their numbers. 0 is the bridge between the hosts.
fn run_scripts(w: &World, scripts: &[(usize, &str)]) -> Result<()> {
    scripts.iter().try_for_each(|(number, script)| {
        let output = if *number == 0 { w.wire.sh(script)? } else { w.host(*number).sh(script)? };
        output.ok().map(drop)
    })
}

/// Does the damage, and checks that the first host soon reports it with this code and these facts, and `doctor` too. Then repairs it, and
/// checks that nothing is reported any more.
fn check_fault(
    w: &World,
    damage: &[(usize, &str)],
    repair: &[(usize, &str)],
    (code, facts): (&str, &[&str]),
) -> Result<()> {
    let manager = w.host(1);
    let limit = if code == "data-path-size" { SOON_IF_LARGE } else { SOON };
    run_scripts(w, damage)?;
    let (_, after) = within(limit, code, || ensure_only_finding(known_findings(manager)?, code, facts))?;
    eprintln!("{code} was known after {} ms", after.as_millis());
    let doctor = manager.ctl("doctor --format json")?;
    ensure_only_finding(view::lines(&doctor.stdout)?, code, facts).with_context(|| doctor.to_string())?;
    run_scripts(w, repair)?;
    let repaired = manager.ctl("doctor h1 h2")?;
    ensure!(repaired.code == 0, "{code} is still reported: {repaired}");
    eventually(&format!("{code} is gone"), || ensure_healthy(manager))
}

/// Like [`check_fault`], for a setting on one host that one command repairs. `trace` and `doctor` must both name this command.
fn check_setting(
    w: &World,
    (host, damage, fix): (usize, &str, &str),
    (code, fact): (&str, &str),
) -> Result<()> {
    run_scripts(w, &[(host, damage)])?;
    eventually(&format!("`trace` names `{fix}`"), || {
        let traced = w.host(1).ctl("trace on-h1 on-h2")?;
        ensure!(traced.stdout.contains(&format!("on h{host}: {fix}")), "{traced}");
        Ok(())
    })?;
    check_fault(w, &[], &[(host, fix)], (code, &[fact, &format!("on h{host}: `{fix}`")]))?;
    w.host(1).ctl("trace on-h1 on-h2")?.ok().map(drop)
}

/// Drops packets that match an expression when they arrive at a host.
fn drop_arriving(matching: &str) -> String {
    format!(
        "nft 'add table inet fault; add chain inet fault arriving {{ type filter hook input priority -400; }}; \
         add rule inet fault arriving {matching} drop'"
    )
}

const LET_IN: &str = "nft delete table inet fault";

/// Creates a network with a sandbox on each host, and waits until the nodes check it.
fn with_sandboxes(w: &World) -> Result<Vec<Sandbox<'_>>> {
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    let mut sandboxes = Vec::new();
    for host in w.hosts() {
        sandboxes.push(host.run(&format!("on-{}", host.name), "--network my_net")?);
    }
    all_ping(&sandboxes.iter().collect::<Vec<_>>())?;
    ensure_stays_healthy(w.host(1), GRACE)?;
    Ok(sandboxes)
}

#[test]
fn lost_vxlan_packets_are_named_with_their_direction() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let _sandboxes = with_sandboxes(w)?;
        let from = |number: usize| drop_arriving(&format!("ip saddr 10.88.0.{number} udp dport 4789"));
        let one_way = ["from h1 do not reach h2", "on h2"];
        check_fault(w, &[(2, &from(1))], &[(2, LET_IN)], ("data-path-silent", &one_way))?;
        let other_way = ["from h2 do not reach h1", "on h1"];
        check_fault(w, &[(1, &from(2))], &[(1, LET_IN)], ("data-path-silent", &other_way))?;
        let (damage, repair) = ([(1, &*from(3)), (3, &*from(1))], [(1, LET_IN), (3, LET_IN)]);
        check_fault(w, &damage, &repair, ("data-path-silent", &["h1", "h3", "both directions"]))?;
        let all = drop_arriving("udp dport 4789");
        check_fault(
            w,
            &[(3, &all)],
            &[(3, LET_IN)],
            ("data-path-silent", &["h1", "h2", "do not reach h3", "on h3"]),
        )?;
        // `doctor` measures loss at once. The nodes themselves need about a minute, as `core/health/tests/data_path.rs` tests.
        let doctor = || view::lines(&w.host(1).ctl("doctor --format json")?.stdout);
        w.host(3).sh(&drop_arriving("udp dport 4789 numgen random mod 2 == 0"))?.ok()?;
        eventually("lost packets are named", || {
            ensure_only_finding(doctor()?, "data-path-loss", &["to h3 are lost", "on h3", "firewall rule"])
        })?;
        w.host(3).sh(LET_IN)?.ok()?;
        eventually("no packets are lost", || {
            let findings = doctor()?;
            ensure!(findings.is_empty(), "{findings:#?}");
            Ok(())
        })
    });
}

/// The other hosts only notice that nothing arrives, and a rule there would change nothing.
#[test]
fn host_that_drops_its_own_packets_is_named() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let _sandboxes = with_sandboxes(w)?;
        let drop = "nft 'add table inet fault; add chain inet fault leaving { type filter hook output priority 0; }; \
                    add rule inet fault leaving udp dport 4789 drop'";
        let facts = ["h2 itself drops", "h1", "h3", "out on h2"];
        check_fault(w, &[(2, drop)], &[(2, LET_IN)], ("data-path-dropped", &facts))?;
        // This routing rule blocks gossip between h2 and h3 as well. That must not cause a second finding about a firewall.
        let (rule, fix) =
            ("ip rule add pref 100 to 10.88.0.3 prohibit", "ip rule del pref 100 to 10.88.0.3/32 prohibit");
        check_fault(w, &[(2, rule)], &[(2, fix)], ("data-path-dropped", &["h2 itself drops", fix]))
    });
}

#[test]
fn lost_large_packets_are_named_with_the_size_that_passes() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let _sandboxes = with_sandboxes(w)?;
        let (narrow, wide) = ([(0, "ip link set p3 mtu 1400")], [(0, "ip link set p3 mtu 1500")]);
        check_fault(w, &narrow, &wide, ("data-path-size", &["1350 bytes", "h3", "mtu 1400"]))
    });
}

#[test]
fn unreachable_data_path_address_is_named() {
    scenario(Setup::hosts(2), |w| {
        for host in w.hosts() {
            host.sh(&format!("ip addr add 10.88.0.10{}/24 dev eth0", host.number))?.ok()?;
            host.start()?;
        }
        w.host(1).ctl("init --advertise-addr 10.88.0.1 --data-path-addr 10.88.0.101")?.ok()?;
        let token = w.host(1).token("worker")?;
        let flags = "--advertise-addr 10.88.0.2 --data-path-addr 10.88.0.102";
        w.host(2).ctl(&format!("join --token {token} {flags} 10.88.0.1:2377"))?.ok()?;
        w.wait_until_ready(2)?;
        let _sandboxes = with_sandboxes(w)?;
        check_setting(
            w,
            (1, "ip route add blackhole 10.88.0.102/32", "ip route del blackhole 10.88.0.102/32"),
            ("data-path-address", "h1 has no route to 10.88.0.102"),
        )?;
        let rule = "ipproto udp dport 4789 prohibit";
        check_setting(
            w,
            (2, &format!("ip rule add pref 100 {rule}"), &format!("ip rule del pref 100 {rule}")),
            ("data-path-dropped", "h2 itself drops"),
        )?;
        let entry = "ip neigh replace 10.88.0.102 lladdr 02:00:00:00:00:99 dev eth0 nud permanent";
        check_setting(
            w,
            (1, entry, &commands::remove_neighbour("10.88.0.102".parse()?, "eth0")),
            ("data-path-dropped", "h1 itself sends"),
        )?;
        // Asymmetric routing: h2 sends through eth1 and receives on eth0. ARP is off on eth1, or h1 would learn to send there too.
        // Permanent neighbour entries replace it. They are correct, so they must cause no finding.
        let mac = |host: &Host| {
            Ok::<_, anyhow::Error>(host.sh("cat /sys/class/net/eth0/address")?.ok()?.trim().to_owned())
        };
        let permanent = format!("lladdr {} dev eth0 nud permanent", mac(w.host(2))?);
        w.host(1).sh(&format!("ip neigh replace 10.88.0.102 {permanent}"))?.ok()?;
        let second = format!(
            "mount -t tmpfs tmpfs /etc/sysctl.d && ip link add eth1 link eth0 type macvlan mode bridge && ip link set eth1 arp off up && \
             ip neigh replace 10.88.0.101 lladdr {} dev eth1 nud permanent && \
             sysctl -w net.ipv4.conf.all.rp_filter=1 && ip route add 10.88.0.101/32 dev eth1 src 10.88.0.102",
            mac(w.host(1))?
        );
        check_setting(
            w,
            (2, &second, &commands::loosen_reverse_path("eth0")),
            ("data-path-dropped", "rp_filter drops the packets at eth0"),
        )?;
        let all = drop_arriving("ip daddr 10.88.0.102");
        let silent = ("data-path-address", &["h1 and h2 cannot reach each other", "10.88.0.102"][..]);
        check_fault(w, &[(2, &all)], &[(2, LET_IN)], silent)
    });
}

#[test]
fn blocked_control_ports_are_named() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let _sandboxes = with_sandboxes(w)?;
        let gossip = drop_arriving("th dport 7946");
        check_fault(
            w,
            &[(2, &gossip)],
            &[(2, LET_IN)],
            ("gossip-silent", &["h1", "h3", "reach h2", "on h2"]),
        )?;
        let (manager, worker) = (w.host(1), w.host(3));
        manager.sh(&drop_arriving("ip saddr 10.88.0.3 tcp dport 2377"))?.ok()?;
        within(SOON, "the worker names the port", || {
            let doctor = worker.ctl("doctor --format json")?;
            let facts =
                ["h3 cannot connect to the manager on h1", "Accept TCP 2377 on h1 from h3 (10.88.0.3)"];
            ensure_only_finding(view::lines(&doctor.stdout)?, "manager-port", &facts)
        })?;
        eventually("the manager does not call the worker dead", || {
            ensure_only_finding(known_findings(manager)?, "no-session", &["h3 is running", "2377"])
        })?;
        manager.sh(LET_IN)?.ok()?;
        eventually("everything is healthy again", || ensure_healthy(manager))
    });
}

#[test]
fn busy_hosts_are_no_finding() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "worker"])?;
        let sandboxes = with_sandboxes(w)?;
        let (server, client) = (&sandboxes[2], &sandboxes[0]);
        let seconds = WATCHED.as_secs();
        // More programs than CPUs, and as much traffic as the hosts can send.
        for host in w.hosts() {
            let burn = format!(
                "for i in 1 2; do timeout {seconds} sh -c 'while :; do :; done' & done >/dev/null 2>&1"
            );
            host.sh(&burn)?.ok()?;
        }
        std::thread::scope(|scope| {
            let served =
                scope.spawn(|| server.sh(&format!("timeout {} iperf3 -s -1 >/dev/null", seconds + 20)));
            eventually("iperf3 listens", || server.sh("ss -Hltn 'sport = 5201' | grep -q .")?.ok())?;
            let address = server.ip()?;
            let sent = scope.spawn(move || client.sh(&format!("iperf3 -c {address} -t {seconds}")));
            ensure_stays_healthy(w.host(1), WATCHED)?;
            for output in [sent, served] {
                output.join().ok().context("a thread panicked")??;
            }
            let doctor = w.host(1).ctl("doctor --format {{.Code}}")?;
            ensure!(doctor.stdout.trim() == "two-managers", "{doctor}");
            Ok(())
        })
    });
}

mod slow {
    use super::*;

    /// Closes the port on one of two hosts. The new node is avoided in both cases.
    fn check_closed_port(w: &World, closed_on: usize) -> Result<()> {
        w.form_first(1, &[])?;
        let manager = w.host(1);
        w.host(closed_on).sh(&drop_arriving("udp dport 4789"))?.ok()?;
        w.host(2).start()?;
        let join = format!("join --token {} 10.88.0.1:2377", manager.token("worker")?);
        let joined = w.host(2).ctl(&join)?;
        ensure!(joined.code == 0 && joined.stderr.contains("UDP 4789"), "{joined}");
        let fix = format!("Accept UDP 4789 on h{closed_on}");
        eventually("doctor names the port", || {
            let findings = view::lines(&manager.ctl("doctor --format json")?.stdout)?;
            ensure_only_finding(findings, "data-path-silent", &[&fix])
        })?;
        eventually("info names the avoided node", || {
            let info = manager.ctl("info")?;
            ensure!(
                [&info.stdout, &info.stderr].iter().any(|text| text.contains("cannot reach h2")),
                "{info}"
            );
            Ok(())
        })?;
        w.host(closed_on).sh(LET_IN)?.ok()?;
        w.host(3).start()?;
        let joined = w.host(3).ctl(&join)?;
        ensure!(joined.code == 0 && !joined.stderr.contains("VXLAN"), "{joined}");
        Ok(())
    }

    #[test]
    fn closed_port_of_a_new_node_is_found_without_a_network() {
        scenario(Setup::hosts(3), |w| check_closed_port(w, 2));
    }

    #[test]
    fn closed_port_of_the_manager_is_found_without_a_network() {
        scenario(Setup::hosts(3), |w| check_closed_port(w, 1));
    }
}
