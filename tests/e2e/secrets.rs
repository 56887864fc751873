//! Tests that no log, file or output for viewers contains a secret, and that only their owner can read key files.

use crate::services::{all_run, swarm};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, Setup, eventually, scenario};

const PASSPHRASE: &str = "a canary of a passphrase";

/// Returns the first line of data of the node's private key, which must not appear in a log.
fn private_key_lines(host: &Host) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    let pem =
        fs::read_to_string(host.state_dir().join("certificates/swarm-node.key")).context("the node's key")?;
    keys.extend(pem.lines().nth(1).map(str::to_owned));
    Ok(keys)
}

/// Returns the secret part of a join token.
fn secret_of(token: &str) -> String {
    token.rsplit('-').next().unwrap_or_default().to_owned()
}

#[test]
fn no_log_contains_a_secret() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        for host in w.hosts() {
            host.start_with(&["--log-level", "trace"])?;
        }
        h1.ctl("init")?.ok()?;
        let mut canaries = vec![PASSPHRASE.to_owned()];
        let old = h1.token("manager")?;
        h1.ctl("join-token --rotate manager")?.ok()?;
        let tokens = [old.clone(), h1.token("manager")?, h1.token("worker")?];
        canaries.extend(tokens.iter().map(|token| secret_of(token)));
        h2.ctl(&format!("join --token {old} {}:2377", h1.ip))?.fails()?;
        h2.ctl(&format!("join --token {} {}:2377", tokens[1], h1.ip))?.ok()?;
        w.wait_until_ready(2)?;
        h1.sh(&format!("printf '%s' '{PASSPHRASE}' > /run/passphrase"))?.ok()?;
        h2.sh(&format!("printf '%s' '{PASSPHRASE}' > /run/passphrase"))?.ok()?;
        h1.ctl("backup --passphrase-file /run/passphrase /run/backup")?.ok()?;
        for host in w.hosts() {
            canaries.extend(private_key_lines(host)?);
        }
        for host in w.hosts() {
            let log = host.log();
            ensure!(
                log.contains("TRACE") || log.contains("DEBUG"),
                "the log says little: {}",
                host.log_end(5)
            );
            for canary in &canaries {
                ensure!(canary.len() > 20, "{canary:?} is too short to look for");
                ensure!(!log.contains(canary.as_str()), "{} logged {canary:?}", host.name);
            }
        }
        Ok(())
    });
}

/// Every secret of [`LEAKY_STACK`] begins with this.
const CANARY: &str = "canary-";
/// `steady` runs, `crashes` prints its secret and fails, `mistyped` cannot start, and `broken` has a template without its closing braces.
const LEAKY_STACK: &str = r#"
x-common: &common {image: "busybox:test", stop_grace_period: 0s, deploy: {restart_policy: {delay: 1s}}}
services:
  steady:
    <<: *common
    command: [sh, -c, "exec sleep 1000", canary-argument]
    environment: {PASSWORD: canary-environment}
    deploy: {labels: {basic-auth: canary-label}}
  crashes: {<<: *common, command: [sh, -c, "cat /run/secrets/plain; exit 3"], secrets: [plain]}
  mistyped: {<<: *common, command: [mysql -pcanary-command]}
  broken: {<<: *common, command: sleep 1000, secrets: [template]}
secrets:
  plain: {file: ./plain}
  template: {file: ./template, template_driver: golang}
"#;

/// Deploys [`LEAKY_STACK`], pauses an update of `steady`, and has a spec rejected for a value. Returns the errors of the rejection.
fn provoke_leaks(host: &Host) -> Result<String> {
    for (name, text) in [
        ("stack.yml", LEAKY_STACK),
        ("plain", "canary-output"),
        ("template", "{{.Node.Hostname\ncanary-template\n{{.Task.Slot}}"),
    ] {
        fs::write(host.space.path(&format!("/run/{name}")), text)?;
    }
    host.ctl("stack deploy -d --resolve-image never -c /run/stack.yml s")?.ok()?;
    all_run(host, "s_steady", 1)?;
    let failing_update = "--update-order start-first --args 'sh -c \"echo $PASSWORD; exit 3\"' s_steady";
    swarm(host, &format!("docker service update -d {failing_update}"))?.ok()?;
    eventually("all services have failed, and the details are known", || {
        ensure!(host.ctl("service ls")?.ok()?.contains("paused"), "the update is not paused");
        let found = host.ctl("doctor")?.stdout;
        ensure!(
            ["s_broken", "canary-command", "canary-output", "canary-environment"]
                .iter()
                .all(|text| found.contains(text)),
            "{found}"
        );
        Ok(())
    })?;
    let rejected = swarm(host, &format!("docker service create -d -e 'A={{{{canary-rejected}}}}' {IMAGE}"))?;
    ensure!(rejected.code != 0, "{rejected}");
    Ok(rejected.stderr)
}

