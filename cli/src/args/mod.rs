//! Defines the command line: commands, flags and their help texts.

pub mod ca;
pub mod corrections;
pub mod docker_hints;
pub mod doctor;
pub mod events;
pub mod network;
pub mod node;
pub mod output;
pub mod sandbox;
pub mod service;
pub mod shell;
pub mod stack;
pub mod swarm;
pub mod top;
pub mod trace;
pub mod ui;
pub mod user;
pub mod values;
pub mod volume;

use crate::error::CliError;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, Parser, Subcommand};
use std::path::PathBuf;
use values::Host;

/// Where commands go unless a host is given.
pub const LOCAL_DAEMON: &str = "unix:///run/swarmd/swarmd.sock";

/// Networks and services across hosts: the command line of swarmd.
#[derive(Debug, Parser)]
#[command(name = "swarmctl", version, about, max_term_width = 110)]
#[command(subcommand_required = true, disable_help_subcommand = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// The local daemon's socket, or a manager (needs --identity)
    #[arg(
        short = 'H', long, global = true, env = "SWARM_HOST", value_name = "unix://PATH|tcp://HOST:PORT", hide_env_values = true, display_order = 900,
        default_value = LOCAL_DAEMON, value_parser = values::host
    )]
    pub host: values::Host,
    /// File with your identity for a manager at tcp://, made by `swarmctl user create`
    #[arg(
        long,
        global = true,
        env = "SWARM_IDENTITY",
        value_name = "FILE",
        value_parser = values::path(),
        hide_env_values = true,
        display_order = 901
    )]
    pub identity: Option<PathBuf>,
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// The command line as it is parsed. Empty environment variables count as not set.
    pub fn command_for_environment() -> clap::Command {
        [("host", "SWARM_HOST"), ("identity", "SWARM_IDENTITY")].into_iter().fold(
            Self::command(),
            |command, (arg, variable)| {
                let is_blank = |value: std::ffi::OsString| value.to_string_lossy().trim().is_empty();
                match std::env::var_os(variable).is_some_and(is_blank) {
                    true => command.mut_arg(arg, |arg| arg.env(None::<&'static str>)),
                    false => command,
                }
            },
        )
    }

    /// # Errors
    /// `--identity` was typed for the local daemon, which uses no identity, so the request would run with other rights than the user
    /// expects. An identity from the environment is ignored without an error.
    pub fn check(&self, matches: &ArgMatches) -> Result<(), CliError> {
        let typed = matches.value_source("identity") == Some(ValueSource::CommandLine);
        match self.host {
            Host::Socket(_) if typed => Err(CliError::Usage(
                "--identity is only for managers at tcp://, not for the local daemon: add -H tcp://HOST:PORT, or \
                 leave out --identity"
                    .into(),
            )),
            Host::Socket(_) | Host::Manager(_) => Ok(()),
        }
    }
}

const EXIT_CODES: &str = "\
Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 unavailable or timed out, 5 not permitted.
run and exec pass the command's own exit code on; 125: run failed itself, 126: the command cannot be executed, \
127: it was not found.";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make this host the first manager of a new cluster
    Init(swarm::InitArgs),
    /// Make this host a member of a cluster
    Join(swarm::JoinArgs),
    /// Show, rotate, create and revoke join tokens
    JoinToken(swarm::JoinTokenArgs),
    /// Manage the people and programs that may use managers over the network
    #[command(subcommand)]
    User(user::UserCommand),
    /// Leave the cluster; sandboxes of this host end
    Leave(swarm::LeaveArgs),
    /// Reconnect this node to its cluster after all addresses have changed
    Rejoin(swarm::RejoinArgs),
    /// Save the cluster's state to an encrypted file, without interrupting the cluster
    Backup(swarm::BackupArgs),
    /// Restore a cluster from a backup, with this host as its only manager
    Restore(swarm::RestoreArgs),
    /// Unlock this manager after a restart
    Unlock(swarm::UnlockArgs),
    /// Show or rotate the key that unlocks managers after a restart
    UnlockKey(swarm::UnlockKeyArgs),
    /// Change settings of the cluster
    Update(swarm::UpdateArgs),
    /// Show or replace the cluster's root CA
    Ca(ca::CaArgs),
    /// Show this node, and the cluster as this node sees it
    Info(swarm::InfoArgs),
    /// Check all nodes, or only some, and list problems and how to mend them; exits with 1 if there are any
    Doctor(doctor::DoctorArgs),
    /// Show events of the cluster as they happen
    Events(events::EventsArgs),
    /// Follow packets from a sandbox, and say at which step they are lost, why, and what to do
    Trace(trace::TraceArgs),
    /// Show nodes, networks and endpoints with their traffic, live in the terminal
    Top(top::TopArgs),
    /// Show the cluster in a browser on this host
    Ui(ui::UiArgs),
    /// Nodes of the cluster
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Networks of the cluster
    #[command(subcommand)]
    Network(network::NetworkCommand),
    /// Stacks: services, networks, secrets and configs that a Compose file describes
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Services: containers that the cluster keeps running
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Secrets for the containers of services
    #[command(subcommand)]
    Secret(service::FileCommand),
    /// Configuration files for the containers of services
    #[command(subcommand)]
    Config(service::FileCommand),
    /// Local volumes of services, and the nodes that hold them
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Run a command in network, mount and UTS namespaces of its own
    Run(sandbox::RunArgs),
    /// Attach an existing network namespace to a network
    Attach(sandbox::AttachArgs),
    /// Disconnect an attached namespace from its networks
    Detach(sandbox::DetachArgs),
    /// List this host's sandboxes
    Ps(sandbox::PsArgs),
    /// Remove a sandbox
    Rm(sandbox::RmArgs),
    /// Run another command in a sandbox
    Exec(sandbox::ExecArgs),
    /// Print a completion script for a shell
    Completion(shell::CompletionArgs),
    /// Write the manual pages, for packages
    #[command(hide = true)]
    Man(shell::ManArgs),
}

#[cfg(test)]
mod tests;
