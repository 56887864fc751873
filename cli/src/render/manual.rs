//! Generates manual pages from the definitions that also parse the command line.

use crate::args::Cli;
use clap::{Command, CommandFactory};
use clap_mangen::Man;
use std::io;

/// An empty argument in roff. A plain empty string would be left out, and roff would print the version in place of the date.
const NO_DATE: &str = "\"\"";

/// File names and texts of the manual pages: one for `swarmctl`, one for each of its commands.
///
/// # Errors
/// None in practice: pages are rendered in memory.
pub fn pages() -> io::Result<Vec<(String, String)>> {
    let mut command = Cli::command();
    command.build();
    let (mut pages, mut unvisited) = (Vec::new(), vec![command]);
    while let Some(command) = unvisited.pop() {
        unvisited.extend(command.get_subcommands().filter(|command| !command.is_hide_set()).cloned());
        pages.push(page(command)?);
    }
    Ok(pages)
}

fn page(command: Command) -> io::Result<(String, String)> {
    let page = Man::new(command)
        .date(NO_DATE)
        .source(concat!("swarmd ", env!("CARGO_PKG_VERSION")))
        .manual("swarmd Manual");
    let mut text = Vec::new();
    page.render(&mut text)?;
    // The text after the options in the help (exit codes and examples) gets a better heading.
    let text = String::from_utf8_lossy(&text).replace("\n.SH EXTRA\n", "\n.SH NOTES\n");
    Ok((page.get_filename(), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_has_a_manual_page() {
        let pages = pages().unwrap();
        let text = |name: &str| {
            let found = pages.iter().find(|(file, _)| file == name);
            found.map(|(_, text)| text.clone()).unwrap_or_else(|| panic!("no {name}"))
        };
        assert!(text("swarmctl.1").contains("swarmctl\\-network(1)"));
        assert!(text("swarmctl.1").contains(".SH NOTES") && text("swarmctl.1").contains("SWARM_HOST"));
        assert!(text("swarmctl-network-create.1").contains("\\fBswarmctl network create\\fR"));
        assert!(
            text("swarmctl-sandbox-run.1").contains("sandbox run")
                && !text("swarmctl.1").contains("swarmctl\\-run")
        );
        assert!(pages.iter().all(|(file, text)| file != "swarmctl-man.1" && text.starts_with(".ie")));
    }
}
