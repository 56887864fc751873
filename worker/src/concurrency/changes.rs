//! Publishes a value without waking its receivers needlessly.

use tokio::sync::watch;

/// Sets the value, and wakes the receivers only if it differs.
pub(crate) fn send_if_changed<T: Clone + PartialEq>(sender: &watch::Sender<T>, value: &T) {
    sender.send_if_modified(|current| {
        let changed = *current != *value;
        if changed {
            current.clone_from(value);
        }
        changed
    });
}
