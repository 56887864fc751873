//! How the worker connects to managers.

use futures::future::BoxFuture;
use tonic::transport::Channel;

/// Opens connections to managers. The daemon passes in the cluster's TLS dialer, tests a plain one.
pub trait Dial: Send + Sync + 'static {
    /// Connects to the manager at `addr` (`HOST:PORT`). The error is a message that says why it failed. Must return within a few seconds.
    fn manager<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<Channel, String>>;
}

impl Dial for swarm_identity::Dialler {
    fn manager<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<Channel, String>> {
        Box::pin(async move { self.to_manager(addr).await.map_err(|e| e.to_string()) })
    }
}
