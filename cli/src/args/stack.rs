//! Arguments of `stack …`.

use super::filter;
use super::output::ListOutput;
use super::service::LogFlags;
use super::values::{path, positive, reference, trimmed};
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;
use swarm_model::{MAX_RELEASE_MESSAGE_BYTES, is_control_character};
use swarm_spec::image;

#[derive(Debug, Subcommand)]
pub enum StackCommand {
    /// Deploy a new stack or update an existing one, and wait for the rollout
    #[command(visible_alias = "up")]
    Deploy(DeployArgs),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(StackLsArgs),
    /// List the tasks in a stack
    Ps(StackPsArgs),
    /// List the services in a stack
    Services(StackServicesArgs),
    /// Fetch the logs of all services in a stack
    Logs(StackLogsArgs),
    /// List the releases of a stack
    History(HistoryArgs),
    /// Return a stack to an earlier release, and wait for the rollout
    Rollback(RollbackArgs),
    /// Follow the latest release of a stack, and exit with its result
    Wait(WaitArgs),
    /// Remove one or more stacks and wait until they are gone; volumes are kept
    #[command(visible_aliases = ["remove", "down"])]
    Rm(StackRmArgs),
    /// Print the merged and interpolated stack configuration as JSON
    Config(StackConfigArgs),
    /// Export the services of a Docker Swarm cluster as stack files
    Export(ExportArgs),
    /// Promote the canaries of all waiting services in a stack and wait for the rollout
    Promote(super::service::StackPromoteArgs),
    /// Back up the volumes of a stack now, as one restore point
    ///
    /// The volumes need `x-backup` in the stack file. Those on one node are captured at one moment. The backups stay for at least 30 days.
    Backup(StackBackupArgs),
    /// Return all volumes of a stack to a restore point
    ///
    /// The tasks stop once all downloads are verified, and migrations run again afterward. The current data is kept in volumes of its own.
    /// The services keep their images; `stack rollback` changes those.
    Restore(StackRestoreArgs),
}

#[derive(Debug, Args)]
pub struct StackBackupArgs {
    /// Stack name
    #[arg(value_name = "STACK", value_parser = reference)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct StackRestoreArgs {
    /// Any backup of the restore point, as shown by `volume backups` [default: the latest]
    #[arg(long, value_name = "ID", value_parser = reference)]
    pub at: Option<String>,
    /// Node for the volumes that no node has
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// Do not run hooks and migration jobs again
    #[arg(long)]
    pub no_migrations: bool,
    /// Only show the plan
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = reference)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct FileArgs {
    /// Path to a Compose file, or `-` for stdin (repeatable; later files override earlier ones) [default: COMPOSE_FILE, or compose.yaml,
    /// compose.yml, docker-compose.yml or docker-compose.yaml plus its override file]
    #[arg(short = 'c', long = "compose-file", visible_alias = "file", value_name = "FILE", value_parser = path())]
    pub files: Vec<PathBuf>,
    /// Read interpolation variables from a file (repeatable) [default: .env next to the first Compose file]
    #[arg(long = "env-file", value_name = "FILE", value_parser = path())]
    pub env_files: Vec<PathBuf>,
    /// Syntax of the services' `env_file` files [default: `x-env-file-format` in the Compose file, or compose for quoted values and
    /// docker for others; a running stack keeps its values]
    #[arg(long, value_name = "FORMAT", value_enum, ignore_case = true)]
    pub env_file_format: Option<EnvFileFormat>,
    /// Enable a profile, or `*` for all (repeatable) [default: COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "PROFILE", value_parser = trimmed::<String>)]
    pub profiles: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum EnvFileFormat {
    /// Like `docker stack deploy`: everything after `=` is the value
    Docker,
    /// Like Docker Compose: supports quotes, comments and variables
    Compose,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: swarmctl stack deploy -c compose.yaml shop")]
pub struct DeployArgs {
    #[command(flatten)]
    pub files: FileArgs,
    /// Also build the services that have both `build` and `image`, and run the result instead of `image`
    #[arg(long, conflicts_with = "no_build")]
    pub build: bool,
    /// Build nothing; services that run built images keep them
    #[arg(long)]
    pub no_build: bool,
    /// Pull the base images of builds; with `--no-build`, replace built images with the services' `image`
    #[arg(long)]
    pub pull: bool,
    /// Build without the cache
    #[arg(long, conflicts_with = "no_build")]
    pub no_cache: bool,
    /// Keep the build cache in this repository of a registry, for machines that start without one
    #[arg(long, value_name = "REPOSITORY", value_parser = repository, conflicts_with = "no_build")]
    pub build_cache: Option<String>,
    /// Set an argument of all builds; KEY alone takes its value from the environment
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = build_arg, conflicts_with = "no_build")]
    pub build_arg: Vec<(String, String)>,
    /// Deploy although these unset variables or missing optional env files change running values
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = trimmed::<String>)]
    pub allow_unset: Vec<String>,
    /// Validate the stack and print the plan without applying it; images are built but not uploaded
    #[arg(long)]
    pub dry_run: bool,
    /// Remove services that are no longer in the Compose files
    #[arg(long)]
    pub prune: bool,
    /// Return once the cluster has the release; `stack wait` follows it
    #[arg(short, long)]
    pub detach: bool,
    /// Describe the release in the stack's history
    #[arg(long, value_name = "TEXT", value_parser = message)]
    pub message: Option<String>,
    /// Discard the anonymous volumes of these services, or of all, and replace their tasks
    #[arg(long, value_name = "SERVICE", num_args = 0.., require_equals = true, value_delimiter = ',')]
    pub renew_anon_volumes: Option<Vec<String>>,
    /// When to resolve image tags to digests
    #[arg(long, value_enum, ignore_case = true, default_value = "always")]
    pub resolve_image: ResolveImage,
    /// Send registry credentials from ~/.docker/config.json to the nodes
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Stack name, used as a prefix for the names of its objects
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

