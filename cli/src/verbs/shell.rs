//! `completion` and `man`, which need no daemon.

use crate::args::shell::{CompletionArgs, ManArgs};
use crate::completion;
use crate::error::CliError;
use crate::render::manual;
use crate::stdio::print;

pub fn completion(args: &CompletionArgs) -> Result<(), CliError> {
    let failed = |e: std::io::Error| CliError::Failed(format!("cannot write the completion script: {e}"));
    print(&completion::script(args.shell).map_err(failed)?)
}

pub fn man(args: &ManArgs) -> Result<(), CliError> {
    let failed = |e: std::io::Error| {
        CliError::Failed(format!("cannot write manual pages to {}: {e}", args.dir.display()))
    };
    for (name, text) in manual::pages().map_err(failed)? {
        std::fs::write(args.dir.join(name), text).map_err(failed)?;
    }
    Ok(())
}
