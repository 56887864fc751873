//! `service port-forward`: carries each local connection in a stream of its own. The task is chosen each time, so new connections
//! follow a service through updates.

use crate::args::task_access::PortForwardArgs;
use crate::client::{Client, DEADLINE, Target, within};
use crate::error::{CliError, exit, list_help};
use crate::stdio::{print, say};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::stream::{Operation, Stream};
use swarm_proto::v1;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// For each port. Further connections wait in the kernel's backlog.
const MAX_CONNECTIONS: usize = 256;
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_secs(1);

struct Forwarder {
    target: Target,
    client: Client,
    task: String,
}

pub async fn run(target: &Target, args: PortForwardArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let forwarder = Arc::new(Forwarder { target: target.clone(), client, task: args.task });
    let (mut listeners, mut lines) = (JoinSet::new(), String::new());
    for (local, remote) in args.ports {
        forwarder.check(remote).await.map_err(|error| error.with_help_if_not_found(list_help::SERVICES))?;
        let addr = SocketAddr::new(args.address, local);
        let failed = |e| CliError::Failed(format!("cannot listen on {addr}: {e}"));
        let listener = TcpListener::bind(addr).await.map_err(failed)?;
        let bound = listener.local_addr().map_err(failed)?;
        lines.push_str(&format!("Forwarding {bound} to port {remote} of {}\n", forwarder.task));
        listeners.spawn(forwarder.clone().listen(listener, remote));
    }
    if !args.address.is_loopback() {
        say(&format!("warning: anyone who can reach this host at {} can connect to the task", args.address));
    }
    print(&lines)?;
    let ended = listeners.join_next().await.and_then(Result::ok);
    Err(ended.unwrap_or_else(|| CliError::Failed("stopped listening".into())))
}

impl Forwarder {
    async fn check(&self, port: u16) -> Result<(), CliError> {
        let mut stream =
            self.open(v1::PortForward { port: port.into(), check_only: true, ..Default::default() }).await?;
        within(DEADLINE, stream.rx.next()).await.map(drop)
    }

    /// Returns only if the user has lost the permission.
    async fn listen(self: Arc<Self>, listener: TcpListener, port: u16) -> CliError {
        let mut connections: JoinSet<Result<(), CliError>> = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((socket, _)) => drop(connections.spawn(self.clone().forward(socket, port))),
                    Err(e) => {
                        say(&format!("warning: cannot accept a connection: {e}"));
                        tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
                    }
                },
                Some(ended) = connections.join_next() => match ended {
                    Ok(Err(error)) if error.exit_code() == exit::NOT_PERMITTED => return error,
                    Ok(Err(error)) => say(&format!("warning: a connection failed: {error}")),
                    Ok(Ok(())) | Err(_) => {}
                },
            }
        }
    }

    async fn forward(self: Arc<Self>, socket: TcpStream, port: u16) -> Result<(), CliError> {
        let mut stream = self.open(v1::PortForward { port: port.into(), ..Default::default() }).await?;
        stream.carry_tcp(socket).await?;
        // The node may still be writing.
        stream.rx.next().await?;
        Ok(())
    }

    async fn open(&self, request: v1::PortForward) -> Result<Stream, CliError> {
        let operation = Some(Operation::PortForward(request));
        let open = v1::StreamOpen { task: self.task.clone(), node: String::new(), operation };
        // Only a client of a remote manager reconnects by itself after the daemon has restarted.
        let client = match self.client.manager() {
            Some(_) => self.client.clone(),
            None => Client::connect(&self.target).await?,
        };
        let mut opened = client.open_stream(open.clone()).await;
        if opened.as_ref().is_err_and(|error| error.exit_code() == exit::UNAVAILABLE)
            && client.fail_over().await
        {
            opened = client.open_stream(open).await;
        }
        match opened {
            Ok((_, stream)) => Ok(stream),
            Err(error) => Err(self.explain(error).await),
        }
    }

    /// A channel that reconnects hides why the manager rejects the identity. A new connection reports it.
    async fn explain(&self, error: CliError) -> CliError {
        if self.client.manager().is_none() || error.exit_code() != exit::UNAVAILABLE {
            return error;
        }
        let rejection = Client::connect(&self.target).await.err();
        rejection.filter(|rejection| rejection.exit_code() == exit::NOT_PERMITTED).unwrap_or(error)
    }
}
