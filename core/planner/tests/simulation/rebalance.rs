//! Rebalances services. The checks of O1 and O2 apply to these replacements as to all others.

use crate::world::{Checked, World};
use swarm_model::ServiceId;
use swarm_planner::rebalance;
use swarm_state::{Command, MoveTasks};

impl World {
    pub fn rebalance_all(&mut self) -> Checked {
        let services: Vec<ServiceId> = self.apps.keys().copied().collect();
        services.into_iter().try_for_each(|id| self.rebalance(id))
    }

    fn rebalance(&mut self, id: ServiceId) -> Checked {
        let Some(service) = self.state.service(&id) else { return Ok(()) };
        let mut chosen = rebalance(&self.state, service, self.wall_ms()).unwrap_or_default();
        chosen.retain(|chosen| chosen.task.moves_to.is_none());
        if chosen.is_empty() {
            return Ok(());
        }
        for one in &chosen {
            let node = self.state.node(&one.to).unwrap();
            let is_allowed = service.spec.placement.constraints.iter().all(|rule| rule.allows(node));
            let is_needless = chosen.iter().any(|other| other.task.node == one.to);
            if !is_allowed || is_needless || !one.task.volumes.is_empty() {
                return Err(format!("rebalance: {one:?} must not happen"));
            }
        }
        let moves = chosen.iter().map(|chosen| (chosen.task.id, chosen.to)).collect();
        let command = MoveTasks { service: id, if_revision: service.revision, moves };
        self.note(format!("rebalance {command:?}"));
        self.ask(Command::MoveTasks(command)).map(drop)
    }
}
