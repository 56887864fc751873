//! Notes which services have changed, for the leader, who plans their tasks.

use super::step_jobs::step_owner;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use swarm_model::ServiceId;
use swarm_state::{Event, State};
use tokio::sync::watch;

/// What has changed since the leader last looked.
#[derive(Default)]
pub struct Changed {
    pub services: BTreeSet<ServiceId>,
    /// Something that may concern every service.
    pub all: bool,
    /// A port, an address, a volume or a reservation may have become free, which concerns the services that wait.
    pub has_freed_resources: bool,
}

impl Changed {
    /// The job of a step also adds its service, whose hook waits for the result.
    fn add(&mut self, state: &State, service: ServiceId) {
        self.services.insert(service);
        self.services.extend(step_owner(state, &service).map(|owner| owner.service));
    }
}

#[derive(Default)]
pub struct ServiceChanges {
    changed: Mutex<Changed>,
    notifier: watch::Sender<()>,
}

impl ServiceChanges {
    /// Must be called with the state after these events.
    pub fn publish(&self, state: &State, events: &[Event]) {
        let has_services = state.services().len() > 0;
        for event in events {
            match event {
                Event::ServiceChanged(service) => self.note(|changed| {
                    changed.add(state, *service);
                    changed.has_freed_resources = true;
                }),
                Event::MovePhaseChanged => self.note_all(),
                Event::ReleasesChanged => self.notifier.send_replace(()),
                _ if !has_services => {}
                Event::TaskChanged { task, .. } => self.note(|changed| {
                    let task = state.task(task);
                    if let Some(task) = task {
                        changed.add(state, task.service);
                    }
                    changed.has_freed_resources |= task.is_none_or(|task| !task.is_live());
                }),
                Event::NodeChanged(_) | Event::NodeRemoved(_) | Event::SettingsChanged => self.note_all(),
                Event::EndpointReleased { .. } | Event::NetworkGrown(_) | Event::VolumesChanged => {
                    self.note(|changed| changed.has_freed_resources = true)
                }
                _ => {}
            }
        }
    }

    fn note(&self, change: impl FnOnce(&mut Changed)) {
        change(&mut self.changed.lock());
        self.notifier.send_replace(());
    }

    pub fn note_all(&self) {
        self.note(|changed| changed.all = true);
    }

    pub fn watch(&self) -> watch::Receiver<()> {
        self.notifier.subscribe()
    }

    pub fn take(&self) -> Changed {
        std::mem::take(&mut self.changed.lock())
    }
}
