//! The flags of `volume …`.

use super::output::ListOutput;
use super::values::reference;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List the local volumes of services, and the nodes that hold them
    #[command(visible_alias = "list")]
    Ls(VolumeLsArgs),
    /// Give a node the volumes of a node that has left or was removed
    ///
    /// Use this after a host has rejoined under a new node id. No data is copied: the node's Docker engine must have the volumes.
    Adopt(VolumeAdoptArgs),
    /// Forget which node holds a volume, so that the next task can start on any node
    ///
    /// The data is not deleted. The next task uses the volume of that name on its node, which may be empty or outdated.
    Forget(VolumeForgetArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("quiet", |arg| arg.help("Print names only")))]
pub struct VolumeLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct VolumeAdoptArgs {
    /// The former node [default: former nodes with the same hostname as NODE]
    #[arg(long, value_name = "HOSTNAME|ID", value_parser = reference)]
    pub from: Option<String>,
    /// The node that has the data now
    #[arg(value_name = "NODE", value_parser = reference)]
    pub node: String,
}

#[derive(Debug, Args)]
pub struct VolumeForgetArgs {
    /// Forget only the copy on this current or former node [default: all nodes]
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// The volume's name, as `volume ls` prints it
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
}
