//! Random histories of a cluster whose servers are restored, return and have wrong clocks. The model knows where each backup really
//! comes from, which the inventory has to derive from the repository.

use super::*;
use crate::backups::*;
use alloc::collections::BTreeSet;

const SEEDS: u128 = 300;
const EVENTS: usize = 60;
const MAX_SERVERS: usize = 4;
const DAY_MS: u64 = 24 * 3_600_000;

#[derive(Clone)]
struct Server {
    state: State,
    /// Relative to a clock that is 1,000 days slow.
    clock_ms: u64,
    /// The backups that lead to its data, by their positions in `World::made`.
    line: BTreeSet<usize>,
}

struct Made {
    backup: Backup,
    server: usize,
    real_ms: u64,
    /// The number of clock changes before it.
    jumps: u64,
    /// For a backup of the cluster's state.
    state: Option<State>,
    is_deleted: bool,
}

#[derive(Default)]
struct World {
    drawn: u128,
    real_ms: u64,
    jumps: u64,
    servers: Vec<Server>,
    /// In the true order.
    made: Vec<Made>,
    outcomes: BTreeSet<&'static str>,
}

fn location() -> KeyText {
    KeyText("/srv".into())
}

impl Server {
    fn apply(&mut self, command: impl Into<Command>) {
        let index = self.state.revision() + 1;
        let reply =
            apply(&mut self.state, index, &Entry { request: None, now_ms: 1, command: command.into() }).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    fn recover(&mut self, random: u32, fork: Fork) {
        let manager =
            ManagerInfo { raft_id: 2, addr: "192.168.0.1:2377".parse().unwrap(), member: MemberState::Voter };
        let replace =
            ReplaceManagers { survivor: admission(0, Role::Manager), manager, random, fork: Some(fork) };
        self.apply(Command::ReplaceManagers(Box::new(replace)));
    }
}

impl World {
    fn new(seed: u128) -> Self {
        let mut server =
            Server { state: Cluster::new().state, clock_ms: 1_000 * DAY_MS, line: BTreeSet::new() };
        server.apply(BackupChange::SetRepository(Some(Repository {
            location: location(),
            environment: BTreeMap::new(),
        })));
        Self { drawn: seed << 20, servers: vec![server], ..Self::default() }
    }

    fn below(&mut self, limit: usize) -> usize {
        below(&mut self.drawn, limit)
    }

    fn repository(&self) -> Vec<Backup> {
        self.made.iter().filter(|made| !made.is_deleted).map(|made| made.backup.clone()).collect()
    }

    fn position(backup: &Backup) -> usize {
        backup.id.parse().unwrap()
    }

    fn step(&mut self) {
        self.real_ms += [1_000, 3_600_000, DAY_MS, 5 * DAY_MS][self.below(4)];
        let server = self.below(self.servers.len());
        let has_room = self.servers.len() < MAX_SERVERS;
        match self.below(20) {
            0 if has_room => self.restore(),
            1 if has_room => self.force_recovery(server),
            2 => {
                self.jumps += 1;
                self.servers[server].clock_ms = [0, 999, 1_000, 5_000][self.below(4)] * DAY_MS;
            }
            3 => self.servers[server].apply(BackupChange::SetPaused(false)),
            4 | 5 => self.prune(server),
            event => self.back_up(server, event % 3 == 0, event > 16),
        }
    }

    /// The look for a successor may fail, or be a little old.
    fn may_write(&mut self, server: usize) -> bool {
        let repository = self.repository();
        let successors = Inventory::new(&self.servers[server].state, &repository, 0).successors();
        if let Some(successors) = successors.filter(|_| self.below(3) > 0) {
            self.servers[server].apply(BackupChange::NoteSuccessors(successors));
            assert!(self.servers[server].state.backup_settings().is_paused);
            self.outcomes.insert("stopped");
        }
        !self.servers[server].state.backup_settings().is_paused
    }

