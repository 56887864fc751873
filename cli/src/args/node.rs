//! Arguments of `node …`.

use super::filter;
use super::output::{FORMAT_LONG_NODES, ListOutput, PrettyInspectOutput};
use super::swarm::{AvailabilityArg, RoleArg};
use super::values::{duration_ms, label, reference, trimmed, whole_number};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List nodes in the cluster
    #[command(visible_alias = "list")]
    Ls(NodeLsArgs),
    /// Display detailed information on one or more nodes
    Inspect(NodeInspectArgs),
    /// Promote one or more workers to manager
    Promote(NodesArgs),
    /// Demote one or more managers to worker
    Demote(NodesArgs),
    /// Remove one or more down nodes and their endpoints from the cluster
    #[command(visible_alias = "remove")]
    Rm(NodeRmArgs),
    /// Replace a lost node with another one, and restore its volumes there
    ///
    /// Shows how old the backups are, and asks. OLD is removed, and NEW gets its labels and the services that are constrained to it.
    Replace(NodeReplaceArgs),
    /// Update a node's availability, labels or role
    Update(NodeUpdateArgs),
    /// List network endpoints on nodes (for tasks, see `service ps`)
    Ps(NodePsArgs),
}

#[derive(Debug, Args)]
pub struct NodesArgs {
    /// Node names or IDs (`self` for this node)
    #[arg(value_name = "NODE", required = true, value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeReplaceArgs {
    /// Backup to restore for its stack, as shown by `volume backups` (repeatable) [default: the latest]
    #[arg(long, value_name = "ID", value_parser = reference, conflicts_with = "no_restore")]
    pub at: Vec<String>,
    /// Do not run hooks and migration jobs again
    #[arg(long)]
    pub no_migrations: bool,
    /// Restore nothing, because NEW still has the data; run `volume adopt` afterward
    #[arg(long, conflicts_with = "no_migrations")]
    pub no_restore: bool,
    /// Continue although OLD still responds, NEW already has files in the volumes, or a volume's backup is in doubt
    #[arg(short, long)]
    pub force: bool,
    /// Only show the plan
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Name or ID of the lost node
    #[arg(value_name = "OLD", value_parser = reference)]
    pub old: String,
    /// Name or ID of a ready node (`self` for this node)
    #[arg(value_name = "NEW", value_parser = reference)]
    pub new: String,
}

#[derive(Debug, Args)]
pub struct NodeRmArgs {
    /// Remove a node even if it is not down, which disconnects its containers and sandboxes
    #[arg(short, long)]
    pub force: bool,
    /// Node names or IDs (`self` for this node)
    #[arg(value_name = "NODE", required = true, value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeUpdateArgs {
    /// Availability of the node: pause blocks new tasks and endpoints, drain also moves its tasks to other nodes
    #[arg(long, value_enum, ignore_case = true)]
    pub availability: Option<AvailabilityArg>,
    /// Add or update a node label (repeatable)
    #[arg(long = "label-add", value_name = "KEY=VALUE", value_parser = label)]
    pub label_add: Vec<(String, String)>,
    /// Remove a node label (repeatable)
    #[arg(long = "label-rm", value_name = "KEY", value_parser = trimmed::<String>)]
    pub label_rm: Vec<String>,
    /// Role of the node
    #[arg(long, value_enum, ignore_case = true)]
    pub role: Option<RoleArg>,
    /// Update only if the node is still at this revision (see `node inspect`)
    #[arg(long, value_name = "REVISION", value_parser = whole_number::<u64>)]
    pub if_revision: Option<u64>,
    /// With `--availability drain`: wait until the node's tasks run on other nodes, and fail if one cannot
    #[arg(long)]
    pub wait: bool,
    /// Stop waiting after this time [default: after 10m without progress]
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = duration_ms)]
    pub timeout: Option<u64>,
    /// With `--availability drain`: list the affected tasks and volumes, and change nothing
    #[arg(long, conflicts_with_all = ["wait", "timeout", "label_add", "label_rm", "role", "if_revision"])]
    pub dry_run: bool,
    /// Node name or ID (`self` for this node)
    #[arg(value_name = "NODE", value_parser = reference)]
    pub node: String,
}

impl NodeUpdateArgs {
    pub fn changes_nothing(&self) -> bool {
        self.availability.is_none()
            && self.role.is_none()
            && self.label_add.is_empty()
            && self.label_rm.is_empty()
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::ENDPOINTS.define(arg)))]
pub struct NodePsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Node names or IDs [default: `self`, this node]
    #[arg(value_name = "NODE", value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
#[command(mut_arg("format", |format| format.long_help(FORMAT_LONG_NODES)))]
#[command(mut_arg("filters", |arg| filter::NODES.define(arg)))]
pub struct NodeLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct NodeInspectArgs {
    #[command(flatten)]
    pub output: PrettyInspectOutput,
    /// Node names or IDs (`self` for this node)
    #[arg(value_name = "NODE", required = true, value_parser = reference)]
    pub nodes: Vec<String>,
}
