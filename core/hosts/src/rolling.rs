//! Decides which hosts `host upgrade` and `host reboot` visit, in which order, and when the next one may restart.

use crate::cluster::Cluster;
use crate::host::{Host, Membership, NodeInfo};
use crate::notes::Baseline;
use crate::outline::Obstacle;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The order of the hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Turn {
    Broken,
    /// An earlier command has stopped here.
    Unchecked,
    Worker,
    Follower,
    Leader,
}

impl Turn {
    pub fn of(host: &Host, cluster: Option<&Cluster>) -> Self {
        let member = cluster.and_then(|cluster| cluster.member_on(host));
        let is_unchecked = host.notes.baseline.is_some() || host.notes.begun_reboot().is_some();
        match member {
            _ if host.membership() != Some(Membership::Active) => Self::Broken,
            Some(member) if member.is_gone() => Self::Broken,
            None if is_unchecked => Self::Broken,
            Some(_) if is_unchecked => Self::Unchecked,
            Some(member) if member.voter.is_some_and(|voter| voter.is_leader) => Self::Leader,
            _ if host.node.as_ref().is_some_and(|node| node.is_manager) => Self::Follower,
            _ => Self::Worker,
        }
    }
}

/// The hosts that a command is about.
#[derive(Debug, Clone, Copy)]
pub struct Scope<'a> {
    pub hosts: &'a [Host],
    /// `None` if no manager has a quorum.
    pub cluster: Option<&'a Cluster>,
    /// The hosts that the user has named. Empty means every node.
    pub only: &'a [String],
}

fn is_called(host: &Host, reference: &str) -> bool {
    host.name().eq_ignore_ascii_case(reference) || host.destination.is_called(reference)
}

impl Scope<'_> {
    pub(crate) fn is_node(&self, host: &Host) -> bool {
        match self.cluster {
            Some(cluster) => cluster.member_on(host).is_some(),
            None => !host.is_copy && (host.is_stopped_node() || host.cluster_id().is_some()),
        }
    }

    pub(crate) fn includes(&self, host: &Host) -> bool {
        self.is_node(host)
            && (self.only.is_empty() || self.only.iter().any(|reference| is_called(host, reference)))
    }

    /// `verb` is the command's.
    pub(crate) fn unreached(&self, verb: &str) -> Vec<Obstacle> {
        let is_reached =
            |reference: &str| self.hosts.iter().any(|host| self.is_node(host) && is_called(host, reference));
        let names: Vec<&String> = match self.cluster {
            Some(cluster) if self.only.is_empty() => unreached_members(cluster, self.hosts),
            _ => self.only.iter().filter(|reference| !is_reached(reference)).collect(),
        };
        names.iter().map(|name| self.explain_absence(name, verb)).collect()
    }

    fn explain_absence(&self, name: &str, verb: &str) -> Obstacle {
        if self
            .cluster
            .is_some_and(|cluster| !cluster.present().any(|member| member.name.eq_ignore_ascii_case(name)))
        {
            return Obstacle::new(name, "no node has this name", "`swarmctl node ls` lists the nodes");
        }
        let help = format!(
            "wait if it is booting, fix its login, or give the context one with `swarmctl host add USER@HOST`; to skip it, name only the \
             other hosts to {verb}"
        );
        Obstacle::new(name, "ssh has not reached this node", help)
    }

    /// The managers that are down, apart from those on `repaired`, which come first. Without a quorum, there must be such hosts.
    pub(crate) fn quorum_obstacles(&self, repaired: &[&Host]) -> Vec<Obstacle> {
        let Some(cluster) = self.cluster else {
            let obstacle = Obstacle::new("the cluster", "no manager with a quorum responds", FIX_FIRST);
            return Vec::from_iter(repaired.is_empty().then_some(obstacle));
        };
        let down = cluster.managers().filter(|manager| !manager.is_working_manager());
        down.filter(|manager| repaired.iter().all(|host| cluster.member_on(host) != Some(manager)))
            .map(|manager| {
                Obstacle::new(&manager.name, "this manager is down, so no other host may restart", FIX_FIRST)
            })
            .collect()
    }
}

pub(crate) const FIX_FIRST: &str = "fix that first; `swarmctl doctor` shows the cause";

/// A command that restarts a manager has to reach the others too.
pub(crate) fn access_obstacle(host: &Host) -> Option<Obstacle> {
    let login = &host.facts.login;
    let cause = format!("{} is not in the group swarm, and cannot watch this manager's health", login.user);
    (!login.can_use_socket && host.node.as_ref().is_some_and(|node| node.is_manager))
        .then(|| Obstacle::new(host.name(), cause, format!("run `swarmctl host add {}`", host.destination)))
}

/// The names of the nodes that are on none of these hosts.
pub fn unreached_members<'c>(cluster: &'c Cluster, hosts: &[Host]) -> Vec<&'c String> {
    cluster
        .present()
        .filter(|member| cluster.host_of(member, hosts).is_none())
        .map(|member| &member.name)
        .collect()
}

/// Whether this host may restart. The error says why not.
pub fn check_other_managers(host: &Host, cluster: &Cluster) -> Result<(), String> {
    match cluster
        .managers()
        .find(|manager| !manager.is_working_manager() && cluster.member_on(host) != Some(manager))
    {
        Some(down) => Err(format!("the manager {} is not available", down.name)),
        None => Ok(()),
    }
}

/// Whether a restarted daemon works as it did `before`. `cluster` must be read before `now`, so that a current log can match it.
pub fn check_recovery(before: &Baseline, cluster: &Cluster, now: &NodeInfo) -> Result<(), &'static str> {
    let member = cluster.member(&now.id).ok_or("the cluster does not list it")?;
    let applied = now.replica.as_ref().map_or(0, |replica| replica.raft_applied);
    if now.membership == Membership::Locked {
        Err("it is locked")
    } else if now.session_manager.is_empty() || !member.is_ready() {
        Err("it is not Ready")
    } else if member.is_manager() && (!member.is_working_manager() || applied < cluster.raft_applied) {
        Err("its Raft log is not current")
    } else if !now.has_docker && before.has_docker {
        Err("it has not connected to Docker")
    } else {
        Ok(())
    }
}
