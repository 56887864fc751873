//! Plans `host upgrade`.
//!
//! A failed or interrupted upgrade can leave a daemon stopped or locked, and with it the whole cluster without a quorum. Such hosts come
//! first, and need no working cluster.

use crate::cluster::{Cluster, Member};
use crate::host::{Host, Membership};
use crate::notes::Baseline;
use crate::outline::{Obstacle, Outline};
use crate::package_choice::{self, PackageChoice};
use crate::requirements;
use crate::rolling::{FIX_FIRST, Scope, Turn, access_obstacle};
use crate::setup::neglect_warnings;
use crate::version::Version;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::NodeState;

/// For the package and its unpacked files.
const UPGRADE_BYTES: u64 = 256 << 20;
/// Earlier daemons serve names themselves.
const FIRST_WITH_STANDBY: Version = Version(0, 12, 0);

pub struct Request<'a> {
    pub hosts: &'a [Host],
    /// `None` if no manager has a quorum.
    pub cluster: Option<&'a Cluster>,
    pub packages: &'a [PackageChoice],
    /// The user has named the packages' directory, so older ones are no accident.
    pub are_packages_named: bool,
    /// The hosts that the user has named. Empty means every node.
    pub only: &'a [String],
    /// The URLs of the routes that do not work.
    pub broken_routes: &'a [String],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The host's position.
    pub host: usize,
    /// `None` if it runs the build already, and only has to be unlocked or checked.
    pub package: Option<PackageChoice>,
}

#[derive(Debug, Clone, Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    pub needs_unlock_key: bool,
    pub outline: Outline,
}

pub fn plan(request: &Request<'_>) -> Result<Plan, Vec<Obstacle>> {
    let mut obstacles = request.scope().unreached("upgrade");
    let mut due = Vec::new();
    let mut current = Vec::new();
    for (position, host) in
        request.hosts.iter().enumerate().filter(|(_, host)| request.scope().includes(host))
    {
        match request.package_for(host) {
            Ok(None) if host.membership() != Some(Membership::Locked) && host.notes.baseline.is_none() => {
                current.push(host)
            }
            Ok(package) => due.push((host, Step { host: position, package })),
            Err(found) => obstacles.extend(found),
        }
    }
    due.sort_by_key(|(host, _)| Turn::of(host, request.cluster));
    let repaired: Vec<&Host> = due
        .iter()
        .map(|(host, _)| *host)
        .filter(|host| Turn::of(host, request.cluster) <= Turn::Unchecked)
        .collect();
    obstacles.extend(request.health_obstacles(&current, &repaired));
    if !obstacles.is_empty() {
        return Err(obstacles);
    }
    let mut plan = Plan::default();
    for (host, step) in due {
        request.add_step(&mut plan, host, step);
    }
    plan.outline
        .warnings
        .extend(request.broken_routes.iter().map(|url| format!("{url} does not work before the upgrade")));
    plan.outline
        .warnings
        .extend(request.cluster.iter().flat_map(|cluster| neglect_warnings(request.hosts, cluster)));
    Ok(plan)
}

impl Request<'_> {
    fn member_on(&self, host: &Host) -> Option<&Member> {
        self.cluster?.member_on(host)
    }

    fn scope(&self) -> Scope<'_> {
        Scope { hosts: self.hosts, cluster: self.cluster, only: self.only }
    }

    /// A version that was installed but has never connected does not count, so a failed upgrade can be undone.
    fn version_of(&self, host: &Host) -> Option<Version> {
        let before_failure = host
            .notes
            .baseline
            .as_ref()
            .filter(|_| host.node.is_none())
            .and_then(|baseline| baseline.version);
        self.member_on(host).map(|member| member.version).or(before_failure).or(host.facts.swarmd.version)
    }

    /// `None` if the host runs it already.
    fn package_for(&self, host: &Host) -> Result<Option<PackageChoice>, Vec<Obstacle>> {
        let latest = package_choice::latest(self.packages);
        let choice = package_choice::choose(&latest, package_choice::newest(&latest), host)
            .map_err(|obstacle| Vec::from([obstacle]))?;
        if choice.package.runs_on(host) && host.node.is_some() {
            return Ok(None);
        }
        let mut obstacles = requirements::of_package(host, UPGRADE_BYTES);
        obstacles.extend(self.downgrade_obstacle(host, choice.package.version));
        obstacles.extend(access_obstacle(host));
        if obstacles.is_empty() { Ok(Some(choice)) } else { Err(obstacles) }
    }

    /// Versions of one feature level read each other's files.
    fn downgrade_obstacle(&self, host: &Host, offered: Version) -> Option<Obstacle> {
        let newer = self.version_of(host).filter(|version| *version > offered)?;
        let has_same_level = newer.without_patch() == offered.without_patch();
        if has_same_level && self.are_packages_named {
            return None;
        }
        let way_back = match has_same_level {
            true => "name the packages with `--packages DIR`",
            false => {
                "follow \"Downgrade\" in the upgrade guide, because the host's files may have a newer format"
            }
        };
        Some(Obstacle::new(
            host.name(),
            format!("it runs swarmd {newer}, and {offered} would be a downgrade"),
            format!(
                "to upgrade, run the newest release's `install.sh`, or `make install` in the newest source; to go back, {way_back}"
            ),
        ))
    }

    /// `current`: the hosts that have the new build.
    fn health_obstacles(&self, current: &[&Host], repaired: &[&Host]) -> Vec<Obstacle> {
        let mut found = self.scope().quorum_obstacles(repaired);
        let workers =
            current.iter().filter_map(|host| self.member_on(host)).filter(|member| !member.is_manager());
        for member in workers.filter(|member| !member.is_ready() && member.state != NodeState::Disconnected) {
            found.push(Obstacle::new(&member.name, "it runs the new build, but is not Ready", FIX_FIRST));
        }
        found
    }

    fn add_step(&self, plan: &mut Plan, host: &Host, step: Step) {
        let name = host.name();
        if let Some(choice) = &step.package {
            plan.outline.add(name, format!("install {}, and restart the daemon", choice.package));
            if let Some(newer) = self.version_of(host).filter(|version| *version > choice.package.version) {
                plan.outline.warnings.push(format!("{name} goes back from swarmd {newer}"));
            } else if host
                .kept_package
                .as_ref()
                .is_some_and(|kept| kept.source_time_s > choice.package.source_time_s)
            {
                plan.outline.warnings.push(format!("{name} has a build of a later commit than this package"));
            }
        }
        let gets_locked = self.cluster.is_some_and(|cluster| cluster.is_locked)
            && self.member_on(host).is_some_and(Member::is_manager);
        if gets_locked || host.membership() == Some(Membership::Locked) {
            plan.needs_unlock_key = true;
            plan.outline.add(name, "unlock the manager");
        }
        if step.package.is_none() {
            plan.outline.add(name, "repeat the checks of its upgrade");
        }
        if let Some(old) = self.version_of(host).filter(|version| *version < FIRST_WITH_STANDBY) {
            plan.outline.warnings.push(format!(
                "{name} runs {old}, so name lookups in its containers fail during this one restart"
            ));
        }
        plan.steps.push(step);
    }
}

/// A host that has failed its checks must meet the same baseline in every later attempt.
pub fn baseline(host: &Host, working_routes: Vec<String>) -> Baseline {
    let has_docker = host.node.as_ref().is_some_and(|node| node.has_docker);
    host.notes.baseline.clone().unwrap_or(Baseline {
        version: host.facts.swarmd.version,
        has_docker,
        routes: working_routes,
    })
}
