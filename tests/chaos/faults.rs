//! Carries out a plan of faults: each one begins at its time, lasts, and is undone.

use crate::plan::{Fault, Step, Target};
use crate::roles::Roles;
use crate::work::{self, Workload};
use anyhow::{Context, Result};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use swarm_proto::v1;
use swarm_tests::poll::pause;
use swarm_tests::regions::RegionLink;
use swarm_tests::shim::Shim;
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{Host, World};

/// Requests get this much time to reach a suspended manager before it resumes.
const REQUESTS_FIRST: Duration = Duration::from_millis(30);

pub struct Injector<'w> {
    pub world: &'w World,
    pub shims: Vec<Shim>,
    pub managers: usize,
    pub workload: &'w Workload,
    roles: Roles<'w>,
    /// The number of the leader's host as last reported; 0 if unknown.
    pub leader: &'w AtomicUsize,
    filter: TcpFilter,
    link: RegionLink,
    /// Hosts whose daemon is being killed, restarted or suspended.
    busy: Mutex<BTreeSet<usize>>,
    /// Locked while the spare host leaves and joins again.
    spare: Mutex<()>,
    actions: Mutex<Vec<String>>,
}

impl<'w> Injector<'w> {
    pub fn new(
        world: &'w World,
        (workload, leader): (&'w Workload, &'w AtomicUsize),
        roles: Roles<'w>,
        shims: Vec<Shim>,
        link: RegionLink,
    ) -> Self {
        let (filter, managers) = (TcpFilter::new(world.wire.net()), workload.managers.len());
        let (busy, spare, actions) = Default::default();
        Self { world, shims, managers, workload, roles, leader, filter, link, busy, spare, actions }
    }

    /// Carries out the whole plan. Then all faults are undone, every daemon runs, and every node has its first role
    /// again.
    pub fn play(&self, plan: &[Step]) -> Result<()> {
        self.run_steps(plan)?;
        self.roles.restore()?;
        self.workload.all_managers_restored();
        Ok(())
    }

