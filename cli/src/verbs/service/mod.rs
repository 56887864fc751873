//! Commands about services, secrets and configs.

mod batch;
mod create;
pub mod data;
pub mod facts;
mod flags;
pub mod images;
mod inspect;
pub mod logins;
pub mod logs;
pub mod ls;
pub mod poll;
mod port_forward;
mod process;
pub mod promote;
pub mod ps;
mod rebalance;
mod references;
mod restart;
mod rm;
mod rollback;
pub mod scale;
pub mod secrets_and_configs;
mod stats;
pub mod stopping;
mod update;
pub mod wait;

use crate::args::service::ServiceCommand;
use crate::client::{Client, DEADLINE, Target, call};
use crate::error::CliError;
use std::path::Path;
use swarm_engine::transport::{self, Transport};
use swarm_proto::v1;
use swarm_spec::ServiceSpec;

pub async fn dispatch(target: &Target, command: ServiceCommand) -> Result<(), CliError> {
    match command {
        ServiceCommand::Create(args) => create::run(target, *args).await,
        ServiceCommand::Ls(args) => ls::run(target, args).await,
        ServiceCommand::Inspect(args) => inspect::run(target, args).await,
        ServiceCommand::Ps(args) => ps::run(target, args).await,
        ServiceCommand::Logs(args) => logs::run(target, args).await,
        ServiceCommand::Stats(args) => stats::run(target, args).await,
        ServiceCommand::Exec(args) => process::exec(target, args).await,
        ServiceCommand::Run(args) => process::run(target, args).await,
        ServiceCommand::PortForward(args) => port_forward::run(target, args).await,
        ServiceCommand::Scale(args) => scale::scale(target, args).await,
        ServiceCommand::Update(args) => update::run(target, *args).await,
        ServiceCommand::Rollback(args) => rollback::run(target, args).await,
        ServiceCommand::Promote(args) => promote::run(target, args).await,
        ServiceCommand::Restart(args) => restart::run(target, args).await,
        ServiceCommand::Rebalance(args) => rebalance::run(target, args).await,
        ServiceCommand::Rm(args) => rm::run(target, args).await,
    }
}

pub fn spec_of(service: &v1::Service) -> Result<ServiceSpec, CliError> {
    let parsed = ServiceSpec::parse(&service.document);
    parsed.map_err(|e| CliError::Failed(format!("cannot read the spec of service \"{}\": {e}", service.name)))
}

/// The local daemon's Docker API socket. `None` if there is none, or if the command talks to another host.
pub async fn docker_socket(client: &Client) -> Result<Option<Transport>, CliError> {
    let Ok(mut local) = client.local() else { return Ok(None) };
    let socket = call(local.info(v1::InfoRequest {})).await?.docker_api_socket;
    if socket.is_empty() {
        return Ok(None);
    }
    Ok(Some(Transport { target: transport::Target::Socket(Path::new(&socket).into()), deadline: DEADLINE }))
}
