//! Decides how long the slot of a lost task waits for its node, before it gets a replacement elsewhere.

use crate::copies::Copies;
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::outage::Outages;
use crate::slots::ServiceView;
use crate::target::Target;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use swarm_model::duration::exact_ms;
use swarm_model::{Node, NodeState, RESCHEDULE_AFTER_LABEL, Service, SlotId, Task, parse_reschedule_after};
use swarm_services::{LocalData, LocalFiles};

/// Long enough for a server to reboot.
const REBOOT_MS: u64 = 5 * 60_000;
/// As long as `host reboot` waits for a host to stop and to boot.
const ANNOUNCED_REBOOT_MS: u64 = 30 * 60_000;

pub struct Wait {
    pub blocked: Blocked,
    /// `None` if it has no limit.
    pub left_ms: Option<u64>,
}

impl Wait {
    fn new(reason: String, left_ms: Option<u64>) -> Self {
        Self { blocked: Blocked::new(WaitCause::DownNode, Prospect::NodeUnavailable, reason), left_ms }
    }
}

pub struct Patience<'v> {
    outages: Outages,
    copies: &'v Copies,
    /// The directories whose copies could end a wait.
    pub wanted_paths: BTreeSet<String>,
}

impl<'v> Patience<'v> {
    pub fn new(copies: &'v Copies) -> Self {
        Self { outages: Outages::default(), copies, wanted_paths: BTreeSet::new() }
    }

    /// `None` if the slot may get a task on `destination` now.
    pub fn wait_in(
        &mut self,
        view: &ServiceView<'_>,
        target: &Target<'_, '_>,
        destination: &Node,
    ) -> Option<Wait> {
        let last = view.last_started(target.slot.id);
        let files = last.map(|last| LocalFiles::of(view.service, last)).unwrap_or_default();
        let missing = self.copies.missing_on(destination.id, &files);
        // In an update, the data may be that of a lost task's predecessor. It also outlasts a replacement that never started.
        let with_data = last.filter(|last| !files.is_empty() && view.is_lost(last));
        let data_beside =
            |task: &Task| missing.clone().filter(|_| last.is_some_and(|last| last.node == task.node));
        let mut awaited = target.tasks.lost.iter().copied().chain(with_data);
        let wait = awaited.find_map(|task| self.wait_for(view, task, data_beside(task)))?;
        self.wanted_paths.extend(files.comparable_paths());
        Some(wait)
    }

    /// Only a running container or data is worth a wait.
    fn wait_for(&mut self, view: &ServiceView<'_>, task: &Task, data: Option<LocalData>) -> Option<Wait> {
        let node = view.state.node(&task.node).filter(|node| view.suits(node))?;
        let may_run = node.status.state == NodeState::Down && task.status.has_running_container();
        let cluster_ms = view.state.cluster().map_or(0, |cluster| cluster.settings.reschedule_after_ms);
        let host = &node.hostname;
        let announced_ms = node.reboot_announced_ms.filter(|_| data.is_some());
        let reboot_left_ms =
            announced_ms.map(|at_ms| ANNOUNCED_REBOOT_MS.saturating_sub(view.now_ms.abs_diff(at_ms)));
        if reboot_left_ms > Some(0) {
            return Some(Wait::new(
                format!("waiting for {host}, which reboots with its files"),
                reboot_left_ms,
            ));
        }
        let after_ms = match (own_wait_ms(view.service), data) {
            (_, None) if !may_run => return None,
            (Some(own_ms), _) => own_ms,
            (None, None) => cluster_ms,
            (None, Some(LocalData::Dispensable)) => cluster_ms.max(REBOOT_MS),
            (None, Some(LocalData::Essential(path))) => {
                let reason = format!(
                    "waiting for {host}, which has its data in {path}; to start without it, drain {host}"
                );
                return Some(Wait::new(reason, None));
            }
        };
        // The leader's clock may be behind that of its predecessor.
        Some(match after_ms.saturating_sub(view.now_ms.abs_diff(away_since_ms(node))) {
            0 => Wait::new(
                format!("waiting for {host} to return, because many nodes have vanished at once"),
                Some(self.outages.left_ms(view, node).filter(|_| may_run)?),
            ),
            left_ms => Wait::new(
                format!("waiting up to {} for {host} to return or be drained", exact_ms(after_ms)),
                Some(left_ms),
            ),
        })
    }
}

/// True if the task would get no replacement after the loss of its host, unless another node has copies of its files.
pub fn would_wait_for_local_data(service: &Service, task: &Task) -> bool {
    own_wait_ms(service).is_none() && LocalFiles::of(service, task).are_essential()
}

/// The slot's last task with a container, if the slot may not start without the files on that task's node.
pub fn awaited_task<'a>(view: &ServiceView<'a>, slot: SlotId) -> Option<&'a Task> {
    let last = view.last_started(slot)?;
    (view.suits(view.state.node(&last.node)?) && would_wait_for_local_data(view.service, last))
        .then_some(last)
}

fn own_wait_ms(service: &Service) -> Option<u64> {
    parse_reschedule_after(service.spec.labels.get(RESCHEDULE_AFTER_LABEL)?)
}

/// A node that has only lost its engine keeps its state.
fn away_since_ms(node: &Node) -> u64 {
    node.status.since_ms.max(node.last_absence.map_or(0, |absence| absence.began_ms))
}
