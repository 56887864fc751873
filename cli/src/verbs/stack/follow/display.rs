//! Shows the progress of a release, and the output of its hooks.

use crate::client::Client;
use crate::error::CliError;
use crate::footer;
use crate::render::board::{Board, Entry};
use crate::stdio::{print, say};
use crate::verbs::service::wait::HookOutput;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_os::now_ms;
use swarm_proto::v1::{self, HookState, ServicePhase};
use tokio::time::{Instant, sleep};

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

pub struct Display {
    board: Board,
    began: Instant,
    is_live: bool,
    /// By the service's name.
    hooks: BTreeMap<String, HookOutput>,
    /// The revision at which each service's hook began, if it ended before the command.
    earlier_hooks: BTreeMap<String, u64>,
}

impl Display {
    pub fn start() -> Self {
        Self {
            board: Board::default(),
            began: Instant::now(),
            is_live: footer::room().is_some(),
            hooks: BTreeMap::new(),
            earlier_hooks: BTreeMap::new(),
        }
    }

    /// Shows a phase on the client. A pipe gets it on standard error, like the output of builds and uploads.
    pub fn of_phase<'k>(phase: &'static str, stack: &str, keys: impl Iterator<Item = &'k String>) -> Self {
        let mut display = Self::start();
        for entry in keys.map(|key| Entry::busy(&format!("{stack}_{key}"), phase, "")) {
            if display.board.set(&entry) && !display.is_live {
                say(&entry.log_line(now_ms()));
            }
        }
        display
    }

    /// Keeps the table and its times current until `work` ends.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            self.redraw();
            tokio::select! {
                result = &mut work => return result,
                () = sleep(REDRAW_INTERVAL) => {}
            }
        }
    }

    pub fn skip_hook_if_ended(&mut self, service: &str, hook: Option<&v1::Hook>) {
        let ended = hook.filter(|hook| hook.state() != HookState::Running);
        self.earlier_hooks.extend(ended.map(|hook| (service.to_owned(), hook.started)));
    }

    pub async fn show(&mut self, client: &Client, lines: &[v1::ServiceProgress]) -> Result<(), CliError> {
        for line in lines {
            let hook =
                line.hook.as_ref().filter(|hook| self.earlier_hooks.get(&line.name) != Some(&hook.started));
            if let Some(hook) = hook {
                let output = self.hooks.entry(line.name.clone()).or_default();
                output.has_timestamps = !self.is_live;
                output.advance(client, &line.name, hook).await?;
            }
            // The output of a hook names each step, and the last kind of wait is over in a moment.
            let is_noise = match line.phase() {
                ServicePhase::Migrating => hook.is_some_and(|hook| hook.is_current),
                phase => phase == ServicePhase::Waiting && line.is_due,
            };
            let entry = Entry::of(line);
            if self.is_live {
                self.board.set(&entry);
            } else if !is_noise && self.board.set(&entry) {
                print(&format!("{}\n", entry.log_line(now_ms())))?;
            }
        }
        self.redraw();
        Ok(())
    }

    pub fn has_shown_hook_output(&self, service: &str) -> bool {
        self.hooks.get(service).is_some_and(|output| output.has_last_lines)
    }

    /// Leaves the whole table on the terminal.
    pub fn finish(&self) -> Result<(), CliError> {
        let lines = if self.is_live { self.board.table() } else { Vec::new() };
        lines.iter().try_for_each(|line| print(&format!("{line}\n")))
    }

    fn redraw(&mut self) {
        self.board.advance(super::elapsed_ms(self.began));
        if let Some((width, height)) = footer::room() {
            footer::draw(&self.board.fitted(width, height));
        }
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        footer::erase();
    }
}
