//! The flags of `init`, `join`, `join-token`, `leave`, `rejoin`, `backup`, `restore`, `unlock`, `unlock-key`, `update` and `info`.

use super::output::{ListOutput, OneOutput};
use super::values::{
    address, count, duration_ms, ipv4_subnet, label, manager, path, positive, prefix_length, reference,
    udp_port, yes_or_no,
};
use clap::{ArgAction, Args, Subcommand, ValueEnum};
use ipnet::Ipv4Net;
use std::path::PathBuf;

/// This node's addresses, availability and labels.
#[derive(Debug, Args)]
pub struct AddressArgs {
    /// How other nodes reach this one [default: the only address this host has, port 2377]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub advertise_addr: Option<String>,
    /// Where a manager listens [default: every address, and the advertised port]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub listen_addr: Option<String>,
    /// Source address of overlay traffic to other nodes [default: the advertised address]
    #[arg(long, value_name = "IP|IFACE", value_parser = address)]
    pub data_path_addr: Option<String>,
    /// Where other nodes send overlay traffic to this one, if a NAT gateway translates its address [default: the source
    /// address]
    #[arg(long, value_name = "IP", value_parser = address)]
    pub data_path_advertise_addr: Option<String>,
    /// Whether endpoints may be placed on this node
    #[arg(long, value_enum, ignore_case = true, default_value = "active")]
    pub availability: AvailabilityArg,
    /// Label of this node (may be repeated)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AvailabilityArg {
    Active,
    Pause,
    Drain,
}

#[derive(Debug, Args)]
pub struct InitArgs {
    #[command(flatten)]
    pub addresses: AddressArgs,
    /// UDP port of overlay traffic (VXLAN) between nodes, 1024 to 49151 [default: 4789]
    #[arg(long, value_name = "N", value_parser = udp_port)]
    pub data_path_port: Option<u16>,
    /// Pool that subnets are cut from (may be repeated) [default: 10.0.0.0/8]
    #[arg(long = "default-addr-pool", value_name = "CIDR", value_parser = ipv4_subnet, value_delimiter = ',')]
    pub default_addr_pools: Vec<Ipv4Net>,
    /// Prefix length of the subnets cut from the pools, 16 to 30 [default: 24]
    #[arg(long, value_name = "N", value_parser = prefix_length)]
    pub default_addr_pool_mask_length: Option<u8>,
    /// Validity of node certificates [default: 2160h]
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub cert_expiry: Option<u64>,
    /// Time between two heartbeats of a node [default: 1500ms]
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub dispatcher_heartbeat: Option<u64>,
    /// Log entries between two Raft snapshots, 1 to 1000000 [default: 10000]
    #[arg(long, value_name = "N", value_parser = count::<u64>("1 to 1000000"))]
    pub snapshot_interval: Option<u64>,
    /// Old Raft snapshots kept, 0 to 100 [default: 0]
    #[arg(long, value_name = "N", value_parser = count::<u32>("0 to 100"))]
    pub max_snapshots: Option<u32>,
    /// Lock the managers' files: after a restart a manager needs the unlock key, which is printed
    #[arg(long)]
    pub autolock: bool,
    /// Continue with this manager alone, if the others are lost for good
    #[arg(long, conflicts_with_all = [
        "listen_addr", "data_path_addr", "data_path_advertise_addr", "labels", "data_path_port", "default_addr_pools",
        "default_addr_pool_mask_length", "cert_expiry", "dispatcher_heartbeat", "snapshot_interval", "max_snapshots",
        "autolock",
    ])]
    pub force_new_cluster: bool,
}

