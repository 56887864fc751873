//! Plays one round after another: the actions and the fault, the operator's repair, and the checks.

use super::alarms::Alarms;
use super::cluster::{Cluster, SERVERS};
use super::exceptions::{Circumstances, Strike, check_none_failed};
use super::growth::Growth;
use super::health::await_convergence;
use super::journal::Journal;
use super::operator::{Command, Intent, Operator, Situation};
use super::orders::Orders;
use super::plan::{Action, At, Fault, Harm, Round, Victim};
use super::releases::{History, Outcome, check_canaries};
use super::source::{Edit, Source};
use super::visitors::{Request, Visitor};
use super::{HEALS, join};
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use std::ops::Range;
use std::time::Duration;
use std::{mem, thread};
use swarm_tests::poll::pause;
use swarm_tests::{eventually, within};

/// No command takes this long unless it hangs.
const HANGS: Duration = Duration::from_secs(200);

pub struct Soak<'a, 'w> {
    cluster: &'a Cluster<'w>,
    visitors: &'a [Visitor],
    journal: &'a Journal,
    source: Mutex<Source>,
    situation: Situation,
    history: History,
    alarms: Alarms<'a>,
    pub orders: Orders,
    pub growth: Growth,
}

impl<'a, 'w> Soak<'a, 'w> {
    /// Makes two releases and a backup, so that there is something to go back to.
    pub fn begin(
        cluster: &'a Cluster<'w>,
        visitors: &'a [Visitor],
        journal: &'a Journal,
        spared: usize,
    ) -> Result<Self> {
        let mut soak = Self {
            cluster,
            visitors,
            journal,
            source: Mutex::default(),
            situation: Situation { spared, ..Situation::default() },
            history: History::default(),
            alarms: Alarms::new(&cluster.webhook),
            orders: Orders::default(),
            growth: Growth::default(),
        };
        for action in [Action::Deploy(Edit::Code), Action::Deploy(Edit::Code), Action::Backup] {
            let commands = soak.act(0, At(Duration::ZERO, action))?;
            ensure_success(&commands)?;
            soak.await_release(&commands)?;
        }
        soak.look_around()?;
        Ok(soak)
    }

    /// Fails if the soak cannot continue. Other problems go to the journal.
    pub fn play(&mut self, round: &Round) -> Result<()> {
        let (mut commands, strike) = thread::scope(|scope| self.disturb(scope, round))?;
        if self.must_succeed(round, strike.as_ref()) {
            self.journal.check(ensure_success(&commands));
        }
        within(HEALS, "the nodes return", || self.cluster.ensure_nodes_ready())?;
        within(HEALS, "moves and restores end", || self.cluster.ensure_volume_at_rest())?;
        if self.await_release(&commands)? != Outcome::Succeeded || self.has_paused_update()? {
            commands.extend(self.repair(round)?);
        }
        await_convergence(self.cluster, self.visitors, &self.history.latest()?.1, self.journal)?;
        let has_stopped_database = self.has_stopped_database(round, &commands, strike.as_ref());
        let restores_ms = commands.iter().filter_map(restore_time_ms).collect();
        self.judge(&commands, &Circumstances { strike, has_stopped_database, restores_ms })?;
        eventually("the former data is deleted", || self.cluster.remove_former_data())?;
        self.growth.measure(self.cluster, self.situation.spared)?;
        self.look_around()
    }

    /// A short run may have had none by chance. It comes last, because it may hit the server whose growth is measured.
    pub fn have_long_outage(&mut self) -> Result<()> {
        if self.alarms.long_outages > 0 {
            return Ok(());
        }
        self.situation.spared = 1 + self.situation.database % SERVERS;
        let fault = Fault { harm: Harm::Reboot, victim: Victim::Database, lasts: Duration::from_secs(70) };
        self.play(&Round {
            actions: Vec::new(),
            fault: Some(At(Duration::ZERO, fault)),
            repairs_by_rollback: false,
        })?;
        ensure!(self.alarms.long_outages > 0, "the loss of the database's server has caused no outage");
        Ok(())
    }

