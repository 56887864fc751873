//! Tests what `swarmctl doctor` finds on a host and in its sandboxes. Each test causes a fault, and checks that the finding
//! names its cause. `fixes` runs the commands of findings.

use anyhow::{Context, Result, ensure};
use std::net::Ipv6Addr;
use swarm_health::commands::{self, Workload};
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::Engine;
use swarm_tests::fix::{Fix, ensure_healthy, findings, only_finding, run_as_operator, text};
use swarm_tests::service::Service;
use swarm_tests::space::Space;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, World, eventually, scenario, shim};

/// Does the damage, and checks that `doctor` reports it with this code and these facts. Then repairs it, and checks that nothing is
/// reported any more.
fn check_fault(host: &Host, damage: &str, (code, facts): (&str, &[&str]), repair: &str) -> Result<()> {
    host.sh(damage)?.ok()?;
    let found = only_finding(host, code)?;
    let all = found.to_string();
    ensure!(facts.iter().all(|fact| all.contains(fact)), "{facts:?} are not all in {found:#}");
    host.sh(repair)?.ok()?;
    eventually(&format!("{code} is gone"), || ensure_healthy(host))
}

/// A network with a sandbox on each host, and a name server for the outside.
fn with_sandboxes(w: &World) -> Result<Upstream> {
    let outside = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    for host in w.hosts() {
        host.run(&format!("on-{}", host.name), "--network my_net")?;
    }
    eventually("everything is healthy", || ensure_healthy(w.host(1)))?;
    Ok(outside)
}

#[test]
fn silent_resolver_is_named_until_it_answers() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let (h1, outside) = (w.host(1), with_sandboxes(w)?);
        // The resolver has answered before, so its silence is a finding.
        drop(outside);
        let found = only_finding(h1, "resolver-silent")?;
        ensure!(text(&found, "What").contains(OUTSIDE), "{found}");
        let _outside = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
        eventually("the resolver answers again", || ensure_healthy(h1))
    });
}

/// Another machine takes the address of a manager, and talks to the others. Then healthy nodes seem dead.
#[test]
fn address_that_two_machines_use_is_named_at_both_ends() {
    scenario(Setup::hosts(4).quick_elections(), |w| {
        w.form_first(3, &["manager", "manager"])?;
        let (h1, h3, outsider) = (w.host(1), w.host(3), w.host(4));
        eventually("everything is healthy", || ensure_healthy(h1))?;
        let take = "ip address add 10.88.0.3/32 dev eth0; \
                    for n in 1 2; do ping -i 0.5 -I 10.88.0.3 10.88.0.$n >/dev/null 2>&1 & echo $! >>/run/pings; done";
        outsider.sh(take)?.ok()?;
        let macs = [h3, outsider]
            .map(|host| Ok(host.sh("cat /sys/class/net/eth0/address")?.stdout.trim().to_owned()));
        let macs: Vec<String> = macs.into_iter().collect::<Result<_>>()?;
        for host in [h1, h3] {
            eventually("both machines are named", || {
                let all = findings(host)?;
                let first = all.first().with_context(|| format!("{} finds nothing", host.name))?;
                ensure!(text(first, "Code") == "duplicate-address", "on {}: {all:#?}", host.name);
                ensure!(macs.iter().all(|mac| text(first, "What").contains(mac)), "{macs:?} in {first:#}");
                let fixes: String = all.iter().map(|finding| text(finding, "Cure")).collect();
                ensure!(!fixes.contains("node rm") && !fixes.contains("force-new-cluster"), "{all:#?}");
                Ok(())
            })?;
        }
        outsider.sh("kill $(cat /run/pings); ip address del 10.88.0.3/32 dev eth0")?.ok()?;
        eventually("the cluster is healthy again", || ensure_healthy(h1))
    });
}

#[test]
fn wrong_clock_is_named_until_it_is_corrected() {
    scenario(Setup::hosts(2), |w| {
        let shims = shim::load_everywhere(w)?;
        w.form(&["worker"])?;
        let _outside = with_sandboxes(w)?;
        shims[1].wrong_clock(300)?;
        let found = only_finding(w.host(1), "clock")?;
        let what = text(&found, "What");
        ensure!(what.contains("h2") && what.contains("ahead of that of h1"), "{found:#}");
        shims[1].wrong_clock(0)?;
        eventually("the clock is right again", || ensure_healthy(w.host(1)))
    });
}

