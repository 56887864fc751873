//! Tests that `doctor` finds settings of the Docker engine that break the cluster's containers, and that its fixes work.

use crate::services::{all_run, form, swarm};
use anyhow::ensure;
use swarm_health::commands;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{Fix, ensure_healthy, finding, only_finding, text};
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, eventually, scenario};

#[test]
fn overlapping_pool_and_network_are_found_and_fixed() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable --subnet 10.77.0.0/24 web")?.ok()?;
        let engine = Engine::start_on(h1, w.dir())?;
        engine.stop()?;
        engine.start(&["--bip", "172.17.0.1/16", "--default-address-pool", "base=10.77.0.0/16,size=24"])?;
        let pools = only_finding(h1, "docker-pool-overlap")?;
        ensure!(text(&pools, "Severity") == "risk", "{pools:#}");

        // The engine creates its gateway network for the first container.
        let run = || engine.docker(&format!("run --rm --network web {IMAGE} true"));
        eventually("the engine has the network", || engine.docker("network inspect web")?.ok())?;
        run()?.fails()?;
        let overlap = finding(h1, "docker-subnet-overlap")?;
        ensure!(text(&overlap, "Severity") == "broken", "{overlap:#}");

        engine.stop()?;
        engine.start(&[])?;
        Fix::new("docker-subnet-overlap", commands::remove_docker_network("docker_gwbridge"))
            .clears_finding(h1, h1)?;
        run()?.ok().map(drop)
    });
}

#[test]
fn engine_without_iptables_is_found_until_tasks_get_out() {
    scenario(Setup::hosts(1), |w| {
        let _outside = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
        let engines = form(w, 1)?;
        let (h1, engine) = (w.host(1), &engines[0]);
        engine.stop()?;
        // A reboot would remove the rules of the first start.
        h1.sh("iptables -P FORWARD ACCEPT && iptables -F && iptables -t nat -F")?.ok()?;
        engine.start(&["--iptables=false", "--bip", "172.17.0.1/16"])?;
        eventually("doctor finds nothing without tasks", || ensure_healthy(h1))?;
        swarm(
            h1,
            &format!("docker service create -d --no-resolve-image --init --name job {IMAGE} sleep 1000"),
        )?
        .ok()?;
        all_run(h1, "job", 1)?;
        eventually("the lost pings are reported", || {
            let found = only_finding(h1, "docker-no-masquerade")?;
            ensure!(text(&found, "Severity") == "broken", "{found:#}");
            Ok(())
        })?;

        w.wire.sh(&format!("ip route add 172.17.0.0/16 via {}", h1.ip))?.ok()?;
        eventually("a routed subnet needs no rule", || ensure_healthy(h1))?;
        w.wire.sh("ip route del 172.17.0.0/16")?.ok()?;
        finding(h1, "docker-no-masquerade")?;
        h1.sh("iptables -t nat -A POSTROUTING -s 172.16.0.0/12 -o eth0 -j MASQUERADE")?.ok()?;
        eventually("an operator's rule counts", || ensure_healthy(h1))
    });
}

#[test]
fn disk_of_the_engine_is_reported_before_it_is_full() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        let engine = Engine::start_on(h1, w.dir())?;
        engine.stop()?;
        h1.sh("mkdir /run/small && mount -t tmpfs -o size=100m tmpfs /run/small")?.ok()?;
        engine.start(&["--data-root", "/run/small/docker"])?;
        let fill =
            "fallocate -l $(($(df --output=avail -B1 /run/small | tail -1) - 8000000)) /run/small/fill";
        h1.sh(fill)?.ok()?;
        let found = Fix::new("docker-disk-nearly-full", commands::show_docker_disk_usage()).run(h1, h1)?;
        ensure!(text(&found, "What").contains("/run/small/docker"), "{found:#}");
        h1.sh("rm /run/small/fill")?.ok()?;
        eventually("doctor finds nothing", || ensure_healthy(h1))
    });
}
