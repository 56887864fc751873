//! Defines the daemon's flags. `file` reads the same settings from the configuration file, and `config` merges both.

mod config;
mod file;
#[cfg(test)]
mod tests;

pub use config::Config;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use swarm_identity::typed_path;
use swarm_manager::Timing;
use swarm_model::{FEATURE_LEVEL, FIRST_RELEASED_LEVEL, LETS_ENCRYPT, duration, typed};
use swarm_worker::ServicesMode;

/// Container orchestrator that replaces Docker Swarm. Run one daemon on each host.
#[derive(Debug, Parser)]
#[command(name = "swarmd", version = swarm_version::WITH_COMMIT, about, long_about = None)]
pub struct Args {
    /// Read settings from this TOML file; command-line flags take precedence
    #[arg(long, value_name = "FILE", value_parser = path())]
    config: Option<PathBuf>,
    /// Directory for this node's identity and state [default: /var/lib/swarmd]
    #[arg(long, value_name = "DIR", value_parser = path())]
    state_dir: Option<PathBuf>,
    /// Directory for sockets, network namespaces and other runtime data [default: /run/swarmd]
    #[arg(long, value_name = "DIR", value_parser = path())]
    run_dir: Option<PathBuf>,
    /// Name of this node in the cluster [default: the system's hostname]
    #[arg(long, value_name = "NAME", value_parser = trimmed)]
    hostname: Option<String>,
    /// Log level: error, warn, info, debug or trace, or a filter such as info,swarm_worker=debug [default: info]
    #[arg(long, value_name = "LEVEL", value_parser = trimmed)]
    log_level: Option<String>,
    /// Log format [default: text]
    #[arg(long, value_enum, ignore_case = true)]
    log_format: Option<LogFormat>,
    /// Serve Prometheus metrics at http://IP:PORT/metrics, without authentication [default: disabled]
    #[arg(long, value_name = "IP:PORT", value_parser = metrics_address)]
    metrics_addr: Option<SocketAddr>,
    /// Mount network namespaces in the mount namespace of process PID, so that they outlive the daemon. Use 1 if the daemon
    /// has its own mount namespace, as it does under the systemd unit [default: the daemon's own PID]
    #[arg(long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    host_pid: Option<i32>,
    /// Socket of the local Docker engine; "none" disables Docker support
    /// [default: /var/run/docker.sock]
    #[arg(long, value_name = "PATH", value_parser = path())]
    docker_socket: Option<PathBuf>,
    /// The Docker engine's plugin directory [default: /run/docker/plugins]
    #[arg(long, value_name = "DIR", value_parser = path())]
    docker_plugins: Option<PathBuf>,
    /// Serve the Docker API for the cluster and the local engine on this socket (`docker -H unix://PATH`); "none" disables it
    /// [default: /run/swarmd/docker.sock]
    #[arg(long, value_name = "PATH", value_parser = path())]
    docker_api_socket: Option<PathBuf>,
    /// Whether this node runs service tasks, which any cluster administrator can start. "unprivileged" allows only tasks without
    /// host access; "auto" means "on", unless the node joined with a release that predates services [default: auto]
    #[arg(long, value_enum, ignore_case = true)]
    services: Option<Services>,
    /// Has no effect. Earlier releases had a fast path, and their settings must still be accepted
    #[arg(long, value_enum, ignore_case = true, hide = true)]
    fast_path: Option<FastPath>,
    /// How long a manager waits for the leader before it starts an election, from 250ms to 5s. A leader that is only silent
    /// gets at least 2s. Raise it on all managers if stalls or slow disks cause elections [default: 250ms]
    #[arg(long, value_name = "DURATION", value_parser = election_timeout)]
    election_timeout: Option<Duration>,
    /// Behave like an older release with this feature level, to test a cluster upgrade
    #[arg(long, value_name = "N", hide = true, default_value_t = FEATURE_LEVEL,
          value_parser = clap::value_parser!(u32).range(i64::from(FIRST_RELEASED_LEVEL)..=i64::from(FEATURE_LEVEL)))]
    feature_level: u32,
    /// Use this ACME directory while the cluster's settings name none, for tests
    #[arg(long, value_name = "URL", hide = true, env = "SWARMD_DEFAULT_ACME_DIRECTORY", default_value = LETS_ENCRYPT)]
    default_acme_directory: String,
    /// Print the man page, for packaging
    #[arg(long, hide = true)]
    pub man: bool,
    /// Do not start the daemon; respond to the Docker engine's plugin calls until it runs
    #[arg(long, hide = true)]
    pub standby: bool,
    /// Do not start the daemon; serve DNS and IPv6 ports for the daemon that has started this process
    #[arg(long, hide = true)]
    pub daemon_standby: bool,
    /// Do not start the daemon; serve HTTP routes for the daemon that has started this process
    #[arg(long, hide = true)]
    pub proxy: bool,
    /// Do not start the daemon; pause and resume containers for the daemon that has started this process
    #[arg(long, hide = true)]
    pub pause_guard: bool,
    /// Do not start the daemon; kill the HTTP proxies and the standby that it has left running
    #[arg(long, hide = true)]
    pub stop_proxies: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    Text,
    Json,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum FastPath {
    Auto,
    Off,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Services {
    Auto,
    On,
    Unprivileged,
    Off,
}

impl From<Services> for ServicesMode {
    fn from(given: Services) -> Self {
        match given {
            Services::Auto => Self::Auto,
            Services::On => Self::On,
            Services::Unprivileged => Self::Unprivileged,
            Services::Off => Self::Off,
        }
    }
}

/// Reads a path. Expands `~`, because shells do not do so in `--flag=~/file`, and accepts a socket given as a URL.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    let trim = |path: PathBuf| path.to_str().map_or_else(|| path.clone(), |text| text.trim().into());
    PathBufValueParser::new().map(trim).map(typed_path).try_map(|path| match path.to_str() {
        Some(text) if text.starts_with('$') => Err("shell variables are not expanded".to_owned()),
        Some(text) if text.contains("://") => {
            Err(format!("only local sockets are supported; expected unix://PATH, found {text}"))
        }
        _ => Ok(path),
    })
}

fn trimmed(given: &str) -> Result<String, Infallible> {
    Ok(given.trim().to_owned())
}

fn election_timeout(given: &str) -> Result<Duration, String> {
    let allowed = Timing::ELECTION_TIMEOUTS;
    duration::parse_typed(given).filter(|timeout| allowed.contains(timeout)).ok_or_else(|| {
        format!(
            "expected a duration from {:?} to {:?} with its unit, as in 2s",
            allowed.start(),
            allowed.end()
        )
    })
}

fn metrics_address(given: &str) -> Result<SocketAddr, String> {
    let text = typed::authority(given).replace("localhost", "127.0.0.1");
    let port = typed::number::<u16>(text.strip_prefix(':').unwrap_or(&text));
    match (text.parse(), port) {
        (Ok(address), _) => Ok(address),
        (Err(_), Some(port)) => Err(format!(
            "missing IP address; use 127.0.0.1:{port} for this host only, or 0.0.0.0:{port} for all interfaces"
        )),
        (Err(_), None) => Err("expected IP:PORT, as in 127.0.0.1:7947".to_owned()),
    }
}
