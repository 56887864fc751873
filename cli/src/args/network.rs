//! Arguments of `network …`.

use super::filter;
use super::output::{InspectOutput, ListOutput};
use super::values::{aux_address, driver, ipv4_subnet, ipv6, label, path, reference, trimmed, yes_or_no};
use clap::{ArgAction, Args, Subcommand};
use ipnet::{IpNet, Ipv4Net};
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use swarm_model::{Alias, DnsName, Driver, typed};

#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// Create a network
    Create(NetworkCreateArgs),
    /// List networks (also works on workers)
    #[command(visible_alias = "list")]
    Ls(NetworkLsArgs),
    /// Display detailed information on one or more networks
    Inspect(NetworkInspectArgs),
    /// Add a subnet to a cluster network, and print its subnets
    Update(NetworkUpdateArgs),
    /// Remove one or more networks
    #[command(visible_alias = "remove")]
    Rm(NetworkRmArgs),
    /// Remove all unused networks, including those used only by stopped containers
    Prune(NetworkPruneArgs),
    /// Connect a local sandbox to a network
    Connect(ConnectArgs),
    /// Disconnect a local sandbox from a network
    Disconnect(DisconnectArgs),
    /// Generate a network's CNI configuration for Podman and other runtimes
    CniConfig(CniConfigArgs),
}

#[derive(Debug, Args)]
pub struct NetworkCreateArgs {
    /// Network driver: overlay, bridge or macvlan
    #[arg(short, long, default_value = "overlay", value_parser = driver)]
    pub driver: Driver,
    /// Create a macvlan network for services, with the settings of this config-only Docker network on each node
    #[arg(long, value_name = "NETWORK")]
    pub config_from: Option<String>,
    /// Allow standalone containers and sandboxes to attach to the network
    #[arg(long, value_name = "true|false", value_parser = yes_or_no, action = ArgAction::Set, num_args = 0..=1,
          require_equals = true, default_value = "true", default_missing_value = "true")]
    pub attachable: bool,
    /// Restrict external access (no default route, no DNS forwarding)
    #[arg(long)]
    pub internal: bool,
    /// Enable IPv6 in addition to IPv4
    #[arg(long)]
    pub ipv6: bool,
    /// Subnet in CIDR format, or only its size, as in 0.0.0.0/26 (repeatable) [default: allocated from the cluster's address pools]
    #[arg(long = "subnet", value_name = "CIDR", value_parser = typed::subnet, value_delimiter = ',')]
    pub subnets: Vec<IpNet>,
    /// Gateway address of a subnet (repeatable) [default: the subnet's first address]
    #[arg(long = "gateway", value_name = "IP", value_parser = typed::address, value_delimiter = ',')]
    pub gateways: Vec<IpAddr>,
    /// Allocate endpoint addresses from this range of the subnet (repeatable)
    #[arg(long = "ip-range", value_name = "CIDR", value_parser = typed::subnet, value_delimiter = ',')]
    pub ip_ranges: Vec<IpNet>,
    /// Reserve an address so that no endpoint gets it (repeatable)
    #[arg(long = "aux-address", value_name = "NAME=IP", value_parser = aux_address)]
    pub aux_addresses: Vec<(String, IpAddr)>,
    /// Give each alias a virtual IP that load-balances across its endpoints (same as `--opt vip`)
    #[arg(long)]
    pub vip: bool,
    /// Set a driver option, such as encrypted, mtu=N or vni=N (repeatable)
    #[arg(short, long = "opt", value_name = "KEY=VALUE", value_parser = label)]
    pub options: Vec<(String, String)>,
    /// Set a label on the network (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// Network name (up to 63 letters, digits, '-' and '_')
    #[arg(value_parser = trimmed::<DnsName>)]
    pub name: DnsName,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::NETWORKS.define(arg)))]
pub struct NetworkLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct NetworkInspectArgs {
    /// Show endpoints on all nodes instead of only this one
    #[arg(short, long)]
    pub verbose: bool,
    #[command(flatten)]
    pub output: InspectOutput,
    /// Network names or IDs
    #[arg(value_name = "NETWORK", required = true, value_parser = reference)]
    pub networks: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NetworkUpdateArgs {
    /// IPv4 subnet to add, or only its size, as in 0.0.0.0/24
    #[arg(long, value_name = "CIDR", value_parser = ipv4_subnet)]
    pub subnet_add: Ipv4Net,
    /// Accept a subnet to which the manager's host has a route
    #[arg(short, long)]
    pub force: bool,
    /// Network name or ID
    #[arg(value_parser = reference)]
    pub network: String,
}

#[derive(Debug, Args)]
pub struct NetworkRmArgs {
    /// Ignore networks that do not exist
    #[arg(short, long)]
    pub force: bool,
    /// Network names or IDs
    #[arg(value_name = "NETWORK", required = true, value_parser = reference)]
    pub networks: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NetworkPruneArgs {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct ConnectArgs {
    /// IP address on the network [default: any free address]
    #[arg(long, value_parser = typed::address)]
    pub ip: Option<IpAddr>,
    /// IPv6 address on the network; can be combined with an IPv4 address in `--ip`
    #[arg(long, value_parser = ipv6)]
    pub ip6: Option<Ipv6Addr>,
    /// Add a DNS alias on the network (repeatable)
    #[arg(long = "alias", value_name = "NAME", value_parser = trimmed::<Alias>, value_delimiter = ',')]
    pub aliases: Vec<Alias>,
    /// Network name or ID
    #[arg(value_parser = reference)]
    pub network: String,
    /// Name or ID of a local sandbox
    #[arg(value_parser = reference)]
    pub target: String,
}

#[derive(Debug, Args)]
pub struct DisconnectArgs {
    /// Disconnect even if the sandbox or its network is unreachable
    #[arg(short, long)]
    pub force: bool,
    /// Network name or ID
    #[arg(value_parser = reference)]
    pub network: String,
    /// Name or ID of a local sandbox
    #[arg(value_parser = reference)]
    pub target: String,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: swarmctl network cni-config my_net -o /etc/cni/net.d/my_net.conflist")]
pub struct CniConfigArgs {
    /// Write to a file [default: stdout]
    #[arg(short, long, value_name = "FILE", value_parser = path())]
    pub output: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(short, long, requires = "output")]
    pub force: bool,
    /// Add the `bandwidth` plugin for per-container rate limits
    #[arg(long)]
    pub bandwidth: bool,
    /// Network name or ID
    #[arg(value_parser = reference)]
    pub network: String,
}
