//! Reaches the local socket of a manager through ssh, and chooses one of several hosts.
//!
//! A login may need a password or a touch, and firewalls limit their rate. So hosts are tried one at a time, a process keeps one
//! connection to each, and a failed login is not repeated at once.

mod login;

pub use login::{Login, forbid_prompts, real_host};

use super::failover::Connection;
use crate::error::{CliError, exit};
use crate::stdio::say;
use login::SshProcess;
use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;
use swarm_hosts::SshDestination;
use swarm_proto::MAX_WHOLE_BYTES;
use swarm_proto::v1::{self, control_client::ControlClient};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::transport::Channel;

/// `dial-stdio` prints this line before the daemon's first byte.
pub const DIAL_MARKER: &str = "swarmd-socket-follows";
/// A shared ssh connection may be from before the user joined the group. Then `sg` helps, or else the command exits with [`LACKS_GROUP`].
/// Docker's client stands in for a `swarmctl` before 0.12.
pub const DIAL_COMMAND: &str = concat!(
    r#"sh -c 'socket=/run/swarmd/swarmd.sock; dial="exec swarmctl dial-stdio"; swarmctl dial-stdio --help >/dev/null 2>&1; "#,
    r#"[ $? = 2 ] && dial="echo; echo swarmd-socket-follows; exec docker -H unix://$socket system dial-stdio"; "#,
    r#"[ -w $socket ] || case " $(id -nG) | $(id -nG "$(id -un)") " in *" swarm "*"|"*) ;; "#,
    r#"*" swarm "*) command -v sg >/dev/null || exit 75; exec sg swarm -c "$dial";; esac; eval "$dial"'"#,
);
const LACKS_GROUP: i32 = 75;
/// `ufw limit` allows five connections in 30 seconds.
const LOGIN_PAUSE: Duration = Duration::from_secs(8);
const QUORUM_DEADLINE: Duration = Duration::from_secs(10);

static LINKS: Mutex<BTreeMap<SshDestination, Link>> = Mutex::const_new(BTreeMap::new());

enum Link {
    Open(Channel, Box<SshProcess>),
    Failed(CliError, Instant),
}

impl Link {
    /// `None` if it is time for a new login. A rejected one is never repeated, because that could get the user's address banned.
    fn result(&mut self) -> Option<Result<Channel, CliError>> {
        match self {
            Self::Open(channel, process) => process.is_running().then(|| Ok(channel.clone())),
            Self::Failed(error, at) => (at.elapsed() < LOGIN_PAUSE
                || error.exit_code() == exit::NOT_PERMITTED)
                .then(|| Err(error.clone())),
        }
    }
}

pub(super) async fn channel(destination: &SshDestination) -> Result<Channel, CliError> {
    let mut links = LINKS.lock().await;
    if let Some(result) = links.get_mut(destination).and_then(Link::result) {
        return result;
    }
    let opened = async { open(dial(destination).await?).await };
    let (result, link) = match opened.await {
        Ok((channel, link)) => (Ok(channel), link),
        Err(error) => (Err(error.clone()), Link::Failed(error, Instant::now())),
    };
    links.insert(destination.clone(), link);
    result
}

async fn dial(destination: &SshDestination) -> Result<Login, CliError> {
    let mut login = Login::spawn(destination, DIAL_COMMAND, &[]).await?;
    match login.await_marker(DIAL_MARKER).await {
        Err(_) if login.process.exit_code() == Some(LACKS_GROUP) => {
            login = Login::spawn(destination, DIAL_COMMAND, &["ControlPath=none"]).await?;
            login.await_marker(DIAL_MARKER).await?;
        }
        result => result?,
    }
    Ok(login)
}

async fn open(login: Login) -> Result<(Channel, Link), CliError> {
    let Login { input, output, mut process } = login;
    match super::socket::channel_over(tokio::io::join(output, input), person()).await {
        Some(channel) => Ok((channel.clone(), Link::Open(channel, Box::new(process)))),
        None => Err(process.failure().await),
    }
}

