//! Tests `service exec`, `port-forward` and `run` against tasks on another node.

use crate::code;
use crate::services::{all_run, form, swarm};
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::docker::IMAGE;
use swarm_tests::host::binary;
use swarm_tests::{Host, Output, Setup, scenario, within};

const LIMIT: Duration = Duration::from_secs(60);
const REMOTE: &str = "-H tcp://10.88.0.1:2377 --identity";
const ENDLESS: &str = "sh -c 'echo started; exec sleep 999'";

/// Runs a script in which `$S` is `swarmctl`.
fn sh(host: &Host, script: &str) -> Result<Output> {
    swarm(host, &format!("cd /run; export S={} SHELL=/bin/sh\n{script}", binary("swarmctl")?))
}

fn prints(host: &Host, script: &str, expected: &str) -> Result<()> {
    let output = sh(host, script)?;
    ensure!(output.stdout.replace('\r', "").trim() == expected, "expected {expected:?}: {output}");
    Ok(())
}

fn soon(host: &Host, script: &str) -> Result<()> {
    within(LIMIT, script, || sh(host, script)?.ok()).map(drop)
}

/// Starts `swarmctl` with endless input, and waits for `word` in its output. The file `name` gets the output and the exit code.
fn background(host: &Host, name: &str, args: &str, word: &str) -> Result<()> {
    sh(host, &format!("($S {args} </dev/zero & echo $! >{name}.pid; wait $!; echo exit $?) >{name} 2>&1 &"))?
        .ok()?;
    soon(host, &format!("cat {name}; grep {word} {name}"))
}

fn create_web(manager: &Host, flags: &str) -> Result<()> {
    let common = "-d --name web --no-resolve-image --stop-grace-period 1s --constraint node.hostname==h2";
    let serve = "echo hello >/tmp/index.html; exec httpd -f -p 127.0.0.1:80 -h /tmp";
    sh(manager, &format!("docker service create {common} {flags} {IMAGE} sh -c '{serve}'"))?.ok()?;
    all_run(manager, "web", 1).map(drop)
}

/// The command sees the window's size and a change of it, and the terminal is restored.
fn check_terminal(host: &Host, verb: &str) -> Result<()> {
    let script = format!(
        r#"cat >inner <<'END'
        size() {{ until [ "$(busybox stty size 2>&1)" = "$1" ]; do sleep 0.1; done; }}
        size '31 91'; echo sized; size '31 50'; exit 9
END
        cat >outer <<'END'
        stty rows 31 cols 91; before=$(stty -g); : >seen
        (until grep -q sized seen; do sleep 0.1; done; stty -F /dev/tty cols 50) &
        $S service {verb} -it web sh -c "$(cat inner)" >seen 2>&1; echo $?
        [ "$before" = "$(stty -g)" ] && echo restored
END
        mkfifo keys; script -qc 'sh outer' /dev/null <>keys"#
    );
    prints(host, &script, "9\nrestored")
}

