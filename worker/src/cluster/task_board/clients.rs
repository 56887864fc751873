//! Brings the runner of a one-off task together with its client's stream. Either may arrive first.

use std::collections::BTreeMap;
use swarm_engine::transport::RawConnection;
use swarm_model::TaskId;
use tokio::sync::{mpsc, watch};

pub(crate) struct AttachedContainer {
    pub(crate) id: String,
    pub(crate) connection: RawConnection,
}

#[derive(Clone)]
pub(crate) struct WaitingClient {
    pub(crate) stdin: bool,
    /// Rows and columns; zeros without a terminal.
    pub(crate) console_size: [u32; 2],
    pub(crate) started: mpsc::Sender<AttachedContainer>,
}

#[derive(Default)]
pub(crate) struct OneOffClients(watch::Sender<BTreeMap<TaskId, WaitingClient>>);

impl OneOffClients {
    /// The client waits until it drops the receiver of `started`.
    pub(crate) fn add(&self, task: TaskId, client: WaitingClient) {
        self.0.send_modify(|clients| {
            clients.retain(|_, other| !other.started.is_closed());
            clients.insert(task, client);
        });
    }

    pub(crate) async fn wait_for(&self, task: TaskId) -> WaitingClient {
        let mut clients = self.0.subscribe();
        loop {
            let client = clients.borrow_and_update().get(&task).cloned();
            if let Some(client) = client.filter(|client| !client.started.is_closed()) {
                return client;
            }
            // `self` is the sender, so this cannot fail.
            let _ = clients.changed().await;
        }
    }
}
