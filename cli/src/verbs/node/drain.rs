//! Says what a drain will do, and waits for it. The manager judges each slot (`core/planner/src/drain.rs`).

use crate::client::{Client, call};
use crate::error::{CliError, list_help};
use crate::render::service::slot_name;
use crate::render::time::Period;
use crate::render::words::some_of;
use crate::stdio::{print, say};
use crate::verbs::poller::Poller;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_proto::v1::{self, DrainPhase};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A slot can look stuck for a moment, until the scheduler tries another node or a stopping task frees its resources.
const CONFIRM_STUCK: Duration = Duration::from_secs(3);
/// Without `--timeout`, the wait fails if no further task has moved for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// How long the managers may be unavailable, as during an election.
const MAX_OUTAGE: Duration = Duration::from_secs(60);

pub struct Drain(v1::GetDrainResponse);

impl Drain {
    /// Call this before the node is drained, so that no task leaves unseen.
    pub async fn read(client: &Client, node: &str) -> Result<Self, CliError> {
        let request = v1::GetDrainRequest { node: node.to_owned(), ..Default::default() };
        let response = call(client.control().get_drain(request)).await;
        response.map(Self).map_err(|error| error.with_help_if_not_found(list_help::NODES))
    }

    pub fn warn_about_volumes(&self) {
        let host = &self.0.hostname;
        for slot in self.0.slots.iter().filter(|slot| !slot.left_behind.is_empty()) {
            let (name, data) = (self.name(slot), slot.left_behind.join(", "));
            if (slot.volumes.is_empty() || slot.leaves_volumes) && !slot.stays_with_linked {
                say(&format!("warning: {name} has data that does not move with it: {data}"));
            }
        }
        for name in self.0.slots.iter().filter(|slot| slot.stays_with_linked).map(|slot| self.name(slot)) {
            say(&format!(
                "warning: {name} cannot move, because its linked services are tied to {host}; it does not run while {host} is drained"
            ));
        }
        for slot in self.0.slots.iter().filter(|slot| !slot.volumes.is_empty()) {
            let (name, volumes) = (self.name(slot), slot.volumes.join(", "));
            say(&match slot.leaves_volumes {
                true => {
                    format!("warning: {name} starts on another node without its data on {host} ({volumes})")
                }
                false => format!(
                    "warning: {name} cannot move, because its data is on {host} ({volumes}); it does not run while {host} is drained"
                ),
            });
            for volume in &slot.volumes {
                say(&format!("help: `swarmctl volume move {volume} NODE` moves the data"));
            }
        }
    }

    /// For `--dry-run`.
    pub fn print_tasks(&self) -> Result<(), CliError> {
        self.print_changes(&mut BTreeMap::new())?;
        print(&format!("dry run: {} was not changed\n", self.0.hostname))
    }

    /// Succeeds once the node has no task left, and each replica runs elsewhere.
    pub async fn wait(self, client: &Client, timeout: Option<Duration>) -> Result<(), CliError> {
        let host = self.0.hostname.clone();
        self.wait_for_moves(client, timeout).await?;
        print(&format!("{host} is drained\n"))
    }

    /// Before a reboot, the manager lists only the tasks that leave.
    pub async fn wait_for_moves(
        mut self,
        client: &Client,
        timeout: Option<Duration>,
    ) -> Result<(), CliError> {
        let poller = Poller::every(POLL_INTERVAL);
        let (mut limits, mut printed) = (WaitLimits::new(timeout), BTreeMap::new());
        loop {
            let max_outage =
                timeout.map_or(MAX_OUTAGE, |timeout| timeout.saturating_sub(poller.waited()).min(MAX_OUTAGE));
            self.refresh(client, max_outage).await?;
            let host = &self.0.hostname;
            if !self.0.is_drained {
                return Err(CliError::Failed(format!(
                    "the drain of node \"{host}\" was canceled: its availability was changed"
                )));
            }
            self.print_changes(&mut printed)?;
            match limits.check(&self.0.slots, poller.waited()) {
                None => poller.pause().await,
                Some(WaitEnd::Drained) => return Ok(()),
                Some(WaitEnd::Stuck) => return Err(self.failure().with_help("the node stays drained; fix the causes above, or undo the drain with `--availability active`")),
                Some(WaitEnd::TimedOut) => {
                    let waited = Period(Some(poller.waited().as_secs() * 1_000)).words();
                    let error = CliError::Failed(format!("timed out after {waited}: {}", self.failure()));
                    return Err(error.with_help("the drain continues; repeat the command to wait again"));
                }
            }
        }
    }

