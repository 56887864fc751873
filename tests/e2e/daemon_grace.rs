//! Tests that tasks stay on a live host whose daemon is away, and leave a host that does not respond.

mod slow {
    use crate::services::{all_run, container_of, form, swarm, wait_for_engines};
    use anyhow::{Result, ensure};
    use swarm_model::HAND_OVER_WAIT;
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::poll::pause;
    use swarm_tests::{Host, Setup, eventually, scenario};

    /// Runs a task on `node` that could move to `manager`, and returns its container.
    fn run_task_on(node: &Host, manager: &Host) -> Result<String> {
        manager.ctl(&format!("node update --availability pause {}", manager.name))?.ok()?;
        let create = "docker service create -d --no-resolve-image --stop-grace-period 0s --name web";
        swarm(manager, &format!("{create} {IMAGE} sleep 10000"))?.ok()?;
        all_run(manager, "web", 1)?;
        manager.ctl(&format!("node update --availability active {}", manager.name))?.ok()?;
        container_of(node, "web", "")
    }

    fn wait_until_down(node: &Host, manager: &Host) -> Result<()> {
        eventually("the node is Down", || {
            ensure!(manager.nodes()?.iter().any(|row| row.hostname == node.name && row.status == "Down"));
            Ok(())
        })
    }

    fn ensure_task_stayed(node: &Host, manager: &Host, container: &str) -> Result<()> {
        let tasks = all_run(manager, "web", 1)?;
        ensure!(tasks.iter().all(|task| task.contains(&node.name)), "{tasks:?}");
        ensure!(container_of(node, "web", "")? == container, "the container was replaced");
        Ok(())
    }

    #[test]
    fn killed_leader_keeps_its_task_until_its_host_fails() {
        scenario(Setup::hosts(3).quick_elections(), |w| {
            let h1 = w.host(1);
            let h2 = w.host(2);
            let _engines = [Engine::start_on(h1, w.dir())?, Engine::start_on(h2, w.dir())?];
            w.form(&["manager", "manager"])?;
            wait_for_engines(h2, 2)?;
            let container = run_task_on(h1, h2)?;
            h1.kill()?;
            wait_until_down(h1, h2)?;
            h1.start()?;
            w.wait_until_ready(3)?;
            ensure_task_stayed(h1, h2, &container)?;

            h1.kill()?;
            wait_until_down(h1, h2)?;
            h1.disconnect()?;
            container_of(h2, "web", "").map(drop)
        });
    }

    #[test]
    fn manager_without_a_path_to_the_leader_keeps_its_task() {
        scenario(Setup::hosts(3).quick_elections(), |w| {
            let [leader, cut_off, third] = [1, 2, 3].map(|number| w.host(number));
            let _engines = [Engine::start_on(leader, w.dir())?, Engine::start_on(cut_off, w.dir())?];
            w.form(&["manager", "manager"])?;
            wait_for_engines(leader, 2)?;
            let container = run_task_on(cut_off, leader)?;
            cut_off.sh(&format!("ip route add blackhole {}", leader.ip))?.ok()?;
            // Long enough for the node to move its session, or to be given up.
            for _ in 0..40 {
                let nodes = third.nodes()?;
                ensure!(nodes.iter().all(|node| node.status != "Down"), "{nodes:?}");
                pause(std::time::Duration::from_millis(500));
            }
            for host in w.hosts() {
                let info = host.ctl("info")?.ok()?;
                ensure!(info.contains("no path to the leader (h2)") && !info.contains("start it"), "{info}");
                let doctor = host.ctl("doctor")?;
                ensure!(doctor.stdout.contains("route") && !doctor.stdout.contains("Start "), "{doctor}");
            }
            ensure_task_stayed(cut_off, leader, &container)
        });
    }