#[test]
fn secrets_of_services_reach_no_viewer_log_report_or_locked_disk() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let host = w.host(1);
        let _engine = Engine::start_on(host, w.dir())?;
        host.start_with(&["--log-level", "debug"])?;
        host.ctl("init")?.ok()?;
        host.ctl("user create vera --role viewer --output /run/vera")?.ok()?;
        let viewer = format!("-H tcp://{}:2377 --identity /run/vera", host.ip);
        host.sh(&format!("{} {viewer} events >/run/events 2>&1 &", swarm_tests::host::binary("swarmctl")?))?
            .ok()?;
        let mut seen = vec![("a rejection".to_owned(), provoke_leaks(host)?)];
        for words in [
            "service ls --format json",
            "service inspect s_crashes",
            "stack ps --all s --format json",
            "doctor",
            "info --format json",
            "top --once",
        ] {
            // Findings are collected periodically, and a crashing container has none while it runs.
            let shown = eventually("the output names the service", || {
                let shown = host.ctl(&format!("{viewer} {words}"))?.to_string();
                ensure!(shown.contains("s_crashes"), "{shown}");
                Ok(shown)
            })?;
            seen.push((format!("a viewer's `{words}`"), shown));
        }
        let redacted = "service inspect --format {{.Redacted}} s_crashes";
        ensure!(host.ctl(&format!("{viewer} {redacted}"))?.ok()?.trim() == "true");
        ensure!(host.ctl(redacted)?.ok()?.trim() == "false");
        let tasks = host.ctl("stack ps --all s")?.ok()?;
        ensure!(!tasks.contains("canary-template"), "{tasks}");
        host.ctl("doctor --bundle /run/bundle")?.ok()?;
        for file in ["/run/events", "/run/bundle"] {
            let text = String::from_utf8_lossy(&fs::read(host.space.path(file))?).into_owned();
            ensure!(text.contains("s_crashes"), "{file} does not name the service");
            seen.push((file.to_owned(), text));
        }
        seen.push(("the log".to_owned(), host.log()));
        for (what, text) in seen {
            let line = text.lines().find(|line| line.contains(CANARY));
            ensure!(line.is_none(), "{what} has a secret: {line:?}");
        }

        let on_disk = || {
            host.sh(&format!("grep -rlaF {CANARY} {}", host.state_dir().display())).map(|found| found.stdout)
        };
        // Without a lock the search must find the tasks. Otherwise it would prove nothing below.
        ensure!(
            on_disk()?.trim().ends_with("worker/assignment") && on_disk()?.lines().count() == 1,
            "{:?}",
            on_disk()
        );
        host.ctl("update --autolock=true")?.ok()?;
        ensure!(on_disk()?.is_empty(), "{:?}", on_disk());
        // The specs are still in memory, so containers restart while the manager is locked.
        host.restart()?;
        let steady =
            || host.sh("docker ps -q --filter name=s_steady --filter status=running --no-trunc")?.ok();
        let running = steady()?;
        host.sh(&format!("docker kill {}", running.replace('\n', " ")))?;
        eventually("the container starts again", || {
            let commands = host.sh("docker ps --no-trunc --format '{{.ID}} {{.Command}}'")?.ok()?;
            let restarted =
                commands.lines().find(|line| line.contains("canary-argument")).context("no container")?;
            ensure!(!running.lines().any(|id| restarted.starts_with(id)), "it was not killed");
            Ok(())
        })?;
        ensure!(on_disk()?.is_empty(), "{:?}", on_disk());
        Ok(())
    });
}

/// Checks that only the owner can read the keys in this directory and below it. Returns how many there are.
fn check_keys_below(dir: &Path) -> Result<usize> {
    let mut keys = 0;
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            keys += check_keys_below(&path)?;
        } else if path.extension().is_some_and(|extension| extension == "key") {
            let mode =
                |path: &Path| Ok::<_, std::io::Error>(fs::metadata(path)?.permissions().mode() & 0o777);
            ensure!(mode(&path)? == 0o600, "{} is {:o}", path.display(), mode(&path)?);
            let directory = path.parent().context("a directory")?;
            ensure!(mode(directory)? == 0o700, "{} is {:o}", directory.display(), mode(directory)?);
            keys += 1;
        }
    }
    Ok(keys)
}

#[test]
fn only_their_owner_can_read_key_files() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        let mode = fs::metadata(h1.state_dir())?.permissions().mode() & 0o777;
        ensure!(mode == 0o700, "the state directory is {mode:o}");
        let keys = check_keys_below(&h1.state_dir())?;
        ensure!(keys >= 2, "{keys} keys: the node's and the store's were expected");
        Ok(())
    });
}
