//! Tests the releases of a stack: hooks, canaries, the history and rollbacks.

mod access;
mod backends;
mod canaries;
mod defaults;
mod history;
mod hooks;
mod leader;
mod nginx;
mod own_tls;
mod repairs;
mod transfers;
mod views;

use crate::services::form;
use anyhow::{Result, ensure};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{run_as_operator, text};
use swarm_tests::{Host, Output, World, eventually, view};

/// A task serves its version. It crashes if the file `crash-VERSION` exists.
const SERVE: &str = "[ ! -e /shared/crash-$V ] || exit 1
echo $V >/tmp/index.html
trap '[ ! -e /shared/load ] || sleep 1; exit 0' TERM
httpd -f -p 80 -h /tmp & wait $!";
/// A step records its name and version, and listens on the service's port. The files `hold-NAME` and `fail-NAME` control it.
const STEP: &str = "echo step >/tmp/index.html; httpd -p 80 -h /tmp
echo output of $1$V; echo $1$V >>/shared/ran
while [ -e /shared/hold-$1 ]; do sleep 0.1; done
[ ! -e /shared/fail-$1 ] || exit 3";
const TWO_STEPS: &str = "pre_start: [{command: sh /shared/step a}, {command: sh /shared/step b}]";
const HEALTH_CHECK: &str = "healthcheck: {test: 'wget -qO- http://127.0.0.1', interval: 1s, retries: 60}";
const GET: &str = "timeout 30 busybox wget -Y off -qO- http://127.0.0.1";

/// A stack file with the service `web`.
#[derive(Clone, Copy)]
struct Web<'a> {
    version: u32,
    replicas: u32,
    /// Further entries of the service, of its `volumes`, and of its `update_config`.
    keys: &'a str,
    volumes: &'a str,
    update: &'a str,
    /// The lines that follow the service.
    rest: &'a str,
}

const WEB: Web<'static> = Web { version: 1, replicas: 1, keys: "", volumes: "", update: "", rest: "" };

impl Web<'_> {
    fn yaml(self) -> String {
        let Self { version, replicas, keys, volumes, update, rest } = self;
        let quick = "order: start-first, parallelism: 0, monitor: 1s";
        format!(
            "services:\n  web: {{image: {IMAGE}, command: sh /shared/serve, environment: [V={version}], \
             labels: [v={version}], ports: ['8080:80'], volumes: ['./shared:/shared', {volumes}], \
             stop_grace_period: 2s, deploy: {{replicas: {replicas}, update_config: {{{quick}, {update}}}, \
             rollback_config: {{{quick}}}}}, {keys}}}\n{rest}"
        )
    }
}

/// A cluster for the stack `shop`. All of its containers share one directory with the test.
struct Shop<'w> {
    world: &'w World,
    manager: &'w Host,
    engines: Vec<Engine<'w>>,
}

impl<'w> Shop<'w> {
    /// The first host is the only manager, and every host runs tasks.
    fn form(world: &'w World) -> Result<Self> {
        Self::new(world, form(world, world.hosts().len())?)
    }

    fn new(world: &'w World, engines: Vec<Engine<'w>>) -> Result<Self> {
        let shop = Self { world, manager: world.host(1), engines };
        fs::create_dir(shop.path(""))?;
        for (file, content) in [("serve", SERVE), ("step", STEP), ("ran", "")] {
            fs::write(shop.path(file), content)?;
        }
        Ok(shop)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.world.dir().join("shared").join(file)
    }

    fn create(&self, file: &str) -> Result<()> {
        Ok(fs::write(self.path(file), "")?)
    }

    fn remove(&self, file: &str) -> Result<()> {
        Ok(fs::remove_file(self.path(file))?)
    }

    fn ctl(&self, words: &str) -> Result<Output> {
        self.manager.ctl(words)
    }

    fn deploy(&self, web: Web<'_>, flags: &str) -> Result<Output> {
        self.ctl(&self.deploy_words(&web.yaml(), flags)?)
    }

    /// Writes the stack file, and returns the arguments that deploy it.
    fn deploy_words(&self, yaml: &str, flags: &str) -> Result<String> {
        let file = self.world.dir().join("shop.yml");
        fs::write(&file, yaml)?;
        Ok(format!("stack deploy {flags} --resolve-image never -c {} shop", file.display()))
    }

