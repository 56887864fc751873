//! `stack deploy` validates a plan first, and then executes it in order.

use crate::code;
use crate::services::form;
use anyhow::{Result, ensure};
use swarm_tests::docker::IMAGE;
use swarm_tests::{Output, Setup, World, eventually, scenario};

fn deploy(w: &World, flags: &str, text: &str) -> Result<Output> {
    let file = w.dir().join("compose.yml");
    std::fs::write(&file, text)?;
    w.host(1).ctl(&format!("stack deploy --resolve-image never {flags} -c {} shop", file.display()))
}

#[test]
fn rejected_plan_names_the_line_and_changes_nothing() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let text = "services:\n  a: {image: a, secrets: [key]}\n  b: {image: b, ports: ['80:80']}\n  c: {image: c, ports: ['80:81']}\n  \
                    d: {image: d, deploy: {replicas: 1000000}}\nsecrets: {key: {file: compose.yml}}";
        for flags in ["--dry-run", "-d"] {
            let facts = ["compose.yml:4:3: service shop_c: ", "shop_b", "compose.yml:5:3: service shop_d: "];
            let output = deploy(w, flags, text)?;
            ensure!(output.stdout.is_empty(), "a rejected plan was printed: {output}");
            output.refused_naming(&[code::FAILED], &facts)?;
        }
        for kind in ["service", "secret", "network"] {
            let listed = w.host(1).ctl(&format!("{kind} ls"))?.ok()?;
            ensure!(!listed.contains("shop_"), "{listed}");
        }
        Ok(())
    });
}

#[test]
fn deploy_during_a_pause_does_not_skip_a_migration() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        w.host(1).ctl("update --scheduling pause")?.ok()?;
        let text = "services:\n  migrate: {image: a, deploy: {mode: replicated-job}}\n  \
                    web: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}";
        let output = deploy(w, "", text)?;
        ensure!(output.stderr.contains("scheduling is paused"), "{output}");
        output.ok()?;
        let listed = w.host(1).ctl("service ls")?.ok()?;
        ensure!(listed.contains("shop_migrate") && !listed.contains("shop_web"), "{listed}");
        Ok(())
    });
}

#[test]
fn job_runs_once_per_release_and_is_retried_after_a_failure() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let _engines = form(w, 1)?;
        let (runs, is_up) = (w.dir().join("runs"), w.dir().join("up"));
        let release = |n: u8| {
            std::fs::write(w.dir().join("pw"), format!("pw{n}"))?;
            let job = format!(
                "image: {IMAGE}, command: [sh, -c, 'echo v{n}-$$(cat /run/secrets/pw) >> /d/runs; test -e /d/up'], volumes: ['.:/d'], \
                 secrets: [pw], deploy: {{mode: replicated-job, restart_policy: {{condition: none}}}}"
            );
            deploy(w, "", &format!("services: {{migrate: {{{job}}}}}\nsecrets: {{pw: {{file: ./pw}}}}"))
        };
        release(1)?.refused_naming(&[code::FAILED], &["non-zero exit (1)"])?;
        std::fs::write(&is_up, "")?;
        let retried = release(1)?.ok()?;
        ensure!(retried.contains("~ service shop_migrate: retry failed tasks"), "{retried}");
        ensure!(!release(1)?.ok()?.contains('~'), "a completed job was changed");
        release(2)?.ok()?;
        let runs = std::fs::read_to_string(runs)?;
        ensure!(runs == "v1-pw1\nv1-pw1\nv2-pw2\n", "{runs}");
        Ok(())
    });
}

#[test]
fn ports_are_swapped_in_one_deploy_and_scaling_waits_for_the_exit() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let service = |name: &str, port: u16| {
            format!(
                "  {name}: {{image: {IMAGE}, command: [sh, -c, 'echo {name} > /tmp/name; exec httpd -f -h /tmp'], ports: ['{port}:80'], \
                 stop_grace_period: 2s, deploy: {{update_config: {{monitor: 1s, order: start-first}}}}}}\n"
            )
        };
        for (a, b) in [(8080, 8081), (8081, 8080)] {
            deploy(w, "", &format!("services:\n{}{}", service("a", a), service("b", b)))?.ok()?;
            eventually("each port leads to its service", || {
                let names = h1
                    .sh(&format!("for p in {a} {b}; do busybox wget -qO- http://10.88.0.1:$p/name; done"))?
                    .ok()?;
                ensure!(names == "a\nb", "{names}");
                Ok(())
            })?;
        }
        h1.ctl("service scale shop_a=0 shop_b=0")?.ok()?;
        let running = h1.sh("docker ps -q")?.ok()?;
        ensure!(running.is_empty(), "still running: {running}");
        Ok(())
    });
}
