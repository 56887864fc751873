//! Keeps this manager's copy of the replicated state, and queues its changes for sessions and watchers. May import no
//! other module.

mod address_refusals;
mod event_feed;
mod event_history;
pub mod member_file;
mod node_events;
mod recent_events;
mod release_events;
mod release_status;
mod saved_events;
mod service_changes;
mod session_queue;
mod session_registry;
mod session_requests;
mod shared_members;
mod state_machine;
mod state_replica;
pub(crate) mod step_jobs;
mod task_failures;

pub use event_feed::{FeedItem, Watcher, leader_event};
pub use release_status::release_status;
pub use saved_events::SavedEvents;
pub use session_registry::{Delivery, EndReason, Outbox};
pub use session_requests::NotSent;
pub use state_machine::StateMachine;
pub use state_replica::StateReplica;
