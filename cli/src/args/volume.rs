//! Arguments of `volume …`.

use super::output::ListOutput;
use super::values::reference;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List the local volumes of services and the nodes that hold them
    #[command(visible_alias = "list")]
    Ls(VolumeLsArgs),
    /// Reassign the volumes of a node that left or was removed to another node
    ///
    /// Use this after a host has rejoined with a new node ID. No data is copied: the node's Docker engine must already have the volumes.
    Adopt(VolumeAdoptArgs),
    /// Forget which node holds a volume, so that the next task can start on any node
    ///
    /// The data is not deleted. The next task uses the volume of that name on its node, which may be empty or outdated.
    Forget(VolumeForgetArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("quiet", |arg| arg.help("Only display volume names")))]
pub struct VolumeLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct VolumeAdoptArgs {
    /// Former node that held the volumes [default: former nodes with the same hostname as NODE]
    #[arg(long, value_name = "HOSTNAME|ID", value_parser = reference)]
    pub from: Option<String>,
    /// Node that now has the data
    #[arg(value_name = "NODE", value_parser = reference)]
    pub node: String,
}

#[derive(Debug, Args)]
pub struct VolumeForgetArgs {
    /// Forget only the copy on this current or former node [default: all nodes]
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// Volume name, as shown by `volume ls`
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
}
