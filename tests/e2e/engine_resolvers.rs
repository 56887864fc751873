//! Tests running containers on a host that gets another resolver.

use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Result, ensure};
use std::net::Ipv4Addr;
use swarm_health::commands;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{Fix, ensure_healthy, only_finding, text};
use swarm_tests::world::{OUTSIDE, SECOND_OUTSIDE};
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// The addresses that the host's first and second resolver have for every name.
const OLD: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const NEW: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);

fn start_resolvers(w: &World) -> Result<[Upstream; 2]> {
    let old = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::Address(OLD))?;
    Ok([old, Upstream::start(&w.wire.net(), SECOND_OUTSIDE, |_| DnsAnswer::Address(NEW))?])
}

/// Returns the container of the service's task.
fn start_service(host: &Host, name: &str, flags: &str) -> Result<String> {
    let create = "docker service create -d --no-resolve-image --init";
    swarm(host, &format!("{create} --name {name} {flags} {IMAGE} sleep 1000"))?.ok()?;
    all_run(host, name, 1)?;
    container_of(host, name, "")
}

fn resolves(engine: &Engine<'_>, container: &str, name: &str, expected: impl ToString) -> Result<()> {
    let said = engine.docker(&format!("exec {container} nslookup -type=a {name}."))?;
    ensure!(said.stdout.contains(&expected.to_string()), "{said}");
    Ok(())
}

#[test]
fn running_task_follows_the_hosts_new_resolver() {
    scenario(Setup::hosts(1), |w| {
        let [old, _new] = start_resolvers(w)?;
        let engines = form(w, 1)?;
        let h1 = w.host(1);
        h1.ctl("network create back")?.ok()?;
        let web = start_service(h1, "web", "--network back")?;
        resolves(&engines[0], &web, "example.com", OLD)?;
        drop(old);
        h1.set_resolvers(&[SECOND_OUTSIDE])?;
        eventually("the task has the new resolver", || resolves(&engines[0], &web, "example.com", NEW))?;
        resolves(&engines[0], &web, "intranet", NEW)?;
        eventually("doctor finds nothing", || ensure_healthy(h1))
    });
}

mod slow {
    use super::*;

    #[test]
    fn new_resolver_changes_no_other_lookup_and_needs_no_daemon() {
        scenario(Setup::hosts(1), |w| {
            let [_old, new] = start_resolvers(w)?;
            let engines = form(w, 1)?;
            let engine = &engines[0];
            let h1 = w.host(1);
            h1.ctl("network create --attachable --internal inner")?.ok()?;
            eventually("the engine has the network", || engine.docker("network inspect inner")?.ok())?;
            engine.docker("network create --subnet 10.99.0.0/24 shop")?.ok()?;
            engine.docker("network create --internal closed")?.ok()?;
            for (name, network) in [("mixed", "shop"), ("isolated", "closed")] {
                engine.run(name, &format!("--network {network}"))?;
                engine.docker(&format!("network connect inner {name}"))?.ok()?;
            }
            engine.run("db.prod", "--network shop --ip 10.99.0.50")?;
            let published = start_service(h1, "published", "-p 8080:80")?;
            let chosen = start_service(h1, "chosen", &format!("-p 8081:80 --dns {OUTSIDE}"))?;

            h1.set_resolvers(&[SECOND_OUTSIDE])?;
            for container in ["mixed", &published] {
                eventually("it has the new resolver", || resolves(engine, container, "example.com", NEW))?;
            }
            resolves(engine, &chosen, "example.com", OLD)?;
            resolves(engine, "mixed", "db.prod", "10.99.0.50")?;
            engine.docker("exec isolated timeout 1 nslookup -type=a secret.example.")?;
            ensure!(!new.asked().contains(&"secret.example".to_owned()), "a name left internal networks");

            h1.stop()?;
            engine.run("late", "--network shop --ip 10.99.0.51")?;
            for name in ["late", "late.shop"] {
                eventually("the engine answers", || resolves(engine, "mixed", name, "10.99.0.51"))?;
            }
            h1.set_resolvers(&[OUTSIDE])?;
            eventually("the first resolver is back", || resolves(engine, "mixed", "example.com", OLD))?;
            h1.set_resolvers(&[SECOND_OUTSIDE])?;
            eventually("the standby follows", || resolves(engine, "mixed", "example.com", NEW))?;
            h1.set_resolvers(&[])?;
            // The standby reads the file once a second.
            h1.sh("sleep 1.1")?.ok()?;
            resolves(engine, "mixed", "example.com", NEW)?;
            h1.start()
        });
    }

    #[test]
    fn resolver_of_the_engine_outlasts_a_change_on_the_host() {
        scenario(Setup::hosts(1), |w| {
            let _resolvers = start_resolvers(w)?;
            let engines = form(w, 1)?;
            let engine = &engines[0];
            let h1 = w.host(1);
            engine.stop()?;
            engine.start(&["--dns", OUTSIDE])?;
            h1.ctl("network create --attachable back")?.ok()?;
            let web = start_service(h1, "web", "--network back")?;
            let sandbox = h1.run("witness", "--network back")?;
            h1.set_resolvers(&[SECOND_OUTSIDE])?;
            eventually("the standby has read the file", || {
                ensure!(sandbox.resolve("example.com")? == [NEW.to_string()]);
                Ok(())
            })?;
            resolves(engine, &web, "example.com", OLD)
        });
    }

    #[test]
    fn task_without_a_cluster_network_is_reported_until_it_is_replaced() {
        scenario(Setup::hosts(1), |w| {
            let _resolvers = start_resolvers(w)?;
            let engines = form(w, 1)?;
            let h1 = w.host(1);
            let first = start_service(h1, "job", "")?;
            start_service(h1, "chosen", &format!("--dns {OUTSIDE}"))?;
            h1.set_resolvers(&[SECOND_OUTSIDE])?;
            let found = only_finding(h1, "task-resolver-outdated")?;
            ensure!(text(&found, "What").contains(OUTSIDE), "{found:#}");
            Fix::new("task-resolver-outdated", commands::replace_tasks("job")).clears_finding(h1, h1)?;
            resolves(&engines[0], &container_of(h1, "job", &first)?, "example.com", NEW)
        });
    }
}
