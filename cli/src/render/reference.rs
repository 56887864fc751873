//! Renders docs/reference/cli.md from the definitions that also parse the command line, and checks that the page in the repository is current.
//!
//! `UPDATE_GOLDEN=1 make test-one PACKAGE=swarmctl` regenerates the page. Review the diff before you commit it.

use crate::args::Cli;
use crate::args::groups::GROUPS;
use clap::builder::StyledStr;
use clap::{Arg, ArgAction, ArgGroup, Command, CommandFactory};

/// The related pages of each of the [`GROUPS`], which are the sections of the page.
const SEE_ALSO: [&str; GROUPS.len()] = [
    "[Services](../concepts/services.md), [Stack files](stack-files.md), [Networks](../concepts/networks.md), \
     [Network policies](../guides/network-policies.md)",
    "[Installation](../getting-started/install.md), [Configuration](configuration.md#cluster-settings), \
     [Managers](../concepts/managers.md), [Drain](../guides/drain.md), [Backup](../guides/backup.md), \
     [Security](../guides/security.md)",
    "[Check the cluster](../guides/doctor.md), [Trace packets](../guides/trace.md)",
    "[Networks](../concepts/networks.md), [Published ports](../concepts/published-ports.md), \
     [Virtual machines](../guides/virtual-machines.md)",
];

const HEAD: &str = "\
<!-- Generated from cli/src/args by `UPDATE_GOLDEN=1 make test-one PACKAGE=swarmctl`. Change the help texts there, not this page. -->

# Commands

`swarmctl COMMAND --help` and the man pages (`man swarmctl-network-create`) contain the same information.
`swarmctl run`, `exec`, `ps`, `rm`, `attach` and `detach` are aliases of the `sandbox` commands. As in Docker, `init`, `join`, `join-token`,
`leave`, `update`, `unlock`, `unlock-key` and `ca` also work after `swarm`, as in `swarmctl swarm init`.

";

const LONGEST_USAGE: usize = 120;
/// The heading of the options that `init`, `join` and `restore` share.
const NODE_OPTIONS: &str = "Node options";

const NAMES: &str = "\
## Names and IDs

Commands accept an object's name, its ID, or a prefix of its ID. Read-only commands accept any unique prefix. Commands that change or
remove an object, or that run in a sandbox, require at least the 12 characters that lists show, so a mistyped name cannot match another
object. These commands print the name and ID of the object that they changed.
";

const EXIT_CODES: &str = "\
## Exit codes

| code | meaning |
| --- | --- |
| 0 | success |
| 1 | failure, or rejected by the daemon or the cluster |
| 2 | usage error: an invalid command, flag or value |
| 3 | not found |
| 4 | unavailable or timed out |
| 5 | permission denied, or an invalid token |
| 130 | interrupted by Ctrl-C |

`sandbox run` and `sandbox exec` exit with the command's exit code. `sandbox run` exits with 125 if it fails itself, 126 if the command
cannot be executed, and 127 if it is not found.
";

fn page() -> String {
    let mut root = Cli::command();
    root.build();
    let sections: Vec<_> = GROUPS
        .iter()
        .zip(SEE_ALSO)
        .map(|((title, names), more)| {
            let named = names.iter().filter_map(|name| root.find_subcommand(name));
            (title, more, named.flat_map(visible_commands).collect::<Vec<Command>>())
        })
        .collect();

    let mut page = HEAD.to_owned() + "| topic | commands |\n| --- | --- |\n";
    for (title, _, commands) in &sections {
        let links: Vec<String> = commands.iter().map(|c| link(&name(c))).collect();
        page += &format!("| {} | {} |\n", link(title), links.join(", "));
    }
    page += &format!(
        "\nFor all commands: {}, {}, {}, {}, {}.\n",
        link("Global options"),
        link(NODE_OPTIONS),
        link("Names and IDs"),
        link("Output formats"),
        link("Exit codes")
    );
    page += "\n## Global options\n\nEvery command accepts these options. `swarmctl --version` prints the client's version.\n\n";
    page += &table("option", root.get_arguments().filter(|arg| arg.is_global_set() || is_help(arg)));
    page = page + &node_options(&root) + "\n" + NAMES;
    for (title, more, commands) in sections {
        page += &format!("\n## {title}\n\nSee also: {more}.\n");
        page.extend(commands.into_iter().map(section));
    }
    page + &output_formats(&root) + "\n" + EXIT_CODES
}

