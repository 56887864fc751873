//! Tests Docker containers while their daemon, their engine or the managers stop and start.

use super::{Ending, address, nothing_is_left, restart, start_engines, start_engines_on};
use anyhow::{Context, bail, ensure};
use std::fs;
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};
use swarm_tests::poll::pause;
use swarm_tests::{Host, Setup, eventually, scenario, within};

/// The daemon checks all containers once a minute, which would hide a missed event.
const BEFORE_RECHECK: Duration = Duration::from_secs(20);

/// systemd listens on the socket of a stopped engine and starts the engine for the first connection, so
/// swarmd must not connect. Although swarmd's unit may write to its own directories only, a started engine
/// must find swarmd's socket.
#[test]
fn stopped_engine_is_not_started_by_swarmd() {
    scenario(Setup::hosts(1).booted(), |w| {
        w.form(&[])?;
        let host = w.host(1);
        // systemd passes the socket to any program that the unit names, so `sleep` can take the engine's
        // place.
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

mod slow {
    use super::*;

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
            // Containers do not survive a restart of their engine, which then starts those with a restart
            // policy again.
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

    /// A container that its engine has started must be on the network, whatever the daemon was doing for that
    /// container when the daemon ended.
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

    /// The first daemon gets the engine's network event, and the second one does not find the container in
    /// the engine's list.
    #[test]
    fn container_whose_start_outlasts_a_daemon_restart_gets_its_alias() {
        scenario(Setup::hosts(1), |w| {
            w.form(&[])?;
            let (h1, engine) = (w.host(1), start_engines_on(w, &[1])?.remove(0));
            let (runtime, gate) = (w.dir().join("gated-runc"), w.dir().join("gate"));
            let wait = format!("until [ -e {} ]; do sleep 0.1; done", gate.display());
            let script =
                format!("#!/bin/sh\ncase \" $* \" in *\" start \"*) {wait};; esac\nexec runc \"$@\"");
            h1.sh(&format!("echo '{script}' > {0} && chmod +x {0}", runtime.display()))?.ok()?;
            engine.stop()?;
            engine.start(&[&format!("--add-runtime=gated={}", runtime.display())])?;
            let near = h1.run("near", "--network my_net")?;
            std::thread::scope(|scope| {
                let starting =
                    scope.spawn(|| engine.run("slow", "--runtime gated --network my_net --network-alias db"));
                let restarted = eventually("the container has its name", || near.pings_name("slow"))
                    .and_then(|()| {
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

    /// After a power cut a host may be up before the managers. The engine on this host tries only once to
    /// start its containers.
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

    /// If the daemon does not answer, the engine soon stops trying to report a disconnection, and does not
    /// report it later.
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
}
