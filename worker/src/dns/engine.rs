//! Takes the place of the container engine's name server in containers. `swarm_overlay::engine_dns` writes the rules and gives the reasons.

use crate::WorkerError;
use nix::sys::socket::{setsockopt, sockopt::Mark};
use parking_lot::Mutex;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use swarm_kernel::{ExpiringElement, KernelError, ensure_table};
use swarm_model::NAME_SERVER;
use swarm_netns::NetNs;
use swarm_overlay::engine_dns::{MARK, NAMES_SET, NAMES_TABLE, table};
use tokio::net::{TcpSocket, UdpSocket};

/// The source address of our own queries. For some minutes the kernel remembers to which server it has sent the queries from an address and
/// port. If our queries had the same source address as those of the container's programs, a program that uses the same port later would be
/// sent to the engine's server too.
const ASKER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);

/// The rule that sends one container's queries to our server. It holds the rule's element while the rule is loaded.
#[derive(Clone, Default)]
pub(crate) struct DnsRedirect(Arc<Mutex<Option<ExpiringElement>>>);

impl DnsRedirect {
    /// Makes the container ask our server.
    pub(crate) async fn take_over(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = self.clone();
        netns.run_async(move || redirect.load()).await?.map_err(internal)
    }

    /// Renews the rule, so that the container keeps asking our server. Blocks.
    pub(crate) fn renew(&self, netns: &NetNs) -> Result<(), WorkerError> {
        // An error means that another program has flushed the container's rules.
        let is_renewed = self.0.lock().as_mut().is_some_and(|element| element.renew().is_ok());
        if is_renewed { Ok(()) } else { netns.run(|| self.load())?.map_err(internal) }
    }

    /// Makes the container ask the engine's server again.
    pub(crate) async fn hand_over(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = self.clone();
        let remove = move || {
            let mut held = redirect.0.lock();
            *held = None;
            ensure_table(NAMES_TABLE, None)
        };
        netns.run_async(remove).await?.map(drop).map_err(internal)
    }

    /// Works in the calling thread's namespace.
    fn load(&self) -> Result<(), KernelError> {
        let mut held = self.0.lock();
        let is_new = ensure_table(NAMES_TABLE, Some(&table()))?;
        let element = held.insert(ExpiringElement::open(NAMES_TABLE, NAMES_SET, NAME_SERVER)?);
        // In the table of an earlier daemon the element may have expired.
        if is_new { Ok(()) } else { element.renew() }
    }
}

fn internal(error: KernelError) -> WorkerError {
    WorkerError::Internal(error.to_string())
}

/// A socket for one query to the engine's server.
pub(super) async fn udp(netns: &NetNs) -> io::Result<UdpSocket> {
    let open = || {
        let socket = std::net::UdpSocket::bind((ASKER, 0))?;
        setsockopt(&socket, Mark, &MARK)?;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    };
    netns.run_async(open).await.map_err(io::Error::other)?
}

pub(super) async fn tcp(netns: &NetNs) -> io::Result<TcpSocket> {
    let open = || {
        let socket = TcpSocket::new_v4()?;
        setsockopt(&socket, Mark, &MARK)?;
        socket.bind((ASKER, 0).into())?;
        Ok(socket)
    };
    netns.run_async(open).await.map_err(io::Error::other)?
}
