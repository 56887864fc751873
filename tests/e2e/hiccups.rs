//! Tests that a host which is away for a moment keeps its tasks.

mod slow {
    use crate::services::{all_run, container_of, form, swarm, wait_for_engines};
    use crate::volume_data::deploy;
    use anyhow::{Result, ensure};
    use std::time::Duration;
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::{Host, Setup, eventually, scenario};

    /// Runs a task on `node`, whose replacement on another node would never become ready. Returns its container.
    fn run_task_on(node: &Host, manager: &Host) -> Result<String> {
        let name = &node.name;
        let check = format!(
            "--env 'NODE={{{{.Node.Hostname}}}}' --health-cmd 'test $NODE = {name}' --health-start-period 5m"
        );
        let create = "docker service create -d --no-resolve-image --stop-grace-period 0s --name web";
        let constraint = format!("node.hostname=={name}");
        swarm(manager, &format!("{create} --constraint {constraint} {check} {IMAGE} sleep 10000"))?.ok()?;
        all_run(manager, "web", 1)?;
        manager.ctl(&format!("service update --constraint-rm {constraint} web"))?.ok()?;
        container_of(node, "web", "")
    }

    fn wait_for_tasks(manager: &Host, text: &str) -> Result<()> {
        eventually("the tasks are listed", || {
            let listed = manager.ctl("service ps --no-trunc web")?.ok()?;
            ensure!(listed.contains(text), "{listed}");
            Ok(())
        })
    }

    #[test]
    fn paused_host_keeps_its_task_and_the_replacement_is_canceled() {
        scenario(Setup::hosts(2), |w| {
            let _engines = form(w, 2)?;
            let [manager, paused] = [1, 2].map(|number| w.host(number));
            let container = run_task_on(paused, manager)?;
            paused.space.pause(Duration::from_secs(15))?;
            container_of(manager, "web", "")?;
            let tasks = all_run(manager, "web", 1)?;
            ensure!(tasks[0].contains(&paused.name), "{tasks:?}");
            ensure!(container_of(paused, "web", "")? == container, "the container was replaced");
            Ok(())
        });
    }

    /// A Compose service whose deploy lasts until its node has looked at the files in `mount`.
    fn service_with(name: &str, mount: &str, script: &str) -> String {
        format!(
            "{name}: {{image: {IMAGE}, command: sh -c '{script}; sleep 1000', stop_grace_period: 0s, volumes: ['{mount}'], \
             deploy: {{update_config: {{monitor: 12s}}}}}}"
        )
    }

    #[test]
    fn only_a_task_with_files_of_its_own_waits_for_a_dead_host() {
        scenario(Setup::hosts(2), |w| {
            let _engines = form(w, 2)?;
            let [manager, dead] = [1, 2].map(|number| w.host(number));
            let services = [
                service_with("copied", "./copied:/www", "touch /www/index"),
                service_with("edited", "./edited:/www", "echo one >/www/index"),
                service_with("seeded", "/bin", "true"),
                service_with("written", "/bin", "touch /bin/upload"),
            ];
            manager.ctl("node update --availability pause h1")?.ok()?;
            deploy(w, &format!("services: {{{}}}", services.join(", ")))?;
            manager.ctl("node update --availability active h1")?.ok()?;
            dead.fail()?;
            // The hosts share their files, so this is the only way to give the manager others.
            std::fs::write(w.dir().join("edited/index"), "two")?;
            container_of(manager, "shop_copied", "")?;
            container_of(manager, "shop_seeded", "")?;
            let tasks = manager.ctl("stack ps --no-trunc shop")?.ok()?;
            ensure!(tasks.contains("/edited; to start without it, drain h2"), "{tasks}");
            ensure!(tasks.matches("waiting up to 5m for h2").count() == 1, "{tasks}");
            Ok(())
        });
    }

    #[test]
    fn down_manager_keeps_its_task_for_the_time_that_is_set() {
        scenario(Setup::hosts(3).quick_elections(), |w| {
            let [leader, follower] = [1, 2].map(|number| w.host(number));
            let _engines = [Engine::start_on(leader, w.dir())?, Engine::start_on(follower, w.dir())?];
            w.form(&["manager", "manager"])?;
            wait_for_engines(leader, 2)?;
            run_task_on(follower, leader)?;
            leader.ctl("update --reschedule-after 25h")?.refused(&[1, 2])?;
            eventually("the cluster has the level", || leader.ctl("update --reschedule-after 1h")?.ok())?;
            follower.fail()?;
            wait_for_tasks(leader, "waiting up to 1h for h2 to return")?;
            leader.ctl("service update -d --label-add swarm.reschedule-after=2h web")?.ok()?;
            wait_for_tasks(leader, "waiting up to 2h for h2 to return")?;
            leader.ctl("service update -d --label-add swarm.reschedule-after=0s web")?.ok()?;
            container_of(leader, "web", "").map(drop)
        });
    }
}