/// As in `ada@laptop`. Several people may log in with one account.
fn person() -> Option<String> {
    let user = nix::unistd::User::from_uid(nix::unistd::getuid()).ok()??.name;
    let host = nix::unistd::gethostname().ok()?;
    Some(format!("{user}@{}", host.to_str()?.split('.').next()?))
}

/// Sends this host's requests through a login that has printed [`DIAL_MARKER`].
pub async fn use_login(destination: &SshDestination, login: Login) -> Result<(), CliError> {
    let (_, link) = open(login).await?;
    LINKS.lock().await.insert(destination.clone(), link);
    Ok(())
}

/// Ends the connection to this host, and makes a new one.
pub async fn log_in_again(destination: &SshDestination) -> Result<Channel, CliError> {
    forget_login(destination).await;
    channel(destination).await
}

pub async fn forget_login(destination: &SshDestination) {
    LINKS.lock().await.remove(destination);
}

/// The first host that is a sound manager, or else the best manager. With `cluster`, hosts of other clusters are skipped.
pub(super) async fn choose(
    destinations: &[SshDestination],
    cluster: Option<&str>,
) -> Result<Connection, CliError> {
    let mut chosen = None;
    let mut failures = Vec::new();
    for destination in destinations {
        match attempt(destination, cluster).await {
            Ok(connection) if connection.is_sound() => {
                chosen = Some(connection);
                break;
            }
            Ok(impaired) => chosen = Some(impaired.or_earlier(chosen)),
            Err(error) => failures.push(error),
        }
    }
    let connection = chosen.ok_or_else(|| all_failed(&failures))?;
    warn_of_rejection(&failures);
    Ok(connection)
}

async fn attempt(destination: &SshDestination, cluster: Option<&str>) -> Result<Connection, CliError> {
    let was_open = matches!(LINKS.lock().await.get(destination), Some(Link::Open(..)));
    let mut channel = channel(destination).await?;
    let mut response = overview(&channel).await;
    let is_cut =
        |response: &Result<_, Status>| response.as_ref().is_err_and(|status| status.source().is_some());
    if was_open && is_cut(&response) {
        channel = log_in_again(destination).await?;
        response = overview(&channel).await;
    }
    if is_cut(&response) {
        let error = CliError::Unavailable(format!("{destination}: lost the connection to swarmd"));
        LINKS.lock().await.insert(destination.clone(), Link::Failed(error.clone(), Instant::now()));
        return Err(error);
    }
    let overview =
        response.map_err(|status| CliError::from(status).with_context(&destination.to_string()))?;
    if cluster.is_some_and(|id| overview.cluster.as_ref().is_none_or(|found| found.id != id)) {
        return Err(CliError::NotPermitted(format!("{destination}: it belongs to another cluster now"))
            .with_help("change the context's hosts with `swarmctl context update`"));
    }
    Ok(Connection::new(destination.url(), channel, Some(overview)))
}

async fn overview(channel: &Channel) -> Result<v1::GetClusterResponse, Status> {
    let mut control = ControlClient::new(channel.clone()).max_decoding_message_size(MAX_WHOLE_BYTES);
    let response = timeout(QUORUM_DEADLINE, control.get_cluster(v1::GetClusterRequest {})).await;
    Ok(response.map_err(|_| Status::deadline_exceeded(""))??.into_inner())
}

/// A changed host key must not go unnoticed because another host works.
fn warn_of_rejection(failures: &[CliError]) {
    static WARNING: std::sync::Once = std::sync::Once::new();
    if let Some(error) = failures.iter().find(|error| error.exit_code() == exit::NOT_PERMITTED) {
        WARNING.call_once(|| say(&format!("warning: {error}")));
    }
}

fn all_failed(failures: &[CliError]) -> CliError {
    match failures {
        [first, ..]
            if failures.len() == 1
                || failures.iter().all(|error| error.exit_code() == exit::NOT_PERMITTED) =>
        {
            first.clone()
        }
        _ => {
            let causes: Vec<String> =
                failures.iter().map(|error| error.clone().without_help().to_string()).collect();
            CliError::Unavailable(format!("no manager can be used ({})", causes.join("; ")))
                .with_help("check that a manager is running, and that `ssh` reaches it")
        }
    }
}
