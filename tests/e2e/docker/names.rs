//! Tests the names and addresses of Docker containers.

use super::{Ending, address, nothing_is_left, restart, start_engines};
use anyhow::{Result, bail, ensure};
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, World, eventually, scenario};

/// With `ndots:1` a container asks for `web.corp.example` before `web`, and the company has such a machine.
fn check_search_list(w: &World, engine: &Engine<'_>) -> Result<()> {
    let _company = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::Address([10, 88, 0, 99].into()))?;
    for (ndots, name, found) in [(1, "web", "(10.0.1."), (0, "web.corp.example", "(10.88.0.99)")] {
        engine
            .run("asker", &format!("--network my_net --dns-search corp.example --dns-opt ndots:{ndots}"))?;
        eventually("the right machine is found", || {
            let said = engine.docker(&format!("exec asker ping -c 1 -W 1 {name}"))?;
            ensure!(said.stdout.contains(found), "ndots:{ndots}: {said}");
            Ok(())
        })?;
        engine.docker("rm -f asker")?.ok()?;
    }
    Ok(())
}

/// Checks that each container is found by its own name only: one name is made up by Docker, and two differ
/// only in a dot.
fn check_container_names(one: &Engine<'_>, two: &Engine<'_>) -> Result<()> {
    let id = one.docker(&format!("run -d --network my_net --stop-timeout 0 {IMAGE} sleep 10000"))?.ok()?;
    let made_up = one.docker(&format!("inspect --format {{{{.Name}}}} {id}"))?.ok()?;
    let names = [made_up.trim_start_matches('/'), "db.prod", "db-prod"];
    names.iter().skip(1).try_for_each(|name| one.run(name, "--network my_net"))?;
    two.run("asker", "--network my_net")?;
    for name in names {
        let ip = address(one, name)?;
        eventually("only this container is found by its name", || {
            let found = two.docker(&format!("exec asker nslookup {name} 127.0.0.11"))?.ok()?;
            let found: Vec<&str> = found.lines().filter_map(|line| line.strip_prefix("Address: ")).collect();
            ensure!(found == [ip.as_str()], "{name} has {ip}, and was found at {found:?}");
            Ok(())
        })?;
    }
    // The second container of a name is listed under the id that `docker ps` shows.
    two.run("db-prod", "--network my_net")?;
    let id = two.docker("ps -q --filter name=db-prod")?.ok()?;
    let reverse = format!("exec asker nslookup {} 127.0.0.11", address(two, "db-prod")?);
    eventually("the second container has its id as its name", || {
        let found = two.docker(&reverse)?.ok()?;
        ensure!(found.contains(&format!("{id}.my_net")), "{found}");
        Ok(())
    })?;
    two.docker("rm -f db-prod")?.ok()?;
    one.docker(&format!("rm -f {}", names.join(" ")))?.ok()?;
    two.docker("rm -f asker")?.ok().map(drop)
}

mod slow {
    use super::*;

    /// Follows Docker's guide for overlay networks with standalone containers: only `docker swarm` and
    /// `docker network create` are replaced by `swarmctl`. A sandbox of `swarmctl run` is on the same
    /// network.
    #[test]
    fn dockers_guide_for_standalone_containers_works() {
        scenario(Setup::hosts(3), |w| {
            w.form(&["worker", "worker"])?;
            let engines = start_engines(w, 2)?;
            let [one, two] = engines.as_slice() else { bail!("two engines") };
            one.run("alpine1", "--network my_net --network-alias web")?;
            one.run("db.example.com", "--network my_net")?;
            let bare = w.host(3).run("bare", "--network my_net")?;
            eventually("a sandbox elsewhere knows the container", || bare.pings_name("alpine1"))?;
            // The first packet of a container's first command arrives, by a name on another host.
            let said = two
                .docker(&format!("run --rm --network my_net --name alpine2 {IMAGE} ping -c 2 -W 1 alpine1"))?
                .ok()?;
            ensure!(said.contains(" 0% packet loss"), "{said}");
            for name in ["bare", "web", "alpine1.my_net", "db.example.com", "db.example.com.my_net"] {
                let said =
                    two.docker(&format!("run --rm --network my_net {IMAGE} ping -c 1 -W 1 {name}"))?.ok()?;
                ensure!(said.contains(" 0% packet loss"), "{name}: {said}");
            }
            one.docker("exec alpine1 ping -c 1 -W 1 bare")?.ok()?;
            check_container_names(one, two)?;
            check_search_list(w, two)?;
            let shown = one.docker("network inspect my_net")?.ok()?;
            ensure!(shown.contains("alpine1") && shown.contains("10.0.1.0/24"), "{shown}");
            // The engine still answers for containers on its own networks.
            one.docker("network create own")?.ok()?;
            one.run("local", "--network own")?;
            one.docker("network connect own alpine1")?.ok()?;
            one.docker("exec alpine1 ping -c 1 -W 1 local")?.ok()?;
            one.docker("exec alpine1 ping -c 1 -W 1 bare")?.ok()?;

            one.docker("rm -f alpine1 local db.example.com")?.ok()?;
            bare.remove()?;
            nothing_is_left(w)?;
            w.host(1).ctl("network rm my_net")?.ok()?;
            for engine in &engines {
                eventually("the engine loses the network", || {
                    match engine.docker("network inspect my_net")?.ok() {
                        Ok(_) => bail!("the engine still has the network"),
                        Err(_) => Ok(()),
                    }
                })?;
            }
            Ok(())
        });
    }

