//! Limits the bytes that streams buffer on this manager, and the streams to each node, for each user and in total.
//!
//! A stream pays for memory that it occupies, so an idle stream costs little. A frame is charged until its last byte is freed. HTTP/2 does
//! not reveal how full a receive window is, so the whole window is charged while nobody reads from it. A peer can fill that window
//! without asking, so waiting would free nothing: a stream that cannot pay ends with an error.
//!
//! The large window of a transfer is paid in advance instead, so that a transfer without room can still begin with a small one.
//! Callers on the local socket have a larger window than they pay for. They control this host anyway.

use crate::access::{Caller, CallerRole, permits_details, permits_host_access};
use futures::StreamExt;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use swarm_identity::TRANSFER_WINDOW;
use swarm_model::{NodeId, UserId};
use swarm_proto::shares::{Exceeded, Portion, Share, Shares};
use swarm_proto::stream::{Bytes, ResponseFrames};
use tonic::Status;

const MIB: usize = 1 << 20;
/// A holder's first bytes have a higher ceiling, so that the stalled streams of others do not end its `exec`.
const FIRST_BYTES: usize = 4 * MIB;
/// No transfer gets a large window beyond this total.
const TRANSFER_CEILING: usize = 200 * MIB;

/// The caller to which a stream is charged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// All callers that may run no operation, until they are rejected.
    Other,
    /// A viewer's lookups of volume sizes.
    Viewer(UserId),
    /// An operator or a deployer.
    User(UserId),
    /// `None` stands for the local sockets and for managers as clients.
    Admin(Option<UserId>),
    /// This manager's own requests about volumes.
    Manager,
}

impl Holder {
    pub fn of(caller: &Caller, role: CallerRole) -> Self {
        let user = if let Caller::User(caller) = caller { Some(caller.user) } else { None };
        match user {
            _ if permits_host_access(role) => Self::Admin(user),
            // Reading logs is the operation that needs the fewest rights.
            Some(user) if permits_details(role) => Self::User(user),
            Some(user) => Self::Viewer(user),
            None => Self::Other,
        }
    }

    /// A user's share holds the 256 connections of a forwarded port, all stalled.
    fn bytes(self) -> Share {
        match self {
            Self::Other => Share { own: 8 * MIB, ceiling: 400 * MIB },
            Self::Viewer(_) => Share { own: 32 * MIB, ceiling: 400 * MIB },
            Self::User(_) => Share { own: 300 * MIB, ceiling: 400 * MIB },
            Self::Admin(_) => Share { own: 300 * MIB, ceiling: 450 * MIB },
            Self::Manager => Share { own: 512 * MIB, ceiling: 512 * MIB },
        }
    }

    /// Applies where the ceiling of [`Self::bytes`] is reached. It has a ceiling too, because a cluster can have 1,000 users.
    fn first_bytes(self) -> Share {
        let ceiling = if matches!(self, Self::Admin(_)) { 490 * MIB } else { 470 * MIB };
        Share { own: FIRST_BYTES, ceiling }
    }

    /// Each stream takes two of the 1,024 HTTP/2 streams on the node's connection.
    fn streams_per_node(self) -> Share {
        match self {
            Self::Other | Self::Viewer(_) => Share { own: 50, ceiling: 450 },
            Self::User(_) => Share { own: 350, ceiling: 450 },
            Self::Admin(_) => Share { own: 450, ceiling: 490 },
            Self::Manager => Share { own: 500, ceiling: 500 },
        }
    }

    /// See `DialBack::user`.
    pub(super) fn name_on_node(self) -> String {
        match self {
            Self::Other => "other".to_owned(),
            Self::Viewer(user) | Self::User(user) => user.to_string(),
            Self::Admin(_) | Self::Manager => String::new(),
        }
    }
}

pub type Charge = Portion<(), Holder>;

/// All clones share the counts.
#[derive(Clone, Default)]
pub struct Budget {
    bytes: Shares<(), Holder>,
    streams: Shares<NodeId, Holder>,
}

