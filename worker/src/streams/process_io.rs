//! Carries the input, output and window size of a process between a stream and the engine.
//!
//! Two seconds after a process has exited, the engine silently drops the output that it could not deliver. So the client sets the pace only
//! while the process runs, and the rest is read into memory.

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::client::exec::ProcessRef;
use swarm_engine::log::{Channel, Splitter};
use swarm_engine::transport::RawConnection;
use swarm_proto::stream::{Bytes, Frame, Stream, StreamReceiver, StreamSender, broken, unexpected_frame};
use swarm_proto::v1;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{sleep, timeout};
use tonic::Status;

/// More than the pipes and the engine hold of a process's output.
const LAST_OUTPUT_BYTES: usize = 4 << 20;
const EXIT_POLL: Duration = Duration::from_millis(200);
const LOOKUP_WAIT: Duration = Duration::from_millis(600);

pub(super) struct ProcessIo<'a> {
    pub(super) docker: &'a DockerClient,
    pub(super) process: ProcessRef<'a>,
    pub(super) stdin: bool,
    pub(super) tty: bool,
}

impl ProcessIo<'_> {
    /// Returns when the engine has ended the output.
    pub(super) async fn carry(&self, engine: &mut RawConnection, stream: &mut Stream) -> Result<(), Status> {
        let (output, input) = tokio::io::split(engine);
        tokio::select! {
            result = self.send_output(output, &stream.tx) => result,
            status = self.write_input(input, &mut stream.rx) => Err(status),
        }
    }

    pub(super) async fn resize(&self, size: v1::TerminalSize) {
        // The process may have exited already.
        if let Err(e) = self.docker.resize(self.process, size.rows, size.columns).await {
            tracing::debug!("could not resize a terminal: {e}");
        }
    }

    async fn write_input(&self, mut input: impl AsyncWrite + Unpin, rx: &mut StreamReceiver) -> Status {
        // A process need not read all its input, so a failed write is not an error.
        let mut is_open = self.stdin;
        loop {
            match rx.next().await {
                Ok(Frame::Data(data)) if is_open => is_open = input.write_all(&data).await.is_ok(),
                // A terminal has no half-close: the engine would end its output too.
                Ok(Frame::Eof(_)) if is_open && !self.tty => drop(input.shutdown().await),
                Ok(Frame::Data(_) | Frame::Eof(_)) => {}
                Ok(Frame::Resize(size)) => self.resize(size).await,
                Ok(_) => return unexpected_frame(),
                Err(status) => return status,
            }
        }
    }

    async fn send_output(&self, output: impl AsyncRead + Unpin, tx: &StreamSender) -> Result<(), Status> {
        let room = Semaphore::new(tx.read_bytes());
        #[expect(clippy::disallowed_methods, reason = "`room` bounds the queue, in bytes")]
        let (queue, mut queued) = mpsc::unbounded_channel();
        let send = async {
            while let Some((frame, _permit)) = queued.recv().await {
                tx.send(frame).await?;
            }
            Ok::<(), Status>(())
        };
        let both = async {
            tokio::try_join!(self.read_output(output, tx.read_bytes(), &room, queue), send).map(drop)
        };
        tokio::select! { result = both => result, never = self.make_room_at_exit(&room) => match never {} }
    }

    async fn read_output<'r>(
        &self,
        mut output: impl AsyncRead + Unpin,
        read_bytes: usize,
        room: &'r Semaphore,
        queue: mpsc::UnboundedSender<(Frame, SemaphorePermit<'r>)>,
    ) -> Result<(), Status> {
        let enqueue = |channel: Channel, data: Bytes| {
            let cost = (data.len() + size_of::<Frame>()).min(read_bytes) as u32;
            let frame = if channel == Channel::Stdout { Frame::Data(data) } else { Frame::Stderr(data) };
            let queue = &queue;
            async move {
                let permit = room.acquire_many(cost).await.map_err(|_| broken())?;
                queue.send((frame, permit)).map_err(|_| broken())
            }
        };
        let (mut buffer, mut splitter) = (Vec::with_capacity(read_bytes), Splitter::default());
        loop {
            for (channel, data) in joined_entries(&mut splitter) {
                enqueue(channel, data.into()).await?;
            }
            buffer.clear();
            match output.read_buf(&mut buffer).await {
                Ok(0) => break,
                Ok(_) if self.tty => enqueue(Channel::Stdout, Bytes::copy_from_slice(&buffer)).await?,
                Ok(_) => splitter.add(&buffer),
                // After all output, a Unix socket reports this if its peer has left input unread.
                Err(e) if e.kind() == std::io::ErrorKind::ConnectionReset => break,
                Err(e) => {
                    return Err(Status::unavailable(format!("the connection to the engine failed: {e}")));
                }
            }
        }
        if splitter.is_empty() { Ok(()) } else { Err(Status::unavailable("the engine's output broke off")) }
    }

    async fn make_room_at_exit(&self, room: &Semaphore) -> Infallible {
        let mut lookup = pin!(async {
            loop {
                sleep(EXIT_POLL).await;
                match self.docker.process_id(self.process).await {
                    Ok(Some(0)) => {}
                    other => return other.ok().flatten(),
                }
            }
        });
        let pid = match timeout(LOOKUP_WAIT, &mut lookup).await {
            Ok(pid) => pid,
            // The process may have exited already: the engine does not respond about it during those two seconds.
            Err(_) => {
                room.add_permits(LAST_OUTPUT_BYTES);
                lookup.await
            }
        };
        while pid.is_some_and(|pid| kill(Pid::from_raw(pid), None) != Err(Errno::ESRCH)) {
            sleep(EXIT_POLL).await;
        }
        room.add_permits(LAST_OUTPUT_BYTES);
        std::future::pending().await
    }
}

/// Joins consecutive entries of one channel, because small frames are padded.
fn joined_entries(splitter: &mut Splitter) -> Vec<(Channel, Vec<u8>)> {
    let mut joined: Vec<(Channel, Vec<u8>)> = Vec::new();
    while let Some((channel, data)) = splitter.next_entry() {
        match joined.last_mut() {
            Some((last, bytes)) if *last == channel => bytes.extend_from_slice(&data),
            _ => joined.push((channel, data.to_vec())),
        }
    }
    joined.iter_mut().for_each(|(_, bytes)| bytes.shrink_to_fit());
    joined
}

#[cfg(test)]
#[test]
fn small_entries_are_joined_in_their_order() {
    let mut splitter = Splitter::default();
    for (channel, text) in [(Channel::Stdout, b"a"), (Channel::Stdout, b"b"), (Channel::Stderr, b"c")] {
        splitter.add(&swarm_engine::log::frame(channel, text, false));
    }
    assert_eq!(
        joined_entries(&mut splitter),
        [(Channel::Stdout, b"ab".to_vec()), (Channel::Stderr, b"c".to_vec())]
    );
}
