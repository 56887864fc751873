//! Arguments of `service …`, `secret …` and `config …`.

use super::filter;
use super::output::{ListOutput, PrettyInspectOutput};
use super::service_flags::{Additions, Removals, Settings, with_update_name};
use super::spec_values::{Words, words};
use super::task_access::{PortForwardArgs, ServiceExecArgs, ServiceRunArgs, task_reference};
use super::values::{env, label, past_time_ns, path, reference, trimmed, whole_number};
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Create a service and wait for its tasks to run
    Create(Box<CreateArgs>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(ServiceLsArgs),
    /// Display detailed information on one or more services
    Inspect(ServiceInspectArgs),
    /// List the tasks of one or more services
    Ps(ServicePsArgs),
    /// Show the CPU and memory usage of tasks, and their limits
    Stats(StatsArgs),
    /// Fetch the logs of a service or task
    Logs(LogsArgs),
    /// Execute a command in a running task, on any node
    Exec(ServiceExecArgs),
    /// Run a command in a one-off container with a service's image, networks and secrets
    Run(ServiceRunArgs),
    /// Forward local TCP ports to a task
    PortForward(PortForwardArgs),
    /// Scale one or more services and wait for the replicas to run
    Scale(ScaleArgs),
    /// Update a service and wait for the rollout
    Update(Box<UpdateArgs>),
    /// Roll a service back to its last stable version and wait for the rollout
    Rollback(RollbackArgs),
    /// Promote the canaries of one or more services and wait for the rest of the rollout
    Promote(PromoteArgs),
    /// Restart the tasks of one or more services in a rolling update
    Restart(RestartArgs),
    /// Spread replicas evenly over the nodes, for example after a node has returned
    Rebalance(RebalanceArgs),
    /// Remove one or more services
    #[command(visible_alias = "remove")]
    Rm(ServicesArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::SERVICES.define(arg)))]
pub struct ServiceLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::TASKS.define(arg)))]
pub struct ServicePsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Also show tasks that have stopped
    #[arg(short, long)]
    pub all: bool,
    /// Service names or IDs
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ServiceInspectArgs {
    #[command(flatten)]
    pub output: PrettyInspectOutput,
    /// Service names or IDs
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct LogFlags {
    /// Follow log output
    #[arg(short, long)]
    pub follow: bool,
    /// Number of lines to show from the end of each container's log [default: all]
    #[arg(short = 'n', long, value_name = "LINES", value_parser = whole_number::<u32>)]
    pub tail: Option<u32>,
    /// Show lines since a time (2026-01-02T13:23:37Z; UTC unless it has an offset) or for a duration (42m)
    #[arg(long, value_name = "TIME", value_parser = past_time_ns)]
    pub since: Option<u64>,
    /// Show timestamps
    #[arg(short, long)]
    pub timestamps: bool,
    /// Do not escape control sequences on a terminal (colors are always kept)
    #[arg(long)]
    pub raw: bool,
    /// Do not truncate the IDs of containers
    #[arg(long)]
    pub no_trunc: bool,
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    pub flags: LogFlags,
    /// Service name or ID, SERVICE.SLOT, SERVICE.NODE, or a task ID
    #[arg(value_name = "SERVICE", value_parser = task_reference)]
    pub service: String,
}

#[derive(Debug, Args)]
#[command(after_help = "100% CPU is one busy core. For a live view, use `swarmctl top`.")]
#[command(mut_arg("filters", |arg| filter::STATS.define(arg)))]
pub struct StatsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Service names or IDs [default: all services]
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Service and its number of replicas, such as web=3
    #[arg(value_name = "SERVICE=NUMBER", required = true, value_parser = label)]
    pub services: Vec<(String, String)>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Options go before the image; everything after it is the container's command. Docker's `--host NAME:IP` works like \
                  `--add-host`.\n\nExample: swarmctl service create --name web --replicas 3 --publish 8080:80 nginx:1.27"
)]
pub struct CreateArgs {
    /// Service name [default: a generated one]
    #[arg(long, value_name = "NAME", value_parser = trimmed::<String>)]
    pub name: Option<String>,
    /// Service mode
    #[arg(long, value_enum, ignore_case = true, default_value = "replicated")]
    pub mode: ModeArg,
    /// Set an environment variable (repeatable); NAME alone takes the value from your shell
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = env)]
    pub env: Vec<(String, String)>,
    /// Read environment variables from a file of NAME=VALUE lines (repeatable); `--env` overrides them
    #[arg(long = "env-file", value_name = "FILE", value_parser = path())]
    pub env_files: Vec<PathBuf>,
    #[command(flatten)]
    pub additions: Additions,
    #[command(flatten)]
    pub settings: Settings,
    /// Send the registry credentials for the image from ~/.docker/config.json to the nodes
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Do not query the registry to resolve the image digest
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Print only the service's ID, and no progress
    #[arg(short, long)]
    pub quiet: bool,
    /// Container image, and a command that overrides the image's
    // One argument, so that a flag right after the image belongs to the command, as in Docker.
    #[arg(value_names = ["IMAGE", "COMMAND"], required = true, num_args = 1.., trailing_var_arg = true)]
    pub image_and_command: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ModeArg {
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

#[derive(Debug, Args)]
#[command(mut_args = with_update_name)]
#[command(
    after_help = "The next `stack deploy` returns a service of a stack to what its file says.\n\nExample: swarmctl service update \
                  --image nginx:1.27 shop_web"
)]
pub struct UpdateArgs {
    /// New container image
    #[arg(long, value_name = "IMAGE", value_parser = trimmed::<String>)]
    pub image: Option<String>,
    /// New command, which overrides the image's
    #[arg(long, value_name = "COMMAND", value_parser = words, allow_hyphen_values = true)]
    pub args: Option<Words>,
    /// Add or update an environment variable (repeatable); NAME alone takes the value from your shell
    #[arg(short, long, visible_alias = "env-add", value_name = "NAME[=VALUE]", value_parser = env)]
    pub env: Vec<(String, String)>,
    /// Remove an environment variable (repeatable)
    #[arg(long, value_name = "NAME", value_parser = trimmed::<String>)]
    pub env_rm: Vec<String>,
    #[command(flatten)]
    pub additions: Additions,
    #[command(flatten)]
    pub removals: Removals,
    #[command(flatten)]
    pub settings: Settings,
    /// Roll back to the last stable version instead, like `service rollback`
    #[arg(long)]
    pub rollback: bool,
    /// Do not print the progress
    #[arg(short, long)]
    pub quiet: bool,
    /// Replace all tasks even if nothing has changed
    #[arg(short, long)]
    pub force: bool,
    /// Send the registry credentials for the new image from ~/.docker/config.json to the nodes
    #[arg(long, requires = "image")]
    pub with_registry_auth: bool,
    /// Do not query the registry to resolve the image digest
    #[arg(long, requires = "image")]
    pub no_resolve_image: bool,
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Service name or ID
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
}

