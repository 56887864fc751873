//! Merges flags, the configuration file and defaults into one configuration, and checks it.

use super::file::{parse, read};
use super::{Args, LogFormat, Services};
use anyhow::{Context, bail};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use swarm_manager::Timing;
use swarm_model::is_dns_name;
use swarm_worker::{DockerConfig, PLUGIN_SOCKET};

/// The daemon's settings, merged from flags and file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub state_dir: PathBuf,
    pub run_dir: PathBuf,
    pub hostname: String,
    pub log_level: String,
    pub log_format: LogFormat,
    pub metrics_addr: Option<SocketAddr>,
    /// A process in the host's mount namespace, if the daemon has its own.
    pub host_pid: Option<i32>,
    /// `None`: no Docker engine is used.
    pub docker: Option<DockerConfig>,
    /// The Docker API socket; `None`: there is none.
    pub docker_api_socket: Option<PathBuf>,
    /// The obsolete setting `fast-path` is given.
    pub sets_fast_path: bool,
    pub services: Services,
    /// Raft's timeouts, while this node is a manager.
    pub timing: Timing,
    /// The feature level that this node reports and uses.
    pub features: u32,
    /// The ACME directory while the cluster's settings name none.
    pub default_acme_directory: String,
}

impl Args {
    /// Like `resolve`, but skips an invalid configuration file: that file may be the reason why the daemon does not run.
    pub fn resolve_for_standby(mut self) -> anyhow::Result<Config> {
        if let Some(Err(error)) = self.config.as_deref().map(read) {
            eprintln!("swarmd: using the default settings: {error:#}");
            self.config = None;
        }
        self.resolve()
    }

    /// # Errors
    /// The file cannot be read, it has an unknown key, or the hostname is missing or invalid.
    pub fn resolve(self) -> anyhow::Result<Config> {
        let file = match self.config.as_deref() {
            Some(path) => read(path)?,
            // An empty file sets nothing.
            None => parse("")?,
        };
        let hostname = match self.hostname.or(file.hostname) {
            Some(name) => name,
            None => {
                let system_hostname = nix::unistd::gethostname()
                    .context("cannot read the system's hostname; set one with `--hostname`")?;
                as_dns_name(&system_hostname.to_string_lossy())
            }
        };
        if !is_dns_name(&hostname) {
            bail!(
                "invalid `--hostname` {hostname:?}: expected a DNS name (labels of 1 to 63 letters, digits, '-' or '_', \
                 separated by dots)"
            );
        }
        let run_dir = absolute(self.run_dir.or(file.run_dir), "/run/swarmd")?;
        let docker =
            docker(self.docker_socket.or(file.docker_socket), self.docker_plugins.or(file.docker_plugins))?;
        let engine = docker.as_ref().map(|docker| docker.socket.as_path());
        let docker_api_socket =
            docker_api(self.docker_api_socket.or(file.docker_api_socket), &run_dir, engine)?;
        let election_timeout = self.election_timeout.or(file.election_timeout).unwrap_or_default();
        Ok(Config {
            state_dir: absolute(self.state_dir.or(file.state_dir), "/var/lib/swarmd")?,
            run_dir,
            hostname,
            log_level: self.log_level.or(file.log_level).unwrap_or_else(|| "info".into()),
            log_format: self.log_format.or(file.log_format).unwrap_or(LogFormat::Text),
            metrics_addr: self.metrics_addr.or(file.metrics_addr),
            host_pid: self.host_pid.or(file.host_pid),
            docker,
            docker_api_socket,
            sets_fast_path: self.fast_path.or(file.fast_path).is_some(),
            services: self.services.or(file.services).unwrap_or(Services::Auto),
            timing: Timing::default().with_election_timeout(election_timeout),
            features: self.feature_level,
            default_acme_directory: self.default_acme_directory.clone(),
        })
    }
}

fn is_disabled(path: Option<&PathBuf>) -> bool {
    path.is_some_and(|path| path.as_os_str().eq_ignore_ascii_case("none"))
}

fn docker(socket: Option<PathBuf>, plugins: Option<PathBuf>) -> anyhow::Result<Option<DockerConfig>> {
    if is_disabled(socket.as_ref()) {
        return Ok(None);
    }
    let socket = absolute(socket, "/var/run/docker.sock")?;
    Ok(Some(DockerConfig { socket, plugins: absolute(plugins, "/run/docker/plugins")? }))
}

/// The path of the Docker API socket. `engine` is the Docker engine's socket, to which requests are forwarded.
fn docker_api(
    given: Option<PathBuf>,
    run_dir: &Path,
    engine: Option<&Path>,
) -> anyhow::Result<Option<PathBuf>> {
    if is_disabled(given.as_ref()) {
        return Ok(None);
    }
    let socket = absolute(given, run_dir.join("docker.sock"))?;
    if engine.is_some_and(|engine| is_same_path(&socket, engine)) {
        bail!(
            "`docker-socket` and `docker-api-socket` are both {}; `docker-socket` is the Docker engine's socket, and \
             `docker-api-socket` is the one that swarmd serves",
            socket.display()
        );
    }
    if ["swarmd.sock", PLUGIN_SOCKET].iter().any(|name| is_same_path(&socket, &run_dir.join(name))) {
        bail!("{} is already used by swarmd; choose another path for `docker-api-socket`", socket.display());
    }
    Ok(Some(socket))
}

/// Directories are compared with their links resolved, because /var/run is a link to /run.
fn is_same_path(a: &Path, b: &Path) -> bool {
    let resolve_links = |path: &Path| Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    a == b || resolve_links(a).is_some_and(|resolved| Some(resolved) == resolve_links(b))
}

/// Turns the system's hostname into a DNS name, and says so on stderr if the two differ. The kernel allows any bytes in a hostname,
/// but other nodes print and look up the name.
pub(super) fn as_dns_name(system_hostname: &str) -> String {
    let sanitized: String =
        system_hostname.chars().map(|c| if c == '.' || is_allowed_in_label(c) { c } else { '-' }).collect();
    let trim_label = |label: &str| label.trim_matches(['-', '_']).to_owned();
    let labels: Vec<String> =
        sanitized.split('.').map(trim_label).filter(|label| !label.is_empty()).collect();
    let name = labels.join(".");
    if name != system_hostname {
        eprintln!(
            "swarmd: hostname {system_hostname:?} is not a DNS name, so the node is named {name:?}; choose another name with `--hostname`"
        );
    }
    name
}

fn is_allowed_in_label(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '-' || c == '_'
}

fn absolute(given: Option<PathBuf>, default: impl Into<PathBuf>) -> anyhow::Result<PathBuf> {
    let path = given.unwrap_or_else(|| default.into());
    std::path::absolute(&path).with_context(|| format!("invalid path {}", path.display()))
}