    fn run_steps(&self, plan: &[Step]) -> Result<()> {
        let begun = Instant::now();
        thread::scope(|scope| {
            let steps: Vec<_> = plan
                .iter()
                .map(|step| {
                    scope.spawn(move || {
                        let at = Duration::from_millis(step.at_ms as u64);
                        pause(at.saturating_sub(begun.elapsed()));
                        self.run_step(step).with_context(|| step.to_string())
                    })
                })
                .collect();
            let ended = steps
                .into_iter()
                .map(|step| step.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            ended.collect()
        })
    }

    /// Each action with its time, for the report.
    pub fn actions(&self) -> Vec<String> {
        self.actions.lock().clone()
    }

    fn log(&self, what: &str) {
        self.actions.lock().push(format!("{:>8.1} ms  {what}", self.workload.recorder.now_us() as f64 / 1e3));
    }

    fn run_step(&self, step: &Step) -> Result<()> {
        let lasts = Duration::from_millis(step.lasts_ms as u64);
        match step.fault {
            Fault::Kill(target) => self.disturb_daemon(target, "kill -9", lasts, (Host::kill, Host::start)),
            Fault::Restart(target) => {
                self.disturb_daemon(target, "SIGTERM", lasts, (Host::stop, Host::start))
            }
            Fault::Freeze(target) => self.disturb_daemon(
                target,
                "SIGSTOP",
                lasts,
                (Host::freeze, |host| self.thaw_after_requests(host)),
            ),
            Fault::KillManagers => self.kill_managers(lasts),
            Fault::Isolate(target) => self.on_host(target, |host| {
                self.drop_packets(
                    &format!("{} cut off", host.name),
                    lasts,
                    &[wire::to(&host.ip), wire::from(&host.ip)],
                )
            }),
            Fault::DropIncoming(target) => self.on_host(target, |host| {
                self.drop_packets(&format!("{} receives nothing", host.name), lasts, &[wire::to(&host.ip)])
            }),
            Fault::Cut { from, to } => {
                let matching = wire::one_way(&self.world.host(from).ip, &self.world.host(to).ip);
                self.drop_packets(&format!("nothing from h{from} to h{to}"), lasts, &[matching])
            }
            Fault::Loss { percent } => {
                self.drop_packets(&format!("{percent} % lost"), lasts, &[wire::random_share(percent)])
            }
            Fault::Delay { round_trip_ms } => {
                self.log(&format!("round trip of {round_trip_ms} ms"));
                self.link.set(round_trip_ms, 1)?;
                pause(lasts);
                self.log("round trip as before");
                self.link.set(0, 0)
            }
            Fault::SlowDisk { target, ms } => self.on_host(target, |host| {
                let shim = &self.shims[host.number - 1];
                self.log(&format!("{}: fsync +{ms} ms", host.name));
                shim.slow_disk(Duration::from_millis(ms as u64))?;
                pause(lasts);
                self.log(&format!("{}: fsync as before", host.name));
                shim.slow_disk(Duration::ZERO)
            }),
            Fault::Clock { target, seconds } => self.on_host(target, |host| {
                let shim = &self.shims[host.number - 1];
                self.log(&format!("{}: clock {seconds:+} s", host.name));
                shim.wrong_clock(seconds)?;
                pause(lasts);
                self.log(&format!("{}: clock right", host.name));
                shim.wrong_clock(0)
            }),
            Fault::Demote(target) => self.on_host(target, |host| {
                self.change_role(host, v1::Role::Worker, lasts);
                Ok(())
            }),
            Fault::Promote(number) => {
                self.change_role(self.world.host(number), v1::Role::Manager, lasts);
                Ok(())
            }
            Fault::Rejoin { removed, manager } => self.rejoin(removed, manager, lasts),
        }
    }

    /// Changes a node's role for a while. The cluster may refuse this or not answer; neither is an error.
    fn change_role(&self, host: &Host, role: v1::Role, lasts: Duration) {
        let back = match role {
            v1::Role::Manager => v1::Role::Worker,
            _ => v1::Role::Manager,
        };
        self.workload.mark_role_changed(&host.name);
        if role == v1::Role::Worker {
            self.workload.mark_demoted(host.number);
        }
        // Sets the new role, waits, and sets the former one.
        for wanted in [role, back] {
            let said = self.roles.set(&host.name, wanted);
            self.log(&format!("{}: to be a {}: {said}", host.name, wanted.as_str_name()));
            if wanted == role {
                pause(lasts);
            }
        }
    }

    fn rejoin(&self, removed: bool, manager: bool, lasts: Duration) -> Result<()> {
        let Some(_turn) = self.spare.try_lock() else { return Ok(()) };
        let role = if manager { v1::Role::Manager } else { v1::Role::Worker };
        self.log(&format!("the spare host {}", if removed { "is removed" } else { "leaves" }));
        self.roles.leave_cluster(removed)?;
        let joined = self.roles.join(role);
        self.log(&format!("the spare host joins as a {}: {joined}", role.as_str_name()));
        pause(lasts);
        let said = self.roles.demote_spare();
        self.log(&format!("the spare host is to be a worker: {said}"));
        Ok(())
    }

    fn on_host(&self, target: Target, act: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
        match target {
            Target::Host(number) => act(self.world.host(number)),
            Target::Leader => match self.leader.load(Ordering::Relaxed) {
                0 => Ok(()),
                number => act(self.world.host(number)),
            },
        }
    }

    fn drop_packets(&self, what: &str, lasts: Duration, matches: &[String]) -> Result<()> {
        self.log(what);
        let id = self.filter.block(matches)?;
        pause(lasts);
        self.log(&format!("over: {what}"));
        self.filter.unblock(id)
    }

    /// Disturbs a daemon's process for a while, unless another fault disturbs it already.
    fn disturb_daemon(
        &self,
        target: Target,
        what: &str,
        lasts: Duration,
        (harm, repair): (impl Fn(&Host) -> Result<()>, impl Fn(&Host) -> Result<()>),
    ) -> Result<()> {
        self.on_host(target, |host| {
            if !self.busy.lock().insert(host.number) {
                return Ok(());
            }
            self.log(&format!("{}: {what}", host.name));
            let done = harm(host).and_then(|()| {
                pause(lasts);
                self.log(&format!("{}: over: {what}", host.name));
                repair(host)
            });
            let end = if done.is_ok() { "runs again" } else { "error" };
            self.log(&format!("{}: {end}", host.name));
            self.busy.lock().remove(&host.number);
            done.with_context(|| format!("{what} on {}", host.name))
        })
    }

    /// Resumes a suspended manager. It may still believe that it is the leader, so requests are sent to it before it
    /// resumes: it must not answer them with old data.
    fn thaw_after_requests(&self, host: &Host) -> Result<()> {
        let manager = self.workload.managers.iter().find(|manager| manager.host == host.number);
        thread::scope(|scope| {
            if let Some(manager) = manager {
                scope.spawn(|| self.roles.runtime.block_on(work::read_everything(self.workload, manager)));
                pause(REQUESTS_FIRST);
            }
            host.thaw()
        })
    }

    fn kill_managers(&self, lasts: Duration) -> Result<()> {
        thread::scope(|scope| {
            let kills: Vec<_> = (1..=self.managers)
                .map(|number| {
                    let kill = move || {
                        self.disturb_daemon(
                            Target::Host(number),
                            "kill -9 (all)",
                            lasts,
                            (Host::kill, Host::start),
                        )
                    };
                    scope.spawn(kill)
                })
                .collect();
            let ended = kills
                .into_iter()
                .map(|kill| kill.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            ended.collect()
        })
    }
}
