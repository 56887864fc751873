//! Arguments of `service exec`, `service run` and `service port-forward`.

use super::values::{env, reference, whole_number};
use clap::Args;
use std::net::IpAddr;

#[derive(Debug, Args)]
pub struct ProcessArgs {
    /// Pass standard input to the command
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a pseudo-terminal
    #[arg(short, long)]
    pub tty: bool,
    /// Run as this user
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "PATH")]
    pub workdir: Option<String>,
    /// Set an environment variable (repeatable); NAME alone takes the value from your shell
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = env)]
    pub env: Vec<(String, String)>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: swarmctl service exec -it shop_web.2 -- sh")]
pub struct ServiceExecArgs {
    #[command(flatten)]
    pub process: ProcessArgs,
    /// SERVICE for its first running task or canary, SERVICE.SLOT, SERVICE.NODE, or a task ID
    #[arg(value_name = "SERVICE", value_parser = task_reference)]
    pub task: String,
    /// Command to run, and its arguments
    #[arg(value_name = "CMD", required = true, trailing_var_arg = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: swarmctl service run shop_web -- ./manage.py migrate")]
pub struct ServiceRunArgs {
    #[command(flatten)]
    pub process: ProcessArgs,
    /// Replace the entrypoint; an empty value removes it
    #[arg(long, value_name = "PROGRAM")]
    pub entrypoint: Option<String>,
    /// Also mount the named volumes and writable bind mounts; no task may be using the local volumes
    #[arg(long)]
    pub volumes: bool,
    /// Use the image, environment and secrets of this release in `stack history`, even a failed one
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub release: Option<u32>,
    /// Service name or ID
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
    /// Command to run, and its arguments [default: the service's]
    #[arg(value_name = "CMD", trailing_var_arg = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: swarmctl service port-forward shop_db 15432:5432")]
pub struct PortForwardArgs {
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    pub address: IpAddr,
    /// SERVICE for its first running task or canary, SERVICE.SLOT, SERVICE.NODE, or a task ID
    #[arg(value_name = "SERVICE", value_parser = task_reference)]
    pub task: String,
    /// TCP ports; the local port 0 picks a free one
    #[arg(value_name = "[LOCAL:]REMOTE", required = true, value_parser = port_pair)]
    pub ports: Vec<(u16, u16)>,
}

/// Also accepts `SERVICE@NODE`, which is how lists name the task of a global service.
pub fn task_reference(given: &str) -> Result<String, String> {
    let text = reference(given)?;
    let Some((name, node)) = text.split_once('@') else { return Ok(text) };
    match name.split_once('.') {
        Some((service, _)) => Err(format!("name either the slot ({name}) or the node ({service}.{node})")),
        None => Ok(format!("{name}.{node}")),
    }
}

fn port_pair(text: &str) -> Result<(u16, u16), &'static str> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() { Ok(0) } else { local.parse::<u16>() };
    match (local, remote.parse::<u16>()) {
        (Ok(local), Ok(remote @ 1..)) => Ok((local, remote)),
        _ => Err("expected a TCP port from 1 to 65535, or two as in 8080:80"),
    }
}

#[cfg(test)]
#[test]
fn local_port_defaults_to_the_remote_one() {
    assert_eq!(
        ["80", "8080:80", ":80", "0:80"].map(port_pair),
        [(80, 80), (8080, 80), (0, 80), (0, 80)].map(Ok)
    );
    for text in ["", "0", "80:", "80:0", "65536", "53/udp", "127.0.0.1:80:80"] {
        assert!(port_pair(text).is_err(), "{text}");
    }
}

#[cfg(test)]
#[test]
fn listed_task_names_are_accepted() {
    let listed = |slot| task_reference(&crate::render::service::slot_name("web", slot, "h1.example.com"));
    assert_eq!(listed(0).unwrap(), "web.h1.example.com");
    assert_eq!(listed(2).unwrap(), "web.2");
    assert!(task_reference("web.2@h1").is_err());
}
