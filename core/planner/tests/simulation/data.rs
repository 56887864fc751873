//! Loses and restores volumes, and checks what containers do to data: O9, O10, and O2's rule for local volumes.

use crate::app::{AGENT_VOLUME, DATABASE_VOLUME, Data};
use crate::checks::require;
use crate::host::{Attempt, SimContainer};
use crate::world::{Checked, HOSTS, World};
use std::collections::BTreeSet;
use swarm_model::Task;
use swarm_state::{Command, NoteImport, Reply, ReportTasks, State};

const VOLUMES: [&str; 2] = [DATABASE_VOLUME, AGENT_VOLUME];

#[derive(Default)]
pub struct DataLedger {
    /// The host that has written the database's volume last.
    database_host: Option<usize>,
    /// The hosts and volumes for which the managers have heard of a container or an import, unless an operator has accepted the loss.
    had_data: BTreeSet<(usize, &'static str)>,
}

impl DataLedger {
    /// The cluster forgets the volumes that global services had on a removed node.
    pub fn note_new_member(&mut self, host: usize) {
        self.had_data.remove(&(host, AGENT_VOLUME));
    }
}

impl World {
    /// A prune, or a reset of the engine's directory. Either way the volume's containers are gone.
    pub fn lose_volume(&mut self, number: usize) {
        let (name, is_recreated) = (self.pick(&VOLUMES), self.percent(50));
        self.note_containers(number);
        let host = &mut self.hosts[number];
        host.containers.retain(|_, container| container.data != Data::Local(name));
        host.disk.lose(name, is_recreated);
        self.note(format!("h{number} loses volume {name}"));
    }

    /// The operator imports or forgets each volume for which a task waits.
    pub fn resolve_missing_volumes(&mut self) -> Checked {
        for (number, name) in (0..HOSTS).flat_map(|number| VOLUMES.map(|name| (number, name))) {
            let is_waiting = |task: &Task| task.is_live() && task.status.data.is_missing_volume(name);
            let host = &self.hosts[number];
            if !self.state.tasks_on(&host.node).any(is_waiting) || host.disk.has_files(name) {
                continue;
            }
            self.seen.insert("task waited for its volume".into());
            if self.percent(50) {
                self.import(number, name, "volume imported")?;
            } else {
                self.forget(number, name)?;
            }
        }
        Ok(())
    }

    /// Restores the database on this host if the host with its data has been removed.
    pub fn replace_removed_holder(&mut self, number: usize) -> Checked {
        if self.data_ledger.database_host.is_none_or(|holder| self.hosts[holder].is_member) {
            return Ok(());
        }
        self.import(number, DATABASE_VOLUME, "volume imported elsewhere")
    }

    fn import(&mut self, number: usize, name: &'static str, event: &str) -> Checked {
        let import = NoteImport { name: name.into(), node: self.hosts[number].node, stack: None };
        if !self.hosts[number].is_connected || self.ask(Command::NoteImport(import))? != Reply::Done {
            return Ok(());
        }
        self.note(format!("volume {name} is imported on h{number}"));
        self.seen.insert(event.into());
        self.hosts[number].disk.write(name);
        if name == DATABASE_VOLUME {
            self.data_ledger.had_data.retain(|(_, other)| *other != name);
            self.data_ledger.database_host = Some(number);
        }
        self.data_ledger.had_data.insert((number, name));
        Ok(())
    }

    fn forget(&mut self, number: usize, name: &'static str) -> Checked {
        let forget = Command::ForgetVolume { name: name.into(), node: Some(self.hosts[number].node) };
        if let Reply::Volumes(_) = self.ask(forget)? {
            self.note(format!("volume {name} is forgotten on h{number}"));
            self.seen.insert("volume forgotten".into());
            self.data_ledger.had_data.remove(&(number, name));
            self.data_ledger.database_host.take_if(|_| name == DATABASE_VOLUME);
        }
        Ok(())
    }

    pub fn note_reported_data(&mut self, before: &State, command: &Command) {
        let Command::ReportTasks(ReportTasks { node, tasks }) = command else { return };
        let number = self.hosts.iter().position(|host| host.node == *node).unwrap();
        for (id, status) in tasks {
            if let Some(SimContainer { data: Data::Local(name), .. }) = self.hosts[number].containers.get(id)
                && !status.container.is_empty()
                && before.has_slots()
            {
                self.data_ledger.had_data.insert((number, name));
            }
        }
    }

    pub fn check_data(&mut self, host: usize, attempt: &Attempt) -> Checked {
        let Some(container) = &attempt.container else { return Ok(()) };
        let task = format!("{}.{}", attempt.task.service_name, attempt.task.slot);
        match container.data {
            Data::None | Data::Anonymous => Ok(()),
            Data::Bind | Data::Shared => self.check_shared_writers(host, container, &task),
            Data::Local(name) => {
                // A step shares the volume with the tasks of its own service.
                let may_share = |other: &SimContainer| {
                    other.step_of == Some(container.service) || container.step_of == Some(other.service)
                };
                if self.runs_beside(host, container, |other| other.data == container.data && may_share(other))
                {
                    self.seen.insert("step shared a volume".into());
                }
                // O11 has the rule for two steps.
                let is_sibling =
                    |other: &SimContainer| other.step_of.is_some() && other.step_of == container.step_of;
                let is_user = |other: &SimContainer| {
                    other.data == container.data && !may_share(other) && !is_sibling(other)
                };
                require(!self.runs_beside(host, container, is_user), || {
                    format!("O9: {task} starts beside another user of volume {name}")
                })?;
                // A host that is cut off may not have the assignment that says so yet.
                let had_data =
                    self.data_ledger.had_data.contains(&(host, name)) && self.hosts[host].is_connected;
                require(!(had_data && attempt.is_on_empty_volume), || {
                    format!("O10: {task} starts on an empty volume that had data")
                })?;
                if name == DATABASE_VOLUME { self.check_database_host(host, &task) } else { Ok(()) }
            }
        }
    }

    fn runs_beside(&self, host: usize, new: &SimContainer, counts: impl Fn(&SimContainer) -> bool) -> bool {
        let mut others = self.hosts[host].containers.values().filter(|other| other.id != new.id);
        others.any(|other| other.is_running(self.now_ms) && counts(other))
    }

    /// Replicas write beside each other on request. Nothing can fence a container on a host that is cut off.
    fn check_shared_writers(&mut self, host: usize, new: &SimContainer, task: &str) -> Checked {
        let Some(app) = self.apps.get(&new.service) else { return Ok(()) };
        let is_twin = |other: &SimContainer| {
            (other.service, other.slot, other.data) == (new.service, new.slot, new.data) && !other.was_cut_off
        };
        let mut hosts = if new.slot == 0 { host..host + 1 } else { 0..HOSTS };
        if new.was_cut_off || !self.state.has_slots() || !hosts.any(|on| self.runs_beside(on, new, is_twin)) {
            return Ok(());
        }
        self.seen.insert("second writer on request".into());
        require(app.order == Some("start-first"), || format!("O9: {task} starts beside another writer"))
    }

    fn check_database_host(&mut self, host: usize, task: &str) -> Checked {
        // A removed host that is cut off keeps running its copy, even after an import elsewhere.
        if !self.hosts[host].is_member && self.data_ledger.database_host.is_some() {
            return Ok(());
        }
        let last = self.data_ledger.database_host.replace(host);
        self.seen.extend(last.map(|_| "volume reused".into()));
        require(last.is_none_or(|last| last == host), || {
            format!("O2: {task} starts on h{host}, away from its data")
        })
    }
}