    fn back_up(&mut self, index: usize, is_of_state: bool, is_manual: bool) {
        if !self.may_write(index) {
            return;
        }
        let server = &mut self.servers[index];
        let reason = if is_manual { BackupReason::Manual } else { BackupReason::Schedule };
        let mut backup = draft(&server.state, reason, self.real_ms + server.clock_ms).unwrap();
        backup.id = format!("{:08}", self.made.len());
        backup.volumes.extend((!is_of_state).then(|| SavedVolume {
            name: "data".into(),
            slot: 1,
            ..Default::default()
        }));
        let state = is_of_state.then(|| server.state.clone());
        let subject = if is_of_state {
            BackupSubject::Cluster
        } else {
            BackupSubject::Volume { name: "data".into(), node: id(0) }
        };
        let result = Ok(BackupSuccess { order: backup.order, ..Default::default() });
        server.apply(BackupChange::Note { location: location(), subjects: vec![subject], result });
        server.line.insert(self.made.len());
        self.made.push(Made {
            backup,
            server: index,
            real_ms: self.real_ms,
            jumps: self.jumps,
            state,
            is_deleted: false,
        });
    }

    /// The operator answers a question with any backup.
    fn restore(&mut self) {
        let repository = self.repository();
        let states = Vec::from_iter(repository.iter().filter(|backup| backup.volumes.is_empty()));
        let (chosen, fork) = match choose_state_backup(&repository, 0, None) {
            Err(RestoreError::Undecided(_)) => {
                self.outcomes.insert("asked for a state");
                choose_state_backup(&repository, 0, Some(&states[self.below(states.len())].id)).unwrap()
            }
            Err(_) => return assert!(states.is_empty()),
            Ok((chosen, fork)) => {
                // No other server has a state that the chosen one does not continue.
                let line = &self.servers[self.made[Self::position(chosen)].server].line;
                assert!(states.iter().all(|state| line.contains(&Self::position(state))));
                assert_eq!(states.last(), Some(&chosen));
                (chosen, fork)
            }
        };
        let made = &self.made[Self::position(chosen)];
        let restored = Server { state: made.state.clone().unwrap(), ..self.servers[made.server].clone() };
        self.add(restored, fork);
    }

    fn force_recovery(&mut self, server: usize) {
        self.add(self.servers[server].clone(), Fork::default());
    }

    fn add(&mut self, mut server: Server, fork: Fork) {
        server.recover(self.servers.len() as u32, fork);
        self.servers.push(server);
    }

    fn prune(&mut self, server: usize) {
        if !self.may_write(server) {
            return;
        }
        let repository = self.repository();
        for expired in Inventory::new(&self.servers[server].state, &repository, 0).expired() {
            let made = &mut self.made[Self::position(expired)];
            assert!(self.servers[server].line.contains(&Self::position(expired)));
            let is_young = self.real_ms - made.real_ms < 30 * DAY_MS && self.jumps - made.jumps <= 1;
            assert!(!(is_young && expired.reason() == Some(BackupReason::Manual)));
            made.is_deleted = true;
            self.outcomes.insert("pruned");
        }
    }

    fn check_default(&self, server: &Server) -> &'static str {
        let repository = self.repository();
        let of_volume = repository.iter().filter(|backup| !backup.volumes.is_empty());
        let (own, others): (Vec<_>, Vec<_>) =
            of_volume.partition(|backup| server.line.contains(&Self::position(backup)));
        match Inventory::new(&server.state, &repository, 0).of_volume("data", None).latest() {
            Ok(None) if own.is_empty() && others.is_empty() => "none",
            Ok(Some(choice)) if own.last() == Some(&choice.backup) => {
                assert_eq!(choice.warnings.is_empty(), others.is_empty());
                if others.is_empty() { "chosen" } else { "warned" }
            }
            Err(RestoreError::Undecided(_)) if !others.is_empty() => "asked",
            wrong => panic!("{wrong:?} instead of {:?}", own.last()),
        }
    }
}

#[test]
fn default_is_the_newest_backup_of_the_own_history_or_a_question() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for _ in 0..EVENTS {
            world.step();
            outcomes.extend(world.servers.iter().map(|server| world.check_default(server)));
        }
        outcomes.extend(world.outcomes);
    }
    assert_eq!(
        outcomes,
        ["asked", "asked for a state", "chosen", "none", "pruned", "stopped", "warned"].into()
    );
}