fn repository(text: &str) -> Result<String, String> {
    if !image::is_valid(text) || image::has_tag(text) || image::digest(text).is_some() {
        return Err("expected a lowercase name without a tag, such as registry.example.com/shop/cache".into());
    }
    Ok(text.to_owned())
}

fn build_arg(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some(("", _)) => Err("expected KEY=VALUE or KEY".into()),
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Ok((text.to_owned(), std::env::var(text).map_err(|e| e.to_string())?)),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ResolveImage {
    /// On every deploy
    Always,
    /// Only for images that changed in the Compose files
    Changed,
    /// Never; each node uses its local image for the tag, or pulls it
    Never,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::STACKS.define(arg)))]
pub struct StackLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::RELEASES.define(arg)))]
pub struct HistoryArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Show how release N differs from the release before it
    #[arg(long, value_name = "N", value_parser = positive(u32::MAX), conflicts_with_all = ["remove", "filters", "format", "quiet"])]
    pub diff: Option<u32>,
    /// Remove release N, so that it no longer keeps its images and secrets
    #[arg(long, value_name = "N", value_parser = positive(u32::MAX), conflicts_with_all = ["filters", "format", "quiet"])]
    pub remove: Option<u32>,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: swarmctl stack rollback --to 7 shop")]
pub struct RollbackArgs {
    /// Release to return to [default: the last successful release before the latest one that was not undone]
    #[arg(long, value_name = "N", value_parser = positive(u32::MAX))]
    pub to: Option<u32>,
    /// Validate the rollback and print the plan without applying it
    #[arg(long)]
    pub dry_run: bool,
    /// Remove services that are not in the release
    #[arg(long)]
    pub prune: bool,
    /// Do not wait for services to converge
    #[arg(short, long)]
    pub detach: bool,
    /// Describe the rollback in the stack's history
    #[arg(long, value_name = "TEXT", value_parser = message)]
    pub message: Option<String>,
    /// Send registry credentials from ~/.docker/config.json to the nodes
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct WaitArgs {
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

fn message(given: &str) -> Result<String, String> {
    let text = given.trim();
    if text.len() > MAX_RELEASE_MESSAGE_BYTES || text.contains(is_control_character) {
        return Err(format!(
            "expected one line of at most {MAX_RELEASE_MESSAGE_BYTES} bytes, without control characters"
        ));
    }
    Ok(text.to_owned())
}

#[derive(Debug, Args)]
pub struct StackLogsArgs {
    #[command(flatten)]
    pub flags: LogFlags,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::TASKS.define(arg)))]
pub struct StackPsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Also show tasks that have stopped
    #[arg(short, long)]
    pub all: bool,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::SERVICES.define(arg)))]
pub struct StackServicesArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Stack name
    #[arg(value_name = "STACK", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct StackRmArgs {
    /// Stack names
    #[arg(value_name = "STACK", required = true, value_parser = trimmed::<String>)]
    pub stacks: Vec<String>,
}

#[derive(Debug, Args)]
pub struct StackConfigArgs {
    #[command(flatten)]
    pub files: FileArgs,
    /// Stack name, used as a prefix for the names of its objects
    #[arg(value_name = "STACK", default_value = "stack", value_parser = trimmed::<String>)]
    pub stack: String,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Docker socket of a manager in the Docker Swarm cluster
    #[arg(long, value_name = "unix://PATH", default_value = "unix:///var/run/docker.sock", value_parser = trimmed::<String>)]
    pub from: String,
    /// Overwrite existing files
    #[arg(short, long)]
    pub force: bool,
    /// Output directory; gets one file per stack and one per config
    #[arg(value_name = "DIR", default_value = ".", value_parser = path())]
    pub directory: PathBuf,
}
