//! Runs Traefik, Caddy and nginx as reverse proxies, and the web server behind them.

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use swarm_tests::run::{COMMAND_LIMIT, run, wait};
use swarm_tests::space::{Space, only_child};

pub const SITE: &str = "bench.test";
pub const TASK_PORT: u16 = 8000;
pub const BODY_BYTES: usize = 4096;

pub struct Peer {
    pub name: &'static str,
    pub port: u16,
    version_command: &'static str,
    command: &'static str,
    config_file: &'static str,
    config: &'static str,
}

pub const PEERS: [Peer; 3] = [
    Peer {
        name: "Traefik",
        port: 8441,
        version_command: "traefik version",
        command: "traefik --global.checknewversion=false --global.sendanonymoususage=false \
                  --entrypoints.site.address=127.0.0.1:@PORT@ --providers.file.filename=@CONFIG@",
        config_file: "traefik-routes.yml",
        config: include_str!("proxies/traefik-routes.yml"),
    },
    Peer {
        name: "Caddy",
        port: 8442,
        version_command: "caddy version",
        command: "caddy run --adapter caddyfile --config @CONFIG@",
        config_file: "Caddyfile",
        config: include_str!("proxies/Caddyfile"),
    },
    Peer {
        name: "nginx",
        port: 8443,
        version_command: "nginx -v",
        command: "nginx -e stderr -c @CONFIG@",
        config_file: "nginx.conf",
        config: include_str!("proxies/nginx.conf"),
    },
];

impl Peer {
    /// For example `Caddy 2.6.2`.
    pub fn name_and_version(&self) -> Result<String> {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{} 2>&1", self.version_command)]);
        let output = run(command, COMMAND_LIMIT)?.ok()?;
        let mut numbers = output.split(|c: char| !c.is_ascii_digit() && c != '.');
        let version = numbers.find(|number| number.contains('.')).unwrap_or("of unknown version");
        Ok(format!("{} {version}", self.name))
    }

    /// Starts the peer on the loopback address of `place`. `task` is the web server's address and port.
    pub fn start(&self, place: &Place<'_>, task: &str) -> Result<Server> {
        let port = self.port.to_string();
        let config = self.config.replace("@PORT@", &port).replace("@TASK@", task).replace("@SITE@", SITE);
        place.start(&self.command.replace("@PORT@", &port), self.config_file, &config)
    }
}

/// Starts the web server. It responds to `/address` with the address and port at which it was reached.
pub fn start_backend(place: &Place<'_>) -> Result<Server> {
    let config = include_str!("proxies/backend.conf")
        .replace("@PORT@", &TASK_PORT.to_string())
        .replace("@HALF@", &"x".repeat(BODY_BYTES / 2));
    place.start("nginx -e stderr -c @CONFIG@", "backend.conf", &config)
}

/// A network namespace on a host.
pub struct Place<'h> {
    pub space: &'h Space,
    /// The namespace's path on that host.
    pub netns: String,
    /// Holds `certificate.pem` and `key.pem`, and receives configurations and logs.
    pub dir: &'h Path,
}

impl Place<'_> {
    /// Runs a shell command in the namespace, and returns its output.
    pub fn sh(&self, command: &str) -> Result<String> {
        self.space.sh(&format!("nsenter --net={} {command}", self.netns))?.ok()
    }

    fn start(&self, words: &str, config_file: &str, config: &str) -> Result<Server> {
        let path = self.dir.join(config_file);
        fs::write(&path, config.replace("@DIR@", &self.dir.to_string_lossy()))?;
        let log = path.with_extension("log");
        let output = File::create(&log)?;
        let mut command = self.space.command("nsenter");
        command.arg(format!("--net={}", self.netns));
        command.args(words.split_whitespace().map(|word| word.replace("@CONFIG@", &path.to_string_lossy())));
        // Caddy saves its state in these directories.
        command.env("XDG_CONFIG_HOME", self.dir).env("XDG_DATA_HOME", self.dir);
        // Caddy and Traefik would send the requests to an HTTP proxy from the environment.
        command.env("NO_PROXY", "*");
        let mut nsenter = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()?;
        let pid = only_child(&mut nsenter).with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
        Ok(Server { nsenter, pid, log })
    }
}

/// A running server, which stops when it is dropped.
pub struct Server {
    nsenter: Child,
    pid: i32,
    log: PathBuf,
}

impl Server {
    /// The main process and its workers.
    pub fn pids(&self) -> Result<Vec<i32>> {
        let path = format!("/proc/{0}/task/{0}/children", self.pid);
        ensure!(Path::new(&path).exists(), "the server has exited: {}", self.log());
        let workers = fs::read_to_string(path)?;
        workers.split_whitespace().map(|pid| Ok(pid.parse()?)).chain([Ok(self.pid)]).collect()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if matches!(self.nsenter.try_wait(), Ok(None)) {
            let _ = kill(Pid::from_raw(self.pid), Signal::SIGTERM);
            let _ = wait(&mut self.nsenter, COMMAND_LIMIT);
        }
    }
}
