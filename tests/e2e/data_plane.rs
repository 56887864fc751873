//! Tests traffic between hosts, also while daemons or hosts restart.

use anyhow::{Context, Result, ensure};
use std::process::Stdio;
use swarm_tests::capture::Counter;
use swarm_tests::sandbox::all_ping;
use swarm_tests::traffic::{tcp_transfer, udp_echo};
use swarm_tests::{Host, Sandbox, Setup, eventually, run, scenario, view};

#[test]
fn sandboxes_ping_each_other_by_address_and_name() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        for (from, to) in [(&a, &b), (&b, &a)] {
            eventually("pings by name", || from.pings_name(&to.name))?;
            udp_echo(&from.net(), &to.net(), to.ip()?)?;
            tcp_transfer(&from.net(), &to.net(), to.ip()?, 1 << 20)?;
        }
        let c = w.host(2).attach("c", "--network my_net")?;
        all_ping(&[&a, &b, &c])
    });
}

#[test]
fn vxlan_packets_use_the_data_path_addresses() {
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
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        let wire = w.wire.net();
        let there = Counter::on_bridge(&wire, "ip saddr 10.88.0.101 ip daddr 10.88.0.102 udp dport 4789")?;
        let back = Counter::on_bridge(&wire, "ip saddr 10.88.0.102 ip daddr 10.88.0.101 udp dport 4789")?;
        let other = Counter::on_bridge(&wire, "ip saddr { 10.88.0.1, 10.88.0.2 } udp dport 4789")?;
        all_ping(&[&a, &b])?;
        ensure!(
            there.packets()? > 0 && back.packets()? > 0,
            "no VXLAN packets were sent from the data-path addresses"
        );
        ensure!(other.packets()? == 0, "VXLAN packets were sent from another address");
        Ok(())
    });
}

/// Returns the number of lost packets from the summary of `ping`.
fn lost_packets(report: &str) -> Result<u32> {
    let line =
        report.lines().find(|l| l.contains("packets transmitted")).with_context(|| report.to_owned())?;
    let number = |word: &str| {
        let before = line.split(word).next()?.rsplit(',').next()?.split_whitespace().next()?;
        before.parse::<u32>().ok()
    };
    let sent = number("packets transmitted").with_context(|| line.to_owned())?;
    Ok(sent - number("received").with_context(|| line.to_owned())?)
}

/// Sends TCP and pings from one sandbox to another for six seconds, and runs `meanwhile`. At most one ping may be lost.
fn check_traffic_during(
    from: &Sandbox<'_>,
    to: &Sandbox<'_>,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let address = to.ip()?;
    std::thread::scope(|scope| {
        let server = scope.spawn(|| to.sh("timeout 20 iperf3 -s -1 >/dev/null"));
        eventually("iperf3 listens", || to.sh("ss -Hltn 'sport = 5201' | grep -q .")?.ok())?;
        let client = scope.spawn(move || from.sh(&format!("iperf3 -J -c {address} -t 6 -b 20M")));
        let pings = scope.spawn(move || from.sh(&format!("ping -n -q -i 0.02 -w 6 {address}")));
        meanwhile()?;
        let join = |thread: std::thread::ScopedJoinHandle<'_, Result<run::Output>>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        let pinged = join(pings)?.ok()?;
        let sent = view::object(&join(client)?.ok()?)?;
        join(server)?.ok()?;
        ensure!(view::find(&sent, "error").is_none(), "the TCP stream broke: {sent}");
        ensure!(lost_packets(&pinged)? <= 1, "more than one packet was lost: {pinged}");
        Ok(())
    })
}

/// Kills the daemon and starts it again.
fn crash(host: &Host) -> Result<()> {
    host.kill()?;
    host.start()
}

