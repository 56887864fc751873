//! Tests containers that disable IPv6 on networks that have it.

use crate::services::{all_run, form, swarm};
use anyhow::ensure;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::ensure_healthy;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, eventually, scenario};

const SYSCTL: &str = "--sysctl net.ipv6.conf.all.disable_ipv6=1";
const DRIVER_OPTION: &str = "com.docker.network.endpoint.sysctls=net.ipv6.conf.IFNAME.disable_ipv6=1";

#[test]
fn containers_with_ipv6_disabled_work_over_ipv4() {
    scenario(Setup::hosts(1), |w| {
        let _outside = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
        let engines = form(w, 1)?;
        let (h1, engine) = (w.host(1), &engines[0]);
        for network in ["front", "back"] {
            h1.ctl(&format!("network create --attachable --ipv6 {network}"))?.ok()?;
        }
        let flags = format!("--name web --init --network front --network back -p 8080:80 {SYSCTL}");
        swarm(h1, &format!("docker service create -d --no-resolve-image {flags} {IMAGE} httpd -f -h /etc"))?
            .ok()?;
        all_run(h1, "web", 1)?;
        eventually("the published port responds", || {
            h1.sh(&format!("busybox wget -q -O - http://{}:8080/hostname", h1.ip))?.ok()
        })?;

        // Docker 28 sets a sysctl of one interface only through the driver option. Earlier engines lack that option.
        let per_interface = match engine.major_version()? >= 28 {
            true => format!("--network name=front,driver-opt={DRIVER_OPTION}"),
            false => "--network front --sysctl net.ipv6.conf.eth0.disable_ipv6=1".to_owned(),
        };
        engine.run("client", &per_interface)?;
        engine.docker("network connect back client")?.ok()?;
        eventually("the client reaches the service", || {
            engine.docker("exec client wget -q -O - http://web/hostname")?.ok()
        })?;
        eventually("doctor finds nothing", || ensure_healthy(h1))?;
        let addresses = engine.docker("exec client ip address show dev eth0")?.ok()?;
        ensure!(!addresses.contains("inet6"), "{addresses}");

        engine.run("dual", "--network front")?;
        let expect_aaaa = |name: &str, is_expected: bool| {
            eventually("only containers with IPv6 have AAAA records", || {
                let lookup = |kind: &str| engine.docker(&format!("exec dual nslookup -type={kind} {name}."));
                let (a, aaaa) = (lookup("a")?.stdout, lookup("aaaa")?.stdout);
                ensure!(a.contains("Name:"), "{name}: {a}");
                ensure!(
                    aaaa.contains("Name:") == is_expected && !aaaa.contains("NXDOMAIN"),
                    "{name}: {aaaa}"
                );
                Ok(())
            })
        };
        expect_aaaa("dual", true)?;
        expect_aaaa("tasks.web", false)?;
        expect_aaaa("client", false)?;
        Ok(())
    });
}
