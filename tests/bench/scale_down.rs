//! Measures what scaling a large service down to one task costs the manager, beside Docker's own swarm.
//!
//! All tasks are on one worker and wait for a registry that does not respond, so no container runs.

use crate::peers::docker_name;
use crate::peers::http::ask;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::{Side, sides};
use crate::stats::short;
use crate::{cpu, interrupt};
use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use std::net::TcpListener;
use std::time::{Duration, Instant};
use swarm_tests::space::Space;

const SERVICE: &str = "large";
/// The environment variable `SCALE_DOWN_TASKS` overrides this.
const TASKS: u32 = 10_000;
/// How long a manager gets for scaling up, and for scaling down.
const LIMIT: Duration = Duration::from_secs(120);
/// A manager is idle once it uses less than `IDLE_SHARE` of a CPU for this time.
const WINDOW: Duration = Duration::from_secs(2);
const IDLE_SHARE: f64 = 0.1;
const WRITE_PAUSE: Duration = Duration::from_millis(50);

struct Cluster<'s> {
    side: &'s Side<'s>,
    manager_pid: i32,
    /// The worker that gets the tasks, and its host name.
    worker: (&'s Space, &'s str),
}

/// What a manager did until it was idle.
struct Cost {
    cpu_ms: f64,
    slowest_write_ms: f64,
    /// False if the manager was still busy after [`LIMIT`].
    is_complete: bool,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let tasks = std::env::var("SCALE_DOWN_TASKS").map_or(Ok(TASKS), |given| given.parse())?;
    let (_engines, [our_side, peer_side]) = sides(rig)?;
    let ([manager, worker, ..], [peer_manager, peer_worker, ..]) = rig.clusters()? else {
        bail!("each cluster needs two hosts");
    };
    let ours = Cluster {
        side: &our_side,
        manager_pid: manager.daemon_pid()?,
        worker: (&worker.space, &worker.name),
    };
    let peer = Cluster {
        side: &peer_side,
        manager_pid: peer_manager.pid()?,
        worker: (&peer_worker.space, &peer_worker.name),
    };
    // Docker comes last, because it may stay busy.
    let our = ours.scale_down(tasks)?;
    let their =
        peer.scale_down(tasks).inspect_err(|e| eprintln!("bench: Docker's swarm has failed: {e:#}")).ok();
    interrupt::check()?;
    let row = |what: &str, figure: fn(&Cost) -> f64| {
        let (shown, ratio) = match &their {
            Some(their) => (their.show(figure), figure(&our) / figure(their)),
            None => ("failed".to_owned(), f64::NAN),
        };
        Row::new(what, our.show(figure)).beside(docker_name(), shown, ratio)
    };
    Ok(vec![
        row(&format!("Scaling {tasks} tasks down to 1: manager CPU time"), |cost| cost.cpu_ms),
        row(&format!("Scaling {tasks} tasks down to 1: slowest concurrent write"), |cost| {
            cost.slowest_write_ms
        }),
    ])
}

impl Cost {
    fn show(&self, figure: fn(&Self) -> f64) -> String {
        let busy = if self.is_complete {
            String::new()
        } else {
            format!(", still busy after {} s", LIMIT.as_secs())
        };
        format!("{} ms{busy}", short(figure(self)))
    }
}

impl Cluster<'_> {
    fn scale_down(&self, tasks: u32) -> Result<Cost> {
        let (space, hostname) = self.worker;
        // It never accepts a connection.
        let registry = Space::in_net(&space.net(), || Ok(TcpListener::bind("127.0.0.1:0")?))?;
        self.side.cli.docker(&format!(
            "service create --detach --no-resolve-image --name {SERVICE} --replicas {tasks} \
             --constraint node.hostname=={hostname} {}/app:1",
            registry.local_addr()?
        ))?;
        self.wait_until_idle(cpu::of(self.manager_pid)?)?;
        let created = self.listed_tasks()?;
        ensure!(created >= usize::try_from(tasks)?, "only {created} of {tasks} tasks were created");
        let before = cpu::of(self.manager_pid)?;
        self.scale_to_one()?;
        let cost = self.wait_until_idle(before)?;
        if cost.is_complete {
            let wanted =
                self.side.cli.docker(&format!("service ps -q -f desired-state=running {SERVICE}"))?.1;
            ensure!(wanted.lines().count() <= 1, "{} tasks are left", wanted.lines().count());
        }
        self.side.cli.docker(&format!("service rm {SERVICE}"))?;
        self.wait_until_idle(before)?;
        Ok(cost)
    }

    /// Uses the API, so that the other writes begin right after the change.
    fn scale_to_one(&self) -> Result<()> {
        let mut service = ask(&self.side.swarm, "GET", &format!("/services/{SERVICE}"), None)?;
        *service.pointer_mut("/Spec/Mode/Replicated/Replicas").context("no replicas")? = 1.into();
        let path = format!("/services/{SERVICE}/update?version={}", service["Version"]["Index"]);
        ask(&self.side.swarm, "POST", &path, Some(&service["Spec"])).map(drop)
    }

    fn listed_tasks(&self) -> Result<usize> {
        Ok(ask(&self.side.swarm, "GET", "/tasks", None)?.as_array().context("tasks")?.len())
    }

    /// Creates and removes a config again and again until the manager is idle. The CPU time since `cpu_before` includes these writes.
    fn wait_until_idle(&self, cpu_before: f64) -> Result<Cost> {
        let config = json!({ "Name": "other-write", "Data": "eA==" });
        let writes = [("POST", "/configs/create", Some(&config)), ("DELETE", "/configs/other-write", None)];
        let (begun, mut slowest) = (Instant::now(), Duration::ZERO);
        loop {
            let (window, cpu_at_window) = (Instant::now(), cpu::of(self.manager_pid)?);
            while window.elapsed() < WINDOW {
                for (method, path, body) in writes {
                    let sent = Instant::now();
                    ask(&self.side.swarm, method, path, body)?;
                    slowest = slowest.max(sent.elapsed());
                    interrupt::wait(WRITE_PAUSE)?;
                }
            }
            let cpu_now = cpu::of(self.manager_pid)?;
            let is_complete = (cpu_now - cpu_at_window) / 1e3 < IDLE_SHARE * window.elapsed().as_secs_f64();
            if is_complete || begun.elapsed() >= LIMIT {
                let slowest_write_ms = slowest.as_secs_f64() * 1e3;
                return Ok(Cost { cpu_ms: cpu_now - cpu_before, slowest_write_ms, is_complete });
            }
        }
    }
}
