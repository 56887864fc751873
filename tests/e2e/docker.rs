//! Tests containers of real Docker engines on the cluster's networks, with the commands an operator would use.

use anyhow::{Context, Result, bail, ensure};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::poll::pause;
use swarm_tests::service::{Call, Service, tally};
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, World, eventually, scenario, within};

/// The daemon checks all containers once a minute, which would hide a missed event.
const BEFORE_RECHECK: Duration = Duration::from_secs(20);

fn start_engines(w: &World, count: usize) -> Result<Vec<Engine<'_>>> {
    start_engines_on(w, &(1..=count).collect::<Vec<_>>())
}

/// Creates the network `my_net`, starts an engine on each of these hosts, and waits until all engines list the network.
fn start_engines_on<'w>(w: &'w World, hosts: &[usize]) -> Result<Vec<Engine<'w>>> {
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    let engines: Vec<Engine<'_>> =
        hosts.iter().map(|host| Engine::start_on(w.host(*host), w.dir())).collect::<Result<_>>()?;
    for engine in &engines {
        eventually("the engine has the network", || engine.docker("network inspect my_net")?.ok())?;
    }
    Ok(engines)
}

fn no_endpoint_is_left(w: &World) -> Result<()> {
    eventually("no endpoint is left", || {
        let network = w.host(1).network("my_net")?;
        ensure!(network["Containers"].as_object().is_some_and(|all| all.is_empty()), "{network}");
        Ok(())
    })
}

fn no_interface_is_left(host: &Host) -> Result<()> {
    let links = host.sh("ip -o link")?.ok()?;
    ensure!(!links.contains("sd-"), "{}: {links}", host.name);
    Ok(())
}

/// Checks that no endpoint, no interface and no sandbox of a container is left.
fn nothing_is_left(w: &World) -> Result<()> {
    for host in w.hosts() {
        // An address that an engine requested just before the daemon's restart, and never used, is released after two minutes.
        within(Duration::from_secs(150), "no sandbox is left", || {
            let sandboxes = host.ctl("ps -a -q")?.ok()?;
            ensure!(
                sandboxes.trim().is_empty(),
                "{}: {}",
                host.name,
                host.ctl("ps -a --format json")?.stdout
            );
            Ok(())
        })?;
        no_interface_is_left(host)?;
    }
    no_endpoint_is_left(w)
}

fn address(engine: &Engine<'_>, container: &str) -> Result<String> {
    let format = "{{.NetworkSettings.Networks.my_net.IPAddress}}";
    let said = engine.docker(&format!("inspect --format {format} {container}"))?.ok()?;
    ensure!(said.starts_with("10."), "{container} has the address {said:?}");
    Ok(said)
}

/// Follows Docker's guide for overlay networks with standalone containers: only `docker swarm` and `docker network create` are
/// replaced by `swarmctl`. A sandbox of `swarmctl run` is on the same network.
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

/// Checks that each container is found by its own name only: one name is made up by Docker, and two differ only in a dot.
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

/// The engine sends a container's addresses and its MAC in separate requests, which do not name the container.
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

/// Our name server forwards some queries to the engine's name server, and the kernel remembers how it has translated the address
/// and port of each query. A later query from the same port must not go to the engine's server because of that.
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
        let few =
            format!("nsenter --net=/proc/{pid}/ns/net sysctl -w 'net.ipv4.ip_local_port_range=40000 40007'");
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

/// How a daemon or an engine ends before it is started again.
#[derive(Clone, Copy)]
enum Ending {
    Stop,
    Kill,
}

fn restart(host: &Host, ending: Ending) -> Result<()> {
    match ending {
        Ending::Stop => host.stop()?,
        Ending::Kill => host.kill()?,
    }
    host.start()
}

