//! Plans `host reboot`.
//!
//! The command first leaves a note on each host of its plan, and removes the notes when all are done. So a repeated command reboots no host
//! twice, and skips only those that have booted since their note. A host that has begun gets its tasks back even if nobody has named it,
//! but reboots only if it is wanted.

use crate::cluster::{Cluster, Member};
use crate::facts::DockerState;
use crate::host::{Host, Membership};
use crate::notes::{Baseline, BegunReboot};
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
    /// The positions of the hosts that an interrupted command has left paused, and that do not reboot now. They come first.
    pub to_finish: Vec<usize>,
    pub to_reboot: Vec<usize>,
    pub needs_unlock_key: bool,
    pub outline: Outline,
}

impl BegunReboot {
    /// `running` has all services.
    pub fn new(
        availability: Availability,
        baseline: Baseline,
        tasks: &[HostedTask],
        running: &BTreeMap<String, u32>,
    ) -> Self {
        let mut begun = Self { availability, baseline, moved: BTreeMap::new(), running: running.clone() };
        for task in tasks.iter().filter(|task| task.fate == Fate::Moves) {
            begun.moved.entry(task.service.clone()).or_default().push(task.slot);
        }
        begun.running.retain(|id, _| tasks.iter().any(|task| task.service == *id && task.fate != Fate::Ends));
        begun
    }
}

impl Plan {
    fn add_unlock(&mut self, host: &Host) {
        self.needs_unlock_key = true;
        self.outline.add(host.name(), "unlock the manager");
    }
}

impl Host {
    /// True if it has booted since a command has left its note.
    pub fn has_rebooted(&self) -> bool {
        self.notes.reboot.is_some() && !self.facts.system.awaits_reboot
    }

    fn has_recent_note(&self, now_s: u64) -> bool {
        self.notes.reboot.as_ref().is_some_and(|note| now_s.abs_diff(note.queued_s) < QUEUE_LIFETIME_S)
    }

    fn has_unfinished_reboot(&self, now_s: u64) -> bool {
        self.notes.begun_reboot().is_some() || (self.has_recent_note(now_s) && !self.has_rebooted())
    }
}

pub fn plan(request: &Request<'_>) -> Result<Plan, Vec<Obstacle>> {
    let Scope { hosts, cluster, .. } = request.scope;
    let done = request.done_hosts();
    let mut plan = Plan::default();
    let mut begun = Vec::new();
    let mut due = Vec::new();
    for (position, host) in hosts.iter().enumerate().filter(|(_, host)| request.scope.is_node(host)) {
        let has_begun = host.notes.begun_reboot().is_some();
        begun.extend(has_begun.then_some(host));
        if request.is_wanted(host) && !done.contains(&host.name()) && !(has_begun && host.has_rebooted()) {
            due.push((position, host));
        } else if has_begun {
            plan.to_finish.push(position);
            request.describe_finish(host, &mut plan);
        }
    }
    due.sort_by_key(|(_, host)| Turn::of(host, cluster));
    let mut obstacles = request.scope.unreached("reboot");
    obstacles.extend(hosts.iter().filter(|host| request.scope.includes(host)).filter_map(too_old));
    obstacles.extend(request.scope.quorum_obstacles(&begun));
    obstacles.extend(due.iter().flat_map(|(_, host)| request.obstacles(host)));
    if !obstacles.is_empty() {
        return Err(obstacles);
    }
    for (position, host) in &due {
        plan.to_reboot.push(*position);
        request.describe_reboot(host, &mut plan);
    }
    let rebooting: Vec<&Host> = due.iter().map(|(_, host)| *host).collect();
    if !done.is_empty() {
        plan.outline
            .warnings
            .push(format!("this continues an interrupted command, which has rebooted {}", listed(&done)));
    }
    plan.outline.warnings.extend(cluster.iter().flat_map(|cluster| request.warnings(&rebooting, cluster)));
    Ok(plan)
}

/// The positions of the hosts whose notes can go. There are none while an interrupted command may still be continued.
pub fn spent_notes(hosts: &[Host], now_s: u64) -> Vec<usize> {
    if hosts.iter().any(|host| host.has_unfinished_reboot(now_s)) {
        return Vec::new();
    }
    let noted = hosts.iter().enumerate().filter(|(_, host)| host.notes.reboot.is_some());
    noted.map(|(position, _)| position).collect()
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

    /// The names of the wanted hosts that an interrupted command has rebooted, if this command continues that one.
    fn done_hosts(&self) -> Vec<&str> {
        let included = || self.scope.hosts.iter().filter(|host| self.scope.includes(host));
        if !included().any(|host| host.has_unfinished_reboot(self.now_s)) {
            return Vec::new();
        }
        let is_done =
            |host: &&Host| host.has_recent_note(self.now_s) && !host.has_unfinished_reboot(self.now_s);
        included().filter(|host| self.is_wanted(host)).filter(is_done).map(Host::name).collect()
    }

    fn is_wanted(&self, host: &Host) -> bool {
        let is_needed = !self.only_if_needed || host.node.as_ref().is_none_or(|node| node.needs_reboot);
        self.scope.includes(host) && is_needed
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

    fn describe_finish(&self, host: &Host, plan: &mut Plan) {
        if host.membership() == Some(Membership::Locked) {
            plan.add_unlock(host);
        }
        let step = if host.has_rebooted() {
            "finish the checks of its reboot"
        } else {
            "call off its interrupted reboot"
        };
        plan.outline.add(host.name(), format!("{step}, and take its tasks back"));
    }

    fn describe_reboot(&self, host: &Host, plan: &mut Plan) {
        let name = host.name();
        let begun = host.notes.begun_reboot();
        let availability =
            begun.map(|begun| begun.availability).or(self.member_on(host).map(|member| member.availability));
        let moves =
            |task: &&HostedTask| task.fate == Fate::Moves && availability != Some(Availability::Drain);
        let (moving, mut staying): (Vec<&HostedTask>, Vec<_>) = self.tasks_on(host).iter().partition(moves);
        if !moving.is_empty() {
            plan.outline
                .add(name, format!("move {} to other nodes", listed(moving.iter().map(|task| &task.name))));
        }
        staying.sort_by_key(|task| task.stop_rank);
        staying.into_iter().for_each(|task| plan.outline.add(name, describe_stop(task)));
        plan.outline.add(name, "reboot");
        let is_locked = self.scope.cluster.is_some_and(|cluster| cluster.is_locked);
        if (is_locked && self.member_on(host).is_some_and(Member::is_manager))
            || host.membership() == Some(Membership::Locked)
        {
            plan.add_unlock(host);
        }
        let has_moves = !moving.is_empty() || begun.is_some_and(|begun| !begun.moved.is_empty());
        if has_moves && availability == Some(Availability::Active) {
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