    /// Starts a shell command on the manager. The file gets its output, and then its exit code.
    fn spawn(&self, file: &str, command: &str) -> Result<()> {
        let script = format!("({command}; echo exit $?) >{} 2>&1 &", self.path(file).display());
        run_as_operator(self.manager, &script)?.ok().map(drop)
    }

    /// Waits until the file contains `part`, and returns its content.
    fn wait_for_text(&self, file: &str, part: &str) -> Result<String> {
        eventually(file, || {
            let content = fs::read_to_string(self.path(file))?;
            ensure_contains(&content, &[part])?;
            Ok(content)
        })
    }

    /// Waits until exactly these steps have started, in this order.
    fn wait_for_steps(&self, expected: &str) -> Result<()> {
        eventually(&format!("the steps are {expected:?}"), || {
            let ran = fs::read_to_string(self.path("ran"))?;
            ensure!(ran.split_whitespace().eq(expected.split_whitespace()), "{ran:?}");
            Ok(())
        })
    }

    /// Waits until the running containers of `web` have these versions, a digit each. Returns their ids in that order.
    fn wait_for_versions(&self, expected: &str) -> Result<Vec<String>> {
        self.wait_for_versions_of("web", expected)
    }

    fn wait_for_versions_of(&self, service: &str, expected: &str) -> Result<Vec<String>> {
        let filter = format!("label=com.docker.swarm.service.name=shop_{service}");
        let list = ["ps", "-f", filter.as_str(), "--format", r#"{{.Label "v"}} {{.ID}}"#];
        eventually(&format!("the versions of {service} are {expected:?}"), || {
            let mut rows: Vec<String> = Vec::new();
            for engine in &self.engines {
                rows.extend(engine.docker_args(&list)?.ok()?.lines().map(str::to_owned));
            }
            rows.sort_unstable();
            let (versions, ids): (String, Vec<&str>) =
                rows.iter().filter_map(|row| row.split_once(' ')).unzip();
            ensure!(versions == expected, "{rows:?}");
            Ok(ids.into_iter().map(str::to_owned).collect())
        })
    }

    /// Waits until twenty requests to the published port get exactly these versions.
    fn wait_until_served(&self, expected: &str) -> Result<()> {
        eventually(&format!("the port serves {expected:?}"), || {
            let script = format!("for n in $(seq 20); do {GET}:8080 || echo lost; done | sort -u");
            let served = self.manager.sh(&script)?.ok()?;
            ensure!(served.replace('\n', "") == expected, "{served:?}");
            Ok(())
        })
    }

    /// Sends requests to the published port while `change` runs, and fails if one is lost.
    fn under_load(&self, change: impl FnOnce() -> Result<()>) -> Result<()> {
        self.create("load")?;
        let load = self.path("load");
        let requests =
            format!("while [ -e {} ]; do {GET}:8080 || echo lost; sleep 0.02; done", load.display());
        self.spawn("responses", &requests)?;
        self.wait_for_text("responses", "\n")?;
        change()?;
        self.remove("load")?;
        let responses = self.wait_for_text("responses", "exit")?;
        ensure!(!responses.contains("lost"), "{responses}");
        Ok(())
    }

    /// Waits until the releases have these results, oldest first, and returns them.
    fn wait_for_results(&self, expected: &[&str]) -> Result<Vec<Value>> {
        eventually(&format!("the results are {expected:?}"), || {
            let releases = view::lines(&self.ctl("stack history --format json shop")?.ok()?)?;
            let results: Vec<String> = releases.iter().map(|release| text(release, "Result")).collect();
            ensure!(results == expected, "{releases:#?}");
            Ok(releases)
        })
    }

    fn wait_until_empty(&self) -> Result<()> {
        eventually("nothing is left of the stack", || {
            let mut left = self.ctl("service ls -q")?.ok()?;
            for engine in &self.engines {
                left.push_str(&engine.docker("ps -aq")?.ok()?);
            }
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })
    }
}

fn ensure_contains(shown: &str, parts: &[&str]) -> Result<()> {
    ensure!(parts.iter().all(|part| shown.contains(part)), "expected {parts:?} in {shown}");
    Ok(())
}

/// Returns both streams of a command that must exit with `code`.
fn printed(output: Output, code: i32) -> Result<String> {
    ensure!(output.code == code, "expected exit code {code}: {output}");
    Ok(format!("{}{}", output.stdout, output.stderr))
}
