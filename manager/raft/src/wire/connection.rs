//! One connection to another manager, opened when needed and again after a failure.
//!
//! Connecting runs in its own task, and continues when the call that started it is dropped. The next call uses the result.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use swarm_proto::MAX_MESSAGE_BYTES;
use swarm_proto::v1::raft_client::RaftClient;
use tonic::transport::Channel;

use crate::api::{Dial, Member};

/// While no attempt to connect has ended, another starts after this time. That shortens the wait after a partition: the kernel
/// repeats a lost SYN after ever longer pauses, and a new attempt sends one at once.
const DIAL_INTERVAL: Duration = Duration::from_millis(750);
/// Earlier attempts continue, because the peer may just be far away. All of them end after this many intervals.
const DIAL_ATTEMPTS: u32 = 6;
/// After this many unanswered calls in a row the connection counts as dead.
const MAX_UNANSWERED: u32 = 4;

/// How a call over a connection failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallFailure {
    NoAnswer,
    /// The channel itself reported an error.
    Broken,
}

type Dialling = Shared<BoxFuture<'static, Result<Channel, String>>>;

struct ConnectionState {
    member: Member,
    dialling: Option<Dialling>,
    unanswered: u32,
    resets: u64,
}

impl ConnectionState {
    fn reset(&mut self) {
        self.dialling = None;
        self.unanswered = 0;
        self.resets += 1;
    }
}

/// A connection for one purpose, so that a snapshot delays no entries and entries delay no heartbeat.
pub struct PeerConnection {
    dial: Arc<dyn Dial>,
    state: Mutex<ConnectionState>,
}

impl PeerConnection {
    pub fn new(member: Member, dial: Arc<dyn Dial>) -> Self {
        Self { dial, state: Mutex::new(ConnectionState { member, dialling: None, unanswered: 0, resets: 0 }) }
    }

    /// Sets the member's address. If it changed, the old connection is not used again.
    pub fn set_member(&self, member: &Member) {
        let mut state = self.state.lock();
        if state.member != *member {
            state.member = member.clone();
            state.reset();
        }
    }

    pub fn addr(&self) -> SocketAddr {
        self.state.lock().member.addr
    }

    /// Returns a client over the current connection or a new one. Can be dropped while waiting.
    pub async fn client(&self) -> Result<RaftClient<Channel>, String> {
        let dialling = {
            let ConnectionState { member, dialling, .. } = &mut *self.state.lock();
            dialling.get_or_insert_with(|| start_dialling(member.clone(), self.dial.clone())).clone()
        };
        match dialling.clone().await {
            Ok(channel) => Ok(RaftClient::new(channel)
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES)),
            Err(reason) => {
                self.reset_if_current(&dialling);
                Err(reason)
            }
        }
    }

    /// Records that a call was answered.
    pub fn record_answer(&self) {
        self.state.lock().unanswered = 0;
    }

    /// Records that a call failed. A broken connection is dropped at once, a silent one after [`MAX_UNANSWERED`] calls.
    pub fn record_failure(&self, failure: CallFailure) {
        let mut state = self.state.lock();
        let is_still_dialling = state.dialling.as_ref().is_some_and(|dialling| dialling.peek().is_none());
        if is_still_dialling {
            return; // There is no connection yet that could be at fault.
        }
        state.unanswered += 1;
        if failure == CallFailure::Broken || state.unanswered >= MAX_UNANSWERED {
            state.reset();
        }
    }

    /// How many connections have been dropped so far.
    pub fn resets(&self) -> u64 {
        self.state.lock().resets
    }

    fn reset_if_current(&self, dialling: &Dialling) {
        let mut state = self.state.lock();
        if state.dialling.as_ref().is_some_and(|current| current.ptr_eq(dialling)) {
            state.reset();
        }
    }
}

fn start_dialling(member: Member, dial: Arc<dyn Dial>) -> Dialling {
    let task = tokio::spawn(dial_repeatedly(member, dial));
    async move { task.await.unwrap_or_else(|_| Err("the connection attempt was interrupted".to_owned())) }
        .boxed()
        .shared()
}

/// Returns the result of the first attempt that ends.
async fn dial_repeatedly(member: Member, dial: Arc<dyn Dial>) -> Result<Channel, String> {
    let mut attempts = FuturesUnordered::new();
    for _ in 0..DIAL_ATTEMPTS {
        attempts.push(dial.channel(&member));
        if let Ok(Some(result)) = tokio::time::timeout(DIAL_INTERVAL, attempts.next()).await {
            return result;
        }
    }
    Err(format!("{member} did not respond within {:?}", DIAL_INTERVAL * DIAL_ATTEMPTS))
}
