//! Carries out the operator's actions with `swarmctl`, and records each command for the checks.

use super::HEALS;
use super::cluster::{Cluster, SERVERS, SITE, create_user};
use super::journal::Journal;
use super::plan::Action;
use super::server::Server;
use super::source::{Edit, Source};
use anyhow::Result;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use swarm_os::now_ms;
use swarm_tests::poll::pause;
use swarm_tests::project::Project;
use swarm_tests::{Output, within};

/// How long canaries and drained nodes are left alone.
const LOOK: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub enum Intent {
    /// The message identifies the release in the history.
    Deploy {
        message: String,
        source: Source,
    },
    Rollback {
        message: String,
    },
    Promote,
    Restore,
    Other,
}

#[derive(Debug, Clone)]
pub struct Command {
    pub intent: Intent,
    pub time_ms: Range<u64>,
    pub output: Output,
}

/// The state of the cluster at the beginning of a round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Situation {
    pub running: Source,
    /// The server with the database.
    pub database: usize,
    /// The daemon of this server runs from beginning to end, so that a leak can show.
    pub spared: usize,
}

/// The operator at one terminal.
pub struct Operator<'a, 'w> {
    pub cluster: &'a Cluster<'w>,
    pub terminal: &'a Project<'w>,
    pub journal: &'a Journal,
    pub source: &'a Mutex<Source>,
    pub situation: Situation,
    pub commands: Vec<Command>,
}

impl Operator<'_, '_> {
    pub fn act(mut self, action: Action) -> Result<Vec<Command>> {
        let web = self.situation.running.web();
        match action {
            Action::Deploy(edit) => self.deploy(self.edit(edit)),
            Action::Broken(flaw) => {
                let broken = self.source.lock().break_once(flaw);
                self.deploy(broken)
            }
            Action::Cancel { signal, after, rolls_back } => self.cancel(signal, after, rolls_back),
            Action::Canary { promotes } => self.canary(promotes),
            Action::Rollback => self.roll_back(),
            Action::Scale(count) => self.run(Intent::Other, &format!("service scale shop_{web}={count}")),
            Action::Restart => self.run(Intent::Other, &format!("service restart shop_{web} shop_api")),
            Action::Rebalance => self.run(Intent::Other, "service rebalance"),
            Action::Drain(server) => self.drain(server),
            Action::Move(steps) => {
                let target = 1 + (self.situation.database - 1 + steps) % SERVERS;
                self.run(Intent::Other, &format!("volume move shop_data h{target}"))
            }
            Action::Backup => self.run(Intent::Other, "volume backup shop_data"),
            Action::Restore => self.run(Intent::Restore, "volume restore --yes shop_data"),
            Action::RenewSite => self.run(Intent::Other, &format!("certificate renew {SITE}")),
            Action::RotateCa => self.rotate_ca(),
            Action::Upgrade => self.upgrade(),
        }?;
        Ok(self.commands)
    }

    fn edit(&self, edit: Edit) -> Source {
        self.source.lock().edit(edit)
    }

    fn deploy(&mut self, source: Source) -> Result<()> {
        source.write(self.cluster.world, self.terminal)?;
        let message = unique_message(&source.edition());
        let words = format!("stack deploy --prune --resolve-image never --message {message} shop");
        self.run(Intent::Deploy { message, source }, &words)
    }

    fn roll_back(&mut self) -> Result<()> {
        let message = unique_message("back");
        let words = format!("stack rollback --prune --message {message} shop");
        self.run(Intent::Rollback { message }, &words)
    }

    fn cancel(&mut self, signal: &str, after: Duration, rolls_back: bool) -> Result<()> {
        let terminal = self.terminal;
        std::thread::scope(|scope| {
            scope.spawn(|| interrupt(terminal, signal, after));
            self.deploy(self.edit(Edit::Code))
        })?;
        if rolls_back { self.roll_back() } else { Ok(()) }
    }

    fn canary(&mut self, promotes: bool) -> Result<()> {
        let mut source = self.edit(Edit::Code);
        source.has_canary = true;
        self.deploy(source)?;
        pause(LOOK);
        if promotes { self.run(Intent::Promote, "stack promote shop") } else { self.roll_back() }
    }

    fn drain(&mut self, server: usize) -> Result<()> {
        self.run(Intent::Other, &format!("node update --availability drain --wait --timeout 90s h{server}"))?;
        pause(LOOK);
        let activate = format!("node update --availability active h{server}");
        within(HEALS, "the node is active again", || self.terminal.ctl(&activate)?.ok()).map(drop)
    }

    fn rotate_ca(&self) -> Result<()> {
        let world = self.cluster.world;
        within(HEALS, "the root CA is rotated", || world.host(1).ctl("ca --rotate --quiet")?.ok())?;
        within(HEALS, "the user is created again", || create_user(world)).map(drop)
    }

    fn upgrade(&self) -> Result<()> {
        let is_due = |server: &&Server<'_>| server.host.number != self.situation.spared;
        for server in self.cluster.servers.iter().filter(is_due) {
            within(HEALS, "the cluster is ready for an upgrade", || self.cluster.ensure_nodes_ready())?;
            self.journal.say(&format!("  upgrading {}", server.host.name));
            server.upgrade()?;
        }
        Ok(())
    }

    fn run(&mut self, intent: Intent, words: &str) -> Result<()> {
        let begun_ms = now_ms();
        let output = self.terminal.ctl(words)?;
        self.journal.command(words, &output)?;
        self.commands.push(Command { intent, time_ms: begun_ms..now_ms(), output });
        Ok(())
    }
}

fn unique_message(subject: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{subject}@{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

fn interrupt(terminal: &Project<'_>, signal: &str, after: Duration) {
    pause(after);
    // The command may have exited.
    let _ = terminal.signal_command(signal);
}
