//! Arguments of `init`, `join`, `join-token`, `leave`, `rejoin`, `backup`, `restore`, `unlock`, `unlock-key`, `update`, `info` and `version`.

use super::filter;
use super::output::{ListOutput, OneOutput};
use super::values::{
    address, byte_count, count, duration_ms, ipv4_subnet, label, manager, path, positive, prefix_length,
    reference, trimmed, udp_port, whole_number, yes_or_no,
};
use clap::{ArgAction, Args, Subcommand, ValueEnum, ValueHint};
use ipnet::Ipv4Net;
use std::path::PathBuf;

/// This node's addresses, availability and labels.
#[derive(Debug, Args)]
pub struct AddressArgs {
    /// Address to advertise to other nodes [default: the host's only address, port 2377]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub advertise_addr: Option<String>,
    /// Address to listen on as a manager [default: all addresses, on the advertised port]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub listen_addr: Option<String>,
    /// Address or interface for overlay traffic [default: the advertised address]
    #[arg(long, value_name = "IP|IFACE", value_parser = address)]
    pub data_path_addr: Option<String>,
    /// Address that other nodes send overlay traffic to, if this node is behind NAT [default: the data path address]
    #[arg(long, value_name = "IP", value_parser = address)]
    pub data_path_advertise_addr: Option<String>,
    /// Availability of the node for new tasks and endpoints
    #[arg(long, value_enum, ignore_case = true, default_value = "active")]
    pub availability: AvailabilityArg,
    /// Set a node label (repeatable)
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
    /// UDP port for overlay (VXLAN) traffic, 1024 to 49151 [default: 4789]
    #[arg(long, value_name = "N", value_parser = udp_port)]
    pub data_path_port: Option<u16>,
    /// Encrypt all traffic between nodes with WireGuard [default: off]
    #[arg(long, value_name = "on|off", value_enum, ignore_case = true, hide_possible_values = true)]
    pub encryption: Option<OnOff>,
    /// UDP port for encrypted traffic, 1024 to 49151 [default: 4790]
    #[arg(long, value_name = "N", value_parser = udp_port)]
    pub encryption_port: Option<u16>,
    /// Address pool to allocate subnets from (repeatable) [default: 10.0.0.0/8]
    #[arg(long = "default-addr-pool", value_name = "CIDR", value_parser = ipv4_subnet, value_delimiter = ',')]
    pub default_addr_pools: Vec<Ipv4Net>,
    /// Prefix length of the subnets allocated from the pools, 16 to 30 [default: 24]
    #[arg(long, value_name = "N", value_parser = prefix_length)]
    pub default_addr_pool_mask_length: Option<u8>,
    /// Validity period of node certificates [default: 90d]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub cert_expiry: Option<u64>,
    /// Node heartbeat interval [default: 1500ms]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub dispatcher_heartbeat: Option<u64>,
    /// Number of log entries between Raft snapshots, 1 to 1000000 [default: 10000]
    #[arg(long, value_name = "N", value_parser = count::<u64>("1 to 1000000"))]
    pub snapshot_interval: Option<u64>,
    /// Number of old Raft snapshots to retain, 0 to 100 [default: 0]
    #[arg(long, value_name = "N", value_parser = count::<u32>("0 to 100"))]
    pub max_snapshots: Option<u32>,
    /// Enable manager autolock and print the unlock key, which a manager then requires after a restart
    #[arg(long)]
    pub autolock: bool,
    /// Recover from a permanent loss of quorum by making this node the only manager
    #[arg(long, conflicts_with_all = [
        "listen_addr", "data_path_addr", "data_path_advertise_addr", "labels", "data_path_port", "default_addr_pools",
        "default_addr_pool_mask_length", "cert_expiry", "dispatcher_heartbeat", "snapshot_interval", "max_snapshots",
        "autolock", "encryption", "encryption_port",
    ])]
    pub force_new_cluster: bool,
}

