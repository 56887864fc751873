//! A netlink socket that sends batches, reports which messages failed, and reads dumps.
//!
//! A socket stays in the namespace of the thread that created it.

use super::uapi::{ACK, CAPPED, DUMP, DUMP_INTERRUPTED, ERROR_TEXT, MESSAGE_DONE, MESSAGE_ERROR, REQUEST};
use super::wire::{self, HEADER, Messages, Received};
use crate::KernelError;
use netlink_sys::Socket;
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{MsgFlags, recv, send, setsockopt, sockopt};
use nix::sys::time::{TimeVal, TimeValLike};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

/// Bytes sent with one system call: about 400 table entries.
const PIECE_BYTES: usize = 32 * 1024;
const RECEIVE_BYTES: usize = 4 * 1024 * 1024;
/// Seconds. The kernel answers before `send` returns, so a wait this long means that an answer was lost.
const DEADLINE_S: i64 = 5;
const DUMP_ATTEMPTS: usize = 5;
/// The kernel fills at most 32 KiB of a dump at a time.
const DUMP_BYTES: usize = 64 * 1024;
/// Bytes of one answer to a request, with its extended error message.
const ANSWER_BYTES: usize = 8 * 1024;

pub struct NetlinkSocket {
    socket: OwnedFd,
    sequence: u32,
}

/// One message of a batch that the kernel refused.
#[derive(Debug, Clone)]
pub struct Failure {
    /// Its index in the batch.
    pub index: usize,
    pub errno: Errno,
    pub text: String,
}

impl Failure {
    pub fn into_error(self, act: impl Into<String>) -> KernelError {
        KernelError::Refused { act: act.into(), errno: self.errno, text: self.text }
    }
}

/// One answer of a dump: its type and its body.
pub struct Answer {
    pub kind: u16,
    pub body: Vec<u8>,
}

impl Answer {
    fn of(received: &Received<'_>) -> Self {
        Self { kind: received.kind, body: received.body.to_vec() }
    }
}

/// How an answer of the kernel ended.
#[derive(Debug)]
enum End {
    Complete,
    Refused(Failure),
    /// The kernel stopped in the middle of a list.
    CutOff(Errno),
}

impl From<OwnedFd> for NetlinkSocket {
    fn from(socket: OwnedFd) -> Self {
        Self { socket, sequence: 1 }
    }
}