/// Covers a fixed address, restarts of the daemon and of the engine, and connecting a running container.
#[test]
fn containers_keep_their_network_through_restarts() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let engines = start_engines(w, 1)?;
        let [engine] = engines.as_slice() else { bail!("one engine") };
        let far = w.host(2).run("far", "--network my_net")?;
        engine.run("db", "--network my_net --ip 10.0.1.77 --restart always -p 8080:80")?;
        ensure!(address(engine, "db")? == "10.0.1.77");
        eventually("db is known by name", || far.pings_name("db"))?;
        engine.docker("exec db ping -c 1 -W 1 10.88.0.253")?.ok().context("the way outside")?;

        for ending in [Ending::Stop, Ending::Kill] {
            restart(w.host(1), ending)?;
            far.pings("10.0.1.77")?;
            eventually("names are answered again", || engine.docker("exec db ping -c 1 -W 1 far")?.ok())?;
        }
        // A running container can be connected and disconnected repeatedly.
        engine.run("late", "")?;
        for _ in 0..2 {
            engine.docker("network connect --alias guest my_net late")?.ok()?;
            far.pings(&address(engine, "late")?)?;
            eventually("its alias is known", || far.pings_name("guest"))?;
            engine.docker("network disconnect my_net late")?.ok()?;
        }
        // Containers do not survive a restart of their engine, which then starts those with a restart policy again.
        for ending in [Ending::Stop, Ending::Kill] {
            match ending {
                Ending::Stop => engine.stop()?,
                Ending::Kill => engine.kill()?,
            }
            engine.start(&[])?;
            eventually("db is back", || far.pings("10.0.1.77"))?;
            eventually("db is back by name", || far.pings_name("db"))?;
        }
        // Endpoints of containers that end while the daemon is down are released when it is back.
        w.host(1).kill()?;
        let _ = engine.docker("rm -f db late")?;
        w.host(1).start()?;
        far.remove()?;
        nothing_is_left(w)
    });
}

/// A container that its engine has started must be on the network, whatever the daemon was doing for that container when the
/// daemon ended.
#[test]
fn container_started_during_a_daemon_restart_has_its_name() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let engine = start_engines_on(w, &[2])?.remove(0);
        let far = w.host(1).run("far", "--network my_net")?;
        for round in 0..4 {
            let names: Vec<String> = (0..4).map(|n| format!("c{round}{n}")).collect();
            let started = std::thread::scope(|scope| {
                let run = |name| engine.run(name, "--network my_net");
                let running: Vec<_> = names.iter().map(|name| scope.spawn(move || run(name))).collect();
                eventually("some containers have addresses", || {
                    let there = w.host(2).ctl("ps -a -q")?.ok()?;
                    ensure!(there.lines().count() > round, "{there}");
                    Ok(())
                })?;
                restart(w.host(2), if round % 2 == 0 { Ending::Kill } else { Ending::Stop })?;
                anyhow::Ok(
                    running
                        .into_iter()
                        .map(|run| run.join().is_ok_and(|run| run.is_ok()))
                        .collect::<Vec<_>>(),
                )
            })?;
            for name in names.iter().zip(started).filter(|(_, started)| *started).map(|(name, _)| name) {
                within(BEFORE_RECHECK, "the container is found by name", || far.pings_name(name))?;
                eventually("the container finds others", || {
                    engine.docker(&format!("exec {name} ping -c 1 -W 1 far"))?.ok()
                })?;
            }
            engine.docker(&format!("rm -f {}", names.join(" ")))?;
        }
        far.remove()?;
        nothing_is_left(w)
    });
}

/// The first daemon gets the engine's network event, and the second one does not find the container in the engine's list.
#[test]
fn container_whose_start_outlasts_a_daemon_restart_gets_its_alias() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let (h1, engine) = (w.host(1), start_engines_on(w, &[1])?.remove(0));
        let (runtime, gate) = (w.dir().join("gated-runc"), w.dir().join("gate"));
        let wait = format!("until [ -e {} ]; do sleep 0.1; done", gate.display());
        let script = format!("#!/bin/sh\ncase \" $* \" in *\" start \"*) {wait};; esac\nexec runc \"$@\"");
        h1.sh(&format!("echo '{script}' > {0} && chmod +x {0}", runtime.display()))?.ok()?;
        engine.stop()?;
        engine.start(&[&format!("--add-runtime=gated={}", runtime.display())])?;
        let near = h1.run("near", "--network my_net")?;
        std::thread::scope(|scope| {
            let starting =
                scope.spawn(|| engine.run("slow", "--runtime gated --network my_net --network-alias db"));
            let restarted =
                eventually("the container has its name", || near.pings_name("slow")).and_then(|()| {
                    h1.restart()?;
                    engine.run("other", "--network my_net")?;
                    eventually("the new daemon follows the engine", || near.pings_name("other"))
                });
            fs::write(&gate, "")?;
            restarted.and(starting.join().ok().context("a thread panicked")?)
        })?;
        within(BEFORE_RECHECK, "the container has its alias", || near.pings_name("db")).map(drop)
    });
}

