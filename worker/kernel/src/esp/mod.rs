//! Encrypts VXLAN between this host and the nodes it shares encrypted networks with.
//!
//! One task compares the kernel's security associations with what is wanted, executes the steps that `plan` returns, and sends probes. If
//! that task stops, the associations stay as they are, and packets are still encrypted with the existing keys.

mod keys;
mod pass;

use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::xfrm::{self, EspContext};
use crate::packets::echo::{Nonce, ProbeSocket};
use pass::{IDLE, PassResult, PassState, pass};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{Incarnation, NodeId};
pub use swarm_overlay::esp::PeerState;
use swarm_overlay::esp::{ANSWER_MS, Memory, SaId, Step, Wanted};
use swarm_overlay::{HostFacts, IndexedAssignment};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The pause after a pass that failed.
const RETRY: Duration = Duration::from_secs(1);
/// The maximum number of probes whose replies are awaited. If a pass would exceed this, all earlier probes are forgotten.
const MAX_WAITING: usize = 16 * 1024;

/// The peers to encrypt with, and the UDP port of VXLAN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EspTarget {
    pub wanted: Wanted,
    pub port: u16,
}

impl EspTarget {
    pub fn of(assigned: &IndexedAssignment, facts: &HostFacts) -> Self {
        let wanted = Wanted::derive(assigned, facts.node, facts.data_path_addr);
        Self { wanted, port: assigned.settings.data_path_port }
    }
}

/// The state of encryption.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EspStatus {
    pub peers: BTreeMap<NodeId, PeerState>,
    /// The peers from which no probe comes back, so encrypted packets are lost on the way to them or back.
    pub silent: BTreeSet<NodeId>,
    /// The last error as a message; empty if there is none.
    pub trouble: String,
}

/// The handle of the encryption task.
pub struct Esp {
    pub status: watch::Receiver<EspStatus>,
    /// This node's incarnation, which is reported to the managers. `None` until this node has an encrypted network and its kernel can
    /// encrypt.
    pub incarnation: watch::Receiver<Option<Incarnation>>,
}

impl Esp {
    /// Must be called in a tokio runtime whose threads are in the host's namespace. The kernel is not touched before the first target. The
    /// task ends when `stop` is cancelled.
    pub fn start(targets: watch::Receiver<Option<Arc<EspTarget>>>, stop: CancellationToken) -> Self {
        let memory = Memory::new(new_incarnation());
        let (status, status_seen) = watch::channel(EspStatus::default());
        let (incarnations, incarnation) = watch::channel(None);
        let task = Task {
            targets,
            status,
            incarnations,
            started: Instant::now(),
            state: Some(PassState::new(memory)),
            socket: None,
            waiting: BTreeMap::new(),
            probed: Vec::new(),
        };
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task.run() => {}
            }
        });
        Self { status: status_seen, incarnation }
    }
}

/// Returns a message that says what the kernel lacks for encryption between addresses of this family; `None` if it
/// lacks nothing.
pub fn lacks(data_path_addr: IpAddr) -> Option<String> {
    xfrm::detect(data_path_addr.is_ipv4()).err()
}

/// Removes all our associations and policies from the kernel, when the node leaves.
pub async fn remove_from_kernel(port: u16) {
    let cleared = tokio::task::spawn_blocking(move || clear(port)).await;
    if let Ok(Err(error)) = cleared {
        tracing::warn!("keys of encrypted networks may still be in the kernel: {error}");
    }
}

fn clear(port: u16) -> Result<(), KernelError> {
    // A kernel without IPsec has nothing to remove.
    let Ok(mut kernel) = NetlinkSocket::xfrm() else { return Ok(()) };
    let observed = xfrm::observe(&mut kernel, port)?;
    let policies = observed.policies.into_keys().map(Step::DeletePolicy);
    let steps: Vec<Step> = policies.chain(observed.sas.into_keys().map(Step::DeleteSa)).collect();
    // Deletions need no keys, and do not depend on `extended`.
    let failed = xfrm::execute(&mut kernel, &steps, EspContext { port, extended: true }, &|_| None)?;
    failed.into_iter().next().map_or(Ok(()), |failed| Err(failed.error))
}

fn new_incarnation() -> Incarnation {
    Incarnation(random::bytes())
}

struct Task {
    targets: watch::Receiver<Option<Arc<EspTarget>>>,
    status: watch::Sender<EspStatus>,
    incarnations: watch::Sender<Option<Incarnation>>,
    started: Instant,
    /// `None` while a pass uses it.
    state: Option<PassState>,
    socket: Option<AsyncFd<ProbeReader>>,
    /// The probes without a reply, and the association that each one tests.
    waiting: BTreeMap<Nonce, SaId>,
    /// The associations that the last pass has probed.
    probed: Vec<SaId>,
}

/// Shares the socket with the pass, which sends on it.
struct ProbeReader(Arc<ProbeSocket>);

