//! Tests that a slot keeps what its containers wrote to anonymous volumes, and still gets the files of a new image.

mod slow {
    use crate::code;
    use crate::services::{container_of, form, swarm};
    use anyhow::{Result, ensure};
    use std::time::Duration;
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::fix::finding;
    use swarm_tests::{Setup, World, eventually, scenario, within};

    const HOOK: &str = "pre_start: [{command: 'busybox cp /app/lib/version /app/lib/built'}],";

    #[test]
    fn slot_keeps_its_files_and_gets_those_of_a_new_image() {
        scenario(Setup::hosts(1), |w| {
            let engines = form(w, 1)?;
            let engine = &engines[0];
            (1..=3).try_for_each(|version| build(engine, version))?;
            ensure!(deploy(w, 1, "", "")?.contains("declares VOLUME /app/lib"));
            finding(engine.host, "service-volume-hidden")?;
            inside(engine, "mkdir up && echo saved >up/rows && chown -R 7 .")?;
            crash(engine)?;
            ensure!(inside(engine, "cat version up/rows")? == "1\nsaved");

            deploy(w, 2, HOOK, "")?;
            ensure!(inside(engine, "cat version built up/rows && stat -c %u up")? == "2\n2\nsaved\n7");

            // Without the record, the container looks like one of an older daemon.
            engine.host.stop()?;
            let forget = format!(
                "find {} -name anonymous-volumes -prune -print -exec rm -r {{}} +",
                w.dir().display()
            );
            ensure!(!engine.host.sh(&forget)?.ok()?.is_empty());
            engine.host.start()?;
            finding(engine.host, "service-volume-hidden")?;
            deploy(w, 1, "", "")?;
            ensure!(inside(engine, "cat version up/rows")? == "1\nsaved");

            inside(engine, "echo edited >version")?;
            ensure!(deploy(w, 3, "", "")?.contains("--renew-anon-volumes"));
            ensure!(inside(engine, "cat version")? == "edited");

            deploy(w, 3, "", "--renew-anon-volumes")?;
            ensure!(inside(engine, "ls && cat version && echo again >rows")? == "version\n3");
            let renewed = container_of(engine.host, "shop_web", "")?;
            deploy(w, 3, "", "")?;
            ensure!(container_of(engine.host, "shop_web", "")? == renewed);
            engine.host.ctl("service rollback shop_web")?.ok()?;
            ensure!(inside(engine, "cat rows")? == "again");
            Ok(())
        });
    }

    #[test]
    fn hidden_data_of_a_stopped_service_blocks_a_move_and_a_rename() {
        scenario(Setup::hosts(2), |w| {
            let engines = form(w, 2)?;
            let manager = w.host(1);
            build(&engines[0], 1)?;
            manager.ctl("node update --availability pause h2")?.ok()?;
            deploy(w, 1, "", "")?;
            inside(&engines[0], "echo saved >rows")?;
            manager.ctl("service scale shop_web=0")?.ok()?;
            let said = manager.ctl("service run --volumes shop_web true")?.stderr;
            ensure!(said.contains("/app/lib is a new anonymous volume"), "{said}");
            let renamed = "services: {www: {image: 'app:1', volumes: ['data:/app']}}\nvolumes: {data: }";
            ensure!(
                deploy_file(w, renamed, "")
                    .is_err_and(|e| format!("{e:#}").contains("without the data at /app/lib"))
            );
            manager.ctl("node update --availability active h2")?.ok()?;
            manager
                .ctl("volume move shop_data h2")?
                .refused_naming(&[code::FAILED], &["declares VOLUME /app/lib"])?;

            let create = format!(
                "docker service create -d --no-resolve-image --name idle --replicas 0 --mount dst=/rows {IMAGE}"
            );
            swarm(manager, &create)?.ok()?;
            let said = manager.ctl("service run --volumes idle true")?.stderr;
            ensure!(said.contains("/rows is a new anonymous volume"), "{said}");
            within(Duration::from_secs(120), "doctor names the stopped service's files", || {
                ensure!(doctor(&engines[0])?.contains("until their slot runs there again"));
                Ok(())
            })
            .map(drop)
        });
    }

    #[test]
    fn only_written_files_outlive_a_start_first_update_and_the_service() {
        scenario(Setup::hosts(1), |w| {
            let engines = form(w, 1)?;
            let engine = &engines[0];
            build(engine, 1)?;
            let create = "docker service create -d --no-resolve-image --name shop_web --update-order start-first \
                          --update-monitor 1s --stop-grace-period 0s app:1 sleep 1000";
            swarm(engine.host, create)?.ok()?;
            inside(engine, "echo saved >rows")?;
            engine.host.ctl("service restart shop_web")?.ok()?;
            ensure!(inside(engine, "ls")? == "version");
            engine.host.ctl("service rm shop_web")?.ok()?;
            within(Duration::from_secs(120), "one volume stays", || has_only_rows(engine))?;
            ensure!(doctor(engine)?.contains("service \"shop_web\" wrote at /app/lib"));
            delete_volumes(engine)?;
            ensure!(!doctor(engine)?.contains("shop_web"));
            Ok(())
        });
    }