#[derive(Debug, Args)]
pub struct JoinArgs {
    #[command(flatten)]
    pub token: TokenArgs,
    #[command(flatten)]
    pub addresses: AddressArgs,
    /// Manager addresses, tried in order
    #[arg(value_name = "HOST:PORT", required = true, value_parser = manager)]
    pub managers: Vec<String>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct TokenArgs {
    /// Join token (run `swarmctl join-token` on a manager to get one)
    #[arg(long)]
    pub token: Option<String>,
    /// Read the join token from a file (`-` for stdin)
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub token_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct JoinTokenArgs {
    /// Rotate the join token, which invalidates the old one
    #[arg(long)]
    pub rotate: bool,
    /// Only display the token
    #[arg(short, long)]
    pub quiet: bool,
    /// Role of the nodes that join with the token
    #[arg(value_enum, ignore_case = true, required = true)]
    pub role: Option<RoleArg>,
    #[command(subcommand)]
    pub command: Option<TokenCommand>,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a join token with an optional expiry and use limit; it is displayed only once
    Create(TokenCreateArgs),
    /// List tokens from `join-token create` and the nodes that used them
    #[command(visible_alias = "list")]
    Ls(TokenLsArgs),
    /// Revoke tokens from `join-token create`; nodes that already joined are not affected
    Revoke(TokenRevokeArgs),
}

#[derive(Debug, Args)]
pub struct TokenCreateArgs {
    /// Role of the nodes that join with the token
    #[arg(long, value_enum, ignore_case = true)]
    pub role: RoleArg,
    /// Lifetime of the token, 10s to 10 years [default: no expiry]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub ttl: Option<u64>,
    /// Maximum number of nodes that can join with the token [default: unlimited]
    #[arg(long, value_name = "N", value_parser = positive(u32::MAX))]
    pub uses: Option<u32>,
    /// Set a label on every node that joins with the token (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// Only display the token
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::JOIN_TOKENS.define(arg)))]
pub struct TokenLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct TokenRevokeArgs {
    /// Token IDs, as shown by `join-token ls`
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
    /// Leave even if the cluster would lose its state or its quorum
    #[arg(short, long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct RejoinArgs {
    /// New address to advertise to other nodes [default: unchanged]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub advertise_addr: Option<String>,
    /// New address to listen on as a manager [default: unchanged]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address)]
    pub listen_addr: Option<String>,
    /// New address or interface for overlay traffic [default: unchanged]
    #[arg(long, value_name = "IP|IFACE", value_parser = address)]
    pub data_path_addr: Option<String>,
    /// New address that other nodes send overlay traffic to, if this node is behind NAT [default: unchanged]
    #[arg(long, value_name = "IP", value_parser = address)]
    pub data_path_advertise_addr: Option<String>,
    /// Current addresses of other managers (one reachable manager is enough); on the only manager, its own address
    #[arg(value_name = "HOST:PORT", required = true, value_parser = manager)]
    pub managers: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PassphraseArgs {
    /// Read the passphrase from a file (`-` for stdin) [default: prompt]
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub passphrase_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct BackupArgs {
    #[command(flatten)]
    pub passphrase: PassphraseArgs,
    /// Overwrite the file if it exists
    #[arg(short, long)]
    pub force: bool,
    /// Backup file to write (`-` for stdout)
    #[arg(value_name = "FILE|-", value_parser = path())]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub addresses: AddressArgs,
    #[command(flatten)]
    pub passphrase: PassphraseArgs,
    /// Restore from this backup repository, with images and volumes, instead of a file
    #[arg(
        long,
        alias = "backup-repository",
        value_name = "REPOSITORY",
        requires = "backup_env",
        conflicts_with = "file"
    )]
    pub repository: Option<String>,
    /// File with the repository's password and credentials (`-` for stdin)
    #[arg(long, value_name = "FILE|-", value_parser = path(), conflicts_with = "file")]
    pub backup_env: Option<PathBuf>,
    /// Backup of the cluster's state to restore; volumes get their latest backups [default: the latest]
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    pub at: Option<String>,
    /// Restore the volumes of all nodes on this host; implied if the cluster had one node
    #[arg(long, conflicts_with = "file")]
    pub all_lost: bool,
    /// Rehearse beside the running cluster: restore all volumes, and start no service
    #[arg(long, conflicts_with = "file")]
    pub drill: bool,
    /// Backup file to read (`-` for stdin)
    #[arg(value_name = "FILE|-", value_parser = path(), required_unless_present = "repository")]
    pub file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct UnlockArgs {
    /// Read the unlock key from a file (`-` for stdin) [default: prompt]
    #[arg(long, value_name = "FILE|-", value_parser = path())]
    pub key_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct UnlockKeyArgs {
    /// Rotate the unlock key; a manager that is down during the rotation still needs the old key
    #[arg(long)]
    pub rotate: bool,
    /// Only display the key
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
#[group(id = "setting", required = true, multiple = true)]
pub struct UpdateArgs {
    /// Add an address pool to allocate subnets from (repeatable)
    #[arg(long = "default-addr-pool-add", value_name = "CIDR", value_parser = ipv4_subnet, value_delimiter = ',')]
    pub added_addr_pools: Vec<Ipv4Net>,
    /// Require the unlock key after a manager restarts
    #[arg(long, value_name = "true|false", value_parser = yes_or_no, action = ArgAction::Set)]
    pub autolock: Option<bool>,
    /// Validity period of node certificates, 1h to 10 years; applies at each node's next renewal
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub cert_expiry: Option<u64>,
    /// Grace period for renewing an expired node certificate, 0s to 10 years (initially 30d)
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub cert_grace: Option<u64>,
    /// Node heartbeat interval, 100ms to 60s; increases automatically with thousands of nodes
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub dispatcher_heartbeat: Option<u64>,
    /// How long a Down node keeps its tasks before they start elsewhere, 0s to 24h (initially 0s)
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub reschedule_after: Option<u64>,
    /// Encrypt all traffic between nodes with WireGuard; waits until the nodes have switched, and restarts nothing
    #[arg(long, value_name = "on|off", value_enum, ignore_case = true, hide_possible_values = true)]
    pub encryption: Option<OnOff>,
    /// UDP port for encrypted traffic, 1024 to 49151 (initially 4790); cannot change while encryption is on
    #[arg(long, value_name = "N", value_parser = udp_port)]
    pub encryption_port: Option<u16>,
    /// Rotation interval of the keys for encrypted networks and gossip, 10s to 30 days (initially 12h)
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub key_rotation: Option<u64>,
    /// Number of log entries between Raft snapshots, 1 to 1000000 (initially 10000)
    #[arg(long, value_name = "N", value_parser = count::<u64>("1 to 1000000"))]
    pub snapshot_interval: Option<u64>,
    /// Number of old Raft snapshots to retain on each manager, 0 to 100 (initially 0)
    #[arg(long, value_name = "N", value_parser = count::<u32>("0 to 100"))]
    pub max_snapshots: Option<u32>,
    /// Number of stopped tasks to retain for each slot; a negative number retains all (initially 5)
    #[arg(long, value_name = "N", value_parser = whole_number::<i64>, allow_negative_numbers = true)]
    pub task_history_limit: Option<i64>,
    /// Pause or resume scheduling; while paused, containers keep running but no tasks are started or replaced
    #[arg(long, value_name = "pause|resume", value_enum, ignore_case = true, hide_possible_values = true)]
    pub scheduling: Option<SchedulingArg>,
    /// restic repository for backups, such as s3:HOST/BUCKET or sftp:USER@HOST:/PATH, or `none`; created if it is missing
    #[arg(long, value_name = "REPOSITORY")]
    pub backup_repository: Option<String>,
    /// File with RESTIC_PASSWORD and the storage's credentials (`-` for stdin); keep it outside the cluster
    #[arg(long, value_name = "FILE|-", value_parser = path(), requires = "backup_repository")]
    pub backup_env: Option<PathBuf>,
    /// Webhook that is told when a problem begins or ends, such as one of Slack, Discord, Mattermost or ntfy; `-` reads it from stdin
    #[arg(long, value_name = "URL|-|none")]
    pub notify: Option<String>,
    /// URL of an outside monitor, called every minute while nothing is broken; `-` reads it from stdin
    #[arg(long, value_name = "URL|-|none")]
    pub ping: Option<String>,
    /// URL of an outside monitor, called every minute while all backups are current, or `none`
    #[arg(long, value_name = "URL")]
    pub backup_ping: Option<String>,
    /// Pause or resume backups and the removal of old ones; a restored cluster starts with them paused
    #[arg(long, value_name = "pause|resume", value_enum, ignore_case = true, hide_possible_values = true)]
    pub backups: Option<SchedulingArg>,
    /// Limit of the compressed images on each manager, such as 50GiB (initially 20GiB)
    #[arg(long, value_name = "SIZE", value_parser = byte_count)]
    pub image_storage: Option<u64>,
    /// How long to keep a built image that no service needs, at least 5s (initially 1h)
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub image_retention: Option<u64>,
    /// ACME directory of the CA that issues certificates for HTTP routes; '' restores the default, Let's Encrypt
    #[arg(long, value_name = "URL", value_parser = trimmed::<String>)]
    pub acme_directory: Option<String>,
    /// Path to a PEM root certificate to trust when connecting to the ACME directory; '' removes it
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub acme_root: Option<String>,
    /// Contact address of the ACME account; '' removes it
    #[arg(long, value_name = "ADDRESS", value_parser = trimmed::<String>)]
    pub acme_email: Option<String>,
    /// Port on which edge nodes serve routes over HTTP (initially 80)
    #[arg(long, value_name = "N", value_parser = positive(u16::MAX))]
    pub http_port: Option<u16>,
    /// Port on which edge nodes serve routes over HTTPS (initially 443)
    #[arg(long, value_name = "N", value_parser = positive(u16::MAX))]
    pub https_port: Option<u16>,
    /// Trust the X-Forwarded-* and Forwarded headers from this address or subnet (repeatable); replaces the list, and '' clears it
    #[arg(long = "trusted-proxy", value_name = "CIDR", value_delimiter = ',')]
    pub trusted_proxies: Vec<String>,
    /// Serve routes only on nodes that match, as in `node.labels.edge==true` (repeatable); replaces the list, and '' selects all nodes
    #[arg(long = "edge-constraint", value_name = "EXPR")]
    pub edge_constraints: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OnOff {
    #[value(alias = "true")]
    On,
    #[value(alias = "false")]
    Off,
}

impl OnOff {
    pub fn is_on(self) -> bool {
        self == Self::On
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SchedulingArg {
    Pause,
    Resume,
}

#[derive(Debug, Args)]
pub struct VersionArgs {
    #[command(flatten)]
    pub output: OneOutput,
}

#[derive(Debug, Args)]
pub struct InfoArgs {
    #[command(flatten)]
    pub output: OneOutput,
}
