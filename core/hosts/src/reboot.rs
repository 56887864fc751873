//! Plans `host reboot`.
//!
//! The command first leaves a note on each host of its plan, and removes it when that host is done. So a repeated command reboots no host
//! twice. A host that has begun comes first, even if nobody has named it, because its tasks are still elsewhere.

use crate::cluster::{Cluster, Member};
use crate::facts::DockerState;
use crate::host::{Host, Membership};
use crate::outline::{Obstacle, Outline, listed};
use crate::rolling::{FIX_FIRST, Scope, Turn, access_obstacle};
use crate::setup::neglect_warnings;
use crate::version::Version;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Availability, majority};

/// Earlier daemons do not say whether their hosts need a reboot.
const FIRST_VERSION: Version = Version(0, 13, 0);
/// A command that was interrupted longer ago is not continued with the hosts that it had not begun.
const QUEUE_LIFETIME_S: u64 = 24 * 3_600;

pub struct Request<'a> {
    pub scope: Scope<'a>,
    pub only_if_needed: bool,
    pub is_forced: bool,
    /// By the node's ID.
    pub tasks: &'a BTreeMap<String, Vec<HostedTask>>,
    pub has_sites: bool,
    /// The URLs of the routes that do not work.
    pub broken_routes: &'a [String],
    pub now_s: u64,
}

/// A task, and what the managers intend for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostedTask {
    pub name: String,
    /// Its ID.
    pub service: String,
    pub slot: u32,
    pub fate: Fate,
    /// Why it does not move. It follows "because".
    pub reason: String,
    /// A task stops once those of lower ranks have exited.
    pub stop_rank: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Moves,
    Stays,
    /// It stays, and the tasks of its service on other nodes take its requests.
    IsCovered,
    /// It stays, and is not started again.
    Ends,
}

#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The positions of the hosts.
    pub hosts: Vec<usize>,
    pub needs_unlock_key: bool,
    pub outline: Outline,
}

impl Host {
    /// True if it has booted since a command has left its note.
    pub fn has_rebooted(&self) -> bool {
        self.notes.reboot.is_some() && !self.facts.system.awaits_reboot
    }
}

pub fn plan(request: &Request<'_>) -> Result<Plan, Vec<Obstacle>> {
    let Scope { hosts, cluster, .. } = request.scope;
    let is_resumed = hosts.iter().any(|host| request.scope.includes(host) && request.is_unfinished(host));
    let mut due: Vec<(usize, &Host)> =
        hosts.iter().enumerate().filter(|(_, host)| request.is_due(host, is_resumed)).collect();
    due.sort_by_key(|(_, host)| Turn::of(host, cluster));
    let begun: Vec<&Host> =
        due.iter().map(|(_, host)| *host).filter(|host| host.notes.begun_reboot().is_some()).collect();
    let mut obstacles = request.scope.unreached("reboot");
    obstacles.extend(hosts.iter().filter(|host| request.scope.includes(host)).filter_map(too_old));
    obstacles.extend(request.scope.quorum_obstacles(&begun));
    obstacles.extend(
        due.iter().filter(|(_, host)| !host.has_rebooted()).flat_map(|(_, host)| request.obstacles(host)),
    );
    if !obstacles.is_empty() {
        return Err(obstacles);
    }
    let mut plan = Plan { hosts: due.iter().map(|(position, _)| *position).collect(), ..Plan::default() };
    for (_, host) in &due {
        request.describe(host, &mut plan);
    }
    let is_skipped = |host: &&Host| request.scope.includes(host) && !request.is_due(host, is_resumed);
    let skipped = listed(hosts.iter().filter(is_skipped).map(Host::name));
    if is_resumed && !skipped.is_empty() {
        plan.outline
            .warnings
            .push(format!("this continues an interrupted command, and so does not reboot {skipped}"));
    }
    let rebooting: Vec<&Host> =
        due.iter().map(|(_, host)| *host).filter(|host| !host.has_rebooted()).collect();
    if let Some(cluster) = cluster {
        plan.outline.warnings.extend(request.warnings(&rebooting, cluster));
    }
    Ok(plan)
}

/// The IDs of the services, in the order in which they stop. Those of one wave stop together.
pub fn stop_waves(tasks: &[HostedTask]) -> Vec<BTreeSet<&str>> {
    let mut waves: BTreeMap<u32, BTreeSet<&str>> = BTreeMap::new();
    for task in tasks {
        waves.entry(task.stop_rank).or_default().insert(&task.service);
    }
    waves.into_values().collect()
}

/// The tasks that a reboot would end for good.
pub fn ending_tasks(tasks: &[HostedTask]) -> Option<String> {
    let names = listed(tasks.iter().filter(|task| task.fate == Fate::Ends).map(|task| &task.name));
    (!names.is_empty()).then(|| format!("the restart policy of {names} would not start it again"))
}

fn too_old(host: &Host) -> Option<Obstacle> {
    let version = host.facts.swarmd.version.filter(|version| *version < FIRST_VERSION)?;
    Some(Obstacle::new(host.name(), format!("it runs swarmd {version}"), "run `swarmctl host upgrade` first"))
}

