//! Connects to the local daemon, or to a manager over the network, and waits for responses with a deadline.

pub mod contexts;
mod failover;
mod identity;
mod lists;
mod outage;
mod socket;
pub mod ssh;
mod target;

pub use failover::warn_without_failover;
pub use identity::Identity;
pub use outage::OUTAGE_TIMEOUT;
pub use socket::{channel_over, socket_error};
pub use target::Target;

use crate::args::connection::Host;
use crate::args::context::ContextName;
use crate::error::{CliError, OUTCOME_UNKNOWN_HELP};
use crate::stdio::say;
use contexts::Contexts;
use failover::Connection;
use socket::local;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;
use swarm_hosts::SshDestination;
use swarm_identity::UserIdentity;
use swarm_proto::stream::Stream;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::local_client::LocalClient;
use swarm_proto::v1::{StreamOpen, StreamOpened};
use swarm_proto::{ACCEPT_STALE, MAX_WHOLE_BYTES, STALE};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// Deadline for all requests that have none of their own. It is longer than any wait inside the daemon, so that the daemon's own error
/// arrives first and says what the daemon waited for.
pub const DEADLINE: Duration = Duration::from_secs(25);
/// Deadline for `run` until its command can start.
pub const RUN_DEADLINE: Duration = Duration::from_secs(30);
/// Deadline for `leave`, which may have to stop a thousand sandboxes.
pub const LEAVE_DEADLINE: Duration = Duration::from_secs(120);
/// Deadline for `init --force-new-cluster`, which watches the other managers for up to 20 s before it begins.
pub const RECOVERY_DEADLINE: Duration = Duration::from_secs(60);
pub const STALE_WARNING: &str =
    "warning: this data may be out of date; the cluster has no quorum, or this manager is lagging behind";

/// A connection to the local daemon, or to a manager over the network.
#[derive(Clone)]
pub struct Client {
    /// The channel and its manager's address. A failover replaces them, for all clones.
    current: Arc<Mutex<(Channel, Option<String>)>>,
    target: Target,
    /// See [`Self::connect_for_display`].
    accepts_stale: bool,
}

impl Client {
    pub async fn connect(target: &Target) -> Result<Self, CliError> {
        let target = target.with_loaded_identity()?;
        let (channel, manager) = match &target.host {
            Host::Socket(socket) => (local(socket).await?, None),
            Host::Managers(given) => over_tcp(&target, given).await?.into_current(),
            Host::Ssh(given) => over_ssh(&target, given).await?.into_current(),
        };
        Ok(Self { current: Arc::new(Mutex::new((channel, manager))), target, accepts_stale: false })
    }

    /// For a command that only prints what it reads. Without a quorum, [`Self::read`] then warns and returns the last known state.
    pub async fn connect_for_display(target: &Target) -> Result<Self, CliError> {
        Ok(Self { accepts_stale: true, ..Self::connect(target).await? })
    }

    /// Whether a new connection would go to another manager, and that one has a quorum.
    pub async fn has_quorum_elsewhere(&self) -> bool {
        let chosen = self.choose_again().await;
        chosen.is_some_and(|chosen| chosen.managers.is_some() && Some(chosen.address) != self.manager())
    }

    /// `None` if there is no choice, or if no manager responds.
    async fn choose_again(&self) -> Option<Connection> {
        match &self.target.host {
            Host::Socket(_) => None,
            Host::Managers(given) if self.target.context.is_none() && given.len() == 1 => None,
            Host::Managers(given) => over_tcp(&self.target, given).await.ok(),
            Host::Ssh(given) => {
                ssh::choose(&self.target.ssh_order(given), self.target.cluster.as_deref()).await.ok()
            }
        }
    }

    /// Chooses a manager again, after a request has found the present one unavailable. Returns false if none is better.
    pub async fn fail_over(&self) -> bool {
        let Some(connection) = self.choose_again().await else { return false };
        let mut current = self.current();
        let is_better = connection.managers.is_some() || current.1.as_ref() != Some(&connection.address);
        *current = connection.into_current();
        is_better
    }