    /// Puts what an operator would look at into the journal.
    pub fn show_cluster(&self) {
        for words in ["doctor", "node ls", "service ls", "stack ps shop", "stack history shop", "volume ls"] {
            let shown = self.cluster.observer.ctl(words);
            self.journal.check(shown.and_then(|output| self.journal.command(words, &output)));
        }
    }

    fn look_around(&mut self) -> Result<()> {
        self.situation.running = self.history.latest()?.1;
        self.situation.database = eventually("the database is found", || self.cluster.database())?;
        Ok(())
    }

    fn disturb<'s>(
        &'s self,
        scope: &'s thread::Scope<'s, '_>,
        round: &Round,
    ) -> Result<(Vec<Command>, Option<Strike>)> {
        let leader = eventually("the leader is found", || self.cluster.leader())?;
        let mut terminals = Vec::new();
        for (terminal, action) in round.actions.iter().copied().enumerate() {
            terminals.push(scope.spawn(move || self.act(terminal, action)));
        }
        let strike = round.fault.map(|fault| self.strike(fault, leader)).transpose()?;
        let commands = terminals.into_iter().map(join).collect::<Result<Vec<_>>>()?;
        Ok((commands.concat(), strike))
    }

    fn act(&self, terminal: usize, At(delay, action): At<Action>) -> Result<Vec<Command>> {
        pause(delay);
        let Self { cluster, journal, situation, .. } = *self;
        let terminal = &cluster.terminals[terminal];
        Operator { cluster, terminal, journal, source: &self.source, situation, commands: Vec::new() }
            .act(action)
    }

    fn strike(
        &self,
        At(delay, Fault { mut harm, victim, lasts }): At<Fault>,
        leader: usize,
    ) -> Result<Strike> {
        let database = self.situation.database;
        let mut server = match victim {
            Victim::Leader => leader,
            Victim::Database => database,
            Victim::Server(number) => number,
        };
        let keeps_daemon = matches!(
            harm,
            Harm::KillEngine | Harm::Pause | Harm::Delay { .. } | Harm::Partition | Harm::CutControl
        );
        if server == self.situation.spared && !keeps_daemon {
            match victim {
                // Otherwise it would lead forever.
                Victim::Leader => harm = Harm::CutControl,
                _ => server = 1 + server % SERVERS,
            }
        }
        pause(delay);
        self.journal.say(&format!("  {harm:?} on h{server}; h{leader} leads, h{database} has the database"));
        let begun_ms = self.cluster.servers[server - 1].suffer(harm, lasts)?;
        self.journal.say(&format!("  h{server} is repaired"));
        let repair_ms = begun_ms + u64::try_from(lasts.as_millis())?;
        Ok(Strike { harm, server, time_ms: begun_ms..swarm_os::now_ms(), repair_ms })
    }

    fn must_succeed(&self, round: &Round, strike: Option<&Strike>) -> bool {
        let [At(_, action)] = round.actions[..] else { return false };
        match action {
            Action::Broken(_) | Action::Cancel { .. } => false,
            Action::Drain(server) if server == self.situation.database => false,
            Action::Deploy(_) | Action::Rollback => strike.is_none_or(|strike| {
                matches!(strike.harm, Harm::KillDaemon | Harm::StopDaemon | Harm::Delay { .. })
            }),
            _ => strike.is_none(),
        }
    }

    /// Waits for the latest release, and reads the history.
    fn await_release(&mut self, commands: &[Command]) -> Result<Outcome> {
        let waited = self.cluster.observer.ctl("stack wait shop")?;
        let listed = eventually("the history is listed", || self.cluster.list("stack history shop"))?;
        self.history.update(listed, commands)?;
        let (latest, _) = self.history.latest()?;
        let code = match latest.result {
            Outcome::Succeeded | Outcome::AwaitingPromotion => Some(0),
            Outcome::Failed | Outcome::Superseded => Some(1),
            Outcome::Deploying => None,
        };
        ensure!(
            Some(waited.code) == code,
            "the history has {latest:?}, but the exit code disagrees: {waited}"
        );
        Ok(latest.result)
    }

    /// A failed restart leaves one without a failed release.
    fn has_paused_update(&self) -> Result<bool> {
        Ok(self.cluster.observer.ctl("service ls --format {{.Update}}")?.ok()?.contains("paused"))
    }

    fn repair(&mut self, round: &Round) -> Result<Vec<Command>> {
        let action = if round.repairs_by_rollback { Action::Rollback } else { Action::Deploy(Edit::Code) };
        self.journal.say("  repairing the stack");
        let commands = self.act(0, At(Duration::ZERO, action))?;
        ensure_success(&commands).context("the repair has failed")?;
        self.await_release(&commands)?;
        Ok(commands)
    }

    fn has_stopped_database(&self, round: &Round, commands: &[Command], strike: Option<&Strike>) -> bool {
        let Situation { running, database, .. } = self.situation;
        let stops =
            |action| matches!(action, Action::Move(_) | Action::Restore) || action == Action::Drain(database);
        let mut released = commands.iter().filter_map(|command| self.history.source_of(command));
        round.actions.iter().any(|At(_, action)| stops(*action))
            || released.any(|source| !source.has_same_database(&running))
            || strike.is_some_and(|strike| strike.server == database && strike.harms_containers())
    }

    fn judge(&mut self, commands: &[Command], circumstances: &Circumstances) -> Result<()> {
        let take = |visitor: &Visitor| mem::take(&mut *visitor.requests.lock());
        let mut requests: Vec<Request> = self.visitors.iter().flat_map(take).collect();
        self.orders.add(&requests);
        self.journal.check(self.orders.check(&self.cluster.table("orders")?, commands));
        for request in &requests {
            self.journal.recorder.count(&match (&request.result, circumstances.excuse(request)) {
                (Ok(_), _) => "requests that succeeded".to_owned(),
                (Err(_), Some(exception)) => format!("requests that failed with {exception:?}"),
                (Err(_), None) => "requests that failed without a reason".to_owned(),
            });
        }
        let has_failed = commands.iter().any(|command| command.output.code != 0);
        let is_disturbed = circumstances.strike.is_some() || circumstances.has_stopped_database || has_failed;
        self.alarms.judge(&self.history, &requests, is_disturbed, self.journal);
        requests.retain(|request| circumstances.is_judged(request));
        self.journal.check(check_none_failed(&requests));
        self.journal.check(self.history.check_editions(commands, &requests));
        self.journal.check(check_canaries(commands, &requests));
        for command in commands {
            self.journal.recorder.count(&format!("commands with exit code {}", command.output.code));
            self.journal.check(self.history.check_exit_code(command));
            ensure!(command.output.took < HANGS, "a command hangs: {}", command.output);
        }
        self.journal.check(self.ensure_migrated());
        Ok(())
    }

    /// A rollback runs no hook, so only a deploy promises that.
    fn ensure_migrated(&self) -> Result<()> {
        let (release, source) = self.history.latest()?;
        let code = source.count(Edit::Code);
        let has_run = self.cluster.table("migrations")?.contains(&code);
        ensure!(has_run || release.rollback_to.is_some(), "code {code} is served without its migration");
        Ok(())
    }
}

fn ensure_success(commands: &[Command]) -> Result<()> {
    commands.iter().try_for_each(|command| command.output.clone().ok().map(drop))
}

/// The services are back when a restore succeeds, and every proxy knows that a second later. A failed one may continue.
fn restore_time_ms(command: &Command) -> Option<Range<u64>> {
    let end = if command.output.code == 0 { command.time_ms.end + 1_000 } else { u64::MAX };
    matches!(command.intent, Intent::Restore).then_some(command.time_ms.start..end)
}
