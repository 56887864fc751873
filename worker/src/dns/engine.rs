//! Takes the place of the container engine's name server in containers. `swarm_overlay::engine_dns` writes the rules and gives the reasons.

use crate::WorkerError;
use nix::sys::socket::{setsockopt, sockopt::Mark};
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use swarm_kernel::{ExpiringElement, KernelError, delete_bypassing_queries, ensure_table};
use swarm_model::NAME_SERVER;
use swarm_netns::NetNs;
use swarm_overlay::engine_dns::{NAMES_SET, NAMES_TABLE, OWN_QUERY_MARK, OWN_QUERY_SOURCE, table};
use tokio::net::{TcpSocket, UdpSocket};

/// The rule that sends one container's queries to our server.
#[derive(Clone, Default)]
pub(crate) struct DnsRedirect(Arc<Mutex<Redirect>>);

#[derive(Default)]
enum Redirect {
    /// Our server does not answer yet.
    #[default]
    Off,
    /// The rule with this target is not loaded. The next renewal tries again.
    Wanted(SocketAddrV4),
    Loaded(SocketAddrV4, ExpiringElement),
    /// The sandbox is ending, so a server that starts late must not take over.
    HandedOver,
}

impl DnsRedirect {
    /// Makes the container ask our server at `target`.
    pub(super) async fn take_over(&self, netns: &NetNs, target: SocketAddrV4) -> Result<(), WorkerError> {
        self.0.lock().want(target);
        let redirect = self.0.clone();
        netns.run_async(move || redirect.lock().load()).await?.map_err(internal)
    }

    /// Renews the rule, so that the container keeps asking our server. Blocks.
    pub(crate) fn renew(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = &mut *self.0.lock();
        let target = match redirect {
            Redirect::Off | Redirect::HandedOver => return Ok(()),
            Redirect::Wanted(target) => *target,
            Redirect::Loaded(target, element) => match element.renew() {
                Ok(()) => return Ok(()),
                // Another program has flushed the container's rules.
                Err(_) => *target,
            },
        };
        netns.run(|| redirect.load().map(|()| forget_bypassing_queries(target)))?.map_err(internal)
    }

    /// Makes the container ask the engine's server again.
    pub(crate) async fn hand_over(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = self.0.clone();
        let remove = move || {
            let mut redirect = redirect.lock();
            *redirect = Redirect::HandedOver;
            ensure_table(NAMES_TABLE, None)
        };
        netns.run_async(remove).await?.map(drop).map_err(internal)
    }
}

impl Redirect {
    fn want(&mut self, target: SocketAddrV4) {
        if matches!(self, Self::Off) {
            *self = Self::Wanted(target);
        }
    }

    /// Works in the calling thread's namespace.
    fn load(&mut self) -> Result<(), KernelError> {
        let target = match self {
            Self::Off | Self::HandedOver => return Ok(()),
            Self::Wanted(target) | Self::Loaded(target, _) => *target,
        };
        *self = Self::Wanted(target);
        let is_new = ensure_table(NAMES_TABLE, Some(&table(target)))?;
        let mut element = ExpiringElement::open(NAMES_TABLE, NAMES_SET, NAME_SERVER)?;
        // In the table of an earlier daemon the element may have expired.
        if !is_new {
            element.renew()?;
        }
        *self = Self::Loaded(target, element);
        Ok(())
    }
}

/// Makes sockets that were opened earlier follow the rules that redirect to `target`. New sockets do so anyway, so an error is only logged. Works
/// in the calling thread's namespace.
pub(super) fn forget_bypassing_queries(target: SocketAddrV4) {
    if let Err(e) = delete_bypassing_queries(target) {
        tracing::warn!("open DNS sockets in a sandbox may not reach its name server: {e}");
    }
}

fn internal(error: KernelError) -> WorkerError {
    WorkerError::Internal(error.to_string())
}

/// A socket for one query to the engine's server.
pub(super) async fn udp(netns: &NetNs) -> io::Result<UdpSocket> {
    let open = || {
        let socket = std::net::UdpSocket::bind((OWN_QUERY_SOURCE, 0))?;
        setsockopt(&socket, Mark, &OWN_QUERY_MARK)?;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    };
    netns.run_async(open).await.map_err(io::Error::other)?
}

pub(super) async fn tcp(netns: &NetNs) -> io::Result<TcpSocket> {
    let open = || {
        let socket = TcpSocket::new_v4()?;
        setsockopt(&socket, Mark, &OWN_QUERY_MARK)?;
        socket.bind((OWN_QUERY_SOURCE, 0).into())?;
        Ok(socket)
    };
    netns.run_async(open).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_kernel::{list_rules, load_rules};

    #[tokio::test]
    async fn renewal_restores_the_rule_only_while_our_server_answers() {
        let (netns, redirect) = (NetNs::unnamed().unwrap(), DnsRedirect::default());
        let is_loaded_after_renewal = || {
            redirect.renew(&netns).unwrap();
            netns.run(|| list_rules(&["list", "tables"])).unwrap().unwrap().contains(NAMES_TABLE)
        };
        assert!(!is_loaded_after_renewal());
        let target = SocketAddrV4::new(NAME_SERVER, 53);
        redirect.take_over(&netns, target).await.unwrap();
        netns.run(|| load_rules("flush ruleset")).unwrap().unwrap();
        assert!(is_loaded_after_renewal());
        redirect.hand_over(&netns).await.unwrap();
        assert!(!is_loaded_after_renewal());
        redirect.take_over(&netns, target).await.unwrap();
        assert!(!is_loaded_after_renewal(), "a server that starts late has taken over");
    }
}
