//! Creates, finds and accepts the connections between the daemon and its helpers.

use crate::Frame;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixListener as StdListener;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::unix::UCred;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

/// A helper that takes longer counts as hung.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(10);
/// The limit includes draining helpers. The sockets are named by number, so their paths are shorter than that of the daemon's socket.
const MAX_HELPERS: u32 = 100;
/// `accept` fails while the process has no descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const BACKLOG: i32 = 128;

/// The sockets of one kind of helper.
pub struct SocketDirectory {
    pub dir: PathBuf,
    /// Comes before the number in each socket's name.
    pub prefix: &'static str,
}

impl SocketDirectory {
    /// Connects to every running helper.
    pub async fn connect_all(&self) -> Vec<Connection> {
        let mut connections = Vec::new();
        for path in self.paths().filter(|path| path.exists()) {
            connections.extend(Connection::open(&path).await.ok());
        }
        connections
    }

    /// Creates the socket for a new helper, and the first connection to it.
    pub async fn create(&self) -> io::Result<(Connection, StdListener)> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        for path in self.paths() {
            match Connection::open(&path).await.map_err(|error| error.kind()) {
                Err(io::ErrorKind::NotFound) => {}
                Err(io::ErrorKind::ConnectionRefused) => std::fs::remove_file(&path)?,
                Ok(_) | Err(_) => continue,
            }
            let socket = StdListener::bind(&path)?;
            return Ok((Connection::open(&path).await?, socket));
        }
        Err(io::Error::other(format!("all {MAX_HELPERS} sockets in {} are in use", self.dir.display())))
    }

    /// Removes the sockets, and the directory unless another kind of helper still uses it.
    pub fn remove(&self) {
        for path in self.paths() {
            let _ = std::fs::remove_file(path);
        }
        let _ = std::fs::remove_dir(&self.dir);
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        (0..MAX_HELPERS).map(|number| self.dir.join(format!("{}{number}", self.prefix)))
    }
}

/// The daemon's connection to one helper. It is unusable after a call was cancelled.
#[derive(Debug)]
pub struct Connection {
    stream: UnixStream,
    path: PathBuf,
}

impl Connection {
    pub async fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { stream: UnixStream::connect(path).await?, path: path.to_owned() })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The helper's credentials. For a connection that is older than its call of [`accept_parent`], they are those of the daemon that
    /// created the socket.
    pub fn peer(&self) -> Option<UCred> {
        self.stream.peer_cred().ok()
    }

    pub async fn call(&mut self, request: Frame) -> io::Result<Frame> {
        let late = |_| io::Error::other(format!("no response within {} s", RESPONSE_DEADLINE.as_secs()));
        let mut exchange = std::pin::pin!(self.exchange(request));
        // Two waits, because a daemon that was frozen finds one of them expired through no fault of the helper.
        match timeout(RESPONSE_DEADLINE / 2, &mut exchange).await {
            Ok(response) => response,
            Err(_) => timeout(RESPONSE_DEADLINE / 2, exchange).await.map_err(late)?,
        }
    }

    /// Waits until the helper has exited. This is safe to cancel, because a helper sends nothing between requests.
    pub async fn closed(&mut self) {
        let _ = self.stream.read_u8().await;
    }

    async fn exchange(&mut self, request: Frame) -> io::Result<Frame> {
        request.send(&mut self.stream).await?;
        Frame::receive(&mut self.stream).await
    }
}

/// Accepts the connection of the daemon that has started this helper. `socket` comes from [`SocketDirectory::create`].
pub async fn accept_parent(socket: StdListener) -> io::Result<(UnixListener, UnixStream)> {
    // From now on the kernel reports this process as the peer of new connections.
    rustix::net::listen(&socket, BACKLOG)?;
    socket.set_nonblocking(true)?;
    let socket = UnixListener::from_std(socket)?;
    let (parent, _) = socket.accept().await?;
    Ok((socket, parent))
}

/// Accepts the connection of a later daemon.
pub async fn accept_next(socket: &UnixListener) -> UnixStream {
    loop {
        match socket.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}