impl AsFd for NetlinkSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl NetlinkSocket {
    /// Opens a socket for the links, addresses, routes and neighbors of the calling thread's namespace.
    pub fn route() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_ROUTE)
    }

    /// Opens a socket for the nftables rules of the calling thread's namespace.
    pub fn filter() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_NETFILTER)
    }

    /// Opens a socket for the IPsec settings of the calling thread's namespace.
    pub fn xfrm() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_XFRM)
    }

    /// Opens a socket for the list of sockets in the calling thread's namespace.
    pub fn sockets() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_SOCK_DIAG)
    }

    fn open(protocol: i32) -> Result<Self, KernelError> {
        let socket = open_socket(protocol).map_err(|e| KernelError::io("open a netlink socket", e))?;
        Ok(socket.into())
    }

    /// Sends all messages and returns those that failed; the others took effect. Only the last message of each piece asks for an
    /// acknowledgment. The kernel reports errors without being asked.
    pub fn run(&mut self, messages: Messages) -> Result<Vec<Failure>, KernelError> {
        self.send_all(messages, PIECE_BYTES)
    }

    /// Like [`Self::run`], but in one piece, for batches that the kernel executes as one transaction. The messages must ask for their
    /// acknowledgments themselves; `ack_index` is the index of the last one that does.
    pub fn transact(&mut self, messages: Messages, ack_index: usize) -> Result<Vec<Failure>, KernelError> {
        let first = self.advance(messages.len());
        let mut failures = Vec::new();
        for piece in messages.pieces(first, usize::MAX, REQUEST, 0) {
            if piece.bytes.len() > PIECE_BYTES {
                self.grow_send_buffer(piece.bytes.len());
            }
            self.send(&piece.bytes)?;
            // If the kernel refuses the transaction as a whole, it answers only the first message, which begins it.
            self.collect(first, ack_index, &mut failures, |failure| failure.index == 0)?;
        }
        Ok(failures)
    }

    /// The kernel refuses a piece that is larger than the send buffer. In a user namespace the buffer cannot exceed `net.core.wmem_max`.
    fn grow_send_buffer(&self, bytes: usize) {
        if setsockopt(&self.socket, sockopt::SndBufForce, &bytes).is_err() {
            let _ = setsockopt(&self.socket, sockopt::SndBuf, &bytes);
        }
    }

    fn send_all(&mut self, messages: Messages, max_bytes: usize) -> Result<Vec<Failure>, KernelError> {
        let first = self.advance(messages.len());
        let mut failures = Vec::new();
        for piece in messages.pieces(first, max_bytes, REQUEST, ACK) {
            self.send(&piece.bytes)?;
            self.collect(first, piece.last, &mut failures, |_| false)?;
        }
        Ok(failures)
    }

    /// Like [`Self::run`], but the first failure is an error.
    pub fn run_all(&mut self, messages: Messages, act: &str) -> Result<(), KernelError> {
        self.run_ignoring(messages, &[], act)
    }

    /// Like [`Self::run_all`], but the errors listed in `ignored` are not failures.
    pub fn run_ignoring(
        &mut self,
        messages: Messages,
        ignored: &[Errno],
        act: &str,
    ) -> Result<(), KernelError> {
        match self.run(messages)?.into_iter().find(|failure| !ignored.contains(&failure.errno)) {
            Some(failure) => Err(failure.into_error(act)),
            None => Ok(()),
        }
    }

    /// Like [`Self::dump`], but returns nothing if the table or set does not exist.
    pub fn dump_or_nothing(
        &mut self,
        request: impl Fn(&mut Messages),
        act: &str,
    ) -> Result<Vec<Answer>, KernelError> {
        match self.dump(request, act) {
            Err(e) if e.errno() == Some(Errno::ENOENT) => Ok(Vec::new()),
            other => other,
        }
    }

    /// Requests one object. `None` if it does not exist.
    pub fn get(&mut self, message: Messages, act: &str) -> Result<Option<Answer>, KernelError> {
        let mut answers = Vec::new();
        match self.exchange(message, ACK, &mut |received| answers.push(Answer::of(received)))? {
            End::Refused(f) if matches!(f.errno, Errno::ENODEV | Errno::ENOENT) => Ok(None),
            End::Refused(failure) => Err(failure.into_error(act)),
            End::Complete | End::CutOff(_) => Ok(answers.into_iter().next()),
        }
    }

    /// Reads a whole table. Starts again if the table changes in the meantime. If its device is removed during the
    /// dump, the rest is missing.
    pub fn dump(&mut self, message: impl Fn(&mut Messages), act: &str) -> Result<Vec<Answer>, KernelError> {
        for _ in 0..DUMP_ATTEMPTS {
            let (mut messages, mut answers) = (Messages::default(), Vec::new());
            message(&mut messages);
            match self.exchange(messages, DUMP, &mut |received| answers.push(Answer::of(received)))? {
                End::Complete | End::CutOff(_) => return Ok(answers),
                End::Refused(f) if matches!(f.errno, Errno::EINTR | Errno::EAGAIN) => {}
                End::Refused(failure) => return Err(failure.into_error(act)),
            }
        }
        Err(KernelError::Unsteady { act: act.to_owned() })
    }

    /// Passes the body of each entry of a list to `take`. Fails if the kernel does not list all.
    pub fn list(
        &mut self,
        message: impl Fn(&mut Messages),
        act: &str,
        mut take: impl FnMut(&[u8]),
    ) -> Result<(), KernelError> {
        let mut messages = Messages::default();
        message(&mut messages);
        match self.exchange(messages, DUMP, &mut |received| take(received.body))? {
            End::Complete => Ok(()),
            End::Refused(failure) => Err(failure.into_error(act)),
            End::CutOff(errno) => {
                Err(KernelError::Refused { act: act.to_owned(), errno, text: String::new() })
            }
        }
    }

    /// Sends one request, and passes each answer to `take`. `flags` is `DUMP` for a list, which ends with
    /// `MESSAGE_DONE`, or `ACK` for one object, whose answer ends with the acknowledgment.
    fn exchange(
        &mut self,
        messages: Messages,
        flags: u16,
        take: &mut dyn FnMut(&Received<'_>),
    ) -> Result<End, KernelError> {
        let first = self.advance(1);
        for piece in messages.pieces(first, usize::MAX, REQUEST | flags, 0) {
            self.send(&piece.bytes)?;
        }
        let (mut interrupted, mut buffer) = (false, vec![0; DUMP_BYTES]);
        loop {
            let bytes = self.receive(&mut buffer)?;
            for received in wire::split(bytes).filter(|r| r.sequence == first) {
                interrupted |= received.flags & DUMP_INTERRUPTED != 0;
                match received.kind {
                    // The table changed during the dump. `dump` starts again on `EINTR`.
                    MESSAGE_DONE if interrupted => {
                        let failure = Failure { index: 0, errno: Errno::EINTR, text: String::new() };
                        return Ok(End::Refused(failure));
                    }
                    MESSAGE_DONE => return Ok(end_of_list(received.body)),
                    MESSAGE_ERROR => return Ok(failure(&received, first).map_or(End::Complete, End::Refused)),
                    _ => take(&received),
                }
            }
        }
    }

    /// Reads answers up to the one for the message with index `last`, or up to a failure that `is_final`. `first` is the
    /// sequence number of the message with index 0.
    fn collect(
        &mut self,
        first: u32,
        last: usize,
        failures: &mut Vec<Failure>,
        is_final: fn(&Failure) -> bool,
    ) -> Result<(), KernelError> {
        let mut buffer = vec![0; ANSWER_BYTES];
        loop {
            let bytes = self.receive(&mut buffer)?;
            let mut is_last_answered = false;
            for received in wire::split(bytes) {
                let index = received.sequence.wrapping_sub(first) as usize;
                if received.kind == MESSAGE_ERROR && index <= last {
                    failures.extend(failure(&received, first));
                    is_last_answered |= index == last;
                }
            }
            if is_last_answered || failures.iter().any(is_final) {
                return Ok(());
            }
        }
    }

    /// Reserves sequence numbers for this many messages, and returns the first.
    fn advance(&mut self, messages: usize) -> u32 {
        // Start again long before the overflow, so that the sequence numbers of one batch can be compared.
        if self.sequence > u32::MAX / 2 {
            self.sequence = 1;
        }
        let first = self.sequence;
        self.sequence += u32::try_from(messages).unwrap_or_default() + 1;
        first
    }

    fn send(&self, bytes: &[u8]) -> Result<(), KernelError> {
        let sent = send(self.socket.as_raw_fd(), bytes, MsgFlags::empty())
            .map_err(|e| KernelError::io("send to the kernel", std::io::Error::from(e)))?;
        if sent == bytes.len() {
            return Ok(());
        }
        Err(KernelError::io("send to the kernel", std::io::Error::other("partial write")))
    }

    fn receive<'b>(&self, buffer: &'b mut [u8]) -> Result<&'b [u8], KernelError> {
        let lost = |source| KernelError::io("read the kernel's response", source);
        loop {
            match recv(self.socket.as_raw_fd(), buffer, MsgFlags::MSG_TRUNC) {
                Ok(length) => {
                    let too_large = || lost(std::io::Error::other("a response was larger than the buffer"));
                    return buffer.get(..length).ok_or_else(too_large);
                }
                Err(Errno::EINTR) => {}
                Err(e) => return Err(lost(e.into())),
            }
        }
    }
}

