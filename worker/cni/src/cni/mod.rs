//! The CNI plugin. The runtime passes the command in environment variables and the configuration on standard
//! input. The plugin writes the result to standard output. (Specification: SPEC.md in
//! github.com/containernetworking/cni)

mod check;
mod config;
mod environment;
mod error;
mod result;
mod version;

use crate::container::{AttachmentRequest, Container};
use crate::daemon::{Daemon, DaemonError};
use crate::output::Answer;
use config::Config;
use environment::Environment;
use error::{CniError, Code};
use std::io;
use std::path::Path;
use swarm_proto::v1;
use version::Version;

/// Marks sandboxes in the daemon's list that were attached through CNI.
const OWNER_PREFIX: &str = "cni";

/// Runs a command. An error is formatted for the version of the configuration.
pub async fn answer(command: &str, input: impl FnOnce() -> io::Result<Vec<u8>>) -> Answer {
    if command == "VERSION" {
        return Ok(Some(version::supported()));
    }
    let config = read_config(input).map_err(|error| error.to_json(Version::default()))?;
    let version = config.version;
    run_command(command, config).await.map_err(|error| error.to_json(version))
}

fn read_config(input: impl FnOnce() -> io::Result<Vec<u8>>) -> Result<Config, CniError> {
    let bytes =
        input().map_err(|e| CniError::new(Code::Io, format!("cannot read the configuration: {e}")))?;
    Config::read(&bytes)
}

pub fn cannot_start(error: &io::Error) -> serde_json::Value {
    CniError::new(Code::Io, format!("cannot start: {error}")).to_json(Version::default())
}

async fn run_command(command: &str, config: Config) -> Result<Option<serde_json::Value>, CniError> {
    config.version.allows(command)?;
    match command {
        "ADD" => add(&config, Environment::read_with_netns()?).await.map(Some),
        "DEL" => del(&config, &Environment::read()?).await.map(|()| None),
        "CHECK" => check::check(&config, &Environment::read_with_netns()?).await.map(|()| None),
        "GC" => gc(&config).await.map(|()| None),
        "STATUS" => status(&config).await.map(|()| None),
        other => Err(CniError::new(
            Code::Environment,
            format!("CNI_COMMAND is {other:?}: expected ADD, DEL, CHECK, VERSION, GC or STATUS"),
        )),
    }
}

async fn add(config: &Config, environment: Environment) -> Result<serde_json::Value, CniError> {
    let args = environment.args()?;
    let request =
        AttachmentRequest { ifname: environment.ifname.clone(), ..config.attachment_request(&args)? };
    let container = environment.container(&args);
    let mut daemon = Daemon::connect(&config.socket).await?;
    let endpoint = daemon.attach(&container, request, Path::new(&environment.netns)).await?;
    Ok(result::add_endpoint(config.previous.as_ref(), &endpoint, &environment.netns, config.version))
}

/// Removes one interface of a container. Succeeds if there is no such interface, even if the namespace is
/// gone or the interface was never added.
///
/// If the daemon is down, DEL succeeds only if the namespace is gone. The daemon removes the rest when
/// it starts. If the namespace still exists, only the daemon can remove the interface, so the runtime must
/// try again.
async fn del(config: &Config, environment: &Environment) -> Result<(), CniError> {
    let owner = environment.container(&Default::default()).owner;
    let detached = async {
        let mut daemon = Daemon::connect(&config.socket).await?;
        daemon.detach(&owner, &environment.ifname).await
    };
    match detached.await {
        Err(DaemonError::Unreachable(_)) if !Path::new(&environment.netns).exists() => Ok(()),
        done => done.map_err(CniError::from),
    }
}

/// Removes attachments that the runtime no longer lists for this configuration. Attachments of other
/// configurations are not in this list, and stay.
async fn gc(config: &Config) -> Result<(), CniError> {
    let valid = config.valid.as_ref().ok_or_else(|| {
        CniError::new(
            Code::Config,
            "GC needs the list \"cni.dev/valid-attachments\" in the configuration".into(),
        )
    })?;
    let is_valid = |owner: &str, ifname: &str| {
        valid.iter().any(|attachment| {
            Container::new(OWNER_PREFIX, &attachment.container_id, None, None).owner == owner
                && attachment.ifname == ifname
        })
    };
    let mut daemon = Daemon::connect(&config.socket).await?;
    // A failure does not stop the other removals. The first error is returned at the end.
    let mut result = Ok(());
    for sandbox in daemon.attached(OWNER_PREFIX).await? {
        let own = sandbox.endpoints.iter().filter(|endpoint| is_attached_by(endpoint, &config.name));
        for endpoint in own.filter(|endpoint| !is_valid(&sandbox.owner, &endpoint.ifname)) {
            let detached = daemon.detach(&sandbox.owner, &endpoint.ifname).await;
            result = result.and(detached);
        }
    }
    result.map_err(CniError::from)
}

/// Succeeds if the daemon runs and is a member of a cluster.
async fn status(config: &Config) -> Result<(), CniError> {
    let unavailable = |why: String| CniError::new(Code::Unavailable, why);
    let request = async { Daemon::connect(&config.socket).await?.info().await };
    let info = request.await.map_err(|error| unavailable(error.to_string()))?;
    match info.state() {
        v1::MembershipState::Active => Ok(()),
        v1::MembershipState::Inactive => Err(unavailable(
            "this host is not part of a cluster; run `swarmctl init` or `swarmctl join`".into(),
        )),
        v1::MembershipState::Pending | v1::MembershipState::Error | v1::MembershipState::Locked => {
            let problem = "this host is not an active member of its cluster (see `swarmctl info`)";
            Err(unavailable(match info.join_error.as_str() {
                "" => problem.to_owned(),
                cause => format!("{problem}: {cause}"),
            }))
        }
    }
}

/// Returns whether ADD used this configuration. False for attachments that earlier releases made, because
/// these releases did not store the configuration's name.
fn is_attached_by(endpoint: &v1::SandboxEndpoint, configuration: &str) -> bool {
    !configuration.is_empty() && endpoint.configuration == configuration
}

fn is_on(endpoint: &v1::SandboxEndpoint, network: &str) -> bool {
    endpoint.network == network || endpoint.network_name.eq_ignore_ascii_case(network)
}
