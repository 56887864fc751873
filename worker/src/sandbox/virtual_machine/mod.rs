//! Answers the DHCP and DNS requests of a virtual machine, on a packet socket at its tap.
//!
//! The server has the gateway address of the subnet, which no endpoint gets, so the host needs no address on the network. A filter in the
//! kernel passes only requests to this server, so the virtual machine's other traffic costs the daemon nothing.
//!
//! The answers are built in `swarm_overlay::virtual_machine`.

mod filter;
pub(crate) mod fuzz;

use crate::context::WorkerContext;
use crate::dns::Answerer;
use crate::rule_failures::RuleFailures;
use ipnet::IpNet;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv, send};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_model::SandboxId;
use swarm_overlay::mtu::network_mtu;
use swarm_overlay::virtual_machine::{DnsQuery, FrameAction, Lease, answer_frame};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio_util::sync::CancellationToken;

/// The pause before the next attempt if the tap is missing. The reconciler creates it again.
const RETRY: Duration = Duration::from_millis(500);
const FRAME_BYTES: usize = 9216;

struct TapServer {
    host: Arc<WorkerContext>,
    id: SandboxId,
    names: Arc<Answerer>,
    failures: RuleFailures,
    stop: CancellationToken,
}

/// Answers the requests of a sandbox's virtual machine until the sandbox ends.
pub(crate) fn serve_tap(host: &Arc<WorkerContext>, id: SandboxId) {
    let Some(live) = host.sandboxes.live.get(id) else { return };
    let names = Arc::new(Answerer::new(host.names.clone(), id));
    let server =
        TapServer { host: host.clone(), id, names, failures: live.failures.clone(), stop: live.stop.clone() };
    host.tasks.spawn(async move {
        let stop = server.stop.clone();
        tokio::select! {
            () = server.serve_tap() => {}
            () = stop.cancelled() => {}
        }
    });
}

impl TapServer {
    async fn serve_tap(&self) {
        loop {
            // An error means that the tap was removed or does not exist yet.
            if let Err(error) = self.listen().await {
                tracing::debug!(sandbox = self.id.short(), %error, "not listening on a tap for now");
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn listen(&self) -> io::Result<()> {
        let (tap, lease) = self.lease().ok_or(io::ErrorKind::NotFound)?;
        let index = nix::net::if_::if_nametoindex(tap.as_str())?;
        let opened = swarm_netns::packet_socket(index, &filter::requests(lease.server)).and_then(register);
        self.failures.record(RulePurpose::TapServer, &opened);
        let socket = Arc::new(opened?);
        let mut buffer = vec![0; FRAME_BYTES];
        loop {
            let mut ready = socket.readable().await?;
            match recv(socket.get_ref().as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(got) => self.answer(&socket, buffer.get(..got).unwrap_or_default()),
                Err(Errno::EAGAIN) => ready.clear_ready(),
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn answer(&self, socket: &Arc<AsyncFd<OwnedFd>>, frame: &[u8]) {
        // The lease is read again for each request, because its MTU follows the underlay's.
        let Some((_, lease)) = self.lease() else { return };
        match answer_frame(frame, &lease) {
            None => {}
            Some(FrameAction::Reply(frames)) => send_frames(socket, &frames),
            Some(FrameAction::AskNameServer(query)) => self.answer_name(socket.clone(), query, lease),
        }
    }

    /// Answers a DNS query in a task of its own, because a forwarded one takes time. [`Answerer`] limits how many run at once.
    fn answer_name(&self, socket: Arc<AsyncFd<OwnedFd>>, query: DnsQuery, lease: Lease) {
        let (names, stop) = (self.names.clone(), self.stop.clone());
        self.host.tasks.spawn(async move {
            let answer = tokio::select! {
                answer = names.answer(&query.message) => answer,
                () = stop.cancelled() => return,
            };
            if let Some(answer) = answer {
                send_frames(&socket, &query.reply(&answer, &lease));
            }
        });
    }

    /// The tap's name, and the lease for its virtual machine. `None` on a local network, before the endpoint is assigned, and if it has no IPv4
    /// address.
    fn lease(&self) -> Option<(String, Lease)> {
        let sandbox = self.host.sandboxes.store.get(self.id)?;
        let link = sandbox.links.first()?;
        let facts = self.host.kernel.facts.facts.borrow().clone();
        self.host.cluster.assignments.read(|assigned| {
            let endpoint = assigned.endpoints.get(&link.endpoint)?;
            let network = assigned.networks.get(&endpoint.network)?;
            let v4 = |net: &IpNet| if let IpNet::V4(v4) = net { Some(*v4) } else { None };
            let address = endpoint.addresses.iter().find_map(v4)?;
            let own = network.subnets.iter().find(|subnet| subnet.cidr.contains(&IpNet::V4(address)))?;
            let IpAddr::V4(server) = own.gateway else { return None };
            let others = network.subnets.iter().filter(|subnet| subnet.cidr != own.cidr);
            let lease = Lease {
                mac: endpoint.mac,
                address,
                server,
                mtu: network_mtu(network, assigned, &facts),
                hostname: sandbox.hostname.clone(),
                on_link: others.filter_map(|subnet| v4(&subnet.cidr)).collect(),
            };
            Some((link.ifname.clone(), lease))
        })
    }
}

#[allow(
    deprecated,
    reason = "the function that replaces it is unsafe, and only asks for a descriptor that stays open, as an owned one does"
)]
fn register(socket: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::with_interest(socket, Interest::READABLE)
}

/// Errors are ignored: the virtual machine asks again.
fn send_frames(socket: &AsyncFd<OwnedFd>, frames: &[Vec<u8>]) {
    for frame in frames {
        let _ = send(socket.get_ref().as_raw_fd(), frame, MsgFlags::MSG_DONTWAIT);
    }
}
