//! Arguments of `top`.

use super::output::OneOutput;
use clap::Args;

#[derive(Debug, Args)]
pub struct TopArgs {
    /// Print one snapshot and exit (implied by `--format`, or when stdout is not a terminal)
    #[arg(long)]
    pub once: bool,
    #[command(flatten)]
    pub output: OneOutput,
}