/// The command and the commands below it, without hidden ones and without those that only group others.
fn visible_commands(command: &Command) -> Vec<Command> {
    let own = (!command.is_subcommand_required_set()).then(|| command.clone());
    let below = command.get_subcommands().filter(|below| !below.is_hide_set()).flat_map(visible_commands);
    own.into_iter().chain(below).collect()
}

/// The words after `swarmctl`.
fn name(command: &Command) -> String {
    let whole = command.get_bin_name().unwrap_or_default();
    whole.strip_prefix("swarmctl ").unwrap_or(whole).to_owned()
}

/// A link to the heading on the same page.
fn link(heading: &str) -> String {
    format!("[{heading}](#{})", heading.to_lowercase().replace(' ', "-").replace(',', ""))
}

fn section(mut command: Command) -> String {
    let usage = command.render_usage().to_string();
    let usage: Vec<String> =
        usage.lines().map(|line| short_usage(line.trim_start_matches("Usage:").trim())).collect();
    let mut text = format!("\n### {}\n\n{}.", name(&command), plain(command.get_about()));
    let aliases: Vec<String> = command.get_visible_aliases().map(|alias| format!("`{alias}`")).collect();
    if !aliases.is_empty() {
        text += &format!(" Aliases: {}.", aliases.join(", "));
    }
    text += &format!("\n\n```\n{}\n```\n", usage.join("\n"));
    let visible =
        command.get_arguments().filter(|arg| !arg.is_global_set() && !is_help(arg) && !arg.is_hide_set());
    let (shared, own): (Vec<&Arg>, Vec<&Arg>) = visible.partition(|arg| is_node_option(&command, arg));
    let (arguments, options): (Vec<&Arg>, Vec<&Arg>) = own.into_iter().partition(|arg| arg.is_positional());
    for (heading, args) in [("argument", arguments), ("option", options)] {
        if !args.is_empty() {
            text += &format!("\n{}", table(heading, args.into_iter()));
        }
    }
    if !shared.is_empty() {
        text += &format!("\nAlso accepts the {}.\n", link(&NODE_OPTIONS.to_lowercase()));
    }
    text + &notes_and_examples(&plain(command.get_after_help()))
}

/// Renders the text after a command's options: sentences as a paragraph, and the lines after `Example:` or `Examples:` as code.
fn notes_and_examples(after_help: &str) -> String {
    let parts = after_help.split_once("Examples:").or_else(|| after_help.split_once("Example:"));
    let (notes, examples) = parts.unwrap_or((after_help, ""));
    let mut text = if notes.trim().is_empty() { String::new() } else { format!("\n{}\n", notes.trim()) };
    let lines: Vec<&str> = examples.trim().lines().map(str::trim).collect();
    if !lines.is_empty() {
        text += &format!("\nExamples:\n\n```\n{}\n```\n", lines.join("\n"));
    }
    text
}

/// clap makes a group of the fields of a struct, and names it after the struct.
fn is_node_option(command: &Command, arg: &Arg) -> bool {
    let groups = command.get_groups().filter(|group| group.get_id() == "AddressArgs");
    groups.flat_map(ArgGroup::get_args).any(|id| id == arg.get_id())
}

fn node_options(root: &Command) -> String {
    let init = root.find_subcommand("init").expect("init");
    let options = table("option", init.get_arguments().filter(|arg| is_node_option(init, arg)));
    format!(
        "\n## {NODE_OPTIONS}\n\n`init`, `join` and `restore` accept these options. See [Configuration](configuration.md#node-settings) to \
         change them later.\n\n{options}"
    )
}