    pub fn channel(&self) -> Channel {
        self.current().0.clone()
    }

    fn current(&self) -> MutexGuard<'_, (Channel, Option<String>)> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channel()).max_decoding_message_size(MAX_WHOLE_BYTES)
    }

    pub async fn open_stream(&self, open: StreamOpen) -> Result<(StreamOpened, Stream), CliError> {
        within(DEADLINE, Stream::open(self.channel(), open)).await
    }

    /// Like [`Self::open_stream`], for an image or a volume. It gets a connection with a large window, if the manager has room for one.
    pub async fn open_transfer(&self, open: StreamOpen) -> Result<(StreamOpened, Stream), CliError> {
        let Some(channel) = self.transfer_channel().await else { return self.open_stream(open).await };
        match tokio::time::timeout(DEADLINE, Stream::open(channel, open.clone())).await {
            Ok(Err(status)) if status.code() == Code::ResourceExhausted => self.open_stream(open).await,
            Ok(opened) => Ok(opened?),
            Err(_) => Err(timed_out(DEADLINE)),
        }
    }

    /// `None` without an identity, and if the manager accepts no further connection.
    async fn transfer_channel(&self) -> Option<Channel> {
        let manager = self.manager()?;
        self.identity()?.transfer_channel(&manager).await.ok()
    }

    /// `None` for the local socket and for ssh.
    pub fn identity(&self) -> Option<Arc<UserIdentity>> {
        self.target.identity.as_ref()?.load().ok()
    }

    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Like [`Self::local`], for a host's membership. That can also be changed through ssh.
    pub fn membership(&self) -> Result<LocalClient<Channel>, CliError> {
        if self.target.is_one_daemon() { Ok(self.daemon()) } else { Err(self.target.local_only_error()) }
    }

    /// Fails on a connection that uses an identity, and may reach any manager through ssh.
    pub fn daemon(&self) -> LocalClient<Channel> {
        LocalClient::new(self.channel()).max_decoding_message_size(MAX_WHOLE_BYTES)
    }

    /// The API that only the local daemon serves.
    pub fn local(&self) -> Result<LocalClient<Channel>, CliError> {
        match self.manager() {
            None => Ok(self.daemon()),
            Some(_) => Err(self.target.local_only_error()),
        }
    }

    /// See [`Target::command`].
    pub fn command(&self) -> &str {
        &self.target.command
    }

    /// The manager's address; `None` if connected to the local daemon.
    pub fn manager(&self) -> Option<String> {
        self.current().1.clone()
    }
}

/// Connects to one of the `given` managers, or to one that the target's context remembers.
async fn over_tcp(target: &Target, given: &[String]) -> Result<Connection, CliError> {
    let Some(identity) = &target.identity else {
        return Err(CliError::Usage("connecting to a manager at tcp:// requires a certificate".into())
            .with_help("pass `--identity FILE` with a file from `swarmctl user create`"));
    };
    let identity = identity.load()?;
    identity::warn_before_expiry(&identity);
    match (&target.context, given) {
        (None, [only]) => {
            let channel = identity.channel(only).await.map_err(|error| identity::dial_error(only, &error))?;
            Ok(Connection::new(only.clone(), channel, None))
        }
        (None, _) => failover::connect(&identity, given).await,
        (Some(name), _) => {
            let known = Contexts::of_user().managers(name, given);
            let connection = failover::connect(&identity, &known).await?;
            if let Some(advertised) =
                connection.managers.as_ref().filter(|all| all.iter().any(|one| !known.contains(one)))
            {
                warn_without_failover(&identity, name, given, advertised).await;
            }
            if let Some(addresses) = connection.addresses_to_remember() {
                remember(name, &addresses);
            }
            Ok(connection)
        }
    }
}

