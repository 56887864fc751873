//! This manager's copy of the replicated state. Raft writes it, everybody else reads it.

use super::address_refusals::AddressRefusals;
use super::event_feed::{EventFeed, Watcher};
use super::event_history::EventHistory;
use super::service_changes::ServiceChanges;
use super::session_registry::{Delivery, Outbox, SessionRegistry};
use parking_lot::RwLock;
use std::sync::Arc;
use swarm_model::{Assignment, ClusterSettings, Epoch, Node, NodeId, NodeState, Revision, Role, SessionId};
use swarm_raft::SnapshotSettings;
use swarm_state::{Entry, Event, Reply, State};
use tokio::sync::watch;

/// Readers hold the lock for a lookup, never across an await. A clone of the state only copies pointers.
#[derive(Default)]
pub struct StateReplica {
    state: RwLock<State>,
    sessions: SessionRegistry,
    event_feed: EventFeed,
    address_refusals: AddressRefusals,
    service_changes: ServiceChanges,
    /// Incremented when a node becomes a manager or ceases to be one, and also when either is requested.
    roles: watch::Sender<u64>,
    /// Incremented when the lock of the managers' files may have changed.
    locks: watch::Sender<u64>,
    /// A revision at or after the last change of a network.
    networks: watch::Sender<u64>,
    /// Notified when a task may have begun its hand-over.
    hand_overs: watch::Sender<()>,
    /// Notified when a site may need another step for its certificate.
    certificates: watch::Sender<()>,
    /// Notified when the record of an image or the image settings may have changed.
    images: watch::Sender<()>,
    /// How often Raft makes snapshots, from the cluster's settings.
    snapshot_settings: watch::Sender<SnapshotSettings>,
}

