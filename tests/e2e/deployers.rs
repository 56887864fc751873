//! A deployer runs its own stack next to a stack whose names have the same prefix.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use swarm_tests::docker::{Engine, IMAGE, image};
use swarm_tests::{Output, Setup, World, eventually, scenario};

const GRANTS: &str = "--role deployer --stack shop --allow-network proxy --allow-port 8080";

fn as_user(w: &World, user: &str, words: &str) -> Result<Output> {
    w.host(1).ctl(&format!("-H tcp://{}:2377 --identity /run/{user} {words}", w.host(1).ip))
}

/// Writes a stack file with the service `web`, and returns the command that deploys it.
fn deploy(w: &World, stack: &str, keys: &str, rest: &str) -> Result<String> {
    let file = w.dir().join("compose.yml");
    let web = format!(
        "image: {IMAGE}, init: true, command: [sh, -c, 'echo hello; exec sleep 1000'], secrets: [key], \
         deploy: {{update_config: {{monitor: 1s}}, rollback_config: {{monitor: 1s}}}}, {keys}"
    );
    std::fs::write(w.dir().join("key"), stack)?;
    std::fs::write(&file, format!("secrets: {{key: {{file: ./key}}}}\nservices:\n  web: {{{web}}}\n{rest}"))?;
    Ok(format!("stack deploy --prune --resolve-image never -c {} {stack}", file.display()))
}

#[test]
fn deployer_runs_its_stack_and_reaches_nothing_else() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let h1 = w.host(1);
        let engine = Engine::start_on(h1, w.dir())?;
        w.form(&["worker"])?;
        h1.ctl("network create proxy")?.ok()?;
        for stack in ["shop", "shop_a"] {
            let rest = "  old: {image: old, deploy: {replicas: 0}}\nvolumes: {data: }";
            h1.ctl(&deploy(w, stack, "volumes: ['data:/data']", rest)?)?.ok()?;
        }
        h1.ctl(&format!("user create ci {GRANTS} -o /run/ci"))?.ok()?;
        h1.ctl(&format!("user create dev {GRANTS} --allow-exec -o /run/dev"))?.ok()?;
        let keys = "volumes: ['data:/data'], ports: ['8080:80'], networks: [proxy]";
        let rest = "volumes: {data: }\nnetworks: {proxy: {external: true}}";
        let plan = as_user(w, "ci", &deploy(w, "shop", keys, rest)?)?.ok()?;
        ensure!(plan.contains("- service shop_old"), "{plan}");
        as_user(w, "ci", "service rollback shop_web")?.ok()?;
        check_reads(w)?;
        check_rejections(w)?;
        check_changed_grants(w)?;
        check_one_off_outlives_prune(w)?;
        check_rejected_removal(w)?;
        check_node(w, &engine)?;
        as_user(w, "ci", "stack rm shop")?.ok()?;
        check_follower(w)
    });
}

fn check_changed_grants(w: &World) -> Result<()> {
    let exec = || as_user(w, "ci", "service exec shop_web -- true");
    w.host(1).ctl("user update --allow-exec ci")?.ok()?;
    exec()?.ok()?;
    w.host(1)
        .ctl("user update --revoke-exec --revoke-port 9 ci")?
        .refused_naming(&[code::USAGE, code::FAILED], &["port=9"])?;
    w.host(1).ctl("user update --revoke-exec ci")?.ok()?;
    exec()?.refused(&[code::REFUSED]).map(drop)
}

fn check_reads(w: &World) -> Result<()> {
    for words in [
        "service ls",
        "stack ps shop",
        "service stats",
        "secret ls",
        "network ls",
        "volume ls",
        "stack logs shop",
    ] {
        let shown = as_user(w, "ci", words)?.ok()?;
        ensure!(shown.contains("shop_") && !shown.contains("shop_a"), "{words}: {shown}");
    }
    for verb in ["exec", "run"] {
        let words = |service: &str| format!("service {verb} {service} -- cat /run/secrets/key");
        ensure!(as_user(w, "dev", &words("shop_web"))?.ok()? == "shop");
        as_user(w, "ci", &words("shop_web"))?.refused_naming(&[code::REFUSED], &["--allow-exec"])?;
        as_user(w, "dev", &words("shop_a_web"))?.refused(&[code::NOT_FOUND])?;
    }
    let task = w.host(1).ctl("service ps -q shop_a_web")?.ok()?;
    for words in [format!("service exec {task} -- true"), format!("service logs {task}")] {
        as_user(w, "dev", &words)?.refused(&[code::NOT_FOUND, code::REFUSED])?;
    }
    Ok(())
}

