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
use swarm_overlay::engine_dns::{NAMES_SET, NAMES_TABLE, OWN_QUERY_MARK, table};
use tokio::net::{TcpSocket, UdpSocket};

/// The source address of our own queries. For some minutes the kernel remembers to which server it has sent the queries from an address and
/// port. If our queries had the same source address as those of the container's programs, a program that uses the same port later would be
/// sent to the engine's server too.
const QUERY_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);

/// The rule that sends one container's queries to our server.
#[derive(Clone, Default)]
pub(crate) struct DnsRedirect(Arc<Mutex<Redirect>>);

#[derive(Default)]
enum Redirect {
    /// Our server does not answer yet, or not anymore.
    #[default]
    Off,
    /// The rule could not be loaded. The next renewal tries again.
    Wanted,
    Loaded(ExpiringElement),
}

impl DnsRedirect {
    /// Makes the container ask our server.
    pub(crate) async fn take_over(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = self.0.clone();
        netns.run_async(move || redirect.lock().load()).await?.map_err(internal)
    }

    /// Renews the rule, so that the container keeps asking our server. Blocks.
    pub(crate) fn renew(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = &mut *self.0.lock();
        let must_load = match redirect {
            Redirect::Off => false,
            Redirect::Wanted => true,
            // An error means that another program has flushed the container's rules.
            Redirect::Loaded(element) => element.renew().is_err(),
        };
        if must_load { netns.run(|| redirect.load())?.map_err(internal) } else { Ok(()) }
    }

    /// Makes the container ask the engine's server again.
    pub(crate) async fn hand_over(&self, netns: &NetNs) -> Result<(), WorkerError> {
        let redirect = self.0.clone();
        let remove = move || {
            let mut redirect = redirect.lock();
            *redirect = Redirect::Off;
            ensure_table(NAMES_TABLE, None)
        };
        netns.run_async(remove).await?.map(drop).map_err(internal)
    }
}

impl Redirect {
    /// Works in the calling thread's namespace.
    fn load(&mut self) -> Result<(), KernelError> {
        *self = Self::Wanted;
        let is_new = ensure_table(NAMES_TABLE, Some(&table()))?;
        let mut element = ExpiringElement::open(NAMES_TABLE, NAMES_SET, NAME_SERVER)?;
        // In the table of an earlier daemon the element may have expired.
        if !is_new {
            element.renew()?;
        }
        *self = Self::Loaded(element);
        Ok(())
    }
}

fn internal(error: KernelError) -> WorkerError {
    WorkerError::Internal(error.to_string())
}

/// A socket for one query to the engine's server.
pub(super) async fn udp(netns: &NetNs) -> io::Result<UdpSocket> {
    let open = || {
        let socket = std::net::UdpSocket::bind((QUERY_SOURCE, 0))?;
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
        socket.bind((QUERY_SOURCE, 0).into())?;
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
        redirect.take_over(&netns).await.unwrap();
        netns.run(|| load_rules("flush ruleset")).unwrap().unwrap();
        assert!(is_loaded_after_renewal());
        redirect.hand_over(&netns).await.unwrap();
        assert!(!is_loaded_after_renewal());
    }
}