    /// The engine sends a container's addresses and its MAC in separate requests, which do not name the
    /// container.
    #[test]
    fn container_gets_the_addresses_and_mac_of_docker_run() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            w.form(&["worker"])?;
            let engines = start_engines(w, 1)?;
            let [engine] = engines.as_slice() else { bail!("one engine") };
            let subnets = "--subnet 10.91.0.0/24 --subnet fd00:91::/64";
            w.host(1).ctl(&format!("network create --attachable --ipv6 {subnets} six"))?.ok()?;
            eventually("the engine has the network", || engine.docker("network inspect six")?.ok())?;
            let far = w.host(2).run("far", "--network six --ip 10.91.0.9 --ip6 fd00:91::9")?;
            ensure!(far.ip6()?.to_string() == "fd00:91::9", "{}", far.ip6()?);
            for (name, chosen, shown) in [
                ("both", "--ip 10.91.0.77 --ip6 fd00:91::77", ["10.91.0.77", "fd00:91::77"]),
                ("one", "--ip6 fd00:91::78", ["10.91.0.", "fd00:91::78"]),
                (
                    "mac",
                    "--ip6 fd00:91::79 --mac-address 02:42:0a:5b:00:99",
                    ["02:42:0a:5b:00:99", "fd00:91::79"],
                ),
            ] {
                engine.run(name, &format!("--network six {chosen}"))?;
                let held = engine.docker(&format!("exec {name} ip addr show eth0"))?.ok()?;
                ensure!(shown.iter().all(|one| held.contains(one)), "{name}: {held}");
                engine.docker(&format!("exec {name} ping -c 1 -W 2 fd00:91::9"))?.ok()?;
                engine.docker(&format!("exec {name} ping -c 1 -W 2 10.91.0.9"))?.ok()?;
            }
            let taken = engine.docker(&format!("run --rm --network six --ip6 fd00:91::77 {IMAGE} true"))?;
            ensure!(
                taken.ok().is_err_and(|e| format!("{e:#}").contains("fd00:91::77")),
                "a taken address was given"
            );
            engine.docker("rm -f both one mac")?.ok()?;
            far.remove()?;
            nothing_is_left(w)
        });
    }

    /// Our name server forwards some queries to the engine's name server, and the kernel remembers how it has
    /// translated the address and port of each query. A later query from the same port must not go to the
    /// engine's server because of that.
    #[test]
    fn names_resolve_after_queries_forwarded_to_the_engine() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            let engines = start_engines(w, 1)?;
            let [engine] = engines.as_slice() else { bail!("one engine") };
            engine.run("asker", "--network my_net")?;
            w.host(2).run("far", "--network my_net")?;
            eventually("the name is known", || engine.docker("exec asker nslookup far")?.ok())?;
            engine.docker("network create plain")?.ok()?;
            engine.run("near", "--network plain")?;
            engine.docker("network connect plain asker")?.ok()?;
            let pid = engine.docker("inspect --format {{.State.Pid}} asker")?.ok()?;
            // With only eight source ports, every query uses a port that was used a moment ago.
            let few = format!(
                "nsenter --net=/proc/{pid}/ns/net sysctl -w 'net.ipv4.ip_local_port_range=40000 40007'"
            );
            w.host(1).sh(&few)?.ok()?;
            for _ in 0..8 {
                // Only the engine knows this name.
                engine.docker("exec asker nslookup near")?.ok()?;
            }
            for _ in 0..8 {
                engine.docker("exec asker ping -c 1 -W 1 far")?.ok()?;
            }
            Ok(())
        });
    }

    /// Two projects have a `db` each, and share a network of the cluster.
    #[test]
    fn container_finds_names_on_its_own_network_first() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            let engines = start_engines(w, 1)?;
            let [engine] = engines.as_slice() else { bail!("one engine") };
            engine.docker("network create shop")?.ok()?;
            engine.run("shop-db", "--network shop --network-alias db")?;
            engine.run("shop-web", "--network shop")?;
            engine.docker("network connect my_net shop-web")?.ok()?;
            let wiki = w.host(2).run("wiki-db", "--network my_net --alias db")?;
            let format = "{{.NetworkSettings.Networks.shop.IPAddress}}";
            let own = engine.docker(&format!("inspect --format {format} shop-db"))?.ok()?;
            let finds = |name: &str, ip: &str| {
                let said = engine.docker(&format!("exec shop-web ping -c 1 -W 1 {name}"))?.ok()?;
                ensure!(said.contains(&format!("({ip})")), "{name} should be {ip}: {said}");
                Ok(())
            };
            eventually("the shared network works", || finds("wiki-db", &wiki.ip()?.to_string()))?;
            (0..5).try_for_each(|_| finds("db", &own))?;
            finds("db.my_net", &wiki.ip()?.to_string())?;
            restart(w.host(1), Ending::Kill)?;
            eventually("a restarted daemon answers", || finds("wiki-db", &wiki.ip()?.to_string()))?;
            eventually("it knows the project's own network again", || finds("db", &own))?;
            engine.docker("rm -f shop-db")?.ok()?;
            eventually("without it, the next network answers", || finds("db", &wiki.ip()?.to_string()))?;
            wiki.remove()?;
            engine.docker("rm -f shop-web")?.ok()?;
            nothing_is_left(w)
        });
    }
}
