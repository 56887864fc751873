//! The state of a deploy or a rollback that outlives one plan: when it began, what it has printed, and how far it has got.

use crate::client::Client;
use crate::error::{CliError, exit};
use crate::signals::interruptible;
use crate::stdio::{print, say};
use crate::verbs::level;
use crate::verbs::stack::follow::{say_continues, wait_help};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::RELEASE_RUNS_LEVEL;
use tokio::time::{Instant, sleep};

const MAX_PLANS: u32 = 10;
/// Grows with each plan, so that an open release gets through a burst of steps.
const REPLAN_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    Finished,
    /// The stack has changed since it was read. The attempt has changed nothing.
    Outdated,
}

#[derive(Clone, Copy)]
pub enum Stage {
    Planning,
    Committing,
    Committed(u32),
    /// This client takes the steps.
    Driving,
    CheckingRoutes,
}

pub struct Invocation<'i> {
    pub client: &'i Client,
    stack: &'i str,
    pub began: Instant,
    /// The stack's latest release at that time; 0 if there was none.
    pub known_release: u32,
    pub stage: Cell<Stage>,
    said: RefCell<BTreeSet<String>>,
    printed_plan: RefCell<Option<Vec<String>>>,
}

impl<'i> Invocation<'i> {
    pub async fn begin(client: &'i Client, stack: &'i str) -> Result<Self, CliError> {
        Ok(Self {
            client,
            stack,
            began: Instant::now(),
            known_release: client.persist(|| latest_release(client, stack)).await?,
            stage: Cell::new(Stage::Planning),
            said: RefCell::default(),
            printed_plan: RefCell::default(),
        })
    }

    pub async fn interruptible(
        &self,
        work: impl Future<Output = Result<(), CliError>>,
    ) -> Result<(), CliError> {
        interruptible(work, || self.explain_interruption()).await
    }

    fn explain_interruption(&self) {
        match self.stage.get() {
            Stage::Planning => say("note: nothing was changed"),
            Stage::Committing => {
                say(
                    "note: the release continues if the cluster has received all of it; otherwise nothing was changed",
                );
                say(&format!("help: {}", wait_help(self.client.command(), self.stack)));
            }
            Stage::Committed(number) => say_continues(self.client, self.stack, number),
            Stage::Driving => {
                say("note: the deploy stopped, and the updates that it has begun continue");
                say("help: to make the remaining changes, deploy again, or roll back again with `--to`");
            }
            Stage::CheckingRoutes => say("note: only the check of the routes has stopped"),
        }
    }

    /// Each `attempt` must read the cluster, and plan again.
    pub async fn until_current(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<Attempt, CliError>,
    ) -> Result<(), CliError> {
        for plans in 1..=MAX_PLANS {
            if attempt().await? == Attempt::Finished {
                return Ok(());
            }
            self.stage.set(Stage::Planning);
            sleep(REPLAN_DELAY * plans).await;
        }
        Err(CliError::Failed(format!("stack \"{}\" keeps changing, so the plan was not applied", self.stack))
            .with_help("run this command again when the other changes have ended"))
    }

    pub fn say_once(&self, message: &str) {
        if self.said.borrow_mut().insert(message.to_owned()) {
            say(message);
        }
    }

    pub fn has_printed_plan(&self) -> bool {
        self.printed_plan.borrow().is_some()
    }

    pub fn print_plan(&self, lines: &[String]) -> Result<(), CliError> {
        match self.printed_plan.replace(Some(lines.to_vec())) {
            Some(printed) if printed == lines => return Ok(()),
            Some(_) => say("note: the stack has changed in the meantime, so the plan was made again"),
            None => {}
        }
        lines.iter().try_for_each(|line| print(&format!("{line}\n")))
    }
}

async fn latest_release(client: &Client, stack: &str) -> Result<u32, CliError> {
    if level::current(client).await? < RELEASE_RUNS_LEVEL {
        return Ok(0);
    }
    match client.releases(stack).await {
        Ok(releases) => Ok(releases.last().map_or(0, |latest| latest.number)),
        Err(error) if error.exit_code() == exit::UNAVAILABLE => Err(error),
        // The later checks explain an invalid name or a foreign stack better.
        Err(_) => Ok(0),
    }
}
