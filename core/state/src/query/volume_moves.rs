//! Reads the records of volume moves, and checks whether a move or an import is possible.

use crate::limits::{MAX_ACTIVE_MOVES, MAX_VOLUMES, MAX_VOLUMES_PER_MOVE};
use crate::{BeginMove, Refusal, State, VolumeConflict};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{DnsName, NodeId, OutdatedCopy, RequestId, Service, ServiceId, Task, Volume, VolumeMove};

impl State {
    /// Also returns a move that has ended recently.
    pub fn volume_move(&self, id: &RequestId) -> Option<&VolumeMove> {
        self.tables.volume_moves.get(id).map(|record| &**record)
    }

    pub fn active_moves(&self) -> impl Iterator<Item = &VolumeMove> {
        self.tables.volume_moves.values().map(|record| &**record).filter(|record| record.is_active())
    }

    /// The moves that need a leader: the active ones, and those that may still return.
    pub fn unfinished_moves(&self) -> impl Iterator<Item = &VolumeMove> {
        let records = self.tables.volume_moves.values().map(|record| &**record);
        records.filter(|record| record.is_active() || record.is_watching())
    }

    /// The completed move that returns if this slot fails.
    pub fn move_watching(&self, service: ServiceId, slot: u32) -> Option<&VolumeMove> {
        self.unfinished_moves()
            .find(|record| record.is_watching() && record.watched.contains(&(service, slot)))
    }

    /// The move that reads or writes this volume on this node. No task may start on the volume until it ends.
    pub fn move_at(&self, node: NodeId, name: &str) -> Option<&VolumeMove> {
        self.active_moves()
            .find(|record| [record.from, record.to].contains(&node) && record.volumes.contains(name))
    }

    /// The node to which this copy of a volume is moving.
    pub fn move_target(&self, node: NodeId, name: &str) -> Option<NodeId> {
        self.move_at(node, name).filter(|record| record.from == node).map(|record| record.to)
    }

    /// Sorted by name and node.
    pub fn outdated_copies(&self) -> impl Iterator<Item = &OutdatedCopy> {
        self.tables.outdated_copies.values().map(|copy| &**copy)
    }

    pub fn is_outdated_copy(&self, node: NodeId, name: &str) -> bool {
        self.tables.outdated_copies.contains_key(&(name.to_string(), node))
    }

    /// The records of a volume, for all services, slots and nodes.
    pub fn volumes_named<'s>(&'s self, name: &'s str) -> impl Iterator<Item = &'s Volume> {
        let services = self.indices.volume_slots.get(name).into_iter().flatten();
        services.flat_map(move |(service, slots)| {
            slots.iter().filter_map(move |slot| self.volume(service, *slot, name))
        })
    }

    /// The tasks that may have a container on this volume.
    pub fn volume_users<'s>(&'s self, node: NodeId, name: &'s str) -> impl Iterator<Item = &'s Task> {
        self.tasks_on(&node).filter(move |task| {
            !task.is_held && !task.status.state.is_final() && task.volumes.iter().any(|used| used == name)
        })
    }

    /// For each slot whose next task would mount volumes that are on `node`: its service, and those volumes.
    pub fn mounts_on(&self, node: NodeId) -> Vec<(&Service, Vec<String>)> {
        let mut mounts = Vec::new();
        let has_records =
            |service: &&Service| !service.spec.local_volumes.is_empty() && !service.spec.mode.is_global();
        for service in
            self.services().filter(has_records).filter(|service| self.step_owner(service).is_none())
        {
            // A job, and a service that has not had a task, use the records of others.
            let recorded = self.recorded_volumes(&service.spec.name, 1).map(|volume| volume.slot);
            for slot in recorded.chain([1]).collect::<BTreeSet<u32>>() {
                let mut names = service.volumes_of(service.version, slot);
                names.retain(|name| {
                    self.volume_for(service, slot, name).is_some_and(|home| home.node == node)
                });
                if !names.is_empty() {
                    mounts.push((service, names));
                }
            }
        }
        mounts
    }

    /// A volume, and all that must stay on the same node because tasks mount them together.
    pub fn volumes_tied_to(&self, node: NodeId, name: &str) -> BTreeSet<String> {
        let mut of_removed_services: BTreeMap<(&DnsName, u32), Vec<String>> = BTreeMap::new();
        for volume in self.volumes().filter(|volume| volume.node == node && !volume.is_unclaimed()) {
            if self.service_named(&volume.service).is_none() {
                of_removed_services
                    .entry((&volume.service, volume.slot))
                    .or_default()
                    .push(volume.name.clone());
            }
        }
        let mut groups: Vec<Vec<String>> = of_removed_services.into_values().collect();
        groups.extend(self.mounts_on(node).into_iter().map(|(_, names)| names));
        groups.extend(self.tasks_on(&node).filter(|task| task.is_live()).map(|task| task.volumes.clone()));
        let mut tied = BTreeSet::from([name.to_string()]);
        while tied.len() <= MAX_VOLUMES_PER_MOVE
            && let Some(index) = groups.iter().position(|group| group.iter().any(|name| tied.contains(name)))
        {
            tied.extend(groups.swap_remove(index));
        }
        tied
    }

