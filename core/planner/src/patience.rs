//! Decides how long the slot of a lost task waits for its node, before it gets a replacement elsewhere.

use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::outage::Outages;
use crate::slots::ServiceView;
use alloc::format;
use alloc::string::String;
use swarm_model::duration::exact_ms;
use swarm_model::{Node, NodeState, RESCHEDULE_AFTER_LABEL, Service, Task, parse_reschedule_after};
use swarm_services::LocalData;

/// Long enough for a server to reboot.
const REBOOT_MS: u64 = 5 * 60_000;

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

#[derive(Default)]
pub struct Patience {
    outages: Outages,
}

impl Patience {
    /// `None` if the lost task may be replaced now. Only a running container or data is worth a wait.
    pub fn wait_for(&mut self, view: &ServiceView<'_>, task: &Task) -> Option<Wait> {
        let node = view.state.node(&task.node).filter(|node| view.suits(node))?;
        let data = data_on_its_node(view, task);
        let may_run = node.status.state == NodeState::Down && task.status.has_running_container();
        let cluster_ms = view.state.cluster().map_or(0, |cluster| cluster.settings.reschedule_after_ms);
        let host = &node.hostname;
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

/// True if the task would get no replacement after the loss of its host, because of a bind mount or an anonymous volume.
pub fn would_wait_for_local_data(service: &Service, task: &Task) -> bool {
    own_wait_ms(service).is_none() && matches!(LocalData::of(service, task), Some(LocalData::Essential(_)))
}

fn own_wait_ms(service: &Service) -> Option<u64> {
    parse_reschedule_after(service.spec.labels.get(RESCHEDULE_AFTER_LABEL)?)
}

/// In an update, the data may be that of the task's predecessor.
fn data_on_its_node(view: &ServiceView<'_>, task: &Task) -> Option<LocalData> {
    LocalData::of(view.service, view.last_started(task.slot_id()).filter(|last| last.node == task.node)?)
}

/// A node that has only lost its engine keeps its state.
fn away_since_ms(node: &Node) -> u64 {
    node.status.since_ms.max(node.last_absence.map_or(0, |absence| absence.began_ms))
}
