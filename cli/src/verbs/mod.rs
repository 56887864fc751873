//! Runs the commands: each sends its requests and prints the response.

mod backups;
mod certificate;
mod confirm;
mod context;
mod doctor;
mod filter;
mod host;
mod image;
mod input;
mod job;
mod level;
mod network;
mod new_file;
mod node;
mod output;
mod passphrase;
mod policy;
mod poller;
mod progress;
mod route;
#[cfg(target_os = "linux")]
mod sandbox;
mod service;
mod service_hint;
mod shell;
mod stack;
mod swarm;
mod trace;
mod user;
mod version;
mod volume;

use crate::args::Command;
use crate::args::connection::Selection;
use crate::args::network::NetworkCommand;
use crate::client::Target;
use crate::error::CliError;
use swarm_model::Driver;
use swarm_proto::v1::SecretOrConfigKind;

fn changes_membership(command: &Command) -> bool {
    use Command::{Init, Join, Leave, Rejoin, Restore, Unlock};
    matches!(command, Init(_) | Join(_) | Leave(_) | Rejoin(_) | Restore(_) | Unlock(_))
}

/// Some commands need one host's daemon, and those about sandboxes must also run on that host.
fn can_serve(target: &Target, command: &Command) -> bool {
    use Command::{Network, Sandbox, SandboxAlias};
    match command {
        _ if changes_membership(command) => target.is_one_daemon(),
        Network(NetworkCommand::Create(args)) => args.driver == Driver::Overlay || !target.is_remote(),
        Sandbox(_)
        | SandboxAlias(_)
        | Network(NetworkCommand::Connect(_) | NetworkCommand::Disconnect(_)) => !target.is_remote(),
        _ => true,
    }
}

fn target_for(selection: &Selection, command: &Command) -> Result<Target, CliError> {
    use Command::{Completion, Context, DialStdio, Host, Man, ProbePorts, Swarm, Version};
    let target = match command {
        // These must work when the selected context is missing or damaged.
        Context(_) | Host(_) | Completion(_) | Man(_) | DialStdio | ProbePorts(_) => Target::local(),
        // These resolve the selection themselves.
        Swarm(_) | Version(_) => Target::local(),
        _ => Target::resolve(selection.clone())?,
    };
    // Checked first, so that no file is read for a command that cannot work.
    if !can_serve(&target, command) {
        let error = service_hint::add(target.local_only_error(), command);
        return Err(if changes_membership(command) {
            error.with_help("or reach that host with `-H ssh://USER@HOST`")
        } else {
            error
        });
    }
    Ok(target)
}

pub async fn dispatch(selection: Selection, command: Command) -> Result<(), CliError> {
    let target = &target_for(&selection, &command)?;
    match command {
        Command::Init(args) => swarm::init::run(target, args).await,
        Command::Join(args) => swarm::join::run(target, args).await,
        Command::JoinToken(args) => swarm::join_token::run(target, args).await,
        Command::Leave(args) => swarm::leave::run(target, args).await,
        Command::Rejoin(args) => swarm::rejoin::run(target, args).await,
        Command::Backup(args) => swarm::backup::run(target, args).await,
        Command::Restore(args) => swarm::restore::run(target, args).await,
        Command::Unlock(args) => swarm::unlock::run(target, args).await,
        Command::UnlockKey(args) => swarm::unlock_key::run(target, args).await,
        Command::Update(args) => swarm::update::run(target, args).await,
        Command::Ca(args) => swarm::ca::run(target, args).await,
        Command::Doctor(args) => doctor::run(target, args).await,
        Command::Events(args) => swarm::events::run(target, args).await,
        Command::Trace(args) => trace::run(target, args).await,
        Command::Top(args) => crate::top::run(target, &args).await,
        Command::Ui(args) => crate::ui::run(target, &args).await,
        Command::User(command) => user::dispatch(target, command).await,
        Command::Context(command) => context::dispatch(selection, command).await,
        Command::Host(command) => Box::pin(host::dispatch(selection, command)).await,
        Command::DialStdio => host::dial_stdio::run(&selection).await,
        Command::ProbePorts(args) => host::probe_ports::run(&args).await,
        Command::Info(args) => swarm::info::run(target, args).await,
        Command::Version(args) => version::run(selection, &args).await,
        Command::Swarm(command) => Box::pin(dispatch(selection, command.into())).await,
        Command::Node(command) => node::dispatch(target, command).await,
        Command::Network(command) => network::dispatch(target, command).await,
        Command::Policy(command) => policy::dispatch(target, command).await,
        Command::Job(command) => job::dispatch(target, command).await,
        Command::Image(command) => image::dispatch(target, command).await,
        Command::Route(command) => route::dispatch(target, command).await,
        Command::Certificate(command) => certificate::dispatch(target, command).await,
        Command::Stack(command) => stack::dispatch(&selection, target, command).await,
        Command::Service(command) => service::dispatch(target, command).await,
        Command::Secret(command) => {
            service::secrets_and_configs::dispatch(target, SecretOrConfigKind::Secret, command).await
        }
        Command::Config(command) => {
            service::secrets_and_configs::dispatch(target, SecretOrConfigKind::Config, command).await
        }
        Command::Volume(command) => volume::dispatch(target, command).await,
        #[cfg(target_os = "linux")]
        Command::Sandbox(command) | Command::SandboxAlias(command) => {
            sandbox::dispatch(target, command).await
        }
        #[cfg(not(target_os = "linux"))]
        Command::Sandbox(_) | Command::SandboxAlias(_) => {
            Err(service_hint::add(CliError::Usage("sandboxes exist only on Linux hosts".into()), &command))
        }
        Command::Completion(args) => shell::completion(&args),
        Command::Man(args) => shell::man(&args),
    }
}