/// Shortens a long usage line. `update` needs at least one of its options, so clap writes all of them into this line, although the table
/// below lists them too.
fn short_usage(line: &str) -> String {
    match line.split_once(" [OPTIONS]") {
        Some((command, _)) if line.len() > LONGEST_USAGE => format!("{command} [OPTIONS]"),
        _ => line.to_owned(),
    }
}

fn table<'a>(heading: &str, args: impl Iterator<Item = &'a Arg>) -> String {
    let rows: Vec<[String; 3]> = args.map(row).collect();
    // Most commands have no defaults.
    let has_default = rows.iter().any(|[_, _, default]| !default.is_empty());
    let columns = if has_default { 3 } else { 2 };
    let header = [heading.to_owned(), "description".to_owned(), "default".to_owned()];
    let line = |cells: &[String; 3]| format!("| {} |\n", cells[..columns].join(" | ")).replace("|  |", "| |");
    let rule = format!("|{}\n", " --- |".repeat(columns));
    [line(&header), rule].into_iter().chain(rows.iter().map(line)).collect()
}

/// Name, meaning and default of an argument. Help texts name defaults that clap does not know as `[default: …]`.
fn row(arg: &Arg) -> [String; 3] {
    let help = plain(arg.get_help());
    let (mut meaning, mut default) = match help.split_once("[default: ") {
        Some((meaning, default)) => (meaning.trim().to_owned(), default.trim_end_matches(']').to_owned()),
        None => (help, String::new()),
    };
    let takes_value = arg.get_action().takes_values();
    if takes_value && !arg.get_default_values().is_empty() {
        let values: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        default = values.join(", ");
    }
    let values = arg.get_possible_values();
    let values: Vec<String> = values.iter().map(|value| format!("`{}`", value.get_name())).collect();
    if takes_value && !values.is_empty() {
        let list = values.join(", ");
        meaning = if meaning.is_empty() { list } else { format!("{meaning} ({list})") };
    }
    if let Some(variable) = arg.get_env() {
        meaning += &format!(" (env: `{}`)", variable.to_string_lossy());
    }
    let short = arg.get_short().filter(|_| !arg.is_positional()).map(|short| format!("`-{short}`, "));
    let name = format!("{}`{}`", short.unwrap_or_default(), without_short(arg));
    [name, meaning, default].map(|cell| cell.replace('|', "\\|"))
}

/// `--driver <DRIVER>` or `[NODE]...`, as the help writes it.
fn without_short(arg: &Arg) -> String {
    match arg.get_long() {
        Some(_) => arg.clone().short(None).to_string(),
        None => arg.to_string(),
    }
}

fn is_help(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Help | ArgAction::HelpShort | ArgAction::HelpLong)
}

fn plain(text: Option<&StyledStr>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}

/// Explains `--format`, with the text from the help of `info`.
fn output_formats(root: &Command) -> String {
    let info = root.find_subcommand("info").expect("info");
    let format = info.get_arguments().find(|arg| arg.get_id() == "format").expect("info --format");
    // Shows templates as code, including the quotes that a shell needs.
    let text = plain(format.get_long_help()).replace("'{{", "`'{{").replace("}}'", "}}'`");
    format!("\n## Output formats\n\n`--format` accepts {}\n", text.trim_start_matches("Output format: "))
        + "\nTables show rounded times, such as `3 minutes ago`. JSON and templates have the exact time in RFC 3339.\n"
}

#[test]
fn page_in_the_repository_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");
    let page = page();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let kept = std::fs::read_to_string(path).unwrap_or_default();
    let mut lines = kept.lines().chain([""]).zip(page.lines().chain([""])).enumerate();
    if kept != page {
        let (nth, (kept, page)) = lines.find(|(_, (kept, page))| kept != page).unwrap_or_default();
        panic!(
            "docs/reference/cli.md is out of date; regenerate it with `UPDATE_GOLDEN=1 make test-one PACKAGE=swarmctl`\n\
             line {}:\n  page: {kept}\n  now:  {page}",
            nth + 1
        );
    }
}
