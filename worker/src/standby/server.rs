//! The standby's end of the control socket, and the main loop of its process.

use super::duties::Duties;
use super::exits::ExitReporter;
use super::message::{Description, Request};
use crate::helper_process::own_executable;
use crate::served::{SocketRole, SocketTable};
use serde::Serialize;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_channel::{Frame, accept_next, accept_parent};
use swarm_proxy::control::FileId;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

/// How often the standby checks that a daemon can still find it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A standby that the daemon has started.
pub struct StandbyServer {
    socket: std::os::unix::net::UnixListener,
    socket_file: File,
    executable: FileId,
}

impl StandbyServer {
    /// Call this before the process drops its privileges.
    ///
    /// # Errors
    /// `socket` is not a control socket.
    pub fn new(socket: std::os::unix::net::UnixListener) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let path = address.as_pathname().ok_or(io::ErrorKind::InvalidInput)?;
        let socket_file = OpenOptions::new().read(true).custom_flags(nix::libc::O_PATH).open(path)?;
        Ok(Self { socket, socket_file, executable: own_executable()? })
    }

    /// Blocks until the standby has drained, or its socket is deleted. No daemon could update or stop it then.
    ///
    /// # Errors
    /// The runtime cannot be created, or the control socket fails.
    pub fn run(self, resolv_conf: PathBuf) -> io::Result<()> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build()?;
        runtime.block_on(self.serve(resolv_conf))
    }

    async fn serve(self, resolv_conf: PathBuf) -> io::Result<()> {
        let (socket, parent) = accept_parent(self.socket).await?;
        let control = Arc::new(Control {
            duties: Duties::new(resolv_conf),
            exits: ExitReporter::default(),
            executable: self.executable,
            has_started: AtomicBool::new(false),
        });
        tokio::spawn(control.clone().serve_parent(parent));
        tokio::spawn(control.clone().report_exits());
        tokio::select! {
            () = control.clone().accept_daemons(socket) => {}
            () = control.duties.drained() => {}
            () = deleted(&self.socket_file) => {}
        }
        Ok(())
    }
}

async fn deleted(file: &File) {
    while !file.metadata().is_ok_and(|file| file.nlink() == 0) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

struct Control {
    duties: Duties,
    exits: ExitReporter,
    executable: FileId,
    has_started: AtomicBool,
}

/// The state of one daemon's connection.
#[derive(Default)]
struct Session {
    staged: SocketTable,
    ended: CancellationToken,
}

impl Control {
    async fn accept_daemons(self: Arc<Self>, socket: UnixListener) {
        loop {
            tokio::spawn(self.clone().serve_daemon(accept_next(&socket).await));
        }
    }

    /// No other daemon adopts a standby that has not started, so it exits if its parent goes away first.
    async fn serve_parent(self: Arc<Self>, stream: UnixStream) {
        self.clone().serve_daemon(stream).await;
        if !self.has_started.load(Ordering::Relaxed) {
            self.duties.draining.cancel();
        }
    }

    /// A draining standby leaves that to its successor.
    async fn report_exits(self: Arc<Self>) {
        self.duties.draining.run_until_cancelled(self.exits.run(&self.duties)).await;
    }

    async fn serve_daemon(self: Arc<Self>, mut stream: UnixStream) {
        let mut session = Session::default();
        self.exits.note_daemon().await;
        while self.serve_request(&mut stream, &mut session).await.is_ok() {}
        self.exits.note_daemon_gone();
        session.ended.cancel();
    }

    async fn serve_request(&self, stream: &mut UnixStream, session: &mut Session) -> io::Result<()> {
        let request = Frame::receive(stream).await?;
        let response = match self.respond(request, session).await {
            Ok(response) => response,
            Err(error) => Frame::new(&Err::<(), _>(error.to_string()), Vec::new())?,
        };
        response.send(stream).await
    }

    async fn respond(&self, frame: Frame, session: &mut Session) -> io::Result<Frame> {
        let duties = &self.duties;
        match frame.decode()? {
            Request::Describe => return success(&self.describe()),
            Request::GetSockets(role) => return Frame::new(&Ok::<_, String>(()), duties.descriptors(role)?),
            Request::GetHostNames => return success(duties.names.directory.read().host()),
            Request::ReplacePlugin => {
                duties.replace(SocketRole::Plugin, frame.descriptors.into(), &session.ended)?
            }
            Request::Drain => duties.draining.cancel(),
            Request::Stage(role) => drop(session.staged.insert(role, frame.descriptors.into())),
            Request::Commit(update) => {
                duties.commit(update, std::mem::take(&mut session.staged), &session.ended).await?;
                self.has_started.store(true, Ordering::Relaxed);
                return success(&duties.names.take_activity());
            }
        }
        success(&())
    }

    fn describe(&self) -> Option<Description> {
        let is_serving = self.has_started.load(Ordering::Relaxed) && !self.duties.draining.is_cancelled();
        is_serving.then(|| Description { executable: self.executable, sockets: self.duties.roles() })
    }
}

fn success(value: &impl Serialize) -> io::Result<Frame> {
    Frame::new(&Ok::<_, String>(value), Vec::new())
}
