//! `dial-stdio`: the host's end of `-H ssh://`. Connects standard input and output to the local daemon, whichever context is selected.

use crate::args::connection::{Destination, Host, LOCAL_SOCKET, Selection};
use crate::client::socket_error;
use crate::client::ssh::DIAL_MARKER;
use crate::error::CliError;
use crate::stdio::print;
use crate::verbs::poller::Poller;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Waiting for a daemon that restarts is cheaper than another login.
const RESTART_WAIT: Duration = Duration::from_secs(2);
const BUFFER_BYTES: usize = 128 << 10;

pub async fn run(selection: &Selection) -> Result<(), CliError> {
    let socket = match &selection.destination {
        Destination::Host(Host::Socket(path)) => connect(path).await?,
        _ => connect(Path::new(LOCAL_SOCKET)).await?,
    };
    print(&format!("\n{DIAL_MARKER}\n"))?;
    relay(&socket).map_err(|error| CliError::Unavailable(format!("lost the connection to swarmd: {error}")))
}

async fn connect(path: &Path) -> Result<UnixStream, CliError> {
    let poller = Poller::every(Duration::from_millis(100));
    loop {
        match UnixStream::connect(path).map_err(|error| socket_error(path, &error)) {
            Err(error) if poller.may_retry(&error, RESTART_WAIT) => poller.pause().await,
            result => return result,
        }
    }
}

/// Returns when either side closes.
fn relay(socket: &UnixStream) -> io::Result<()> {
    let upstream = socket.try_clone()?;
    std::thread::spawn(move || forward_input(&upstream));
    // `stdout()` would hold bytes back until a line ends.
    copy(socket, File::from(io::stdout().as_fd().try_clone_to_owned()?))
}

fn forward_input(socket: &UnixStream) {
    let _ = copy(io::stdin(), socket);
    let _ = socket.shutdown(Shutdown::Both);
}

/// `io::copy` would use splice, which can hold a pipe's lock while it waits, and so block sshd.
fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let length @ 1.. = from.read(&mut buffer)? {
        to.write_all(buffer.get(..length).unwrap_or_default())?;
    }
    Ok(())
}