/// A single host need not be a manager, so that `join` and `unlock` can reach it.
async fn over_ssh(target: &Target, given: &[SshDestination]) -> Result<Connection, CliError> {
    if let ([only], None) = (given, &target.cluster) {
        return Ok(Connection::new(only.url(), ssh::channel(only).await?, None));
    }
    let connection = ssh::choose(&target.ssh_order(given), target.cluster.as_deref()).await?;
    if let Some(name) = &target.context {
        remember(name, std::slice::from_ref(&connection.address));
    }
    Ok(connection)
}

/// The command can work without the list, for example in a read-only home directory.
fn remember(context: &ContextName, managers: &[String]) {
    if let Err(error) = Contexts::of_user().remember_managers(context, managers) {
        say(&format!("warning: context \"{context}\" cannot remember the managers: {error}"));
    }
}

/// Like [`call`], for a request that contains flags as they were typed. If the daemon finds them invalid, that is a usage error.
pub async fn call_as_typed<T>(
    pending: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CliError> {
    call_as_typed_within(DEADLINE, pending).await
}

/// Like [`call_as_typed`], with another deadline.
pub async fn call_as_typed_within<T>(
    deadline: Duration,
    pending: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CliError> {
    match tokio::time::timeout(deadline, pending).await {
        Ok(Err(status)) if status.code() == Code::InvalidArgument => {
            Err(CliError::from_message(CliError::Usage, status.message()))
        }
        Ok(result) => Ok(result.map_err(CliError::from)?.into_inner()),
        Err(_) => Err(timed_out(deadline)),
    }
}

/// Waits for one response for at most [`DEADLINE`].
pub async fn call<T>(pending: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, CliError> {
    within(DEADLINE, pending).await.map(Response::into_inner)
}

/// A request that accepts a stale response if the managers have no quorum; see [`call_allowing_stale`].
pub fn allowing_stale<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(ACCEPT_STALE, MetadataValue::from_static("1"));
    request
}

/// Like [`call`], for a request made by [`allowing_stale`]. Warns of the first response that may be stale.
pub async fn call_allowing_stale<T>(
    pending: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CliError> {
    static WARNING: Once = Once::new();
    let response = within(DEADLINE, pending).await?;
    if response.metadata().contains_key(STALE) {
        WARNING.call_once(|| say(STALE_WARNING));
    }
    Ok(response.into_inner())
}

/// Waits for one response for at most `deadline`.
pub async fn within<T>(
    deadline: Duration,
    pending: impl Future<Output = Result<T, Status>>,
) -> Result<T, CliError> {
    match tokio::time::timeout(deadline, pending).await {
        Ok(result) => result.map_err(CliError::from),
        Err(_) => Err(timed_out(deadline)),
    }
}

/// Like [`within`], for a method that older releases lack. Returns `None` if the daemon or manager does not know it.
pub async fn call_if_known<T>(
    deadline: Duration,
    pending: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<Option<T>, CliError> {
    let if_known = async {
        match pending.await {
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            other => other.map(|response| Some(response.into_inner())),
        }
    };
    within(deadline, if_known).await
}

fn timed_out(deadline: Duration) -> CliError {
    CliError::Unavailable(format!("swarmd did not respond within {} s", deadline.as_secs()))
        .with_help(OUTCOME_UNKNOWN_HELP)
}

/// A new request ID, which makes retries of a change idempotent.
pub fn request_id() -> Result<String, CliError> {
    use std::io::Read;
    let mut bytes = [0u8; 16];
    let read = std::fs::File::open("/dev/urandom").and_then(|mut random| random.read_exact(&mut bytes));
    read.map_err(|e| CliError::Failed(format!("cannot read random numbers from /dev/urandom: {e}")))?;
    Ok(swarm_model::RequestId::from_random(bytes).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn request_times_out_at_the_deadline() {
        let never = std::future::pending::<Result<(), Status>>();
        let error = within(Duration::from_millis(5), never).await.unwrap_err();
        assert_eq!(error.exit_code(), 4);
    }

    #[test]
    fn request_ids_differ() {
        assert_ne!(request_id(), request_id());
        assert_eq!(request_id().map(|id| id.len()), Ok(25));
    }
}
