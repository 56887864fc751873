//! Cuts hosts off for a few seconds, and checks that no ready task is given up for one that is not ready (O14).

use crate::app::Data;
use crate::checks::require;
use crate::world::{Checked, HOSTS, World};
use swarm_model::{NodeState, Service, SlotResult, Task};
use swarm_planner::is_task_lost;
use swarm_services::TaskTemplate;
use swarm_state::{Command, State};

impl World {
    /// Several hosts may be cut off together. Each returns at its own time.
    pub fn pause_and_resume_hosts(&mut self) -> Checked {
        let is_hiccup = self.percent(1);
        for number in 0..HOSTS {
            let now_ms = self.now_ms;
            let host = &mut self.hosts[number];
            let is_due = host.returns_ms.take_if(|at_ms| *at_ms <= now_ms).is_some();
            if is_due && host.is_member && !host.is_connected {
                self.note(format!("h{number} is back"));
                self.connect(number)?;
            } else if host.is_connected && is_hiccup && self.percent(40) {
                self.hosts[number].returns_ms = Some(now_ms + self.pick(&[1_000, 3_000, 6_000, 20_000]));
                self.note_containers(number);
                self.cut_off(number)?;
            }
        }
        Ok(())
    }

    pub fn cut_off(&mut self, number: usize) -> Checked {
        let host = &mut self.hosts[number];
        host.is_connected = false;
        host.containers.values_mut().for_each(|container| container.was_cut_off = true);
        let node = host.node;
        self.note(format!("h{number} is cut off"));
        self.ledger.note_fault();
        let message = String::new();
        self.ask(Command::SetNodeStatus { node, state: NodeState::Down, message, session: None }).map(drop)
    }

    /// For a running task that a plan has stopped. O1 and O13 cover the order of an update on nodes that are there.
    pub fn check_replacement_is_ready(&mut self, service: &Service, old: &Task, state: &State) -> Checked {
        let is_lost = is_task_lost(state, old, 0);
        let slot = || state.tasks_in(&service.id, old.slot_id()).filter(|task| task.is_live());
        let successors: Vec<&Task> = slot().filter(|task| !is_task_lost(state, task, 0)).collect();
        let is_update = !is_lost && successors.iter().any(|new| new.version != old.version);
        if successors.is_empty() || is_update {
            return Ok(());
        }
        if let Some(new) = successors.iter().find(|new| new.is_running()) {
            if is_lost && new.status.since_ms > new.created_ms + 5_000 {
                self.seen.insert("lost task outlived the start of its replacement".into());
            }
            if state.node(&new.node).is_some_and(|node| {
                node.last_absence.is_some_and(|absence| absence.began_ms > new.created_ms)
            }) && new.created_ms < old.created_ms
            {
                self.seen.insert("lost task kept its slot".into());
            }
            return Ok(());
        }
        let has_data = |version| {
            let template = TaskTemplate::parse(&service.spec_of(version).unwrap().template).unwrap();
            !matches!(Data::of(&template), Data::None | Data::Anonymous)
        };
        let app = &self.apps[&service.id];
        let record = state.slot(service.id, old.slot_id());
        let is_completed = record
            .is_some_and(|slot| slot.runs.iter().any(|runs| runs.result == Some(SlotResult::Completed)));
        let needs_its_room = !is_lost && successors.iter().any(|new| new.is_held);
        let is_demanded = app.order == Some("stop-first")
            || has_data(old.version)
            || has_data(service.version)
            || needs_its_room;
        require(is_demanded || is_completed, || {
            format!("O14: {}.{} was stopped for a replacement that is not ready", old.service_name, old.slot)
        })
    }
}
