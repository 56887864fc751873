//! Connects to a daemon's local socket, and explains why that fails.

use super::contexts::Contexts;
use crate::args::connection::LOCAL_SOCKET;
use crate::error::CliError;
use hyper_util::rt::TokioIo;
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tonic::transport::Channel;

const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
const START_HELP: &str = "is the daemon running? Start it with `systemctl start swarmd`";

pub async fn local(socket: &Path) -> Result<Channel, CliError> {
    let connected = tokio::time::timeout(CONNECT_DEADLINE, UnixStream::connect(socket))
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    channel_over(connected.map_err(|e| socket_error(socket, &e))?, std::env::var("SUDO_USER").ok())
        .await
        .ok_or_else(|| {
            CliError::Unavailable(format!("the process listening on {} is not swarmd", socket.display()))
        })
}

/// `person` is for the history and the audit log.
pub async fn channel_over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    person: Option<String>,
) -> Option<Channel> {
    let stream = Mutex::new(Some(stream));
    // tonic calls the connector again to reconnect. A command uses a single connection, so a second call of the connector fails.
    let connector = tower::service_fn(move |_: http::Uri| {
        let taken = stream.lock().ok().and_then(|mut stream| stream.take());
        std::future::ready(taken.map(TokioIo::new).ok_or(io::Error::from(io::ErrorKind::NotConnected)))
    });
    let mut endpoint =
        swarm_identity::client_endpoint("http://swarmd.sock").connect_timeout(CONNECT_DEADLINE);
    if let Some(agent) = person.as_deref().and_then(swarm_proto::caller::user_agent) {
        endpoint = endpoint.user_agent(agent).ok()?;
    }
    endpoint.connect_with_connector(connector).await.ok()
}

pub fn socket_error(socket: &Path, error: &io::Error) -> CliError {
    let at = socket.display();
    let cause = format!("cannot reach swarmd at {at}: {error}");
    let unreachable = CliError::Unavailable(cause);
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            CliError::NotPermitted(format!("not permitted to use swarmd at {at}"))
                .with_help("run as root or as a member of the \"swarm\" group")
        }
        io::ErrorKind::NotFound if socket == Path::new(LOCAL_SOCKET) => {
            unreachable.with_help(missing_socket_help())
        }
        _ => unreachable.with_help(START_HELP),
    }
}

/// A machine with a stored context is probably not a node.
fn missing_socket_help() -> String {
    let on_node = "if this host is a node, start the daemon with `systemctl start swarmd`";
    match Contexts::of_user().names().unwrap_or_default().as_slice() {
        [_default, only] => {
            format!("to use the context \"{only}\", run `swarmctl context use {only}`\n{on_node}")
        }
        [_default, _, ..] => {
            format!(
                "for a remote cluster, select one of `swarmctl context ls` with `swarmctl context use`\n{on_node}"
            )
        }
        _ => format!("{START_HELP}\nfor a remote cluster, pass `-H`, or see `swarmctl context --help`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_and_missing_sockets_have_different_exit_codes() {
        let said = |kind: io::ErrorKind| socket_error(Path::new("/x.sock"), &kind.into());
        let refused = said(io::ErrorKind::PermissionDenied);
        assert_eq!(refused.exit_code(), 5);
        assert!(refused.to_string().contains("\"swarm\" group"));
        for kind in [io::ErrorKind::NotFound, io::ErrorKind::ConnectionRefused, io::ErrorKind::TimedOut] {
            assert_eq!(said(kind).exit_code(), 4);
            assert!(said(kind).to_string().contains("/x.sock"));
        }
    }
}
