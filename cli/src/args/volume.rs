//! Arguments of `volume …`.

use super::filter;
use super::output::{FORMAT_HELP, Format, ListOutput, PrettyInspectOutput, format};
use super::values::reference;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List the local volumes of services, with their nodes and sizes
    #[command(visible_alias = "list")]
    Ls(VolumeLsArgs),
    /// Display detailed information on one or more volumes
    Inspect(VolumeInspectArgs),
    /// Move a volume and its tasks to another node
    ///
    /// The tasks are stopped while the data is copied. Other volumes that they mount move too. The old copy is kept and marked as
    /// outdated. If the move fails, the tasks start again on the old node.
    Move(VolumeMoveArgs),
    /// Back up volumes now
    ///
    /// The volumes need `x-backup` in their stack file. The cluster's state is backed up too if it has changed. The backups stay for at
    /// least 30 days.
    Backup(VolumeBackupArgs),
    /// List the backups in the repository, oldest first, or remove some
    Backups(VolumeBackupsArgs),
    /// Restore a volume from a backup
    ///
    /// Volumes that a task mounts together are restored together. Their tasks stop once the download is verified, and migrations run
    /// again afterward. The current data is kept in a volume of its own.
    Restore(VolumeRestoreArgs),
    /// Write the files of a volume to a tar archive
    Export(VolumeExportArgs),
    /// Fill a volume from a directory or an uncompressed tar archive
    ///
    /// The volume changes only after all files have been unpacked and verified. No container may be using it.
    Import(VolumeImportArgs),
    /// Delete volumes with their data
    #[command(visible_alias = "remove")]
    Rm(VolumeRmArgs),
    /// Reassign the volumes of a node that left or was removed to another node
    ///
    /// Use this after a host has rejoined with a new node ID. No data is copied: the node's Docker engine must already have the volumes.
    Adopt(VolumeAdoptArgs),
    /// Forget which node holds a volume, so that the next task can start on any node
    ///
    /// The data is not deleted. The next task uses the volume of that name on its node, which may be empty or outdated. This also accepts the loss of a
    /// volume for which a task is waiting.
    Forget(VolumeForgetArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("quiet", |arg| arg.help("Only display volume names")))]
#[command(mut_arg("filters", |arg| filter::VOLUMES.define(arg)))]
pub struct VolumeLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
#[command(mut_arg("quiet", |arg| arg.help("Only display volume names")))]
pub struct VolumeInspectArgs {
    #[command(flatten)]
    pub output: PrettyInspectOutput,
    /// Volume names, as shown by `volume ls`
    #[arg(value_name = "NAME", required = true, value_parser = reference)]
    pub names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct VolumeMoveArgs {
    /// Source node, if several have a volume of this name
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub from: Option<String>,
    /// Check the move and show what it would stop and copy
    #[arg(long)]
    pub dry_run: bool,
    /// Exit once the move has begun
    #[arg(short, long, conflicts_with = "dry_run")]
    pub detach: bool,
    /// Abort the move in progress
    #[arg(long, conflicts_with_all = ["node", "dry_run", "detach"])]
    pub cancel: bool,
    /// Volume name, as shown by `volume ls`
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
    /// Target node
    #[arg(value_name = "NODE", value_parser = reference, required_unless_present = "cancel")]
    pub node: Option<String>,
}

#[derive(Debug, Args)]
pub struct VolumeExportArgs {
    /// Node to read from [default: the node with the current copy]
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// Export a volume that is in use; the archive may be inconsistent
    #[arg(long)]
    pub live: bool,
    /// Allow exporting a copy that a move has left behind
    #[arg(long, requires = "node")]
    pub outdated: bool,
    /// Keep the holes of sparse files instead of writing zeros; BusyBox tar cannot unpack such files
    #[arg(long)]
    pub sparse: bool,
    /// Replace FILE if it exists
    #[arg(short, long)]
    pub force: bool,
    /// Volume name, as shown by `volume ls`
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
    /// Archive to write, or `-` for standard output
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct VolumeImportArgs {
    /// Node to write to; required for a new volume [default: the node with the current copy]
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// Delete the files that the volume already has
    #[arg(long)]
    pub replace: bool,
    /// Stack that owns a new volume, so that its deployers may mount it
    #[arg(long, value_name = "STACK", value_parser = reference)]
    pub stack: Option<String>,
    /// Volume name, as shown by `volume ls`
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
    /// Directory or archive to read, or `-` for standard input
    #[arg(value_name = "PATH")]
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct VolumeRmArgs {
    /// Delete the copy on this node; required if there are several
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// Delete only the copies that moves have left behind
    #[arg(long)]
    pub outdated: bool,
    /// Delete the data of a global or scaled-down service, or an outdated copy while no ready node has a current one
    #[arg(short, long)]
    pub force: bool,
    /// Volume names, as shown by `volume ls`
    #[arg(value_name = "NAME", value_parser = reference, required = true)]
    pub names: Vec<String>,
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

#[derive(Debug, Args)]
pub struct VolumeBackupArgs {
    /// Volume names, as shown by `volume ls` [default: all that have `x-backup`]
    #[arg(value_name = "NAME", value_parser = reference)]
    pub names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct VolumeBackupsArgs {
    #[arg(long, value_name = "FORMAT", value_parser = format, help = FORMAT_HELP)]
    pub format: Option<Format>,
    /// Only display IDs
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
    /// Remove these backups, with all their volumes
    #[arg(long, value_name = "ID", value_parser = reference, num_args = 1.., conflicts_with_all = ["format", "quiet", "name"])]
    pub remove: Vec<String>,
    /// Also remove the backups of other clusters and servers
    #[arg(short, long, requires = "remove")]
    pub force: bool,
    /// Only list the backups of this volume
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: Option<String>,
}

#[derive(Debug, Args)]
pub struct VolumeRestoreArgs {
    /// Backup to restore, as shown by `volume backups` [default: the latest]
    #[arg(long, value_name = "ID", value_parser = reference)]
    pub at: Option<String>,
    /// Fill a new volume of this name, and leave the original and its tasks alone
    #[arg(long = "as", value_name = "NAME", value_parser = reference)]
    pub new_name: Option<String>,
    /// Node to restore on [default: the node with the volume]
    #[arg(long, value_name = "NODE", value_parser = reference)]
    pub node: Option<String>,
    /// Do not run hooks and migration jobs again
    #[arg(long)]
    pub no_migrations: bool,
    /// Only show the plan
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation at a terminal
    #[arg(short, long)]
    pub yes: bool,
    /// Abort the restore in progress
    #[arg(long, conflicts_with_all = ["at", "new_name", "node", "dry_run"])]
    pub cancel: bool,
    /// Volume name, as shown by `volume backups`
    #[arg(value_name = "NAME", value_parser = reference)]
    pub name: String,
}