/// After a power cut a host may be up before the managers. The engine on this host tries only once to start its containers.
#[test]
fn containers_start_when_a_manager_is_back() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let engine = start_engines_on(w, &[2])?.remove(0);
        engine.run("db", "--network my_net --ip 10.0.1.77 --restart always")?;
        engine.run("batch", "--network my_net")?;
        engine.kill()?;
        w.hosts().iter().try_for_each(Host::kill)?;
        w.host(2).start()?;
        engine.start(&[])?;
        let state =
            |name: &str| engine.docker(&format!("inspect --format {{{{.State.Running}}}} {name}"))?.ok();
        ensure!(state("db")? == "false", "db runs, although there was no manager to give it an address");
        w.host(1).start()?;
        let bare = w.host(1).run("bare", "--network my_net")?;
        eventually("db runs and is reached by name", || bare.pings_name("db"))?;
        ensure!(state("batch")? == "false", "batch runs, although it has no restart policy");
        engine.docker("rm -f db batch")?.ok()?;
        bare.remove()?;
        nothing_is_left(w)
    });
}

/// The engine's requests do not name the container, so swarmd has to find out which one starts.
#[test]
fn only_containers_that_ran_before_start_on_a_paused_node() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let engine = start_engines_on(w, &[2])?.remove(0);
        let (h1, far) = (w.host(1), w.host(1).run("far", "--network my_net")?);
        let label = "--label swarm.publish=8080:80";
        engine.run("db", &format!("--network my_net --network-alias web --restart always {label}"))?;
        engine.run("plain", "")?;
        let refused = |words: &str, availability: &str| {
            let Err(said) = engine.docker(words)?.ok() else { bail!("`docker {words}` should be refused") };
            ensure!(format!("{said:#}").contains(&format!("availability is {availability}")), "{said:#}");
            Ok(())
        };
        for availability in ["pause", "drain"] {
            h1.ctl(&format!("node update --availability {availability} h2"))?.ok()?;
            let new = format!("run -d --name {availability} --network my_net {IMAGE} sleep 1000");
            refused(&new, availability)?;
            engine.docker("restart -t 0 db")?.ok()?;
            eventually("db is reached by name", || far.pings_name("db"))?;
            // While db is stopped, any request for an address could be for db. Other containers must be refused nevertheless.
            engine.docker("stop -t 0 db")?.ok()?;
            refused(&format!("start {availability}"), availability)?;
            refused("network connect my_net plain", availability)?;
            engine.docker("start db")?.ok()?;
            eventually("db is reached by its alias", || far.pings_name("web"))?;
        }
        // As after a reboot, the engine starts its containers before it answers any request.
        for ending in [Ending::Stop, Ending::Kill] {
            match ending {
                Ending::Stop => engine.stop()?,
                Ending::Kill => engine.kill()?,
            }
            engine.start(&[])?;
            eventually("db is back", || far.pings_name("db"))?;
        }
        let _service = serve(&engine, "db")?;
        eventually("the published port leads to db", || {
            let told = tally(&w.wire.net(), SocketAddr::new(h1.ip.parse()?, 8080), 1)?;
            ensure!(told.keys().eq(["db"]), "{told:?}");
            Ok(())
        })?;
        engine.docker("rm -f db plain pause drain")?.ok()?;
        far.remove()?;
        nothing_is_left(w)
    });
}

