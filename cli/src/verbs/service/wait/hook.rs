//! Prints the steps of a service's hook and their output, each once and in order.

use crate::client::Client;
use crate::error::CliError;
use crate::render::board::Entry;
use crate::render::gates::running_step;
use crate::stdio::{print, say};
use crate::verbs::service::logs::step::{Printed, StepLog};
use swarm_proto::v1::{self, HookState};

#[derive(Default)]
pub struct HookOutput {
    /// The revision at which the printed hook began.
    started: u64,
    finished_steps: usize,
    log: Option<StepLog>,
    /// Whether the user has seen the last log lines of the last finished step.
    pub has_last_lines: bool,
    pub has_timestamps: bool,
}

impl HookOutput {
    /// Prints the rest of each step that has ended, and the next portion of the running one.
    pub async fn advance(&mut self, client: &Client, name: &str, hook: &v1::Hook) -> Result<(), CliError> {
        if self.started != hook.started {
            *self = Self { started: hook.started, has_timestamps: self.has_timestamps, ..Self::default() };
        }
        while let Some(job) = hook.jobs.get(self.finished_steps) {
            let number = self.finished_steps + 1;
            if self.log.is_none() {
                print(&format!("{}\n", self.title(name, &running_step(hook, number))))?;
            }
            let mut log = self.log.take().unwrap_or_else(|| StepLog::new(job));
            if hook.state() == HookState::Running && number == hook.jobs.len() {
                log.advance(client).await;
                self.log = Some(log);
                break;
            }
            let printed = log.finish(client).await;
            if printed == Printed::Incomplete {
                say(&format!(
                    "warning: the output of this step may be incomplete; see `swarmctl service logs {name}`"
                ));
            }
            (self.finished_steps, self.has_last_lines) = (number, printed == Printed::All);
        }
        Ok(())
    }

    fn title(&self, name: &str, step: &str) -> String {
        match self.has_timestamps {
            true => Entry::busy(name, "migrating", step).log_line(swarm_os::now_ms()),
            false => format!("{name}   {step}"),
        }
    }
}