impl Budget {
    pub fn account(&self, holder: Holder) -> Account {
        Account { budget: self.clone(), holder }
    }
}

/// One holder's access to the budget.
#[derive(Clone)]
pub struct Account {
    budget: Budget,
    pub(super) holder: Holder,
}

impl Account {
    pub fn charge(&self, bytes: usize) -> Result<Charge, Status> {
        let share = self.holder.bytes();
        let take = |share| self.budget.bytes.take((), self.holder, share, bytes);
        let taken = take(share).or_else(|exceeded| take(self.holder.first_bytes()).map_err(|_| exceeded));
        taken.map_err(|exceeded| {
            Status::resource_exhausted(match exceeded {
                Exceeded::Own => format!(
                    "your streams have reached the limit of {} MiB of buffers on this manager; close those that are stalled",
                    share.own / MIB
                ),
                Exceeded::Ceiling => "this manager's stream buffers are full; try again, or use another manager".to_owned(),
            })
        })
    }

    /// Pays for the window of a transfer connection. `None` unless most of the budget stays free for streams that have no alternative.
    pub fn reserve_transfer_window(&self) -> Option<Charge> {
        let share = Share { own: self.holder.bytes().own / 3, ceiling: TRANSFER_CEILING };
        self.budget.bytes.take((), self.holder, share, TRANSFER_WINDOW as usize).ok()
    }

    /// Counts one stream to `node`, whose hostname is `host`.
    pub fn count_stream(&self, node: NodeId, host: &str) -> Result<Portion<NodeId, Holder>, Status> {
        let share = self.holder.streams_per_node();
        self.budget.streams.take(node, self.holder, share, 1).map_err(|exceeded| {
            Status::resource_exhausted(match exceeded {
                Exceeded::Own => {
                    format!("you have reached the limit of {} open streams to {host}", share.own)
                }
                Exceeded::Ceiling => {
                    format!("{host} has reached its limit of {} open streams", share.ceiling)
                }
            })
        })
    }
}

/// Charges the buffers of one call to an account. It charges nothing until [`Self::start`] names the account.
#[derive(Clone, Default)]
pub struct Meter(Arc<OnceLock<(Account, usize)>>);

impl Meter {
    /// The peer can send `window` bytes that nobody has read.
    pub fn start(&self, account: Account, window: usize) {
        let _ = self.0.set((account, window));
    }

    pub fn is_started(&self) -> bool {
        self.0.get().is_some()
    }

    pub fn charge(&self, bytes: usize) -> Result<Option<Charge>, Status> {
        self.0.get().map(|(account, _)| account.charge(bytes)).transpose()
    }

    /// Charges the encoded copy of a frame, even beyond the limit: the copy replaces a frame that was paid for, or says why the stream ends.
    pub fn charge_copy(&self, copy: Vec<u8>) -> Bytes {
        let take =
            |account: &Account| account.budget.bytes.take((), account.holder, Share::UNLIMITED, copy.len());
        let charge = self.0.get().and_then(|(account, _)| take(account).ok());
        charged(copy, charge)
    }

    /// Charges the window from the arrival of a frame until the reader finds no further one. An error is the last item.
    pub fn watch_window(&self, frames: ResponseFrames) -> ResponseFrames {
        let mut watched = Some(WatchedWindow { frames, meter: self.clone(), charge: None });
        futures::stream::poll_fn(move |context| {
            let Some(window) = &mut watched else { return Poll::Ready(None) };
            let next = window.frames.poll_next_unpin(context);
            let next = match next {
                Poll::Ready(Some(Ok(frame))) => Poll::Ready(Some(window.hold().map(|()| frame))),
                other => other,
            };
            match &next {
                Poll::Pending => window.charge = None,
                Poll::Ready(Some(Ok(_))) => {}
                Poll::Ready(_) => watched = None,
            }
            next
        })
        .boxed()
    }
}

struct WatchedWindow {
    frames: ResponseFrames,
    meter: Meter,
    charge: Option<Charge>,
}

