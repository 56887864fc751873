//! One pass of the encryption task: reads the kernel's associations, plans the steps, executes them and sends the probes. Blocks.

use super::{EspTarget, RETRY, keys, new_incarnation};
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::xfrm::{self, EspContext, FailedStep};
use crate::packets::echo::{Nonce, ProbeSocket};
use nix::errno::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{Incarnation, NodeId};
use swarm_overlay::esp::{Memory, PeerState, Plan, Policy, Purpose, SaId, Step, plan};
use zeroize::Zeroizing;

/// The state that one pass leaves for the next.
pub struct PassState {
    pub memory: Memory,
    /// The kernel's IPsec features, once they are known to suffice.
    features: Option<EspContext>,
    /// True if the kernel may hold associations or policies of ours. Otherwise there is nothing to read.
    may_have_kernel_state: bool,
    /// True if this node has something to encrypt, so its peers must know its incarnation.
    has_encrypted_network: bool,
}

impl PassState {
    pub fn new(memory: Memory) -> Self {
        // `may_have_kernel_state` is true so that the first pass reads what an earlier daemon has left.
        Self { memory, features: None, may_have_kernel_state: true, has_encrypted_network: false }
    }

    /// The incarnation that the managers must know, if any.
    pub fn incarnation_to_report(&self) -> Option<Incarnation> {
        (self.has_encrypted_network && self.features.is_some()).then(|| self.memory.own())
    }
}

pub struct PassResult {
    pub state: PassState,
    pub peers: BTreeMap<NodeId, PeerState>,
    pub silent: BTreeSet<NodeId>,
    /// The first error as a message; empty if there is none.
    pub first_error: String,
    /// The probes that were sent, and the associations that they test.
    pub sent: Vec<(Nonce, SaId)>,
    /// The time until the next pass.
    pub pause: Duration,
}

impl PassResult {
    /// The result of a pass that did nothing and is retried soon.
    pub fn nothing(state: PassState) -> Self {
        Self {
            state,
            peers: BTreeMap::new(),
            silent: BTreeSet::new(),
            first_error: String::new(),
            sent: Vec::new(),
            pause: RETRY,
        }
    }
}

/// The pause between passes where nothing is encrypted.
pub const IDLE: Duration = Duration::from_secs(3600);

pub fn pass(
    mut state: PassState,
    target: &EspTarget,
    socket: Option<&ProbeSocket>,
    now_ms: u64,
) -> PassResult {
    if !target.wanted.has_encrypted_network && !state.may_have_kernel_state {
        return PassResult { pause: IDLE, ..PassResult::nothing(state) };
    }
    let features = match state.features {
        Some(known) => Ok(known),
        None => xfrm::detect(target.wanted.vtep.is_ipv4()),
    };
    let context = match features {
        Ok(context) => EspContext { port: target.port, ..context },
        // Without IPsec, an earlier daemon cannot have left anything either.
        Err(_) if !target.wanted.has_encrypted_network => {
            state.may_have_kernel_state = false;
            return PassResult { pause: IDLE, ..PassResult::nothing(state) };
        }
        Err(lacks) => {
            let refused = |node: &NodeId| (*node, PeerState::Refused(lacks.clone()));
            let peers = target.wanted.peers.keys().map(refused).collect();
            return PassResult { peers, first_error: lacks, ..PassResult::nothing(state) };
        }
    };
    state.features = Some(context);
    state.has_encrypted_network = target.wanted.has_encrypted_network;
    match run_steps(&mut state, target, context, socket, now_ms) {
        Ok(StepsResult { planned, first_error, sent }) => {
            let pause = if first_error.is_empty() { Duration::from_millis(planned.again_ms) } else { RETRY };
            PassResult { state, peers: planned.peers, silent: planned.silent, first_error, sent, pause }
        }
        Err(error) => PassResult { first_error: error.to_string(), ..PassResult::nothing(state) },
    }
}

/// The result of [`run_steps`].
struct StepsResult {
    planned: Plan,
    /// Empty if no step failed.
    first_error: String,
    sent: Vec<(Nonce, SaId)>,
}

fn run_steps(
    state: &mut PassState,
    target: &EspTarget,
    context: EspContext,
    socket: Option<&ProbeSocket>,
    now_ms: u64,
) -> Result<StepsResult, KernelError> {
    let mut kernel = NetlinkSocket::xfrm()?;
    let observed = xfrm::observe(&mut kernel, context.port)?;
    let memory = &mut state.memory;
    let mut planned = plan(&target.wanted, &observed, memory, &keys::spi, now_ms);
    state.may_have_kernel_state =
        target.wanted.has_encrypted_network || !observed.sas.is_empty() || !observed.policies.is_empty();
    let failed = xfrm::execute(&mut kernel, &planned.steps, context, &|step| key(target, step))?;
    let first_error = failed.first().map(|failed| failed.error.to_string()).unwrap_or_default();
    failed.iter().for_each(|failed| forget_refused_sa(memory, failed));
    let mut sent = Vec::new();
    if planned.renew {
        memory.renew(new_incarnation(), now_ms);
        // The keys depend on the incarnation, so the next pass must run at once.
        planned.again_ms = 0;
    } else if let Some(socket) = socket {
        for id in &planned.probes {
            if select_for_probe(&mut kernel, id, context)? {
                let nonce: Nonce = random::bytes();
                socket.send(id.dst, &nonce);
                sent.push((nonce, *id));
            }
        }
    }
    Ok(StepsResult { planned, first_error, sent })
}

/// Makes the next probe use this association: the kernel looks the policy up when a probe is sent, so the policy
/// gets the association's SPI. Returns false if the kernel rejects that.
fn select_for_probe(kernel: &mut NetlinkSocket, id: &SaId, context: EspContext) -> Result<bool, KernelError> {
    let policy = Policy::Encrypt { purpose: Purpose::Probe, src: id.src, dst: id.dst };
    let failed = xfrm::execute(kernel, &[Step::PutPolicy(policy, Some(id.spi))], context, &|_| None)?;
    Ok(failed.is_empty())
}

/// Forgets an association that the kernel refused. Its key was never used, so the next pass may try the same key again.
///
/// If the SPI exists already, it belongs to another program. Then the association is not forgotten. So the next pass finds it missing and
/// starts a new incarnation, which gives it another SPI.
fn forget_refused_sa(memory: &mut Memory, failed: &FailedStep) {
    match (&failed.step, failed.error.errno()) {
        (Step::AddSa { .. }, Some(Errno::EEXIST)) => {}
        (Step::AddSa { id, .. }, _) => memory.record_failed_creation(*id),
        (Step::DeleteSa(_) | Step::PutPolicy(..) | Step::DeletePolicy(_), _) => {}
    }
}

fn key(target: &EspTarget, step: &Step) -> Option<Zeroizing<[u8; xfrm::KEY_BYTES]>> {
    let Step::AddSa { tunnel, .. } = step else { return None };
    let other = if tunnel.from.node == target.wanted.node { tunnel.to.node } else { tunnel.from.node };
    let ring = target.wanted.peers.get(&other)?.ring.as_ref()?;
    Some(keys::derive(ring.secrets.get(&tunnel.generation)?, tunnel).key)
}