#[derive(Debug, Args)]
pub struct JoinArgs {
    #[command(flatten)]
    pub token: TokenArgs,
    #[command(flatten)]
    pub addresses: AddressArgs,
    /// Managers of the cluster, tried in turn
    #[arg(value_name = "HOST:PORT", required = true, value_parser = manager)]
    pub managers: Vec<String>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct TokenArgs {
    /// The join token, as `swarmctl join-token` on a manager prints it
    #[arg(long)]
    pub token: Option<String>,
    /// Read the join token from a file, or from standard input with -
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub token_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct JoinTokenArgs {
    /// Replace the token; nodes can no longer join with the old one
    #[arg(long)]
    pub rotate: bool,
    /// Print the token only
    #[arg(short, long)]
    pub quiet: bool,
    /// Role of the nodes that join with it
    #[arg(value_enum, ignore_case = true, required = true)]
    pub role: Option<RoleArg>,
    #[command(subcommand)]
    pub command: Option<TokenCommand>,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token that can expire; it is shown only once
    Create(TokenCreateArgs),
    /// List the tokens made by `create`, and who used them
    #[command(visible_alias = "list")]
    Ls(TokenLsArgs),
    /// Revoke tokens made by `create`; nodes that joined with them stay
    Revoke(TokenRevokeArgs),
}

#[derive(Debug, Args)]
pub struct TokenCreateArgs {
    /// Role of the nodes that join with it
    #[arg(long, value_enum, ignore_case = true)]
    pub role: RoleArg,
    /// How long it admits nodes, 10s to 10 years [default: until it is used up or revoked]
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub ttl: Option<u64>,
    /// How many nodes it admits [default: any number]
    #[arg(long, value_name = "N", value_parser = positive(u32::MAX))]
    pub uses: Option<u32>,
    /// Label of every node that joins with it (may be repeated)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// Print the token only
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
pub struct TokenLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct TokenRevokeArgs {
    /// Ids, as `join-token ls` lists them
    #[arg(value_name = "ID", required = true, value_parser = reference)]
    pub tokens: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleArg {
    Worker,
    Manager,
}

#[derive(Debug, Args)]
pub struct LeaveArgs {
    /// Leave even when this loses the cluster's state or its quorum
    #[arg(short, long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct RejoinArgs {
    /// How other nodes reach this one from now on [default: as given before]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub advertise_addr: Option<String>,
    /// Where a manager listens from now on [default: as given before]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub listen_addr: Option<String>,
    /// Source address of overlay traffic to other nodes from now on [default: as given before]
    #[arg(long, value_name = "IP|IFACE", value_parser = address)]
    pub data_path_addr: Option<String>,
    /// Where other nodes send overlay traffic to this one, if a NAT gateway translates its address [default: as given
    /// before]
    #[arg(long, value_name = "IP", value_parser = address)]
    pub data_path_advertise_addr: Option<String>,
    /// Current addresses of other managers; one that answers is enough. The only manager names its own
    #[arg(value_name = "HOST:PORT", required = true, value_parser = manager)]
    pub managers: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PassphraseArgs {
    /// Read the passphrase from a file, or from standard input with - [default: ask for it]
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub passphrase_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct BackupArgs {
    #[command(flatten)]
    pub passphrase: PassphraseArgs,
    /// Replace the file if it exists
    #[arg(short, long)]
    pub force: bool,
    /// File to write; - is standard output
    #[arg(value_name = "FILE|-", value_parser = path())]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub addresses: AddressArgs,
    #[command(flatten)]
    pub passphrase: PassphraseArgs,
    /// The backup; - is standard input
    #[arg(value_name = "FILE|-", value_parser = path())]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct UnlockArgs {
    /// Read the unlock key from a file, or from standard input with - [default: ask for it]
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub key_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct UnlockKeyArgs {
    /// Replace the key; a manager that is down meanwhile still needs the old key to start
    #[arg(long)]
    pub rotate: bool,
    /// Print the key only
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
#[group(id = "setting", required = true, multiple = true)]
pub struct UpdateArgs {
    /// Whether a manager needs the unlock key after a restart
    #[arg(long, value_name = "true|false", value_parser = yes_or_no, action = ArgAction::Set)]
    pub autolock: Option<bool>,
    /// Validity of node certificates, 1h to 10 years; applies from each node's next renewal
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub cert_expiry: Option<u64>,
    /// How long after its expiry a node certificate can still be renewed, 0s to 10 years; a new cluster has 30d
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub cert_grace: Option<u64>,
    /// Time between two heartbeats of a node, 100ms to 60s; with thousands of nodes it is longer
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub dispatcher_heartbeat: Option<u64>,
    /// How often the secrets of encrypted networks and of gossip are renewed, 10s to 30 days; a new cluster has 12h
    #[arg(long, value_name = "DUR", value_parser = duration_ms)]
    pub key_rotation: Option<u64>,
    /// Log entries between two Raft snapshots on each manager, 1 to 1000000; a new cluster has 10000 by default
    #[arg(long, value_name = "N", value_parser = count::<u64>("1 to 1000000"))]
    pub snapshot_interval: Option<u64>,
    /// Old Raft snapshots kept on each manager, 0 to 100; a new cluster has 0 by default
    #[arg(long, value_name = "N", value_parser = count::<u32>("0 to 100"))]
    pub max_snapshots: Option<u32>,
    /// Pause or resume scheduling; while it is paused, running containers keep running and no task is started or replaced
    #[arg(long, value_name = "pause|resume", value_enum, ignore_case = true, hide_possible_values = true)]
    pub scheduling: Option<SchedulingArg>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SchedulingArg {
    Pause,
    Resume,
}

#[derive(Debug, Args)]
pub struct InfoArgs {
    #[command(flatten)]
    pub output: OneOutput,
}
