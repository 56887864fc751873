//! Arguments of `host …`.

use super::swarm::{OnOff, RoleArg};
use super::values::{path, reference};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use swarm_hosts::{NamedDestination, Probe};

#[derive(Debug, Subcommand)]
pub enum HostCommand {
    /// Install swarmd on servers, create a cluster of them, and select a context for it; `--context` names that context
    #[command(after_help = "Example: swarmctl host init root@host1 root@host2 root@host3")]
    Init(HostInitArgs),
    /// Install swarmd on servers, and add them to the cluster and its context; repairs a member's setup and address
    Add(HostAddArgs),
    /// Move a host's tasks and remove it from the cluster; Docker and all data stay on it
    #[command(visible_alias = "remove")]
    Rm(HostRmArgs),
    /// Upgrade swarmd on one host after the other, while containers keep running
    Upgrade(HostUpgradeArgs),
    /// Reboot one host after the other; tasks move away and back, and those with data stay and stop last
    Reboot(HostRebootArgs),
}

#[derive(Debug, Clone, Copy, Args)]
pub struct Approval {
    /// Carry out the plan without asking
    #[arg(short, long)]
    pub yes: bool,
    /// Print the plan, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct PackageArgs {
    /// Directory with the servers' packages and their .json files [default: ~/.local/share/swarmctl/packages]
    #[arg(long = "packages", value_name = "DIR", value_parser = path())]
    pub directory: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct HostSetupArgs {
    #[command(flatten)]
    pub approval: Approval,
    #[command(flatten)]
    pub packages: PackageArgs,
    /// Network interface for the traffic between nodes [default: a private network that connects all hosts, or else the public one]
    #[arg(long, value_name = "NAME", value_parser = reference)]
    pub interface: Option<String>,
    /// Where to log in with ssh, as root or as a user with sudo; NAME replaces the hostname as the node's name
    #[arg(value_name = "[NAME=][USER@]HOST[:PORT]", required = true, value_delimiter = ',')]
    pub destinations: Vec<NamedDestination>,
}

#[derive(Debug, Args)]
pub struct HostInitArgs {
    /// Encrypt all traffic between nodes with WireGuard [default: on, unless the hosts share a private network]
    #[arg(long, value_name = "on|off", value_enum, ignore_case = true, hide_possible_values = true)]
    pub encryption: Option<OnOff>,
    #[command(flatten)]
    pub setup: HostSetupArgs,
}

#[derive(Debug, Args)]
pub struct HostAddArgs {
    /// Role of the new nodes [default: worker, or the former role of a reinstalled host]
    #[arg(long, value_enum, ignore_case = true)]
    pub role: Option<RoleArg>,
    #[command(flatten)]
    pub setup: HostSetupArgs,
}

#[derive(Debug, Args)]
pub struct HostRmArgs {
    #[command(flatten)]
    pub approval: Approval,
    /// Remove it even if the cluster loses its volumes, tasks or sites, or if it cannot be told to leave
    #[arg(long)]
    pub force: bool,
    /// Node name, node ID or ssh destination
    #[arg(value_name = "NODE", value_parser = reference)]
    pub node: String,
}

#[derive(Debug, Args)]
pub struct HostUpgradeArgs {
    #[command(flatten)]
    pub approval: Approval,
    #[command(flatten)]
    pub packages: PackageArgs,
    /// Back up the cluster's state to this file first; if it exists, a number is added to its name [default: ask, unless `--yes` is given]
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub backup: Option<PathBuf>,
    /// Read the backup's passphrase from a file (`-` for stdin) [default: prompt]
    #[arg(long, value_name = "FILE|-", value_parser = path(), requires = "backup")]
    pub passphrase_file: Option<PathBuf>,
    /// Read the unlock key of locked managers from a file (`-` for stdin) [default: prompt]
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub key_file: Option<PathBuf>,
    /// Node names or ssh destinations [default: all nodes]
    #[arg(value_name = "NODE", value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct HostRebootArgs {
    #[command(flatten)]
    pub approval: Approval,
    /// Skip the hosts on which no update waits for a reboot
    #[arg(long)]
    pub if_needed: bool,
    /// Continue even if a task cannot move or would not start again, or a service does not recover
    #[arg(long)]
    pub force: bool,
    /// Read the unlock key of locked managers from a file (`-` for stdin) [default: prompt]
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub key_file: Option<PathBuf>,
    /// Node names or ssh destinations [default: all nodes]
    #[arg(value_name = "NODE", value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ProbePortsArgs {
    /// Respond to probes, instead of sending them
    #[arg(long)]
    pub listen: bool,
    /// Text that identifies the probes of one command
    pub nonce: String,
    /// Addresses, as IP:PORT/tcp or IP:PORT/udp
    pub probes: Vec<Probe>,
}
