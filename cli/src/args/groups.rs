//! Groups the commands in `swarmctl --help`. clap has headings only for options.

use clap::Command;
use clap::builder::StyledStr;
use std::fmt::Write;

/// Each heading and its commands, in the order of the help and of docs/reference/cli.md.
#[rustfmt::skip]
pub const GROUPS: [(&str, &[&str]); 4] = [
    ("Applications", &["stack", "service", "job", "image", "route", "certificate", "secret", "config", "volume", "network", "policy"]),
    ("Cluster", &[
        "host", "context", "node", "init", "join", "join-token", "leave", "rejoin", "update", "backup", "restore", "unlock", "unlock-key", "ca", "user",
    ]),
    ("Diagnosis", &["info", "doctor", "events", "trace", "top", "ui", "version"]),
    ("Other", &["sandbox", "completion"]),
];

pub fn with_grouped_help(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "{header}{heading}:{header:#}\n{}", command_list(&root, names).ansi());
    }
    let _ = write!(template, "{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

/// Lets clap align these commands and wrap their descriptions to the terminal's width.
fn command_list(root: &Command, names: &[&'static str]) -> StyledStr {
    let summary = |&name| Some(Command::new(name).about(root.find_subcommand(name)?.get_about()?.clone()));
    Command::new("group")
        .subcommands(names.iter().filter_map(summary))
        .disable_help_subcommand(true)
        .max_term_width(super::HELP_WIDTH)
        .help_template("{subcommands}")
        .render_help()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use clap::CommandFactory;

    #[test]
    fn help_lists_each_visible_command_once_and_no_hidden_one() {
        let help = with_grouped_help(Cli::command()).render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            let count = help.matches(&format!("\n  {name} ")).count();
            assert_eq!(count, usize::from(!command.is_hide_set()), "check `{name}` in GROUPS:\n{help}");
        }
    }
}
