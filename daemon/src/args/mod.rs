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
use swarm_identity::typed_path;
use swarm_model::{FEATURE_LEVEL, FIRST_RELEASED_LEVEL, typed};
use swarm_worker::{FastPathMode, ServicesMode};

/// Cluster manager for container networks: one daemon on each host.
#[derive(Debug, Parser)]
#[command(name = "swarmd", version, about, long_about = None)]
pub struct Args {
    /// Read settings from this TOML file; flags on the command line override it
    #[arg(long, value_name = "FILE", value_parser = path())]
    config: Option<PathBuf>,
    /// Folder for this host's identity and state [default: /var/lib/swarmd]
    #[arg(long, value_name = "DIR", value_parser = path())]
    state_dir: Option<PathBuf>,
    /// Folder for the local socket and the named network namespaces [default: /run/swarmd]
    #[arg(long, value_name = "DIR", value_parser = path())]
    run_dir: Option<PathBuf>,
    /// Name of this host in the cluster [default: the system's host name]
    #[arg(long, value_name = "NAME", value_parser = trimmed)]
    hostname: Option<String>,
    /// Log level: error, warn, info, debug or trace, or a filter such as info,swarm_worker=debug [default: info]
    #[arg(long, value_name = "L", value_parser = trimmed)]
    log_level: Option<String>,
    /// Format of log lines [default: text]
    #[arg(long, value_enum, ignore_case = true)]
    log_format: Option<LogFormat>,
    /// Serve metrics for Prometheus at http://IP:PORT/metrics; anybody who can reach that address can read them
    /// [default: not served]
    #[arg(long, value_name = "IP:PORT", value_parser = metrics_address)]
    metrics_addr: Option<SocketAddr>,
    /// Create the names of network namespaces in the mount namespace of this process, so that they outlive the daemon. Use 1 if
    /// the daemon runs in its own mount namespace, as under its systemd unit [default: the daemon's own process]
    #[arg(long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    host_pid: Option<i32>,
    /// Socket of the Docker engine whose containers can use the cluster's networks; "none" for no engine
    /// [default: /var/run/docker.sock]
    #[arg(long, value_name = "PATH", value_parser = path())]
    docker_socket: Option<PathBuf>,
    /// Folder in which that engine looks for plugins [default: /run/docker/plugins]
    #[arg(long, value_name = "DIR", value_parser = path())]
    docker_plugins: Option<PathBuf>,
    /// Socket for Docker's clients: docker -H unix://PATH works with the cluster and with that engine; "none" for no such socket
    /// [default: /run/swarmd/docker.sock]
    #[arg(long, value_name = "PATH", value_parser = path())]
    docker_api_socket: Option<PathBuf>,
    /// Whether this node runs containers of services, which any administrator of the cluster can start: "on", "off", "unprivileged" for none with
    /// access to the host, or "auto" for nodes that joined with a release that has services [default: auto]
    #[arg(long, value_enum, ignore_case = true)]
    services: Option<Services>,
    /// Whether packets between containers bypass the bridges of their networks, which is faster: "auto" if the kernel can do that, or
    /// "off" [default: auto]
    #[arg(long, value_enum, ignore_case = true)]
    fast_path: Option<FastPath>,
    /// Behave like an older release with this feature level, to rehearse the upgrade of a cluster
    #[arg(long, value_name = "N", hide = true, default_value_t = FEATURE_LEVEL,
          value_parser = clap::value_parser!(u32).range(i64::from(FIRST_RELEASED_LEVEL)..=i64::from(FEATURE_LEVEL)))]
    feature_level: u32,
    /// Print the manual page, for packages
    #[arg(long, hide = true)]
    pub man: bool,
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

impl From<FastPath> for FastPathMode {
    fn from(given: FastPath) -> Self {
        match given {
            FastPath::Auto => Self::Auto,
            FastPath::Off => Self::Off,
        }
    }
}

/// Reads a path. Expands `~`, because shells do not do so in `--flag=~/file`, and accepts a socket given as a URL.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    let trim = |path: PathBuf| path.to_str().map_or_else(|| path.clone(), |text| text.trim().into());
    PathBufValueParser::new().map(trim).map(typed_path).try_map(|path| match path.to_str() {
        Some(text) if text.starts_with('$') => Err("variables of a shell are not known here".to_owned()),
        Some(text) if text.contains("://") => {
            Err(format!("only sockets of this host can be used: unix://PATH, not {text}"))
        }
        _ => Ok(path),
    })
}

fn trimmed(given: &str) -> Result<String, Infallible> {
    Ok(given.trim().to_owned())
}

fn metrics_address(given: &str) -> Result<SocketAddr, String> {
    let text = typed::authority(given).replace("localhost", "127.0.0.1");
    let port = typed::number::<u16>(text.strip_prefix(':').unwrap_or(&text));
    match (text.parse(), port) {
        (Ok(address), _) => Ok(address),
        (Err(_), Some(port)) => Err(format!(
            "the address is missing: 127.0.0.1:{port} serves only this host, 0.0.0.0:{port} everybody who can reach \
             it"
        )),
        (Err(_), None) => Err("expected IP:PORT, as in 127.0.0.1:7947".to_owned()),
    }
}