#[test]
fn killed_daemon_interrupts_no_traffic() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).attach("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        let (ip_a, ip_b, mac) = (a.ip()?, b.ip()?, a.mac()?);
        check_traffic_during(&a, &b, || {
            crash(w.host(1))?;
            crash(w.host(2))?;
            w.host(1).restart()
        })?;
        ensure!(a.ip()? == ip_a && b.ip()? == ip_b && a.mac()? == mac, "addresses changed");
        w.wait_until_ready(2)?;
        eventually("names are answered again", || {
            ensure!(b.resolve("a")? == [ip_a.to_string()]);
            Ok(())
        })?;
        let repairs = view::number(&w.host(2).info()?, "repairs");
        ensure!(repairs.unwrap_or(0) == 0, "adoption should find nothing to repair: {repairs:?}");
        b.remove()?;
        a.remove()?;
        w.host(1).ctl("network rm my_net")?.ok().map(drop)
    });
}

#[test]
fn network_carries_ipv4_and_ipv6() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable --ipv6 six")?.ok()?;
        w.host(1)
            .ctl("network create --attachable --ipv6 --subnet 10.90.0.0/24 --subnet fd00:90::/64 chosen")?
            .ok()?;
        let (a, b) = (w.host(1).run("a", "--network six")?, w.host(2).run("b", "--network six")?);
        all_ping(&[&a, &b])?;
        for (from, to) in [(&a, &b), (&b, &a)] {
            let six = to.ip6()?;
            eventually("ping6", || from.sh(&format!("ping -6 -n -c 1 -W 1 {six}"))?.ok())?;
            ensure!(from.dig(&format!("-t AAAA -q {}", to.name))?.answers == [six.to_string()]);
            ensure!(from.resolve(&to.name)? == [to.ip()?.to_string()]);
            let back = from.dig(&format!("-x {six}"))?.answers;
            ensure!(back.len() == 1 && back[0].starts_with(&format!("{}.", to.name)), "{back:?}");
            tcp_transfer(&from.net(), &to.net(), six, 1 << 16)?;
        }
        let c = w.host(1).run("c", "--network chosen")?;
        ensure!(c.ip6()?.to_string().starts_with("fd00:90::"), "{}", c.ip6()?);
        let without = w.host(1).ctl("network create --subnet fd00:91::/64 bad")?;
        without.refused_naming(&crate::code::BAD_INPUT, &["--ipv6"]).map(drop)
    });
}

#[test]
fn traffic_continues_while_every_daemon_is_down() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        w.host(1).stop()?;
        ensure!(
            b.resolve("a")? == [a.ip()?.to_string()],
            "the name must resolve as long as the daemon of the asker's host runs"
        );
        w.host(2).kill()?;
        for box_ in [&a, &b] {
            box_.sh("ip neigh flush all")?.ok()?;
        }
        all_ping(&[&a, &b])?;
        w.hosts().iter().try_for_each(Host::start)?;
        w.wait_until_ready(2)?;
        let c = w.host(2).run("c", "--network my_net")?;
        all_ping(&[&a, &b, &c])
    });
}

#[test]
fn rebooted_host_can_use_its_networks_again() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        let child = w.host(2).ctl_command(&["info"])?.stdout(Stdio::null()).status()?;
        ensure!(child.success());
        // Only the state directory survives a reboot. Sandboxes, namespaces and runtime files are gone.
        w.host(2).kill()?;
        w.host(2).sh("kill -9 $(pgrep -x sleep); true")?.ok()?;
        w.host(2).clear_run_dir()?;
        w.host(2).start()?;
        w.wait_until_ready(2)?;
        eventually("the old sandbox and its name are gone", || {
            ensure!(w.host(2).ctl("ps -q")?.ok()?.is_empty());
            ensure!(a.resolve("b")?.is_empty());
            Ok(())
        })?;
        let is_calm =
            |line: &str| line.contains("cleaning up after sandbox b") && line.ends_with("no longer exists");
        eventually("the cleanup is logged", || {
            let log = w.host(2).log();
            ensure!(log.lines().any(is_calm), "the end of b must not read like a failure: {log}");
            Ok(())
        })?;
        let c = w.host(2).run("c", "--network my_net")?;
        all_ping(&[&a, &c])
    });
}