impl StateReplica {
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state.read())
    }

    pub fn sessions(&self) -> &SessionRegistry {
        &self.sessions
    }

    pub fn event_feed(&self) -> &EventFeed {
        &self.event_feed
    }

    pub fn address_refusals(&self) -> &AddressRefusals {
        &self.address_refusals
    }

    pub fn service_changes(&self) -> &ServiceChanges {
        &self.service_changes
    }

    /// Subscribes to the events after the current state. `None`: there are too many watchers already.
    pub fn watch(&self) -> Option<(Watcher, EventHistory)> {
        self.event_feed.watch(&self.state.read())
    }

    /// Applies an entry. The changes that concern a session are queued for it before anyone can read the new state.
    pub fn apply(&self, index: u64, entry: &Entry) -> Reply {
        let mut state = self.state.write();
        let outcome = swarm_state::apply(&mut state, index, entry);
        self.sessions.publish(&state, index, &outcome.events);
        self.event_feed.publish(&state, entry.now_ms, &outcome.events);
        self.service_changes.publish(&state, &outcome.events);
        self.address_refusals.note(&state, &outcome.reply, entry.now_ms);
        let changes_roles = outcome.events.iter().any(|event| concerns_managers(&state, event));
        let settings = snapshot_settings(&state);
        let has_hand_overs = state.tasks_handing_over().next().is_some();
        // Unlock before sending, or this could deadlock: a `watch` sender waits for receivers that borrow its value, and one of
        // them may be waiting for the state.
        drop(state);
        if changes_roles {
            self.roles.send_modify(|count| *count += 1);
        }
        if has_hand_overs {
            self.hand_overs.send_replace(());
        }
        if outcome.events.iter().any(concerns_certificates) {
            self.certificates.send_replace(());
        }
        if outcome.events.contains(&Event::ImagesChanged) {
            self.images.send_replace(());
        }
        if outcome.events.iter().any(concerns_networks) {
            self.networks.send_replace(index);
        }
        if outcome.events.contains(&Event::LockChanged) {
            self.locks.send_modify(|count| *count += 1);
        }
        if outcome.events.contains(&Event::SettingsChanged)
            && let Some(settings) = settings
        {
            self.snapshot_settings.send_replace(settings);
        }
        outcome.reply
    }

    /// Replaces the state with that of a snapshot. The changes in between are unknown, so every session starts
    /// again with a complete assignment.
    pub fn replace(&self, state: State) {
        let mut current = self.state.write();
        *current = state;
        self.sessions.restart_all(&current);
        self.event_feed.reset(&current);
        self.service_changes.note_all();
        let (revision, settings) = (current.revision(), snapshot_settings(&current));
        // Unlock before sending, to avoid a deadlock: see `apply`.
        drop(current);
        self.roles.send_modify(|count| *count += 1);
        self.locks.send_modify(|count| *count += 1);
        self.networks.send_replace(revision);
        self.images.send_replace(());
        self.certificates.send_replace(());
        if let Some(settings) = settings {
            self.snapshot_settings.send_replace(settings);
        }
    }

    /// How often Raft makes snapshots. Until the settings are known, Raft's own default applies.
    pub fn snapshot_settings(&self) -> watch::Receiver<SnapshotSettings> {
        self.snapshot_settings.subscribe()
    }

    /// Changes whenever the lock of the managers' files may have changed.
    pub fn watch_locks(&self) -> watch::Receiver<u64> {
        self.locks.subscribe()
    }

    /// Changes when a task may have begun its hand-over.
    pub fn watch_hand_overs(&self) -> watch::Receiver<()> {
        self.hand_overs.subscribe()
    }

    /// Changes with the routes, the edge nodes, the HTTP settings and the records of certificates.
    pub fn watch_certificates(&self) -> watch::Receiver<()> {
        self.certificates.subscribe()
    }

    /// Changes with the records of images and the image settings.
    pub fn watch_images(&self) -> watch::Receiver<()> {
        self.images.subscribe()
    }

    /// A revision at or after the last change of a network.
    pub fn watch_networks(&self) -> watch::Receiver<u64> {
        self.networks.subscribe()
    }

    /// Changes when a node may have become a manager or ceased to be one, and also when either is requested.
    pub fn watch_roles(&self) -> watch::Receiver<u64> {
        self.roles.subscribe()
    }

    /// Opens the session's queue and returns its first assignment. No change is lost between the two.
    ///
    /// `known`: the revision of the assignment that the node has, and its epoch. If all later changes are still known, the first
    /// assignment contains only these. Otherwise it is complete. When a manager fails, thousands of nodes come at once, and
    /// complete assignments for all of them would take gigabytes.
    pub fn open_session(
        &self,
        node: NodeId,
        session: SessionId,
        known: Option<(Epoch, Revision)>,
    ) -> (Delivery, Arc<Outbox>) {
        let state = self.state.read();
        let incremental =
            known.and_then(|(epoch, revision)| self.changes_since(&state, node, epoch, revision));
        let first = match incremental {
            Some(assignment) => Delivery { assignment, members: Vec::new() },
            None => self.sessions.complete(&state, &node),
        };
        (first, self.sessions.open(node, session, state.revision()))
    }

    /// The incremental assignment for a node that has the revision `applies_to` of `epoch`, if one can be made.
    fn changes_since(
        &self,
        state: &State,
        node: NodeId,
        epoch: Epoch,
        applies_to: Revision,
    ) -> Option<Assignment> {
        let results_in = state.revision();
        // Revisions of different epochs cannot be compared.
        if applies_to >= results_in || state.cluster()?.lineage().epoch != epoch {
            return None;
        }
        let changes = self.sessions.changes_after(state, &node, applies_to)?;
        Some(Assignment::Incremental { applies_to, results_in, changes })
    }

    /// Returns the next assignment that a session has to send.
    pub fn next_assignment(&self, node: NodeId, outbox: &Outbox) -> Option<Delivery> {
        self.sessions.take(&self.state.read(), &node, outbox)
    }
}

fn snapshot_settings(state: &State) -> Option<SnapshotSettings> {
    let ClusterSettings { snapshot_interval, max_snapshots, log_entries_kept, .. } =
        state.cluster()?.settings;
    let keep = usize::try_from(max_snapshots).unwrap_or(usize::MAX);
    Some(SnapshotSettings { interval: snapshot_interval, keep, log_entries: log_entries_kept })
}