impl AsRawFd for ProbeReader {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl Task {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn run(mut self) {
        loop {
            let target = self.targets.borrow_and_update().clone();
            let pause = match target {
                Some(target) => self.pass(target).await,
                None => IDLE,
            };
            let until = Instant::now() + pause;
            if !self.wait(until).await {
                return;
            }
        }
    }

    /// Waits for the next reason for a pass. Returns false when no more targets can come.
    async fn wait(&mut self, until: Instant) -> bool {
        tokio::select! {
            changed = self.targets.changed() => changed.is_ok(),
            () = sleep_until(until) => true,
            () = wait_for_reply(self.socket.as_ref(), &mut self.waiting, &self.probed, self.state.as_mut(), self.started) => true,
        }
    }

    /// Runs a pass and returns the pause until the next one.
    async fn pass(&mut self, target: Arc<EspTarget>) -> Duration {
        let Some(state) = self.state.take() else { return RETRY };
        let socket = self.socket_for(target.wanted.vtep);
        let now_ms = self.now_ms();
        let passed =
            tokio::task::spawn_blocking(move || pass(state, &target, socket.as_deref(), now_ms)).await;
        // A pass that panicked has lost its state. Continue with a new state, as after a restart.
        let PassResult { state, peers, silent, first_error, sent, pause } =
            passed.unwrap_or_else(|error| PassResult {
                first_error: format!("the encryption task exited unexpectedly: {error}"),
                ..PassResult::nothing(PassState::new(Memory::new(new_incarnation())))
            });
        // An incarnation that was reported is only replaced, never withdrawn.
        if let Some(incarnation) = state.incarnation_to_report() {
            self.incarnations.send_if_modified(|reported| {
                let previous = reported.replace(incarnation);
                previous != Some(incarnation)
            });
        }
        self.state = Some(state);
        if self.waiting.len() + sent.len() > MAX_WAITING {
            self.waiting.clear();
        }
        self.probed = sent.iter().map(|(_, id)| *id).collect();
        self.waiting.extend(sent);
        self.publish(EspStatus { peers, silent, trouble: first_error });
        pause
    }

    /// Publishes the status if it has changed, and logs its error if that is new.
    fn publish(&self, status: EspStatus) {
        self.status.send_if_modified(|published| {
            if *published == status {
                return false;
            }
            if !status.trouble.is_empty() && published.trouble != status.trouble {
                tracing::warn!("encryption: {}", status.trouble);
            }
            *published = status;
            true
        });
    }

    fn socket_for(&mut self, vtep: IpAddr) -> Option<Arc<ProbeSocket>> {
        let is_bound_to_vtep = self.socket.as_ref().is_some_and(|socket| socket.get_ref().0.is_from(vtep));
        if !is_bound_to_vtep {
            let opened = ProbeSocket::open(vtep)
                .inspect_err(|error| tracing::debug!(%error, "cannot send probes"))
                .ok();
            self.socket = opened.and_then(probe_reader);
        }
        self.socket.as_ref().map(|socket| socket.get_ref().0.clone())
    }
}

#[allow(
    deprecated,
    reason = "its successor needs unsafe code; the descriptor is owned here, so it stays open"
)]
fn probe_reader(socket: ProbeSocket) -> Option<AsyncFd<ProbeReader>> {
    AsyncFd::with_interest(ProbeReader(Arc::new(socket)), Interest::READABLE).ok()
}

/// Returns when a reply changes the plan, or when one of the probed associations has not been answered in time.
async fn wait_for_reply(
    socket: Option<&AsyncFd<ProbeReader>>,
    waiting: &mut BTreeMap<Nonce, SaId>,
    probed: &[SaId],
    state: Option<&mut PassState>,
    started: Instant,
) {
    let (Some(socket), Some(PassState { memory, .. })) = (socket, state) else {
        return std::future::pending().await;
    };
    let mut answer_deadline = std::pin::pin!(tokio::time::sleep(Duration::from_millis(ANSWER_MS)));
    let mut is_deadline_pending = !probed.is_empty();
    loop {
        let mut ready = tokio::select! {
            Ok(ready) = socket.readable() => ready,
            () = &mut answer_deadline, if is_deadline_pending => {
                if probed.iter().any(|id| memory.is_unanswered(id)) {
                    return;
                }
                is_deadline_pending = false;
                continue;
            }
            else => return std::future::pending().await,
        };
        match ready.try_io(|socket| socket.get_ref().0.receive()) {
            Ok(Ok(Some(nonce))) => {
                let Some(id) = waiting.remove(&nonce) else { continue };
                let now_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
                let changes_plan = memory.record_answer(id, now_ms);
                if changes_plan {
                    return;
                }
            }
            // The packet was no echo reply, or no packet was waiting.
            Ok(Ok(None)) | Err(_) => {}
            Ok(Err(error)) => tracing::debug!(%error, "cannot read the replies to probes"),
        }
    }
}