#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// Do not print the progress
    #[arg(short, long)]
    pub quiet: bool,
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Service name or ID
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
}

#[derive(Debug, Args)]
pub struct ServicesArgs {
    /// Service names or IDs
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct RestartArgs {
    /// Do not run the pre_start steps again
    #[arg(long)]
    pub no_hook: bool,
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Service names or IDs
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Fail unless the canaries have this version, as printed by the deploy [default: the current version]
    #[arg(long, value_name = "VERSION", value_parser = whole_number::<u64>)]
    pub version: Option<u64>,
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Service names or IDs
    #[arg(value_name = "SERVICE", required = true, value_parser = reference)]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct StackPromoteArgs {
    /// Exit immediately instead of waiting for the services to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct RebalanceArgs {
    /// Show the moves without making them
    #[arg(long)]
    pub dry_run: bool,
    /// Exit immediately instead of waiting for the tasks to move
    #[arg(short, long, conflicts_with = "dry_run")]
    pub detach: bool,
    /// Service names or IDs [default: all replicated services]
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub services: Vec<String>,
}

/// The subcommands of `secret` and `config`. Their descriptions name the kind of object, so they are set in `args::Command`.
#[derive(Debug, Subcommand)]
pub enum SecretOrConfigCommand {
    #[command(visible_alias = "list")]
    Ls(SecretOrConfigLsArgs),
    Inspect(SecretOrConfigInspectArgs),
    Create(SecretOrConfigCreateArgs),
    #[command(visible_alias = "remove")]
    Rm(SecretOrConfigRmArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::SECRETS_AND_CONFIGS.define(arg)))]
pub struct SecretOrConfigLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct SecretOrConfigInspectArgs {
    #[command(flatten)]
    pub output: PrettyInspectOutput,
    /// Names or IDs
    #[arg(value_name = "NAME", required = true, value_parser = reference)]
    pub names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct SecretOrConfigCreateArgs {
    /// Set a label (repeatable)
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// Name that services refer to it by
    #[arg(value_name = "NAME", value_parser = trimmed::<String>)]
    pub name: String,
    /// File to read the content from (`-` for stdin)
    #[arg(value_name = "FILE", value_parser = path())]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct SecretOrConfigRmArgs {
    /// Names or IDs
    #[arg(value_name = "NAME", required = true, value_parser = reference)]
    pub names: Vec<String>,
}
