//! Sends and receives frames: a version byte, a 32-bit length and a message in MessagePack. Descriptors travel with the first byte.

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use zeroize::Zeroizing;

/// A daemon kills a helper of another version, and loses its connections. Prefer compatible changes of the messages.
const VERSION: u8 = 1;
/// Leaves 64 KiB of certificates for each of `MAX_ROUTES` hosts.
const MAX_MESSAGE_BYTES: u32 = 64 << 20;
const MAX_DESCRIPTORS: usize = 3;
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS));

pub struct Frame {
    /// May contain private keys.
    message: Zeroizing<Vec<u8>>,
    pub descriptors: Vec<OwnedFd>,
}

impl Frame {
    pub fn new(message: &impl Serialize, descriptors: Vec<OwnedFd>) -> io::Result<Self> {
        let message = rmp_serde::to_vec_named(message).map_err(io::Error::other)?;
        Ok(Self { message: Zeroizing::new(message), descriptors })
    }

    /// The error omits the decoder's text, which can quote the message.
    pub fn decode<T: DeserializeOwned>(&self) -> io::Result<T> {
        rmp_serde::from_slice(&self.message).map_err(|_| io::Error::other("unknown control message"))
    }

    pub async fn send(&self, stream: &mut UnixStream) -> io::Result<()> {
        let length = check_length(u32::try_from(self.message.len()).unwrap_or(u32::MAX))?;
        let socket = &*stream;
        socket.async_io(Interest::WRITABLE, || send_version(socket, &self.descriptors)).await?;
        stream.write_u32(length).await?;
        stream.write_all(&self.message).await
    }

    pub async fn receive(stream: &mut UnixStream) -> io::Result<Self> {
        let socket = &*stream;
        let descriptors = socket.async_io(Interest::READABLE, || receive_version(socket)).await?;
        let length = check_length(stream.read_u32().await?)?;
        let mut message = Zeroizing::new(vec![0; length as usize]);
        stream.read_exact(message.as_mut_slice()).await?;
        Ok(Self { message, descriptors })
    }
}

fn check_length(length: u32) -> io::Result<u32> {
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::other(format!("a control message exceeds {MAX_MESSAGE_BYTES} bytes")));
    }
    Ok(length)
}

fn send_version(socket: &UnixStream, descriptors: &[OwnedFd]) -> io::Result<()> {
    let borrowed: Vec<BorrowedFd<'_>> = descriptors.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !borrowed.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(&borrowed)) {
        return Err(io::Error::other("a control message has too many descriptors"));
    }
    sendmsg(socket, &[IoSlice::new(&[VERSION])], &mut ancillary, SendFlags::NOSIGNAL)?;
    Ok(())
}

fn receive_version(socket: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let received =
        recvmsg(socket, &mut [IoSliceMut::new(&mut byte)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    let mut descriptors = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(passed) = message {
            descriptors.extend(passed);
        }
    }
    match (received.bytes, byte) {
        (0, _) => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the control socket was closed")),
        (_, [VERSION]) => Ok(descriptors),
        (_, [version]) => Err(io::Error::other(format!("unknown control protocol version {version}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    const DEADLINE: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn oversized_frame_and_unknown_version_are_rejected() {
        for header in [[VERSION, 0xff, 0, 0, 0], [VERSION + 1, 0, 0, 0, 0]] {
            let (mut sender, mut receiver) = UnixStream::pair().unwrap();
            sender.write_all(&header).await.unwrap();
            assert!(timeout(DEADLINE, Frame::receive(&mut receiver)).await.unwrap().is_err());
        }
    }
}
