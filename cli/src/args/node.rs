//! The flags of `node …`.

use super::output::{FORMAT_LONG_NODES, InspectOutput, ListOutput};
use super::swarm::{AvailabilityArg, RoleArg};
use super::values::{filter, label, reference, trimmed};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List the nodes of the cluster
    #[command(visible_alias = "list")]
    Ls(NodeLsArgs),
    /// Show nodes in full
    Inspect(NodeInspectArgs),
    /// Promote workers to managers
    Promote(NodesArgs),
    /// Demote managers to workers
    Demote(NodesArgs),
    /// Remove nodes that are down, and their endpoints, from the cluster
    #[command(visible_alias = "remove")]
    Rm(NodeRmArgs),
    /// Change a node's availability, labels or role
    Update(NodeUpdateArgs),
    /// List the endpoints on nodes
    Ps(NodePsArgs),
}

#[derive(Debug, Args)]
pub struct NodesArgs {
    /// Names or ids; `self` is this node
    #[arg(value_name = "NODE", required = true, value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeRmArgs {
    /// Remove a node even if it is not down; its sandboxes lose their networks
    #[arg(short, long)]
    pub force: bool,
    /// Names or ids; `self` is this node
    #[arg(value_name = "NODE", required = true, value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeUpdateArgs {
    /// Whether the node gets new tasks and endpoints; drain also moves its tasks to other nodes
    #[arg(long, value_enum, ignore_case = true)]
    pub availability: Option<AvailabilityArg>,
    /// Add a label, or change its value (may be repeated)
    #[arg(long = "label-add", value_name = "KEY=VALUE", value_parser = label)]
    pub label_add: Vec<(String, String)>,
    /// Remove a label (may be repeated)
    #[arg(long = "label-rm", value_name = "KEY", value_parser = trimmed::<String>)]
    pub label_rm: Vec<String>,
    /// Promote or demote the node
    #[arg(long, value_enum, ignore_case = true)]
    pub role: Option<RoleArg>,
    /// Refuse the change unless the node still has this revision (see `node inspect`)
    #[arg(long, value_name = "REVISION")]
    pub if_revision: Option<u64>,
    /// A name or id; `self` is this node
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
pub struct NodePsArgs {
    #[command(flatten)]
    pub output: ListOutput,
    /// Names or ids; `self` (the default) is this node
    #[arg(value_name = "NODE", value_parser = reference)]
    pub nodes: Vec<String>,
}

#[derive(Debug, Args)]
#[command(mut_arg("format", |format| format.long_help(FORMAT_LONG_NODES)))]
pub struct NodeLsArgs {
    /// Show only nodes with id=, name=, role=, label= or membership= (may be repeated)
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = filter)]
    pub filters: Vec<(String, String)>,
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct NodeInspectArgs {
    /// Show as text instead of JSON
    #[arg(long, conflicts_with_all = ["format", "quiet"])]
    pub pretty: bool,
    #[command(flatten)]
    pub output: InspectOutput,
    /// Names or ids; `self` is this node
    #[arg(value_name = "NODE", required = true, value_parser = reference)]
    pub nodes: Vec<String>,
}
