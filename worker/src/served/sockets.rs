//! The sockets that the standby serves. The daemon opens them, and both processes hold them, so they stay open if either one exits.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use swarm_model::{SandboxId, TaskId};
use tokio::sync::watch;

/// A daemon reads these from the standby of an earlier release, so a role keeps its name and its descriptors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum SocketRole {
    /// The listener of the engine's network plugin.
    Plugin,
    /// The listener of a published port.
    Ipv6Port(u16),
    Sandbox(SandboxId, SandboxRole),
    /// A pidfd. It stays after the exit, because the daemon may stop before the managers know of that.
    Process(WatchedProcess),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum WatchedProcess {
    Engine,
    /// The main process of the task's last container.
    Task(TaskId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum SandboxRole {
    /// The UDP socket and the TCP listener at this address.
    NameServer(IpAddr),
    /// A UDP and a TCP socket for queries to the engine, and a reader of the container's links.
    EngineClient,
    /// A UDP and a TCP socket for queries to Podman's name server at this address.
    AardvarkClient(IpAddr),
    /// The socket that owns the redirects from Podman's name server. It is only held.
    PodmanRedirects,
}

impl SocketRole {
    pub(crate) fn sandbox(&self) -> Option<SandboxId> {
        match self {
            Self::Sandbox(id, _) => Some(*id),
            Self::Plugin | Self::Ipv6Port(_) | Self::Process(_) => None,
        }
    }

    pub(crate) fn ipv6_port(&self) -> Option<u16> {
        match self {
            Self::Ipv6Port(port) => Some(*port),
            Self::Plugin | Self::Sandbox(..) | Self::Process(_) => None,
        }
    }
}

pub(crate) type Descriptors = Arc<[OwnedFd]>;
pub(crate) type SocketTable = BTreeMap<SocketRole, Descriptors>;

pub(crate) fn copies(descriptors: &[OwnedFd]) -> io::Result<Vec<OwnedFd>> {
    descriptors.iter().map(OwnedFd::try_clone).collect()
}

#[derive(Default)]
pub(crate) struct ServedSockets(watch::Sender<Arc<SocketTable>>);

impl ServedSockets {
    pub(crate) fn get(&self, role: SocketRole) -> Option<Descriptors> {
        self.0.borrow().get(&role).cloned()
    }

    /// The same pointer until a socket changes.
    pub(crate) fn all(&self) -> Arc<SocketTable> {
        self.0.borrow().clone()
    }

    pub(crate) fn put(&self, role: SocketRole, descriptors: impl Into<Descriptors>) {
        self.0.send_modify(|table| drop(Arc::make_mut(table).insert(role, descriptors.into())));
    }

    /// Returns true if there was such a socket.
    pub(crate) fn close(&self, is_closed: impl Fn(&SocketRole) -> bool) -> bool {
        let has_any = self.0.borrow().keys().any(&is_closed);
        if has_any {
            self.0.send_modify(|table| Arc::make_mut(table).retain(|role, _| !is_closed(role)));
        }
        has_any
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<SocketTable>> {
        self.0.subscribe()
    }
}
