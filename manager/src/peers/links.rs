//! Keeps one channel to each of the other managers.

use crate::peers::addresses::AddressBook;
use futures::future::{BoxFuture, select_ok};
use futures::{FutureExt, TryFutureExt};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use swarm_identity::Dialler;
use swarm_model::{ManagerPeer, NodeId};
use swarm_proto::MAX_MESSAGE_BYTES;
use swarm_proto::v1::blobs_client::BlobsClient;
use swarm_proto::v1::membership_client::MembershipClient;
use swarm_proto::v1::recovery_client::RecoveryClient;
use swarm_raft::{Member, Timing};
use tokio::sync::watch;
use tonic::transport::Channel;

/// Size limit for the responses of the Recovery service.
const MAX_SURVEY_BYTES: usize = 64 << 20;

/// Cheap to clone; all clones share the channels.
#[derive(Clone)]
pub struct Links {
    dialler: Dialler,
    open: Arc<Mutex<BTreeMap<NodeId, (SocketAddr, Channel)>>>,
    book: Arc<Mutex<AddressBook>>,
    /// Set once Raft runs, which itself needs the links.
    timing: Arc<OnceLock<watch::Receiver<Timing>>>,
}

/// Names the manager that could not be reached, and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot reach the manager {member}: {reason}")]
pub struct Unreachable {
    pub member: String,
    pub reason: String,
}

impl Links {
    pub fn new(dialler: Dialler) -> Self {
        Self { dialler, open: Arc::default(), book: Arc::default(), timing: Arc::default() }
    }

    pub fn follow_timing(&self, timing: watch::Receiver<Timing>) {
        self.timing.get_or_init(|| timing);
    }

    /// The deadline for a call that takes at most `local` without latency. A call needs one round trip, and a new channel three.
    pub fn deadline(&self, local: Duration, round_trips: u32) -> Duration {
        self.timing.get().map_or(local, |timing| timing.borrow().plus_round_trips(local, round_trips))
    }

    /// A client for the Membership service of another manager. Connects if there is no channel to its address
    /// yet.
    pub async fn membership(&self, member: &Member) -> Result<MembershipClient<Channel>, Unreachable> {
        let channel = self.channel(member).await?;
        let client = MembershipClient::new(channel);
        Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// A client for the Recovery service of another manager. Connects if there is no channel to its address yet.
    pub async fn recovery(&self, peer: &ManagerPeer) -> Result<RecoveryClient<Channel>, Unreachable> {
        let channel = self.channel(&Member { node: peer.node.to_string(), addr: peer.addr }).await?;
        let client = RecoveryClient::new(channel);
        Ok(client.max_decoding_message_size(MAX_SURVEY_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// A client that asks another manager which images it lacks. Blobs must not travel on this channel.
    pub async fn image_reports(&self, peer: &ManagerPeer) -> Result<BlobsClient<Channel>, Unreachable> {
        Ok(BlobsClient::new(self.channel(&Member { node: peer.node.to_string(), addr: peer.addr }).await?))
    }

    async fn channel(&self, member: &Member) -> Result<Channel, Unreachable> {
        let unreachable = |reason: String| Unreachable { member: member.to_string(), reason };
        let node: NodeId = member.node.parse().map_err(|e| unreachable(format!("{e}")))?;
        if let Some(channel) = self.open_channel(&ManagerPeer { node, addr: member.addr }) {
            return Ok(channel);
        }
        let channel = self.connect(node, member.addr).await.map_err(unreachable)?;
        self.open.lock().insert(node, (member.addr, channel.clone()));
        Ok(channel)
    }

    /// The channel to this manager and address, if there is one.
    pub fn open_channel(&self, peer: &ManagerPeer) -> Option<Channel> {
        let open = self.open.lock();
        open.get(&peer.node).filter(|(addr, _)| *addr == peer.addr).map(|(_, channel)| channel.clone())
    }

    /// Opens a new channel to a manager. Tries the address on record and the one it advertises at once, and takes the
    /// first that responds.
    pub async fn connect(&self, node: NodeId, recorded: SocketAddr) -> Result<Channel, String> {
        self.first_to_respond(node, recorded, |addr| self.dial(addr, node).boxed()).await
    }

    /// Like [`Self::connect`], with the large window of a transfer.
    pub async fn connect_for_transfer(&self, node: NodeId, recorded: SocketAddr) -> Result<Channel, String> {
        let dial = |addr: SocketAddr| self.dialler.for_transfer(addr.into(), Some(node));
        self.first_to_respond(node, recorded, |addr| dial(addr).map_err(|e| e.to_string()).boxed()).await
    }

    async fn first_to_respond<'a>(
        &self,
        node: NodeId,
        recorded: SocketAddr,
        dial: impl Fn(SocketAddr) -> BoxFuture<'a, Result<Channel, String>> + Send + Sync,
    ) -> Result<Channel, String> {
        let candidates = self.book().candidates(node, recorded);
        let dials =
            candidates.into_iter().map(|addr| dial(addr).map_ok(move |channel| (addr, channel)).boxed());
        // Noted before the attempt, because the caller may give up before the last address has failed.
        self.book().note_dial(node, Instant::now());
        let ((addr, channel), _) = select_ok(dials).await?;
        self.book().note_answer(node, addr);
        Ok(channel)
    }

    /// The addresses that managers advertise. Hold the lock only briefly.
    pub fn book(&self) -> MutexGuard<'_, AddressBook> {
        self.book.lock()
    }

    /// Opens a new channel to this address. Fails if the peer there does not have the certificate of `node`.
    pub async fn dial(&self, addr: SocketAddr, node: NodeId) -> Result<Channel, String> {
        self.dialler.to_node(addr, node).await.map_err(|e| e.to_string())
    }

    /// Drops the channel to a manager that did not respond. The next call connects again.
    pub fn failed(&self, member: &Member) {
        if let Ok(node) = member.node.parse::<NodeId>() {
            self.forget(node);
        }
    }

    /// Drops the channel to a manager, for example because its address has changed.
    pub fn forget(&self, node: NodeId) {
        self.open.lock().remove(&node);
    }

    /// Drops all channels. Their connections hang once this host has lost the address from which they were made.
    pub fn forget_all(&self) {
        self.open.lock().clear();
    }
}

impl swarm_raft::Dial for Links {
    fn channel(&self, member: &Member) -> BoxFuture<'static, Result<Channel, String>> {
        let (links, member) = (self.clone(), member.clone());
        Box::pin(async move {
            let node = member.node.parse::<NodeId>().map_err(|e| e.to_string())?;
            let dial = |addr: SocketAddr| links.dialler.for_replication(addr.into(), node);
            links
                .first_to_respond(node, member.addr, |addr| dial(addr).map_err(|e| e.to_string()).boxed())
                .await
        })
    }
}
