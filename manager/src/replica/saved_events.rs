//! Saves the history of events with each snapshot. After a restart, the log has only the later ones.

use super::event_history::EventHistory;
use prost::Message;
use std::path::PathBuf;
use swarm_proto::v1::WatchEventsResponse;

#[derive(Clone)]
pub struct SavedEvents(pub PathBuf);

impl SavedEvents {
    /// `None` removes the file. The events only inform, so a failure does not stop the snapshot.
    pub fn save(&self, revision: u64, history: Option<&EventHistory>) {
        let Some(history) = history else {
            let _ = std::fs::remove_file(&self.0);
            return;
        };
        let mut bytes = revision.to_be_bytes().to_vec();
        bytes.extend(history.as_response(0, swarm_os::now_ms()).encode_to_vec());
        if let Err(error) = swarm_os::write_atomically(&self.0, &bytes, 0o600) {
            tracing::debug!(%error, "cannot save the history of events");
        }
    }

    /// `None` unless the saved history ends at this revision.
    pub fn load(&self, revision: u64) -> Option<EventHistory> {
        let bytes = std::fs::read(&self.0).ok()?;
        let saved = WatchEventsResponse::decode(bytes.strip_prefix(&revision.to_be_bytes())?).ok()?;
        Some(EventHistory::from_response(saved))
    }
}
