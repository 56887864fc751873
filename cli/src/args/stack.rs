//! The flags of `stack …`.

use super::output::ListOutput;
use super::values::{path, trimmed};
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum StackCommand {
    /// Create or change a stack, and wait until it runs
    #[command(visible_alias = "up")]
    Deploy(DeployArgs),
    /// List the stacks
    #[command(visible_alias = "list")]
    Ls(StackLsArgs),
    /// List the containers of a stack
    Ps(StackPsArgs),
    /// Remove stacks, and wait until nothing of them is left; volumes stay
    #[command(visible_aliases = ["remove", "down"])]
    Rm(StackRmArgs),
    /// Print the files as they are understood, as JSON
    Config(StackConfigArgs),
    /// Write the services of a Docker Swarm as stack files, to deploy them here
    Export(ExportArgs),
}

#[derive(Debug, Args)]
pub struct FileArgs {
    /// A Compose file; - reads standard input. Later files override earlier ones (may be repeated) [default: the files in COMPOSE_FILE, or
    /// compose.yaml, compose.yml, docker-compose.yml or docker-compose.yaml with its override file]
    #[arg(short = 'c', long = "compose-file", visible_alias = "file", value_name = "FILE", value_parser = path())]
    pub files: Vec<PathBuf>,
    /// A file with variables, instead of .env beside the first file (may be repeated)
    #[arg(long = "env-file", value_name = "FILE", value_parser = path())]
    pub env_files: Vec<PathBuf>,
    /// How to read the env_file of a service [default: x-env-file-format in the file, or docker with a note for each line that differs]
    #[arg(long, value_name = "FORMAT", value_enum, ignore_case = true)]
    pub env_file_format: Option<EnvFileFormat>,
    /// Include the services with this profile; * includes all (may be repeated) [default: the profiles in COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "PROFILE", value_parser = trimmed::<String>)]
    pub profiles: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum EnvFileFormat {
    /// As docker stack deploy does: everything after = is the value
    Docker,
    /// As Docker Compose does: with quotes, comments and variables
    Compose,
}

#[derive(Debug, Args)]
pub struct DeployArgs {
    #[command(flatten)]
    pub files: FileArgs,
    /// Validate and print the plan, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Remove services that are no longer in the files
    #[arg(long)]
    pub prune: bool,
    /// Do not wait until the services run, except for those that others depend on
    #[arg(short, long)]
    pub detach: bool,
    /// When to resolve image tags to digests
    #[arg(long, value_enum, ignore_case = true, default_value = "always")]
    pub resolve_image: ResolveImage,
    /// Give the nodes the registry logins of ~/.docker/config.json
    #[arg(long)]
    pub with_registry_auth: bool,
    /// The stack's name, with which the names of its objects begin
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ResolveImage {
    /// Each time
    Always,
    /// Only for images that have changed in the files
    Changed,
    /// Each node runs what it has, or finds, under the tag
    Never,
}

#[derive(Debug, Args)]
pub struct StackLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct StackPsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Show also those that have ended
    #[arg(short, long)]
    pub all: bool,
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct StackRmArgs {
    #[arg(value_name = "STACK", required = true, value_parser = trimmed::<String>)]
    pub stacks: Vec<String>,
}

#[derive(Debug, Args)]
pub struct StackConfigArgs {
    #[command(flatten)]
    pub files: FileArgs,
    #[arg(value_name = "STACK", default_value = "stack", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// The socket of a Docker engine that is a manager of the swarm
    #[arg(long, value_name = "unix://PATH", default_value = "unix:///var/run/docker.sock", value_parser = trimmed::<String>)]
    pub from: String,
    /// Replace files that exist
    #[arg(short, long)]
    pub force: bool,
    /// Where to write the files: one for each stack, and one for each config
    #[arg(value_name = "FOLDER", default_value = ".", value_parser = path())]
    pub folder: PathBuf,
}