/// If the daemon does not answer, the engine soon stops trying to report a disconnection, and does not report it later.
#[test]
fn disconnection_while_the_daemon_is_down_is_noticed_later() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let engine = start_engines_on(w, &[1])?.remove(0);
        engine.run("db", "--network my_net")?;
        w.host(1).stop()?;
        engine.docker("network disconnect -f my_net db")?;
        w.host(1).start()?;
        eventually("db can be connected again", || engine.docker("network connect my_net db")?.ok())?;
        engine.docker("exec db ping -c 1 -W 1 db")?.ok()?;
        engine.docker("rm -f db")?.ok()?;
        nothing_is_left(w)
    });
}

/// An engine knows a container's network by its id, and a network that is created again has another id.
#[test]
fn stopped_container_starts_on_a_network_created_again() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let engine = start_engines_on(w, &[1])?.remove(0);
        engine.run("db", "--network my_net --network-alias web --mac-address 02:00:00:00:00:07")?;
        // This is how swarmd passes on the MAC address if the engine would forget it.
        engine.run("other", "")?;
        engine
            .docker("network connect --driver-opt swarm.mac-address=02:00:00:00:00:08 my_net other")?
            .ok()?;
        engine.docker("stop -t 0 db other")?.ok()?;
        w.host(1).ctl("network rm my_net")?.ok()?;
        w.host(1).ctl("network create --attachable --internal my_net")?.ok()?;
        eventually("db starts", || engine.docker("start db")?.ok())?;
        eventually("db has kept its alias", || engine.docker("exec db ping -c 1 -W 1 web")?.ok())?;
        let routes = engine.docker("exec db ip route")?.ok()?;
        ensure!(!routes.contains("default"), "an internal network has a way out: {routes}");
        eventually("the other one starts", || engine.docker("start other")?.ok())?;
        for (name, mac) in [("db", "02:00:00:00:00:07"), ("other", "02:00:00:00:00:08")] {
            let links = engine.docker(&format!("exec {name} ip link"))?.ok()?;
            ensure!(links.contains(mac), "{name} has lost its MAC address: {links}");
        }
        engine.docker("rm -f db other")?.ok()?;
        nothing_is_left(w)
    });
}

/// systemd listens on the socket of a stopped engine and starts the engine for the first connection, so swarmd must not connect.
/// Although swarmd's unit may write to its own directories only, a started engine must find swarmd's socket.
#[test]
fn stopped_engine_is_not_started_by_swarmd() {
    scenario(Setup::hosts(1).booted(), |w| {
        w.form(&[])?;
        let host = w.host(1);
        // systemd passes the socket to any program that the unit names, so `sleep` can take the engine's place.
        let units = host.state_dir().with_file_name("units");
        symlink("/bin/sleep", units.join("dockerd"))?;
        let service = format!("ExecStart={}/dockerd 1000", units.display());
        for (unit, kind, line) in [
            ("docker.service", "Service", service.as_str()),
            ("docker.socket", "Socket", "ListenStream=/run/docker.sock"),
        ] {
            fs::write(units.join(unit), format!("[Unit]\nDefaultDependencies=no\n[{kind}]\n{line}\n"))?;
        }
        host.sh("systemctl daemon-reload && systemctl start docker.socket")?.ok()?;
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(3) {
            let state = host.systemctl("show --value -p ActiveState docker.service")?.ok()?;
            ensure!(state == "inactive", "the engine was started, and is {state}");
            pause(Duration::from_millis(100));
        }
        host.systemctl("start docker.service")?.ok()?;
        eventually("the engine can find swarmd", || {
            host.sh("test -S /run/docker/plugins/swarmd.sock")?.ok()
        })?;
        Ok(())
    });
}