/// Opens a netlink socket with a large receive buffer, short error answers and extended error messages.
fn open_socket(protocol: i32) -> std::io::Result<OwnedFd> {
    let socket = Socket::new(protocol)?;
    socket.bind_auto()?;
    socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
    grow_receive_buffer(&socket);
    setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::seconds(DEADLINE_S))?;
    // All supported kernels have both options. Without them, answers would only be longer and have no message.
    let _ = socket.set_cap_ack(true);
    let _ = socket.set_ext_ack(true);
    Ok(socket.into())
}

/// Enlarges the receive buffer for bursts. Only with CAP_NET_ADMIN may it exceed the system's limit.
pub fn grow_receive_buffer(socket: &Socket) {
    if setsockopt(socket, sockopt::RcvBufForce, &RECEIVE_BYTES).is_err() {
        let _ = setsockopt(socket, sockopt::RcvBuf, &RECEIVE_BYTES);
    }
}

/// Reads the code with which a list ends.
fn end_of_list(body: &[u8]) -> End {
    match wire::u32_at(body, 0).map(u32::cast_signed) {
        Some(code) if code < 0 => End::CutOff(Errno::from_raw(code.saturating_neg())),
        Some(_) | None => End::Complete,
    }
}

/// Parses an error message. `None` if its code is 0, which acknowledges a request.
pub(crate) fn failure(received: &Received<'_>, first: u32) -> Option<Failure> {
    let code = wire::u32_at(received.body, 0)?.cast_signed();
    let errno = Errno::from_raw(code.checked_neg()?);
    // The refused message follows the error code, or only its header if the answer is capped.
    // The first field of that header is the message's length.
    let refused_length = wire::u32_at(received.body, 4).unwrap_or_default() as usize;
    let echoed_bytes = if received.flags & CAPPED != 0 { HEADER } else { refused_length };
    let skip = size_of::<i32>() + echoed_bytes;
    let text = wire::attr(received.body, skip, ERROR_TEXT).map(wire::text).unwrap_or_default();
    let index = received.sequence.wrapping_sub(first) as usize;
    (code != 0).then(|| Failure { index, errno, text: text.to_owned() })
}

#[cfg(test)]
#[test]
fn a_list_that_ends_with_an_error_is_cut_off() {
    let missing = -(Errno::ENOENT as i32);
    assert!(matches!(end_of_list(&missing.to_ne_bytes()), End::CutOff(Errno::ENOENT)));
    assert!(matches!(end_of_list(&0_i32.to_ne_bytes()), End::Complete));
    assert!(matches!(end_of_list(&[]), End::Complete));
}

#[cfg(test)]
#[test]
fn transaction_that_is_refused_as_a_whole_fails_with_its_cause() {
    use super::uapi::{NFNL_BATCH_BEGIN, NFNL_BATCH_END};
    // No subsystem of netfilter has this number.
    let header = [0, 0, 0, 200];
    let mut messages = Messages::default();
    messages.begin(NFNL_BATCH_BEGIN, 0, &header).begin(200 << 8, ACK, &[0; 4]).begin(
        NFNL_BATCH_END,
        0,
        &header,
    );
    let failures = swarm_netns::NetNs::unnamed()
        .unwrap()
        .run(|| NetlinkSocket::filter()?.transact(messages, 1))
        .unwrap()
        .unwrap();
    assert_eq!(
        failures.iter().map(|failure| (failure.index, failure.errno)).collect::<Vec<_>>(),
        [(0, Errno::EINVAL)]
    );
}
