//! Arguments of `completion` and `man`. Both describe the command line itself and need no daemon.

use clap::{Args, ValueEnum};
use std::path::PathBuf;

const COMPLETION_EXAMPLES: &str = "\
Examples:
  source <(swarmctl completion bash)    # current shell only
  swarmctl completion bash >/etc/bash_completion.d/swarmctl
  swarmctl completion zsh >\"${fpath[1]}/_swarmctl\"
  swarmctl completion fish >~/.config/fish/completions/swarmctl.fish";

#[derive(Debug, Args)]
#[command(after_help = COMPLETION_EXAMPLES)]
pub struct CompletionArgs {
    /// Shell to generate the script for
    #[arg(value_enum, ignore_case = true)]
    pub shell: Shell,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

#[derive(Debug, Args)]
pub struct ManArgs {
    /// Existing directory to write the man pages to
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
}
