//! Arguments of `doctor`.

use super::output::OneOutput;
use super::values::{path, reference};
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Write a support bundle (tar) with the problems, state and recent logs of all nodes, without secrets (`-` for stdout)
    #[arg(long, value_name = "FILE", value_parser = path(), conflicts_with_all = ["nodes", "format"])]
    pub bundle: Option<PathBuf>,
    /// Overwrite the file if it exists
    #[arg(long, requires = "bundle")]
    pub force: bool,
    #[command(flatten)]
    pub output: OneOutput,
    /// Names or IDs of the nodes to check (`self` for this node) [default: all nodes]
    #[arg(value_name = "NODE", value_parser = reference)]
    pub nodes: Vec<String>,
}