#[test]
fn exec_and_port_forward_work_for_admins_until_they_are_removed() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (_engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        create_web(h1, "")?;
        sh(h1, "for role in admin operator; do $S user create $role --role $role -o $role; done")?.ok()?;
        let seen = sh(
            h1,
            "$S service exec -u 12 -w /tmp -e A=hunter2 web.1 -- sh -c 'echo $A $PWD; busybox id -u >&2; exit 7'",
        )?;
        ensure!((seen.code, seen.stdout.trim(), seen.stderr.trim()) == (7, "hunter2 /tmp", "12"), "{seen}");
        // The command fills all buffers and exits while nobody reads. The engine would drop the rest of its output.
        let fill = "while printf %4095s x && echo; do echo >>/tmp/written; done & sleep 3; kill $!";
        let read: usize =
            sh(h1, &format!("$S service exec web sh -c '{fill}' | (sleep 8; wc -l)"))?.ok()?.parse()?;
        let written: usize = sh(h1, "$S service exec web cat /tmp/written | wc -l")?.ok()?.parse()?;
        ensure!(written > 0 && read >= written, "{read} of {written} lines arrived");
        check_terminal(h1, "exec")?;
        h1.ctl("service exec nope true")?.refused(&[code::NOT_FOUND])?;
        h1.ctl("service exec web.2 true")?.refused_naming(&[code::FAILED], &["no running task"])?;
        for denied in ["exec web true", "run web true", "port-forward web 8080:80"] {
            sh(h1, &format!("$S {REMOTE} operator service {denied}"))?.refused(&[code::REFUSED])?;
        }

        // Neither input nor output of this stream is read. It shares the node's connection with the following ones.
        sh(h1, "($S service exec -i web cat /dev/zero </dev/zero | sleep 999) >/dev/null 2>&1 &")?.ok()?;
        background(h1, "removed", &format!("{REMOTE} admin service exec -i web {ENDLESS}"), "started")?;
        sh(h1, "head -c 20000000 /dev/urandom >data; $S service exec -i web.h2 cat <data | cmp - data")?
            .ok()?;
        background(
            h1,
            "forward",
            &format!("{REMOTE} admin service port-forward web 8080:80 8081:81"),
            "127.0.0.1:8081",
        )?;
        sh(h1, "busybox wget -Y off -qO- http://127.0.0.1:8081")?.fails()?;
        prints(h1, "busybox wget -Y off -qO- http://127.0.0.1:8080", "hello")?;

        h1.ctl("user rm admin")?.ok()?;
        soon(h1, "grep 'was removed' removed && grep 'exit 125' removed")?;
        soon(h1, "$S service exec web busybox ps >processes && ! grep 'sleep 999' processes")?;
        let audit = std::fs::read_to_string(h1.state_dir().join("audit/audit.log"))?;
        ensure!(audit.contains("end of: exec cat in web.h2") && !audit.contains("hunter2"), "{audit}");

        background(h1, "broken", &format!("service exec web {ENDLESS}"), "started")?;
        h2.kill()?;
        soon(h1, "grep 'connection to h2' broken && grep 'exit 125' broken")?;
        h2.start()
    });
}

#[test]
fn one_off_container_shares_no_volume_and_is_always_removed() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (_engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        sh(h1, "docker network create -d overlay back && echo s3cret | docker secret create key -")?.ok()?;
        create_web(
            h1,
            "--network back --secret key -p 8080:80 --mount src=data,dst=/data -e A={{.Service.Name}}",
        )?;
        sh(h1, "$S service exec web sh -c 'echo rows >/data/db'")?.ok()?;
        let script = "cat - /run/secrets/key /data/db; ping -c1 tasks.web >/dev/null && echo $A; exit 3";
        prints(
            h1,
            &format!("echo input | $S service run -i web sh -c '{script}'; echo $?"),
            "input\ns3cret\nweb\n3",
        )?;
        check_terminal(h1, "run")?;
        h1.ctl("service run web nope")?.refused_naming(&[code::RUN_FAILED], &["nope"])?;
        h1.ctl("service run --volumes web true")?.refused_naming(&[code::RUN_FAILED], &["in use"])?;

        h1.ctl("service scale web=0")?.ok()?;
        background(h1, "killed", "service run --volumes web sh -c 'cat /data/db; exec sleep 999'", "rows")?;
        h1.ctl("service scale -d web=1")?.ok()?;
        soon(h1, "$S service ps web | grep waiting")?;
        prints(h2, "docker ps -q | wc -l", "1")?;
        sh(h1, "kill -9 $(cat killed.pid)")?.ok()?;
        all_run(h1, "web", 1)?;

        background(h1, "orphan", &format!("service run web {ENDLESS}"), "started")?;
        h1.kill()?;
        soon(h2, "[ $(docker ps -q | wc -l) = 1 ]")?;
        h1.start()?;
        soon(h1, "grep 'exit 125' orphan && [ $($S service ls -q | wc -l) = 1 ]")?;
        soon(h2, "docker ps -a >containers && ! grep web-run containers")
    });
}
