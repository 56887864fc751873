//! Shares the model between the follower, which changes it, and the open pages, which receive each change as a patch.

use super::model::{Model, Patch};
use crate::client::Client;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{broadcast, watch};

/// How many patches are queued for one slow page.
const MAX_QUEUED_PATCHES: usize = 64;

pub struct SharedModel {
    model: Mutex<Model>,
    patches: broadcast::Sender<Arc<str>>,
    changes: watch::Sender<()>,
    /// The follower's last connection.
    client: Mutex<Option<Client>>,
}

impl SharedModel {
    pub fn new(model: Model) -> Self {
        Self {
            model: Mutex::new(model),
            patches: broadcast::Sender::new(MAX_QUEUED_PATCHES),
            changes: watch::Sender::default(),
            client: Mutex::default(),
        }
    }

    /// Changes the model, and sends the patch to all pages.
    pub fn change(&self, change: impl FnOnce(&mut Model) -> Option<Patch>) {
        // Locked until the patch is sent, so that patches are sent in order.
        let mut model = self.lock();
        let Some(patch) = change(&mut model) else { return };
        self.changes.send_replace(());
        if self.has_subscribers() {
            // Fails if the last page has just been closed.
            let _ = self.patches.send(json(&patch));
        }
    }

    pub fn read<T>(&self, read: impl FnOnce(&Model) -> T) -> T {
        read(&self.lock())
    }

    /// The whole model, and all patches from then on.
    pub fn subscribe(&self) -> (Arc<str>, broadcast::Receiver<Arc<str>>) {
        let model = self.lock();
        (json(&model.snapshot()), self.patches.subscribe())
    }

    /// Signals a change, without the patch.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// True while a page is open.
    pub fn has_subscribers(&self) -> bool {
        self.patches.receiver_count() > 0
    }

    pub fn set_client(&self, client: Client) {
        *self.client.lock().unwrap_or_else(PoisonError::into_inner) = Some(client);
    }

    /// The follower's connection, for further requests to the cluster. They fail while the follower is reconnecting.
    pub fn client(&self) -> Option<Client> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn lock(&self) -> MutexGuard<'_, Model> {
        self.model.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Never fails, because a patch has only string keys.
fn json(patch: &Patch) -> Arc<str> {
    serde_json::to_string(patch).unwrap_or_default().into()
}