impl Request<'_> {
    fn member_on(&self, host: &Host) -> Option<&Member> {
        self.scope.cluster?.member_on(host)
    }

    fn tasks_on(&self, host: &Host) -> &[HostedTask] {
        self.member_on(host).and_then(|member| self.tasks.get(&member.id)).map_or(&[], Vec::as_slice)
    }

    fn availability_before(&self, host: &Host) -> Option<Availability> {
        let noted = host.notes.begun_reboot().map(|begun| begun.availability);
        noted.or_else(|| Some(self.member_on(host)?.availability))
    }

    fn is_unfinished(&self, host: &Host) -> bool {
        host.notes.reboot.as_ref().is_some_and(|note| {
            note.begun.is_some()
                || (!host.has_rebooted() && self.now_s.abs_diff(note.queued_s) < QUEUE_LIFETIME_S)
        })
    }

    fn is_due(&self, host: &Host, is_resumed: bool) -> bool {
        if host.notes.begun_reboot().is_some() {
            return self.scope.is_node(host);
        }
        let is_needed = !self.only_if_needed || host.node.as_ref().is_none_or(|node| node.needs_reboot);
        self.scope.includes(host) && is_needed && (!is_resumed || self.is_unfinished(host))
    }

    fn obstacles(&self, host: &Host) -> Vec<Obstacle> {
        let name = host.name();
        let mut found = Vec::from_iter(access_obstacle(host));
        let is_ready = self.member_on(host).is_none_or(|member| member.is_ready() || member.is_manager());
        if host.notes.begun_reboot().is_none() && !is_ready {
            found.push(Obstacle::new(name, "this node is not Ready", FIX_FIRST));
        }
        if host.facts.docker.state == DockerState::Disabled || host.facts.swarmd.is_disabled {
            let help = format!("run `swarmctl host add {}`", host.destination);
            found.push(Obstacle::new(name, "Docker or swarmd would not start at its boot", help));
        }
        if let Some(cause) = ending_tasks(self.tasks_on(host)).filter(|_| !self.is_forced) {
            found.push(Obstacle::new(name, cause, "change the policy, or give the task up with `--force`"));
        }
        found
    }

    fn describe(&self, host: &Host, plan: &mut Plan) {
        let name = host.name();
        let tasks = self.tasks_on(host);
        let is_drained =
            self.member_on(host).is_some_and(|member| member.availability == Availability::Drain);
        let moving = listed(
            tasks.iter().filter(|task| task.fate == Fate::Moves && !is_drained).map(|task| &task.name),
        );
        if !host.has_rebooted() {
            if !moving.is_empty() {
                plan.outline.add(name, format!("move {moving} to other nodes"));
            }
            let mut staying: Vec<&HostedTask> =
                tasks.iter().filter(|task| task.fate != Fate::Moves || is_drained).collect();
            staying.sort_by_key(|task| task.stop_rank);
            staying.into_iter().for_each(|task| plan.outline.add(name, describe_stop(task)));
            plan.outline.add(name, "reboot");
        }
        let gets_locked = self.scope.cluster.is_some_and(|cluster| cluster.is_locked)
            && self.member_on(host).is_some_and(Member::is_manager)
            && !host.has_rebooted();
        if gets_locked || host.membership() == Some(Membership::Locked) {
            plan.needs_unlock_key = true;
            plan.outline.add(name, "unlock the manager");
        }
        if host.has_rebooted() {
            plan.outline.add(name, "finish the checks of its reboot, and take its tasks back");
        } else if !moving.is_empty() && self.availability_before(host) == Some(Availability::Active) {
            plan.outline.add(name, "take its tasks back");
        }
    }

    fn warnings(&self, rebooting: &[&Host], cluster: &Cluster) -> Vec<String> {
        let members = || rebooting.iter().filter_map(|host| cluster.member_on(host));
        let mut warnings = Vec::new();
        let edges =
            listed(members().filter(|member| member.is_edge && self.has_sites).map(|member| &member.name));
        if !edges.is_empty() {
            warnings.push(format!("while a host is down, requests to its own address fail ({edges})"));
        }
        let managers = cluster.managers().count();
        if members().any(Member::is_manager) && managers.saturating_sub(1) < majority(managers) {
            warnings.push(
                "with fewer than three managers, the cluster can change nothing while one is down".into(),
            );
        }
        warnings
            .extend(self.broken_routes.iter().map(|url| format!("{url} does not work before the reboot")));
        warnings.extend(neglect_warnings(self.scope.hosts, cluster));
        warnings
    }
}

fn describe_stop(task: &HostedTask) -> String {
    let HostedTask { name, reason, .. } = task;
    match task.fate {
        Fate::Moves => format!("stop {name}, which the drain has not moved"),
        Fate::Stays => format!("stop {name}; it is down until the host is back, because {reason}"),
        Fate::IsCovered => format!("stop {name}; its service keeps running on other nodes"),
        Fate::Ends => format!("stop {name} for good"),
    }
}
