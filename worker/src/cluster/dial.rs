//! How the worker connects to managers.

use futures::future::BoxFuture;
use swarm_identity::Address;
use swarm_model::NodeId;
use tonic::transport::Channel;

/// Opens connections to managers. The daemon passes in the cluster's TLS dialer, tests a plain one.
pub trait Dial: Send + Sync + 'static {
    /// Connects to the manager at `addr` (`HOST:PORT`). The error is a message that says why it failed. Must return within a few seconds.
    fn manager<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<Channel, String>>;

    /// Like [`Self::manager`], for streams. A bulk connection, which has large flow control windows, needs the manager's ID.
    fn streams<'a>(
        &'a self,
        addr: &'a str,
        _bulk_to: Option<NodeId>,
    ) -> BoxFuture<'a, Result<Channel, String>> {
        self.manager(addr)
    }

    /// Like [`Self::manager`], for one image or volume.
    fn transfer<'a>(
        &'a self,
        addr: &'a str,
        _manager: Option<NodeId>,
    ) -> BoxFuture<'a, Result<Channel, String>> {
        self.manager(addr)
    }
}

impl Dial for swarm_identity::Dialler {
    fn manager<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<Channel, String>> {
        Box::pin(async move { self.to_manager(addr).await.map_err(|e| e.to_string()) })
    }

    fn streams<'a>(
        &'a self,
        addr: &'a str,
        bulk_to: Option<NodeId>,
    ) -> BoxFuture<'a, Result<Channel, String>> {
        Box::pin(async move {
            let dialed = match bulk_to {
                Some(manager) => {
                    let addr = addr.parse::<Address>().map_err(|e| e.to_string())?;
                    self.to_node(addr, manager).await
                }
                None => self.to_manager_for_streams(addr).await,
            };
            dialed.map_err(|e| e.to_string())
        })
    }

    fn transfer<'a>(
        &'a self,
        addr: &'a str,
        manager: Option<NodeId>,
    ) -> BoxFuture<'a, Result<Channel, String>> {
        Box::pin(async move {
            let addr = addr.parse::<Address>().map_err(|e| e.to_string())?;
            self.for_transfer(addr, manager).await.map_err(|e| e.to_string())
        })
    }
}