fn check_rejections(w: &World) -> Result<()> {
    for (keys, rest, reason) in [
        ("volumes: ['/srv/key:/key']", "", "bind mount"),
        ("ports: ['443:80']", "", "--allow-port 443"),
        ("volumes: ['a_data:/data']", "volumes: {a_data: }", "--allow-volume"),
        ("networks: [shop_a_default]", "networks: {shop_a_default: {external: true}}", "--allow-network"),
        ("configs: [foreign]", "configs: {foreign: {external: true}}", "not in your stack"),
    ] {
        let words = deploy(w, "shop", keys, &format!("  added: {{image: added}}\n{rest}"))?;
        as_user(w, "ci", &words)?.refused_naming(&[code::REFUSED], &[reason])?;
    }
    ensure!(!w.host(1).ctl("service ls")?.ok()?.contains("added"), "a rejected deploy changed the stack");
    eventually("the audit log has the real reason of a rejected deploy", || {
        let log = std::fs::read_to_string(w.host(1).state_dir().join("audit/others.log"))?;
        let line = log.lines().find(|line| line.contains(r#"config \"foreign\" is not in your stack"#));
        ensure!(line.is_some_and(|line| line.contains("1 rejected: update service")), "{log}");
        Ok(())
    })?;
    for words in ["stack rm shop_a", "events", "volume move shop_data h2"] {
        as_user(w, "dev", words)?.refused(&[code::REFUSED])?;
    }
    Ok(())
}

fn check_one_off_outlives_prune(w: &World) -> Result<()> {
    let (keys, rest) = ("volumes: ['data:/data']", "volumes: {data: }");
    let with_old = format!("  old: {{image: {IMAGE}, deploy: {{replicas: 0}}}}\n{rest}");
    as_user(w, "ci", &deploy(w, "shop", keys, &with_old)?)?.ok()?;
    let words =
        format!("-H tcp://{}:2377 --identity /run/dev service run -i shop_old -- sh -c", w.host(1).ip);
    // The script outlasts the interval at which the manager checks a stream's permission.
    let script = "echo started; cat; sleep 2; echo migrated; exit 7";
    let args: Vec<&str> = words.split(' ').chain([script]).collect();
    let mut run = w.host(1).ctl_command(&args)?.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(run.stdout.take().context("the client has no output")?).lines();
    ensure!(lines.next().transpose()?.as_deref() == Some("started"));
    as_user(w, "ci", "stack logs shop")?.ok()?;
    let plan = as_user(w, "ci", &deploy(w, "shop", keys, rest)?)?.ok()?;
    ensure!(plan.contains("- service shop_old") && !plan.contains("-run-"), "{plan}");
    drop(run.stdin.take());
    ensure!(lines.next().transpose()?.as_deref() == Some("migrated"));
    ensure!(run.wait()?.code() == Some(7));
    Ok(())
}

fn check_rejected_removal(w: &World) -> Result<()> {
    let (h1, keys) = (w.host(1), "volumes: ['data:/data']");
    let rest = "  zone: {image: zone, cap_add: [NET_ADMIN], deploy: {replicas: 0}}\nvolumes: {data: }";
    as_user(w, "ci", "stack rm shop shop_a")?.refused_naming(&[code::REFUSED], &["shop_a"])?;
    ensure!(h1.ctl("service ls")?.ok()?.contains("shop_web"), "a rejected removal changed the stack");
    h1.ctl(&deploy(w, "shop", keys, rest)?)?.ok()?;
    as_user(w, "ci", "stack rm shop")?.refused_naming(&[code::REFUSED], &["shop_zone"])?;
    ensure!(h1.ctl("service ls")?.ok()?.contains("shop_web"), "a rejected removal changed the stack");
    h1.ctl("service rm shop_zone")?.ok()?;
    let backup = "services: {dump: {image: dump, networks: [db], deploy: {replicas: 0}}}\n\
                  networks: {db: {external: true, name: shop_default}}";
    std::fs::write(h1.space.path("/run/backup.yml"), backup)?;
    h1.ctl("stack deploy --resolve-image never -c /run/backup.yml backup")?.ok()?;
    as_user(w, "ci", "stack rm shop")?
        .refused_naming(&[code::FAILED], &["shop_default", "nothing was removed"])?;
    ensure!(h1.ctl("service ls")?.ok()?.contains("shop_web"), "a rejected removal changed the stack");
    h1.ctl("stack rm backup")?.ok().map(drop)
}

/// Managers know neither the engine's own volumes nor the labels of an image.
fn check_node(w: &World, engine: &Engine<'_>) -> Result<()> {
    let archive = image(w.dir())?.display().to_string();
    engine.docker_args(&["import", "-c", "LABEL swarm.publish=8443:80", &archive, "labeled"])?.ok()?;
    as_user(w, "ci", "service update --no-resolve-image --image labeled shop_web")?.ok()?;
    eventually("the node rejects the label", || {
        let info = w.host(1).ctl("info")?.to_string();
        ensure!(info.contains("an image cannot publish"), "{info}");
        Ok(())
    })?;
    engine.docker("volume create shop_other1")?.ok()?;
    let words = deploy(
        w,
        "shop",
        "volumes: ['other:/data']",
        "volumes: {other: {name: 'shop_other{{.Task.Slot}}'}}",
    )?;
    as_user(w, "ci", &words)?
        .refused_naming(&[code::FAILED], &["shop_other1", "not a plain volume"])
        .map(drop)
}

/// Comes last and retries, because two managers lose their leader on a busy machine. Only the leader checks these requests.
fn check_follower(w: &World) -> Result<()> {
    w.host(1).ctl("node promote h2")?.ok()?;
    for manager in w.hosts() {
        let ctl =
            |words: &str| w.host(1).ctl(&format!("-H tcp://{}:2377 --identity /run/ci {words}", manager.ip));
        eventually("the leader checks the request", || {
            ctl("network rm proxy")?.refused_naming(&[code::REFUSED], &["not in your stack"])
        })?;
    }
    Ok(())
}
