//! The flags of `service …`, `secret …` and `config …`.

use super::output::ListOutput;
use super::values::{env, label, path, reference, trimmed};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// List the services
    #[command(visible_alias = "list")]
    Ls(ServiceLsArgs),
    /// List the containers of services
    Ps(ServicePsArgs),
    /// Print what the containers of a service have written, on all nodes
    Logs(LogsArgs),
    /// Change how many containers services have, and wait until they run
    Scale(ScaleArgs),
    /// Change a service, and wait until it runs so
    Update(UpdateArgs),
    /// Bring the last good version of a service back, and wait until it runs
    Rollback(ServiceArgs),
    /// Remove services
    #[command(visible_alias = "remove")]
    Rm(ServicesArgs),
}

#[derive(Debug, Args)]
pub struct ServiceLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct ServicePsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Show also those that have ended
    #[arg(short, long)]
    pub all: bool,
    /// Names or ids
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Go on with what they write next
    #[arg(short, long)]
    pub follow: bool,
    /// Only the last lines of each container
    #[arg(short = 'n', long, value_name = "LINES")]
    pub tail: Option<u32>,
    /// Begin each line with its time
    #[arg(short, long)]
    pub timestamps: bool,
    /// Pass control sequences to a terminal instead of escaping all but colors
    #[arg(long)]
    pub raw: bool,
    /// A name or id
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
}

#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// Do not wait
    #[arg(short, long)]
    pub detach: bool,
    #[arg(value_name = "SERVICE=NUMBER", required = true, value_parser = label)]
    pub services: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// The new image
    #[arg(long, value_name = "IMAGE", value_parser = trimmed::<String>)]
    pub image: Option<String>,
    /// How many containers it has
    #[arg(long, value_name = "NUMBER")]
    pub replicas: Option<u32>,
    /// Set an environment variable; without a value, it has that of this shell (may be repeated)
    #[arg(short, long, visible_alias = "env-add", value_name = "NAME[=VALUE]", value_parser = env)]
    pub env: Vec<(String, String)>,
    /// Remove an environment variable (may be repeated)
    #[arg(long, value_name = "NAME", value_parser = trimmed::<String>)]
    pub env_rm: Vec<String>,
    /// Replace all containers, even if nothing else changes
    #[arg(short, long)]
    pub force: bool,
    /// Give the nodes the registry login for the new image from ~/.docker/config.json
    #[arg(long, requires = "image")]
    pub with_registry_auth: bool,
    /// Do not ask the registry for the new image's digest
    #[arg(long, requires = "image")]
    pub no_resolve_image: bool,
    /// Do not wait
    #[arg(short, long)]
    pub detach: bool,
    /// A name or id
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
}

#[derive(Debug, Args)]
pub struct ServiceArgs {
    /// Do not wait
    #[arg(short, long)]
    pub detach: bool,
    /// A name or id
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
}

#[derive(Debug, Args)]
pub struct ServicesArgs {
    /// Names or ids
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

/// The same for secrets and configs.
#[derive(Debug, Subcommand)]
pub enum FileCommand {
    /// List them
    #[command(visible_alias = "list")]
    Ls(FileLsArgs),
    /// Create one from a file; - reads standard input
    Create(FileCreateArgs),
    /// Remove them, if no service uses them
    #[command(visible_alias = "remove")]
    Rm(FileRmArgs),
}

#[derive(Debug, Args)]
pub struct FileLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct FileCreateArgs {
    /// Add a label (may be repeated)
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    #[arg(value_name = "NAME", value_parser = trimmed::<String>)]
    pub name: String,
    #[arg(value_name = "FILE", value_parser = path())]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct FileRmArgs {
    /// Names or ids
    #[arg(value_name = "NAME", required = true, value_parser = reference)]
    pub names: Vec<String>,
}