/// Whether the event may change the set of managers.
///
/// Workers that join do not count: thousands may do so within moments, and each would cause a round over all nodes.
fn concerns_managers(state: &State, event: &Event) -> bool {
    let is_new_worker = |node: &Node| node.role == Role::Worker && node.status.state == NodeState::Pending;
    match event {
        Event::RoleChanged(node) => !state.node(node).is_some_and(is_new_worker),
        Event::NodeRemoved(_) | Event::ManagersChanged => true,
        _ => false,
    }
}

fn concerns_certificates(event: &Event) -> bool {
    matches!(event, Event::EdgeChanged | Event::EdgeNodeChanged(_) | Event::CertificatesChanged)
}

fn concerns_networks(event: &Event) -> bool {
    matches!(
        event,
        Event::NetworkCreated(_)
            | Event::NetworkGrown(_)
            | Event::NetworkClosingChanged(_)
            | Event::NetworkRemoved { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node_id, with_managers, worker};
    use prost::Message;
    use std::collections::BTreeSet;
    use std::time::{Duration, Instant};
    use swarm_model::NodeAssignment;
    use swarm_proto::{AssignmentDecoder, AssignmentEncoder, v1};
    use swarm_state::{AdmitNode, Command};

    fn as_received(Delivery { assignment, members }: Delivery) -> Assignment {
        let bytes = [AssignmentEncoder::default().encode(&assignment).encode_to_vec(), members].concat();
        let message = v1::ManagerMessage::decode(bytes.as_slice()).unwrap();
        AssignmentDecoder::default().decode(message).unwrap().unwrap()
    }

    fn admit(number: u8) -> Command {
        let node = worker(number, NodeState::Pending);
        Command::AdmitNode(AdmitNode {
            node: node.id,
            hostname: node.hostname,
            role: node.role,
            availability: node.availability,
            labels: node.labels,
            addr: node.addr,
            data_path_addr: node.data_path_addr,
            version: node.version,
            features: node.features,
        })
    }

    #[test]
    fn shared_members_arrive_as_part_of_each_assignment() {
        let replica = StateReplica::default();
        replica.replace(with_managers(&[1, 2]));
        let me = node_id(1);
        let open = |number| replica.open_session(me, SessionId::from_random([number; 16]), None);
        let apply = |command| {
            replica.apply(replica.read(State::revision) + 1, &Entry { request: None, now_ms: 1, command })
        };
        let (first, outbox) = open(1);
        let mut held = NodeAssignment::default();
        held.apply(as_received(first)).unwrap();
        assert_eq!(held.members.len(), 2);

        for command in [admit(3), admit(4), Command::RemoveNode { node: node_id(3), force: true }] {
            apply(command);
        }
        held.apply(as_received(replica.next_assignment(me, &outbox).unwrap())).unwrap();
        assert!(held.members.keys().eq(&BTreeSet::from([1, 2, 4].map(node_id))));
        assert_eq!(held, replica.read(|state| state.assigned(&me)));
        assert!(replica.next_assignment(me, &outbox).is_none());
        assert_eq!(as_received(open(2).0), Assignment::Complete(held));
    }

    #[test]
    fn receiver_that_borrows_a_value_can_read_the_state() {
        let replica = StateReplica::default();
        replica.replace(with_managers(&[1, 2]));
        let index = replica.read(State::revision) + 1;
        let command = Command::SetManager { node: node_id(2), manager: None };
        let roles = replica.watch_roles();
        std::thread::scope(|scope| {
            let _borrowed = roles.borrow();
            scope.spawn(|| replica.apply(index, &Entry { request: None, now_ms: 1, command }));
            let deadline = Instant::now() + Duration::from_secs(60);
            while replica.state.try_read().is_none_or(|state| state.revision() < index) {
                assert!(Instant::now() < deadline, "the state stays locked");
                std::thread::yield_now();
            }
        });
        assert!(roles.has_changed().unwrap());
    }
}