#[test]
fn full_disk_is_named_before_and_after_writes_fail() {
    scenario(Setup::hosts(1), |w| {
        let h1 = w.host(1);
        let dir = h1.state_dir();
        let dir = dir.display();
        h1.sh(&format!("mkdir -p {dir} && mount -t tmpfs -o size=160m tmpfs {dir}"))?.ok()?;
        w.form(&[])?;
        let _outside = with_sandboxes(w)?;
        let fill = |left_mib| {
            format!("cd {dir} && fallocate -l $(($(stat -f -c '%a * %S' .) - {left_mib} * 1048576)) ballast")
        };
        let free = format!("rm {dir}/ballast");
        check_fault(h1, &fill(80), ("disk-nearly-full", &["nearly full", "h1"]), &free)?;
        // The only manager takes no changes with a full disk, so the cluster has no quorum.
        check_fault(h1, &fill(20), ("quorum-lost", &["the disk is full on h1"]), &free)?;
        Ok(())
    });
}

#[test]
fn faults_in_a_sandbox_are_named_and_gone_when_repaired() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let (h1, _outside) = (w.host(1), with_sandboxes(w)?);
        let web = h1.run("web", "--network my_net --publish 8080:80")?;
        h1.ctl_args(&["exec", "web", "--", "sh", "-c", "echo nameserver 192.0.2.53 > /etc/resolv.conf"])?
            .ok()?;
        let found = only_finding(h1, "resolv-conf")?;
        ensure!(
            text(&found, "What").contains("web") && text(&found, "What").contains("192.0.2.53"),
            "{found:#}"
        );
        run_as_operator(h1, &text(&found, "Cure"))?.ok()?;
        eventually("names are looked up as before", || ensure_healthy(h1))?;

        let on_loopback = Service::begin_at(&web.net(), "127.0.0.1:80".parse()?, "web")?;
        let found = only_finding(h1, "listens-elsewhere")?;
        ensure!(
            text(&found, "What").contains("127.0.0.1") && text(&found, "Object") == "web 8080/tcp",
            "{found:#}"
        );
        drop(on_loopback);
        // Sockets at `::` take only IPv6 from now on, unless their program says otherwise.
        let set_ipv6_only = |value: &str| {
            Space::in_net(&web.net(), || Ok(std::fs::write("/proc/sys/net/ipv6/bindv6only", value)?))
        };
        let any = (Ipv6Addr::UNSPECIFIED, 80).into();
        set_ipv6_only("1")?;
        let on_ipv6 = eventually("the port is free", || Service::begin_at(&web.net(), any, "web"))?;
        let found = eventually("the program that takes only IPv6 is named", || {
            let found = only_finding(h1, "listens-elsewhere")?;
            ensure!(text(&found, "What").contains("listens only for IPv6, port 80"), "{found:#}");
            Ok(found)
        })?;
        ensure!(text(&found, "Cure").contains("listen on 0.0.0.0 too"), "{found:#}");
        drop(on_ipv6);
        set_ipv6_only("0")?;
        let _service = eventually("the port is free", || Service::begin_at(&web.net(), any, "web"))?;
        eventually("the port is served", || ensure_healthy(h1))
    });
}

/// The rules that firewalld loads for forwarded packets.
const FIREWALLD: &str = "table inet firewalld { \
    chain filter_FORWARD { type filter hook forward priority 10; policy accept; \
    ct state { established, related } accept; ct status dnat accept; reject with icmpx admin-prohibited; }; }";

#[test]
fn healthy_host_with_docker_firewalld_and_ipv6_is_silent() {
    scenario(Setup::hosts(2).ipv6(), |w| {
        w.form(&["worker"])?;
        let _outside = with_sandboxes(w)?;
        let h1 = w.host(1);
        let engine = Engine::start_on(h1, w.dir())?;
        eventually("the engine has the network", || engine.docker("network inspect my_net")?.ok())?;
        engine.run("db", "--network my_net")?;
        engine.docker("network create own")?.ok()?;
        engine.run("plain", "--network own -p 8081:80")?;
        engine.docker("network connect my_net plain")?.ok()?;
        h1.ctl("network create --attachable --ipv6 six")?.ok()?;
        h1.run("on-six", "--network six")?;
        h1.sh(&format!("echo '{FIREWALLD}' | nft -f -"))?.ok()?;
        for _ in 0..3 {
            w.hosts().iter().try_for_each(ensure_healthy)?;
        }
        // The container's resolv.conf is the engine's, and names 127.0.0.11 as ours do.
        let overwrite = "echo nameserver 192.0.2.53 > /etc/resolv.conf";
        engine.docker_args(&["exec", "db", "sh", "-c", overwrite])?.ok()?;
        let db = Workload::Container("db");
        Fix::new("resolv-conf", commands::restore_resolv_conf(db, [127, 0, 0, 11].into()))
            .clears_finding(h1, h1)
    });
}