    #[test]
    fn task_is_replaced_if_its_engine_stops_after_the_daemon() {
        scenario(Setup::hosts(2), |w| {
            let engines = form(w, 2)?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            run_task_on(h2, h1)?;
            // Only an exit of the engine moves a task with this policy.
            swarm(h1, "docker service update -d --no-resolve-image --restart-condition on-failure web")?
                .ok()?;
            h2.stop()?;
            wait_until_down(h2, h1)?;
            engines[1].stop()?;
            container_of(h1, "web", "")?;

            h2.start()?;
            eventually("the daemon has the gossip port again", || {
                let listeners = h2.sh("ss -tlnpH sport = 7946")?.ok()?;
                ensure!(listeners.contains(r#""swarmd""#), "{listeners}");
                Ok(())
            })?;
            ensure!(!h2.log().contains("gossip is disabled"));
            Ok(())
        });
    }

    #[test]
    fn new_task_waits_until_the_node_of_its_database_knows_it() {
        scenario(Setup::hosts(2), |w| {
            let _engines = form(w, 2)?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            h1.ctl("network create back")?.ok()?;
            for (name, node) in [("db", "h2"), ("web", "h1")] {
                let flags = format!("--name {name} --network back --constraint node.hostname=={node}");
                swarm(
                    h1,
                    &format!("docker service create -d --no-resolve-image {flags} {IMAGE} sleep 10000"),
                )?
                .ok()?;
                all_run(h1, name, 1)?;
            }
            h2.freeze()?;
            h1.ctl("service scale --detach web=2")?.ok()?;
            wait_until_down(h2, h1)?;
            eventually("the task says what it waits for", || {
                let tasks = h1.ctl("service ps web")?.ok()?;
                ensure!(tasks.contains("waiting for swarmd on h2"), "{tasks}");
                Ok(())
            })?;
            h2.thaw()?;
            all_run(h1, "web", 2).map(drop)
        });
    }

    #[test]
    fn stopping_task_runs_until_an_absent_node_knows_of_its_stop() {
        scenario(Setup::hosts(2), |w| {
            let engines = form(w, 2)?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            let create = "docker service create -d --no-resolve-image --stop-grace-period 0s --name web";
            let flags = "--replicas 2 -p 8080:80 --constraint node.hostname==h1";
            swarm(h1, &format!("{create} {flags} {IMAGE} httpd -f"))?.ok()?;
            all_run(h1, "web", 2)?;
            // The leader stops the task before it notices this.
            h2.freeze()?;
            h1.ctl("service scale --detach web=1")?.ok()?;
            wait_until_down(h2, h1)?;
            pause(HAND_OVER_WAIT);
            ensure_containers(&engines[0], 2)?;
            let tasks = h1.ctl("service ps web")?.ok()?;
            ensure!(tasks.contains("waiting for swarmd on h2"), "{tasks}");
            h2.thaw()?;
            eventually("the task stops", || ensure_containers(&engines[0], 1))
        });
    }

    fn ensure_containers(engine: &Engine<'_>, count: usize) -> Result<()> {
        let running = engine.docker("ps -q")?.ok()?;
        ensure!(running.lines().count() == count, "expected {count} containers: {running}");
        Ok(())
    }

    #[test]
    fn frozen_daemon_keeps_its_task_but_a_firewalled_host_does_not() {
        scenario(Setup::hosts(2), |w| {
            let _engines = form(w, 2)?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            let container = run_task_on(h2, h1)?;
            h2.freeze()?;
            wait_until_down(h2, h1)?;
            h2.thaw()?;
            w.wait_until_ready(2)?;
            ensure_task_stayed(h2, h1, &container)?;

            // With a rate limit on ICMP errors, most probes would only time out.
            h2.sh("echo 0 >/proc/sys/net/ipv4/icmp_ratemask")?.ok()?;
            let chain = "chain input { type filter hook input priority 0; iifname eth0 reject; }";
            h2.sh(&format!("echo 'table ip partition {{ {chain}; }}' | nft -f -"))?.ok()?;
            container_of(h1, "web", "").map(drop)
        });
    }
}
