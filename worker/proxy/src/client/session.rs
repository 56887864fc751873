//! The state that the requests of one connection share.

use super::{Shared, Transport};
use crate::activity::{Activity, Busy};
use crate::task::Lease;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use swarm_http::Client;
use tokio::io::AsyncWriteExt;

pub struct Session {
    pub shared: Arc<Shared>,
    pub activity: Arc<Activity>,
    pub client: Client,
    /// The name in the TLS handshake.
    pub server_name: Option<String>,
    pub is_http10: AtomicBool,
    /// The connection continues with this after a 101.
    pub tunnel: Mutex<Option<Tunnel>>,
}

impl Session {
    pub fn is_certified(&self, host: &str) -> bool {
        self.server_name
            .as_ref()
            .is_some_and(|name| name == host || self.shared.certificates.is_shared(name, host))
    }
}

/// A WebSocket or another upgraded connection between a client and a task.
pub struct Tunnel {
    task: OnUpgrade,
    lease: Lease,
    _busy: Busy,
}

impl Tunnel {
    pub fn new(task: OnUpgrade, lease: Lease, busy: Busy) -> Self {
        Self { task, lease, _busy: busy }
    }

    /// `early`: the bytes that hyper has read beyond the request.
    pub async fn run(self, mut client: Transport, early: Vec<u8>) {
        let Ok(mut task) = self.task.await.map(TokioIo::new) else { return };
        let copy = async {
            task.write_all(&early).await?;
            drop(early);
            tokio::io::copy_bidirectional(&mut client, &mut task).await
        };
        self.lease.request.task.lost.child_token().run_until_cancelled(copy).await;
    }
}