/// Stopped containers are taken off the cluster's networks, too: otherwise they could not start any more.
#[test]
fn containers_keep_running_when_their_host_leaves() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let engine = start_engines_on(w, &[2])?.remove(0);
        engine.run("up", "--network my_net --network-alias web")?;
        engine.run("down", "--network my_net")?;
        engine.docker("stop -t 0 down")?.ok()?;
        w.host(1).kill()?;
        eventually("the host shows its own endpoints without managers", || {
            let shown = w.host(2).ctl("network inspect my_net")?.ok()?;
            ensure!(shown.contains(r#""Node": "h2""#) && shown.contains(r#""web""#), "{shown}");
            Ok(())
        })?;
        w.host(1).start()?;
        w.wait_until_ready(2)?;
        let left = w.host(2).ctl("leave")?.ok()?;
        ensure!(
            left.contains("Disconnected 2 Docker containers from the cluster's networks: down, up"),
            "{left}"
        );
        engine.docker("start down")?.ok()?;
        engine.docker("exec up true")?.ok()?;
        no_interface_is_left(w.host(2))?;
        no_endpoint_is_left(w)
    });
}

/// Tests the routing mesh for containers: two with one alias share a port that every node publishes.
#[test]
fn publish_label_makes_containers_reachable_on_every_node() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let engines = start_engines(w, 2)?;
        let label = "--network my_net --network-alias web --label swarm.publish=8080:80";
        let mut services = Vec::new();
        for (engine, name) in engines.iter().zip(["web1", "web2"]) {
            engine.run(name, label)?;
            services.push(serve(engine, name)?);
        }
        let wire = w.wire.net();
        let both_answer = |host: &Host| {
            let told = tally(&wire, SocketAddr::new(host.ip.parse()?, 8080), 12)?;
            ensure!(told.keys().eq(["web1", "web2"]), "{}: {told:?}", host.name);
            Ok(())
        };
        for host in w.hosts() {
            eventually("every node passes connections on to both", || both_answer(host))?;
        }
        let taken = engines[0].docker(&format!(
            "run -d --name other --network my_net --label swarm.publish=8080:81 {IMAGE} sleep 1000"
        ));
        taken?.ok()?;
        eventually("the container that cannot have the port is named", || {
            let said = w.host(1).ctl("info")?.ok()?;
            ensure!(
                said.contains("swarm.publish of container \"other\"") && said.contains("8080/tcp"),
                "{said}"
            );
            Ok(())
        })?;
        restart(w.host(1), Ending::Kill)?;
        eventually("a restarted daemon goes on", || both_answer(w.host(1)))?;
        engines[1].docker("restart -t 0 web2")?.ok()?;
        services.push(serve(&engines[1], "web2")?);
        eventually("a restarted container is back", || both_answer(w.host(3)))?;
        engines[0].docker("rm -f web1 other")?.ok()?;
        engines[1].docker("rm -f web2")?.ok()?;
        nothing_is_left(w)
    });
}

