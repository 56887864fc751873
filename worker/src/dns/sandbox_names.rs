//! The daemon's handle for the name servers of one sandbox: it sets where they search, and gives their sockets to the standby.

use super::sockets::{bind_first_free, local_port};
use crate::served::{Descriptors, SandboxRole, Served, SocketRole};
use parking_lot::Mutex;
use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use swarm_model::{NetworkId, SandboxId};
use swarm_overlay::dns::{HostChange, SearchChange};

#[derive(Clone)]
pub(crate) struct SandboxNames {
    sandbox: SandboxId,
    served: Arc<Served>,
    /// Locked while a socket is added, because one that came after the end would keep the namespace alive.
    has_ended: Arc<Mutex<bool>>,
}

impl SandboxNames {
    pub(crate) fn new(sandbox: SandboxId, served: Arc<Served>) -> Self {
        served.directory.change_host(HostChange::AddSandbox(sandbox));
        Self { sandbox, served, has_ended: Arc::default() }
    }

    pub(crate) fn set_networks(&self, networks: Vec<NetworkId>) {
        self.change(SearchChange::Networks(networks));
    }

    pub(crate) fn change(&self, change: SearchChange) {
        self.served.directory.change_host(HostChange::Search(self.sandbox, change));
    }

    /// Opens a name server on the first free one of these ports, unless it is open since an earlier attempt or daemon. Returns its port. Must
    /// run inside the namespace.
    pub(crate) fn listen(&self, ip: IpAddr, ports: RangeInclusive<u16>) -> io::Result<u16> {
        let role = SandboxRole::NameServer(ip);
        if let Some(open) = self.served.sockets.get(SocketRole::Sandbox(self.sandbox, role)) {
            return local_port(&open);
        }
        let sockets = bind_first_free(ip, ports)?;
        let port = local_port(&sockets)?;
        self.put(role, sockets);
        Ok(port)
    }

    pub(crate) fn put(&self, role: SandboxRole, descriptors: impl Into<Descriptors>) {
        let has_ended = self.has_ended.lock();
        if !*has_ended {
            self.served.sockets.put(SocketRole::Sandbox(self.sandbox, role), descriptors);
        }
    }

    pub(crate) fn close(&self, role: SandboxRole) {
        self.served.sockets.close(|other| *other == SocketRole::Sandbox(self.sandbox, role));
    }

    /// Stops the servers. They do not stop with the daemon.
    pub(crate) fn end(&self) {
        *self.has_ended.lock() = true;
        self.served.forget_sandbox(self.sandbox);
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.has_ended.lock()
    }
}
