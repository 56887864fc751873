//! Arguments of `user …`.

use super::filter;
use super::output::ListOutput;
use super::values::{duration_ms, path, reference, trimmed};
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use std::path::PathBuf;
use swarm_model::{DnsName, PortRange, SiteName};

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user and an identity file for remote access to managers
    Create(UserCreateArgs),
    /// Issue a new identity for a user; the old one works until it expires
    Renew(UserRenewArgs),
    /// Change what a deployer may use; the identity stays valid
    Update(UserUpdateArgs),
    /// List users
    #[command(visible_alias = "list")]
    Ls(UserLsArgs),
    /// Remove one or more users and revoke their access immediately
    #[command(visible_alias = "remove")]
    Rm(UserRmArgs),
}

#[derive(Debug, Args)]
pub struct UserCreateArgs {
    /// Role of the user: a viewer has read-only access, an operator can also manage networks and drain and label nodes, an admin has full access, a deployer can deploy and inspect one stack
    #[arg(long, value_enum, ignore_case = true)]
    pub role: UserRoleArg,
    /// Stack that the deployer may deploy
    #[arg(long, value_name = "STACK", value_parser = reference)]
    pub stack: Option<String>,
    /// Allow the deployer to use `service exec`, `run` and `port-forward`
    #[arg(long, requires = "stack")]
    pub allow_exec: bool,
    /// Allow the deployer to attach services to this network outside the stack (repeatable)
    #[arg(long, requires = "stack", value_name = "NETWORK", value_delimiter = ',', value_parser = trimmed::<DnsName>)]
    pub allow_network: Vec<DnsName>,
    /// Allow the deployer to publish this port or range (repeatable)
    #[arg(long, requires = "stack", value_name = "PORT[-PORT]", value_delimiter = ',', value_parser = trimmed::<PortRange>)]
    pub allow_port: Vec<PortRange>,
    /// Allow the deployer to add HTTP routes for this host, or with `*.NAME` for all hosts below NAME (repeatable)
    #[arg(long, requires = "stack", value_name = "NAME", value_delimiter = ',', value_parser = trimmed::<SiteName>)]
    pub allow_host: Vec<SiteName>,
    /// Allow the deployer to mount this volume, which the stack did not create (repeatable)
    #[arg(long, requires = "stack", value_name = "VOLUME", value_delimiter = ',', value_parser = reference)]
    pub allow_volume: Vec<String>,
    #[command(flatten)]
    pub identity_file: IdentityFileArgs,
    /// User name (letters, digits, '.', '_', '@' and '-')
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)))]
pub struct UserUpdateArgs {
    /// Allow `service exec`, `run` and `port-forward`
    #[arg(long, group = "change")]
    pub allow_exec: bool,
    /// Allow this network outside the stack (repeatable)
    #[arg(long, group = "change", value_name = "NETWORK", value_delimiter = ',', value_parser = trimmed::<DnsName>)]
    pub allow_network: Vec<DnsName>,
    /// Allow this port or range (repeatable)
    #[arg(long, group = "change", value_name = "PORT[-PORT]", value_delimiter = ',', value_parser = trimmed::<PortRange>)]
    pub allow_port: Vec<PortRange>,
    /// Allow HTTP routes for this host (repeatable)
    #[arg(long, group = "change", value_name = "NAME", value_delimiter = ',', value_parser = trimmed::<SiteName>)]
    pub allow_host: Vec<SiteName>,
    /// Allow this volume (repeatable)
    #[arg(long, group = "change", value_name = "VOLUME", value_delimiter = ',', value_parser = reference)]
    pub allow_volume: Vec<String>,
    /// No longer allow `service exec`, `run` and `port-forward`
    #[arg(long, group = "change", conflicts_with = "allow_exec")]
    pub revoke_exec: bool,
    /// No longer allow this network outside the stack (repeatable)
    #[arg(long, group = "change", value_name = "NETWORK", value_delimiter = ',', value_parser = trimmed::<DnsName>)]
    pub revoke_network: Vec<DnsName>,
    /// No longer allow this port or range (repeatable)
    #[arg(long, group = "change", value_name = "PORT[-PORT]", value_delimiter = ',', value_parser = trimmed::<PortRange>)]
    pub revoke_port: Vec<PortRange>,
    /// No longer allow HTTP routes for this host (repeatable)
    #[arg(long, group = "change", value_name = "NAME", value_delimiter = ',', value_parser = trimmed::<SiteName>)]
    pub revoke_host: Vec<SiteName>,
    /// No longer allow this volume (repeatable)
    #[arg(long, group = "change", value_name = "VOLUME", value_delimiter = ',', value_parser = reference)]
    pub revoke_volume: Vec<String>,
    /// User name or ID
    #[arg(value_name = "USER", value_parser = reference)]
    pub name: String,
}

#[derive(Debug, Args)]
pub struct IdentityFileArgs {
    /// Validity period of the user's certificate, 1m to 10 years [default: same as node certificates]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub expiry: Option<u64>,
    /// Write the identity to this file (`-` for stdout) [default: ./NAME.swarm-identity]
    #[arg(short, long, value_name = "FILE|-", value_parser = path())]
    pub output: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(short, long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct UserRenewArgs {
    #[command(flatten)]
    pub identity_file: IdentityFileArgs,
    /// User name or ID [default: you; without `--output`, your context gets the new identity]
    #[arg(value_name = "USER", value_parser = reference)]
    pub name: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum UserRoleArg {
    Viewer,
    Operator,
    Admin,
    Deployer,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::USERS.define(arg)))]
pub struct UserLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct UserRmArgs {
    /// Also remove your own user if it is the last admin
    #[arg(long)]
    pub force: bool,
    /// User names or IDs
    #[arg(value_name = "USER", required = true, value_parser = reference)]
    pub users: Vec<String>,
}