    async fn refresh(&mut self, client: &Client, max_outage: Duration) -> Result<(), CliError> {
        let followed = self
            .0
            .slots
            .iter()
            .map(|slot| v1::DrainSlotRef { service: slot.service.clone(), slot: slot.slot });
        let request = v1::GetDrainRequest {
            node: self.0.node.clone(),
            followed: followed.collect(),
            ..Default::default()
        };
        let (poller, mut has_warned) = (Poller::every(POLL_INTERVAL), false);
        loop {
            match client
                .read(request.clone(), |request| async { client.control().get_drain(request).await })
                .await
            {
                Err(error) if poller.may_retry(&error, max_outage) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        say("warning: the managers are unavailable; retrying");
                    }
                    poller.pause().await;
                }
                result => return result.map(|response| self.0 = response),
            }
        }
    }

    /// `printed` has the last line of each slot.
    fn print_changes(&self, printed: &mut BTreeMap<String, String>) -> Result<(), CliError> {
        let current: BTreeMap<String, String> =
            self.0.slots.iter().map(|slot| (self.name(slot), slot.message.clone())).collect();
        for name in printed.keys().filter(|name| !current.contains_key(*name)) {
            print(&format!("{name}   stopped\n"))?;
        }
        for (name, message) in current.iter().filter(|(name, message)| printed.get(*name) != Some(*message)) {
            print(&format!("{name}   {message}\n"))?;
        }
        *printed = current;
        Ok(())
    }

    /// Says first whether the node is empty, because that decides whether it can be shut down.
    fn failure(&self) -> CliError {
        let names = |is_on_node: bool| -> Vec<String> {
            let open = self
                .0
                .slots
                .iter()
                .filter(|slot| slot.phase() != DrainPhase::Done && slot.is_on_node == is_on_node);
            open.map(|slot| self.name(slot)).collect()
        };
        let (host, remaining) = (&self.0.hostname, names(true));
        CliError::Failed(match remaining.is_empty() {
            true => format!(
                "node \"{host}\" has no tasks left, but these are not up on another node: {}",
                some_of(&names(false))
            ),
            false => format!("node \"{host}\" still has tasks: {}", some_of(&remaining)),
        })
    }

    fn name(&self, slot: &v1::DrainSlot) -> String {
        slot_name(&slot.service_name, slot.slot, &self.0.hostname)
    }
}

#[derive(Debug, PartialEq, Eq)]
enum WaitEnd {
    Drained,
    Stuck,
    TimedOut,
}

/// Decides when a wait ends. Times count from its start.
struct WaitLimits {
    timeout: Option<Duration>,
    /// Only a new minimum is progress, so that a crash loop cannot prolong the wait.
    fewest_open: usize,
    last_progress: Duration,
    last_moving: Duration,
}

impl WaitLimits {
    fn new(timeout: Option<Duration>) -> Self {
        Self { timeout, fewest_open: usize::MAX, last_progress: Duration::ZERO, last_moving: Duration::ZERO }
    }

    fn check(&mut self, slots: &[v1::DrainSlot], now: Duration) -> Option<WaitEnd> {
        let open = slots.iter().filter(|slot| slot.phase() != DrainPhase::Done).count();
        if open < self.fewest_open {
            (self.fewest_open, self.last_progress) = (open, now);
        }
        if slots.iter().any(|slot| slot.phase() == DrainPhase::Moving) {
            self.last_moving = now;
        }
        if open == 0 {
            Some(WaitEnd::Drained)
        } else if now >= self.last_moving + CONFIRM_STUCK {
            Some(WaitEnd::Stuck)
        } else {
            (now >= self.timeout.unwrap_or(self.last_progress + STALL_TIMEOUT)).then_some(WaitEnd::TimedOut)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use DrainPhase::{Done, Moving, Stuck};

    /// The first poll that ends the wait. Times are in seconds.
    fn end(timeout: Option<u64>, polls: &[(u64, [DrainPhase; 2])]) -> Option<(u64, WaitEnd)> {
        let mut limits = WaitLimits::new(timeout.map(Duration::from_secs));
        polls.iter().find_map(|(at, phases)| {
            let slots = phases.map(|phase| v1::DrainSlot { phase: phase.into(), ..Default::default() });
            Some((*at, limits.check(&slots, Duration::from_secs(*at))?))
        })
    }

    #[test]
    fn stuck_slot_ends_the_wait_only_after_the_others_have_moved() {
        let polls = [(0, [Stuck, Moving]), (50, [Stuck, Moving]), (51, [Stuck, Done]), (54, [Stuck, Done])];
        assert_eq!(end(None, &polls), Some((54, WaitEnd::Stuck)));
        assert_eq!(end(None, &[(1, [Stuck, Done]), (9, [Done, Done])]), Some((9, WaitEnd::Drained)));
    }

    #[test]
    fn progress_prolongs_the_wait_and_flapping_does_not() {
        let polls = [(0, [Moving; 2]), (500, [Done, Moving]), (700, [Moving; 2]), (1100, [Done, Moving])];
        assert_eq!(end(None, &polls), Some((1100, WaitEnd::TimedOut)));
        assert_eq!(end(Some(60), &polls), Some((500, WaitEnd::TimedOut)));
        assert_eq!(end(Some(3600), &polls), None);
    }
}
