//! Arguments of the `sandbox` commands.

use super::filter;
use super::output::ListOutput;
use super::values::{env, hostname, ipv6, label, path, positive, reference, trimmed};
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use swarm_model::{Alias, DnsName, MacAddr, Publication, typed};

#[derive(Debug, Subcommand)]
pub enum SandboxCommand {
    /// Run a host command in a new sandbox (its own network, mount and UTS namespaces)
    Run(RunArgs),
    /// Execute a command in a running sandbox
    Exec(ExecArgs),
    /// List sandboxes on this host (for tasks, see `service ps`)
    #[command(visible_alias = "ls")]
    Ps(PsArgs),
    /// Remove one or more sandboxes
    Rm(RmArgs),
    /// Attach a network namespace or a virtual machine to a network
    Attach(AttachArgs),
    /// Detach a namespace from its networks
    Detach(DetachArgs),
}

/// Hides a top-level command if it is an alias of a `sandbox` command. It loses its own aliases, because `swarmctl ls` is ambiguous.
pub fn hide_top_level_alias(command: clap::Command) -> clap::Command {
    if SandboxCommand::has_subcommand(command.get_name()) { command.hide(true).alias(None) } else { command }
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example: swarmctl sandbox run --network my_net --name web -- python3 -m http.server 80"
)]
pub struct RunArgs {
    /// Sandbox name, also used as its DNS name [default: the sandbox ID]
    #[arg(long, value_parser = trimmed::<DnsName>)]
    pub name: Option<DnsName>,
    /// Connect to a network (repeatable; the first is eth0)
    #[arg(long = "network", value_name = "NETWORK", value_parser = reference)]
    pub networks: Vec<String>,
    /// IP address on the first network [default: any free address]
    #[arg(long, value_parser = typed::address, requires = "networks")]
    pub ip: Option<IpAddr>,
    /// IPv6 address; can be combined with an IPv4 address in `--ip`
    #[arg(long, value_parser = ipv6, requires = "networks")]
    pub ip6: Option<Ipv6Addr>,
    /// Add a DNS alias on the first network (repeatable)
    #[arg(long = "alias", value_name = "NAME", value_parser = trimmed::<Alias>, value_delimiter = ',', requires = "networks")]
    pub aliases: Vec<Alias>,
    /// Publish a port (repeatable): HOST:CONTAINER[/udp] on every node; IP:HOST:CONTAINER[/udp] or published=HOST,target=CONTAINER,mode=host on
    /// this host only
    #[arg(short, long, value_name = "PORTS")]
    pub publish: Vec<Publication>,
    /// Set swarm.allow-from, swarm.allow-from.mode, swarm.keep-client-ip or swarm.prefer-local (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// Hostname of the sandbox [default: the sandbox name]
    #[arg(long, value_name = "NAME", value_parser = hostname)]
    pub hostname: Option<String>,
    /// Run in the background and print the sandbox ID
    #[arg(short, long)]
    pub detach: bool,
    /// Set an environment variable (repeatable)
    #[arg(short, long = "env", value_name = "KEY=VALUE", value_parser = env)]
    pub env: Vec<(String, String)>,
    /// Command to run, and its arguments
    #[arg(value_name = "CMD", required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ip netns add blue && swarmctl sandbox attach --network my_net --name blue --netns blue
  swarmctl sandbox attach --network my_net --name vm1 --tap vm1")]
pub struct AttachArgs {
    /// Network to connect to
    #[arg(long, value_parser = reference)]
    pub network: String,
    /// Sandbox name, also used as its DNS name
    #[arg(long, value_parser = trimmed::<DnsName>)]
    pub name: DnsName,
    #[command(flatten)]
    pub namespace: NamespaceArgs,
    /// IP address on the network [default: any free address]
    #[arg(long, value_parser = typed::address)]
    pub ip: Option<IpAddr>,
    /// IPv6 address; can be combined with an IPv4 address in `--ip`
    #[arg(long, value_parser = ipv6)]
    pub ip6: Option<Ipv6Addr>,
    /// MAC address [default: derived from the IP address]
    #[arg(long)]
    pub mac: Option<MacAddr>,
    /// Add a DNS alias on the network (repeatable)
    #[arg(long = "alias", value_name = "NAME", value_parser = trimmed::<Alias>, value_delimiter = ',')]
    pub aliases: Vec<Alias>,
    /// Interface name in the namespace [default: the first free ethN]
    #[arg(long)]
    pub ifname: Option<String>,
    /// Publish a port on every node or on this host only, in the same formats as `run` (repeatable)
    #[arg(short, long, value_name = "PORTS")]
    pub publish: Vec<Publication>,
    /// Set swarm.allow-from, swarm.allow-from.mode, swarm.keep-client-ip or swarm.prefer-local (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct NamespaceArgs {
    /// Path of the network namespace, or a name under /run/netns
    #[arg(long, value_name = "PATH|NAME", value_parser = path())]
    pub netns: Option<PathBuf>,
    /// Use the network namespace of this process
    #[arg(long, value_parser = positive(i32::MAX))]
    pub pid: Option<i32>,
    /// Create a tap device with this name on the host, for a virtual machine
    #[arg(long, value_name = "NAME", conflicts_with = "ifname")]
    pub tap: Option<String>,
}

#[derive(Debug, Args)]
pub struct DetachArgs {
    /// Sandbox name or ID
    #[arg(value_name = "SANDBOX", value_parser = reference)]
    pub sandbox: String,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::SANDBOXES.define(arg)))]
pub struct PsArgs {
    /// Show all sandboxes, not just running ones
    #[arg(short, long)]
    pub all: bool,
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct RmArgs {
    /// Stop the sandbox's command if it is running
    #[arg(short, long)]
    pub force: bool,
    /// Sandbox names or IDs
    #[arg(value_name = "SANDBOX", required = true, value_parser = reference)]
    pub sandboxes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ExecArgs {
    /// Set an environment variable (repeatable)
    #[arg(short, long = "env", value_name = "KEY=VALUE", value_parser = env)]
    pub env: Vec<(String, String)>,
    /// Sandbox name or ID
    #[arg(value_name = "SANDBOX", value_parser = reference)]
    pub sandbox: String,
    /// Command to run, and its arguments
    #[arg(value_name = "CMD", required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}
