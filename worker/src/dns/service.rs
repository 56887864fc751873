//! The state that the name servers of one process share.

use super::engine_server::EngineServer;
use super::forward::Forwarder;
use super::message::QueryAction;
use super::podman::AardvarkClient;
use crate::served::SharedDirectory;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use swarm_model::SandboxId;

pub(crate) struct NameService {
    pub(crate) directory: Arc<SharedDirectory>,
    pub(crate) forwarder: Forwarder,
    pub(crate) engines: Mutex<HashMap<SandboxId, Arc<EngineServer>>>,
    pub(crate) aardvarks: Mutex<HashMap<(SandboxId, IpAddr), Arc<AardvarkClient>>>,
    answered: AtomicU64,
    forwarded: AtomicU64,
}

/// What the standby's name servers have done since it last told the daemon.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Activity {
    answered: u64,
    forwarded: u64,
    /// Whether the host's resolvers answered the last lookup; `None` if there was none.
    was_answered: Option<bool>,
}

impl NameService {
    pub(crate) fn new(directory: Arc<SharedDirectory>, resolv_conf: PathBuf) -> Self {
        Self {
            directory,
            forwarder: Forwarder::new(resolv_conf),
            engines: Mutex::default(),
            aardvarks: Mutex::default(),
            answered: AtomicU64::new(0),
            forwarded: AtomicU64::new(0),
        }
    }

    pub(crate) fn resolv_conf(&self) -> Vec<u8> {
        self.forwarder.resolvers.upstreams().text.clone()
    }

    pub(crate) fn set_resolv_conf_copy(&self, text: Vec<u8>) {
        *self.forwarder.resolvers.copy.lock() = text;
    }

    /// Queries answered here, and queries forwarded.
    pub(crate) fn query_counts(&self) -> (u64, u64) {
        (self.answered.load(Relaxed), self.forwarded.load(Relaxed))
    }

    pub(crate) fn take_activity(&self) -> Activity {
        Activity {
            answered: self.answered.swap(0, Relaxed),
            forwarded: self.forwarded.swap(0, Relaxed),
            was_answered: self.forwarder.history.take(),
        }
    }

    pub(crate) fn add_activity(&self, activity: &Activity) {
        self.answered.fetch_add(activity.answered, Relaxed);
        self.forwarded.fetch_add(activity.forwarded, Relaxed);
        if let Some(is_answered) = activity.was_answered {
            self.forwarder.history.note(is_answered);
        }
    }

    pub(super) fn count(&self, action: &QueryAction) {
        match action {
            QueryAction::Reply(_) => self.answered.fetch_add(1, Relaxed),
            QueryAction::Forward => self.forwarded.fetch_add(1, Relaxed),
            QueryAction::Drop => return,
        };
    }
}