    /// True if no other volume has to move with these.
    pub fn can_move_alone(&self, node: NodeId, volumes: &BTreeSet<String>) -> bool {
        self.mounts_on(node).iter().all(|(_, names)| {
            let moving = names.iter().filter(|name| volumes.contains(*name)).count();
            moving == 0 || moving == names.len()
        })
    }

    /// Also fails during a restore.
    pub fn check_not_moving(&self, node: NodeId, name: &str) -> Result<(), Refusal> {
        match self.restore_at(node, name) {
            Some(_) => Err(VolumeConflict::Restoring(name.into()).into()),
            None => self.check_mountable(node, name),
        }
    }

    /// Fails while a move or a restore lets no task start on the volume.
    pub(crate) fn check_mountable(&self, node: NodeId, name: &str) -> Result<(), Refusal> {
        if self.restore_at(node, name).is_some_and(|restore| restore.blocks_tasks()) {
            return Err(VolumeConflict::Restoring(name.into()).into());
        }
        match self.move_at(node, name) {
            Some(record) => {
                Err(VolumeConflict::Moving { name: name.into(), host: self.hostname(record.to) }.into())
            }
            None => Ok(()),
        }
    }

    /// A task that waits for this missing volume does not count, so that it can be imported.
    pub fn check_volume_unused(&self, node: NodeId, name: &str) -> Result<(), Refusal> {
        let mut users = self.volume_users(node, name);
        let Some(user) = users.find(|task| !task.status.data.is_missing_volume(name)) else { return Ok(()) };
        let (service, host) = (user.service_name.to_string(), self.hostname(node));
        Err(Refusal::VolumeInUse { name: name.into(), service, host })
    }

    pub fn check_move(&self, begin: &BeginMove) -> Result<(), Refusal> {
        if begin.volumes.len() > MAX_VOLUMES_PER_MOVE {
            return Err(Refusal::TooMany { what: "volumes".into(), limit: MAX_VOLUMES_PER_MOVE });
        }
        begin.volumes.iter().try_for_each(|name| self.check_movable(name, begin.from, begin.to))?;
        if begin.volumes.is_empty() || !self.can_move_alone(begin.from, &begin.volumes) {
            return Err(VolumeConflict::MountsChanged.into());
        }
        if self.active_moves().count() >= MAX_ACTIVE_MOVES {
            return Err(Refusal::Limit { what: "volume moves".into(), limit: MAX_ACTIVE_MOVES });
        }
        if self.tables.outdated_copies.len() >= MAX_VOLUMES {
            return Err(Refusal::Limit { what: "outdated copies of volumes".into(), limit: MAX_VOLUMES });
        }
        Ok(())
    }

    fn check_movable(&self, name: &str, from: NodeId, to: NodeId) -> Result<(), Refusal> {
        self.check_not_moving(from, name)?;
        self.check_not_moving(to, name)?;
        let is_job =
            |task: &&Task| self.service(&task.service).is_some_and(|service| service.spec.mode.is_job());
        let conflict = if name.contains("{{") {
            VolumeConflict::Placeholder(name.into())
        } else if let Some(service) = self.global_user(name) {
            VolumeConflict::Global { name: name.into(), service: service.spec.name.to_string() }
        } else if !self.volumes_named(name).any(|volume| volume.node == from && volume.has_data) {
            VolumeConflict::NoData { name: name.into(), host: self.hostname(from) }
        } else if self.volumes_named(name).any(|volume| volume.node == to) {
            VolumeConflict::TargetHasOwn { name: name.into(), host: self.hostname(to) }
        } else if self.tables.outdated_copies.get(&(name.to_string(), to)).is_some_and(|copy| copy.is_last())
        {
            VolumeConflict::TargetHasLast { name: name.into(), host: self.hostname(to) }
        } else if let Some(run) = self.volume_users(from, name).find(is_job) {
            VolumeConflict::RunningJob { name: name.into(), service: run.service_name.to_string() }
        } else {
            return self.check_volume_unused(to, name);
        };
        Err(conflict.into())
    }

    /// Rejects an import whose data no task would use.
    pub fn check_import(&self, node: NodeId, name: &str) -> Result<(), Refusal> {
        self.check_not_moving(node, name)?;
        if self.volumes_named(name).any(|volume| volume.node == node) || self.global_user(name).is_some() {
            return Ok(());
        }
        match self.volumes_named(name).next() {
            Some(_) if self.former_holder(name).is_some() => Ok(()),
            Some(other) => {
                Err(VolumeConflict::Elsewhere { name: name.into(), host: other.hostname.clone() }.into())
            }
            None if self.room_for_volumes() == 0 => {
                Err(Refusal::Limit { what: "volumes".into(), limit: MAX_VOLUMES })
            }
            None => Ok(()),
        }
    }

    /// The node whose records of this volume an import takes over: the only holder that is no longer a member.
    pub fn former_holder(&self, name: &str) -> Option<NodeId> {
        let gone: BTreeSet<NodeId> = self
            .volumes_named(name)
            .map(|volume| volume.node)
            .filter(|node| !self.has_member(*node))
            .collect();
        gone.first().copied().filter(|_| gone.len() == 1 && self.has_data_rules())
    }

    /// A global service or job that mounts this volume.
    pub fn global_user(&self, name: &str) -> Option<&Service> {
        self.services().find(|service| {
            service.spec.mode.is_global()
                && service.volumes_of(service.version, 0).iter().any(|used| used == name)
        })
    }
}