impl WatchedWindow {
    fn hold(&mut self) -> Result<(), Status> {
        if self.charge.is_none()
            && let Some((account, window)) = self.meter.0.get()
        {
            self.charge = Some(account.charge(*window)?);
        }
        Ok(())
    }
}

struct ChargedBuffer<B> {
    buffer: B,
    _charge: Option<Charge>,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for ChargedBuffer<B> {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref()
    }
}

/// Keeps `charge` until the last slice of the result is dropped.
pub fn charged(buffer: impl AsRef<[u8]> + Send + 'static, charge: Option<Charge>) -> Bytes {
    Bytes::from_owner(ChargedBuffer { buffer, _charge: charge })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use swarm_proto::stream::Stream;
    use tonic::Code;

    fn user(number: u8) -> Holder {
        Holder::User(UserId::from_random([number; 16]))
    }

    #[test]
    fn admin_and_unauthorized_caller_have_separate_holders() {
        assert_eq!(Holder::of(&Caller::LocalOperator, CallerRole::LocalOperator), Holder::Admin(None));
        assert_eq!(Holder::of(&Caller::Anonymous, CallerRole::Anonymous), Holder::Other);
    }

    #[test]
    fn users_leave_bytes_and_streams_for_admins_and_volume_moves() {
        let (budget, node) = (Budget::default(), NodeId::from_random([1; 16]));
        let (mut bytes, mut streams, mut totals) = (Vec::new(), Vec::new(), Vec::new());
        for holder in [user(1), user(2), user(3), Holder::Other, Holder::Admin(None), Holder::Manager] {
            let account = budget.account(holder);
            bytes.extend(std::iter::from_fn(|| account.charge(MIB).ok()));
            streams.extend(std::iter::from_fn(|| account.count_stream(node, "host").ok()));
            totals.push((bytes.len(), streams.len()));
        }
        assert_eq!(totals, [(300, 350), (400, 450), (404, 450), (408, 450), (450, 490), (512, 500)]);
    }

    #[test]
    fn first_bytes_pass_a_full_budget_up_to_their_own_ceiling() {
        let (budget, mut held) = (Budget::default(), Vec::new());
        let mut fill = |holder| {
            let account = budget.account(holder);
            held.extend(std::iter::from_fn(|| account.charge(MIB).ok()));
            held.len()
        };
        assert_eq!([user(1), user(2), Holder::Admin(None), user(3)].map(&mut fill), [300, 400, 450, 454]);
        assert_eq!((4..=255).map(user).map(&mut fill).max(), Some(470));
        assert_eq!(fill(Holder::Admin(Some(UserId::from_random([0; 16])))), 474);
    }

    #[test]
    fn transfer_windows_are_charged_and_leave_room_for_other_streams() {
        let budget = Budget::default();
        let accounts = [Holder::Other, user(1), user(2), user(3)].map(|holder| budget.account(holder));
        let held = accounts
            .each_ref()
            .map(|account| Vec::from_iter(std::iter::from_fn(|| account.reserve_transfer_window())));
        assert_eq!(held.each_ref().map(Vec::len), [0, 6, 6, 0]);
        assert_eq!([204, 205].map(|mib| accounts[1].charge(mib * MIB).is_ok()), [true, false]);
        drop(held);
        assert!(accounts[3].reserve_transfer_window().is_some());
    }

    /// I18
    #[tokio::test]
    async fn unread_window_is_charged_and_a_stream_over_budget_fails() {
        let account = Budget::default().account(user(1));
        let meter = Meter::default();
        meter.start(account.clone(), 200 * MIB);
        let open = || Stream::pair_through(|frames| meter.watch_window(frames));
        let ((mut stalled, first), (mut late, second)) = (open(), open());
        first.tx.eof().await.unwrap();
        second.tx.eof().await.unwrap();
        stalled.rx.next().await.unwrap();
        assert_eq!(late.rx.next().await.unwrap_err().code(), Code::ResourceExhausted);
        assert!(stalled.rx.next().now_or_never().is_none());
        assert!(account.charge(300 * MIB).is_ok(), "an idle stream pays for no window");
    }
}