    #[test]
    fn deploy_names_the_files_that_a_task_does_not_get() {
        scenario(Setup::hosts(1), |w| {
            let engines = form(w, 1)?;
            let engine = &engines[0];
            build(engine, 1)?;
            let said = deploy_file(w, &starting_first(HOOK, 2), "")?;
            ensure!(said.contains("pre_start writes to the anonymous volume at /app/lib"), "{said}");
            deploy_file(w, &starting_first("user: '0',", 2), "")?;
            let said = engine.host.ctl("stack rollback shop")?.stderr;
            ensure!(said.contains("could not take over the files at /app/lib"), "{said}");

            deploy_file(w, &starting_first("", 1), "")?;
            inside(engine, "echo saved >rows")?;
            engine.host.stop()?;
            engine.docker(&format!("rm -f {}", engine.docker("ps -aq")?.ok()?.replace('\n', " ")))?.ok()?;
            delete_volumes(engine)?;
            engine.host.start()?;
            eventually("doctor names the deleted volume", || {
                ensure!(doctor(engine)?.contains("was deleted on h1"));
                Ok(())
            })
            .map(drop)
        });
    }

    #[test]
    fn failing_task_with_only_the_files_of_its_image_moves() {
        scenario(Setup::hosts(2), |w| {
            let engines = form(w, 2)?;
            let manager = w.host(1);
            engines.iter().try_for_each(|engine| build(engine, 1))?;
            manager.ctl("node update --availability pause h2")?.ok()?;
            let file = "services: {web: {image: 'app:1', environment: ['NODE={{.Node.Hostname}}'], \
                        command: [sh, -c, '[ $$NODE = h2 ] && exec sleep 999'], deploy: {restart_policy: {delay: 1s}}}}";
            deploy_file(w, file, "--detach")?;
            eventually("the task fails on h1", || {
                ensure!(!engines[0].docker("ps -aq -f exited=1")?.ok()?.is_empty());
                Ok(())
            })?;
            manager.ctl("node update --availability active h2")?.ok()?;
            within(Duration::from_secs(120), "it runs on h2", || {
                ensure!(!engines[1].docker("ps -q")?.ok()?.is_empty());
                Ok(())
            })
            .map(drop)
        });
    }

    fn starting_first(keys: &str, replicas: u32) -> String {
        format!(
            "services: {{web: {{image: 'app:1', command: sleep 1000, stop_grace_period: 0s, {keys} \
             deploy: {{replicas: {replicas}, update_config: {{monitor: 1s, order: start-first}}}}}}}}"
        )
    }

    fn doctor(engine: &Engine<'_>) -> Result<String> {
        engine.host.ctl("doctor").map(|said| said.stdout + &said.stderr)
    }

    fn delete_volumes(engine: &Engine<'_>) -> Result<()> {
        let names = engine.docker("volume ls -q -f label=swarm.anonymous-volume-of=shop_web")?.ok()?;
        engine.docker(&format!("volume rm {}", names.replace('\n', " ")))?.ok().map(drop)
    }

    fn has_only_rows(engine: &Engine<'_>) -> Result<()> {
        let directories = engine.docker("volume ls --format {{.Mountpoint}}")?.ok()?;
        ensure!(directories.lines().count() == 1, "{directories}");
        let files = engine.host.sh(&format!("ls -A {directories}"))?.ok()?;
        ensure!(files == "rows", "{files}");
        Ok(())
    }

    fn build(engine: &Engine<'_>, version: u32) -> Result<()> {
        let name = format!("build{version}");
        let script =
            format!("mkdir -p /app/lib && echo {version} >/app/lib/version && ln -s version /app/lib/.link");
        engine.docker_args(&["run", "--network=none", "--name", &name, IMAGE, "sh", "-c", &script])?.ok()?;
        engine
            .docker_args(&["commit", "-c", "VOLUME /app/lib", &name, &format!("app:{version}")])?
            .ok()
            .map(drop)
    }

    /// Returns the warnings.
    fn deploy(w: &World, version: u32, hook: &str, flags: &str) -> Result<String> {
        let service = format!(
            "image: 'app:{version}', command: sleep 1000, stop_grace_period: 1s, volumes: ['data:/app'], {hook} \
             deploy: {{update_config: {{monitor: 1s}}, restart_policy: {{delay: 1s}}}}"
        );
        deploy_file(w, &format!("services: {{web: {{{service}}}}}\nvolumes: {{data: }}"), flags)
    }

    fn deploy_file(w: &World, text: &str, flags: &str) -> Result<String> {
        let file = w.dir().join("compose.yml");
        std::fs::write(&file, text)?;
        let output = w
            .host(1)
            .ctl(&format!("stack deploy --resolve-image never -c {} {flags} shop", file.display()))?;
        let warnings = output.stderr.clone();
        output.ok().map(|_| warnings)
    }

    fn inside(engine: &Engine<'_>, script: &str) -> Result<String> {
        let container = container_of(engine.host, "shop_web", "")?;
        engine.docker_args(&["exec", "-w", "/app/lib", &container, "sh", "-c", script])?.ok()
    }

    fn crash(engine: &Engine<'_>) -> Result<()> {
        let container = container_of(engine.host, "shop_web", "")?;
        engine.docker(&format!("rm -fv {container}"))?.ok()?;
        container_of(engine.host, "shop_web", &container).map(drop)
    }
}
