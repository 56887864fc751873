//! Carries the input, output and window size of a process between a stream and the engine.

use swarm_engine::client::DockerClient;
use swarm_engine::client::exec::ProcessRef;
use swarm_engine::log::{Channel, Splitter};
use swarm_engine::transport::RawConnection;
use swarm_proto::stream::{
    Bytes, CHUNK_BYTES, Frame, Stream, StreamReceiver, StreamSender, unexpected_frame,
};
use swarm_proto::v1;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tonic::Status;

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

    async fn send_output(&self, mut output: impl AsyncRead + Unpin, tx: &StreamSender) -> Result<(), Status> {
        let (mut buffer, mut splitter) = (Vec::with_capacity(CHUNK_BYTES), Splitter::default());
        loop {
            buffer.clear();
            match output.read_buf(&mut buffer).await {
                Ok(0) => return Ok(()),
                // After all output, a Unix socket reports this if its peer has left input unread.
                Err(e) if e.kind() == std::io::ErrorKind::ConnectionReset => return Ok(()),
                Err(e) => {
                    return Err(Status::unavailable(format!("the connection to the engine failed: {e}")));
                }
                Ok(_) if self.tty => tx.data(Bytes::copy_from_slice(&buffer)).await?,
                Ok(_) => splitter.add(&buffer),
            }
            while let Some((channel, data)) = splitter.next_entry() {
                let frame = if channel == Channel::Stdout { Frame::Data } else { Frame::Stderr };
                tx.send(frame(data.freeze())).await?;
            }
        }
    }
}