/// By published port, virtual address and name, connections go to healthy containers while there are any.
#[test]
fn only_healthy_containers_get_new_connections() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        w.host(1).ctl("network create --attachable --vip vip_net")?.ok()?;
        let engines = start_engines(w, 2)?;
        let [one, two] = engines.as_slice() else { bail!("two engines") };
        eventually("the engine has the other network", || two.docker("network inspect vip_net")?.ok())?;
        let client = w.host(3).run("client", "--network my_net --network vip_net")?;
        let label = "--network my_net --network-alias web --label swarm.publish=8080:80";
        let check = "--health-cmd cat</tmp/ok --health-interval 1s --health-retries 1 --health-timeout 5s";
        let mut services = Vec::new();
        for (engine, name, flags) in [(one, "web1", ""), (two, "web2", check)] {
            engine.docker(&format!("create --name {name} {label} {flags} {IMAGE} sleep 10000"))?.ok()?;
            engine.docker(&format!("network connect --alias db vip_net {name}"))?.ok()?;
            engine.docker(&format!("start {name}"))?.ok()?;
            services.push(serve(engine, name)?);
        }
        let wire = w.wire.net();
        let port = SocketAddr::new(w.host(3).ip.parse()?, 8080);
        // Checks that exactly these containers are reached by name, by published port and by virtual address.
        let answer = |expected: &[&str]| {
            let named = client.resolve("web.my_net")?;
            let of = |name: &str| address(if name == "web1" { one } else { two }, name);
            let mut addresses = expected.iter().map(|name| of(name)).collect::<Result<Vec<_>>>()?;
            addresses.sort();
            ensure!(named == addresses, "web is {named:?}, not {addresses:?}");
            let db = client.resolve("db")?;
            let db = db.first().context("db has no address")?;
            for (from, to) in [(&wire, port), (&client.net(), SocketAddr::new(db.parse()?, 80))] {
                let told = tally(from, to, 12)?;
                ensure!(told.keys().eq(expected), "{to}: {told:?}");
            }
            Ok(())
        };
        let shown = |readiness: &str| {
            let network = w.host(1).ctl("network inspect -v my_net --format json")?.ok()?;
            ensure!(network.contains(readiness), "{network}");
            Ok(())
        };
        eventually("the container without a check answers", || answer(&["web1"]))?;
        // web2 must not answer before it is healthy, even for a moment. So these checks are not retried.
        (0..5).try_for_each(|_| answer(&["web1"]))?;
        // The first health check of web2 fails after a second.
        eventually("the managers know why", || shown("unhealthy"))?;
        let set_healthy = |is_healthy| {
            let script = if is_healthy { "echo >/tmp/ok" } else { "busybox rm /tmp/ok" };
            two.docker_args(&["exec", "web2", "sh", "-c", script])?.ok()
        };
        set_healthy(true)?;
        eventually("the healthy container answers too", || answer(&["web1", "web2"]))?;

        let mut standing = (0..8).map(|_| Call::begin(&wire, port)).collect::<Result<Vec<_>>>()?;
        ensure!(standing.iter().any(|call| call.reply.name == "web2"));
        set_healthy(false)?;
        eventually("the unhealthy container gets no new connections", || answer(&["web1"]))?;
        shown("unhealthy")?;
        standing.iter_mut().try_for_each(|call| call.echoes("open connections go on"))?;

        // web2 becomes healthy while the daemon on its host is down.
        w.host(2).kill()?;
        set_healthy(true)?;
        eventually("the engine notices", || {
            let health = two.docker("inspect --format {{.State.Health.Status}} web2")?.ok()?;
            ensure!(health == "healthy", "{health}");
            Ok(())
        })?;
        w.host(2).start()?;
        within(Duration::from_secs(30), "the restarted daemon has read its health", || {
            answer(&["web1", "web2"])
        })?;

        // `sleep` ignores SIGTERM, as a program does that finishes its work first.
        let stopping = std::thread::scope(|threads| {
            let stopping = threads.spawn(|| two.docker("stop -t 20 web2")?.ok().map(drop));
            within(Duration::from_secs(10), "a stopping container gets no new connections", || {
                answer(&["web1"])
            })?;
            shown("stopping")?;
            standing.iter_mut().try_for_each(|call| call.echoes("while it stops, too"))?;
            ensure!(
                two.docker("ps")?.ok()?.contains("web2"),
                "the container has ended too early for this test"
            );
            two.docker("kill web2")?.ok()?;
            stopping.join().map_err(|_| anyhow::anyhow!("docker stop panicked"))?
        });
        stopping?;

        // An unhealthy container keeps its name and gets connections if it is the only one of its alias.
        two.docker("start web2")?.ok()?;
        services.push(serve(two, "web2")?);
        one.docker("rm -f web1")?.ok()?;
        set_healthy(false)?;
        eventually("it is unhealthy", || shown("unhealthy"))?;
        eventually("the only container answers", || answer(&["web2"]))?;
        two.docker("rm -f web2")?.ok()?;
        client.remove()?;
        nothing_is_left(w)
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

/// Starts a server on port 80 in the container's network namespace.
fn serve(engine: &Engine<'_>, container: &str) -> Result<Service> {
    let pid = engine.docker(&format!("inspect --format {{{{.State.Pid}}}} {container}"))?.ok()?;
    Service::begin(&engine.host.space.path(&format!("/proc/{pid}/ns/net")), 80, container)
}
