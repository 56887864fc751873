//! Tests that networks and address pools grow while they are in use.

use crate::code;
use crate::services::{all_run, container_of, form, swarm};
use anyhow::ensure;
use swarm_health::commands;
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::{Fix, ensure_healthy, run_as_operator};
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Setup, eventually, scenario};

#[test]
fn tasks_in_an_added_subnet_reach_the_earlier_ones() {
    scenario(Setup::hosts(2), |w| {
        let engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        // Five addresses: two for each service with one task, and one for the sandbox.
        h1.ctl("network create --subnet 10.9.0.0/29 back")?.ok()?;
        let create = |name: &str, flags: &str| {
            let server = "httpd -f -p 80 -h /etc";
            swarm(h1, &format!("docker service create -d --name {name} --network back --stop-grace-period 0s {flags} {IMAGE} {server}"))?.ok()
        };
        create("old1", "--constraint node.hostname==h1")?;
        create("old2", "--constraint node.hostname==h2")?;
        let old = [container_of(h1, "old1", "")?, container_of(h2, "old2", "")?];
        let sandbox = h1.run("last", "--network back")?;
        h1.ctl("network update --subnet-add 10.9.0.0/24 back")?
            .refused_naming(&[code::FAILED], &["overlaps"])?;
        h1.ctl("network update --subnet-add 10.88.0.0/24 back")?
            .refused_naming(&[code::FAILED], &["route", "--force"])?;
        Fix::new("network-nearly-full", commands::add_subnet("back", 24)).clears_finding(h1, h1)?;

        create("new", "--replicas 6")?;
        all_run(h1, "new", 6)?;
        engines[0].run("plain", "--network back")?;
        let new = h2.sh("docker ps -q -f name=new. | head -n 1")?.ok()?;
        for (host, from, to) in
            [(h1, &*old[0], "new"), (h2, &new, "old1"), (h2, &new, "old2"), (h1, "plain", "old2")]
        {
            eventually("the service responds", || {
                host.sh(&format!("docker exec {from} busybox timeout 2 wget -qO- http://{to}/hostname"))?.ok()
            })?;
        }
        eventually("the sandbox reaches the container", || sandbox.pings_name("plain"))?;
        ensure!(
            [container_of(h1, "old1", "")?, container_of(h2, "old2", "")?] == old,
            "a container was replaced"
        );
        Ok(())
    });
}

#[test]
fn network_from_the_pools_grows_until_they_need_another() {
    scenario(Setup::hosts(1), |w| {
        let h1 = w.host(1);
        h1.start()?;
        h1.ctl("init --default-addr-pool 10.20.0.0/27 --default-addr-pool-mask-length 29")?.ok()?;
        h1.ctl("network create back")?.ok()?;
        let run = |number: usize| h1.run(&format!("s{number}"), "--network back");
        // `ingress` has the fourth subnet.
        let mut sandboxes: Vec<_> = (0..15).map(run).collect::<anyhow::Result<_>>()?;
        ensure!(run(15).is_err_and(|error| error.to_string().contains("--subnet-add")));
        let fix = Fix::new("pools-nearly-full", commands::add_address_pool());
        fix.find(h1)?;
        h1.ctl("update --default-addr-pool-add 10.20.0.0/24")?
            .refused_naming(&[code::FAILED, code::USAGE], &["overlap"])?;
        h1.sh("ip route add 10.21.0.0/25 dev eth0")?.ok()?;
        run_as_operator(h1, &commands::add_address_pool().replace("CIDR", "10.21.0.0/24"))?.ok()?;
        let beside_the_route = run(15)?;
        ensure!(beside_the_route.ip()?.to_string() == "10.21.0.130");
        sandboxes.push(beside_the_route);
        all_ping(&sandboxes.iter().step_by(5).collect::<Vec<_>>())?;
        eventually("everything is healthy", || ensure_healthy(h1))
    });
}
