//! Shell completion. A small shell script runs `swarmctl` for each completion, so that it can offer the names of cluster objects.

use crate::args::Cli;
use crate::args::connection::{ConnectionArgs, Selection};
use crate::args::shell::Shell;
use crate::client::contexts::Contexts;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::service::labels;
use clap::{Arg, Command, FromArgMatches, ValueHint};
use clap_complete::CompleteEnv;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate, complete};
use clap_complete::env::{EnvCompleter, Fish, Shells, Zsh};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;
use swarm_model::STACK_LABEL;
use swarm_proto::v1;

const NAME: &str = "swarmctl";
/// Names the shell that asks for a completion.
const VARIABLE: &str = "SWARMCTL_COMPLETE";
/// How long the daemon may take to list names. It is short, because the user waits at the keyboard.
const DEADLINE: Duration = Duration::from_secs(1);
const CONNECTION_FLAGS: [&str; 4] = ["-H", "--host", "--identity", "--context"];
/// Characters that have a meaning in a shell.
const SPECIAL: &str = " \t\n\"'\\$`&|;<>()[]{}*?!#~";

/// If a shell has requested completions, prints them and exits.
pub fn answer() {
    CompleteEnv::with_factory(definition).var(VARIABLE).shells(Shells(&[&Bash, &Fish, &Zsh])).complete();
}

/// The script that completes `swarmctl` in this shell.
///
/// # Errors
/// None in practice: it is written to memory.
pub fn script(shell: Shell) -> io::Result<String> {
    let mut script = Vec::new();
    let completer: &dyn EnvCompleter = match shell {
        Shell::Bash => &Bash,
        Shell::Fish => &Fish,
        Shell::Zsh => &Zsh,
    };
    completer.write_registration(VARIABLE, NAME, NAME, NAME, &mut script)?;
    if shell == Shell::Zsh {
        // zsh autoloads this file during the first completion, so the file must also run the completer once.
        writeln!(script, "[[ $funcstack[1] = _{NAME} ]] && _clap_dynamic_completer_{NAME} \"$@\"")?;
    }
    Ok(String::from_utf8_lossy(&script).into_owned())
}

/// The command line, with functions that find the names for its values.
fn definition() -> Command {
    with_name_completers(with_short_names(Cli::command_for_environment()))
}

/// Turns the visible aliases of commands into hidden ones. Otherwise clap_complete would offer `list` and not `ls`.
fn with_short_names(command: Command) -> Command {
    // clap needs `'static` names. Leaking them does no harm, because this process exits right after printing the completions.
    let aliases: Vec<&'static str> =
        command.get_visible_aliases().map(|alias| &*alias.to_owned().leak()).collect();
    let command = if aliases.is_empty() { command } else { command.visible_alias(None).aliases(aliases) };
    command.mut_subcommands(with_short_names)
}

fn with_name_completers(command: Command) -> Command {
    command.mut_args(with_name_completer).mut_subcommands(with_name_completers)
}

fn with_name_completer(arg: Arg) -> Arg {
    let value_name = arg.get_value_names().and_then(<[_]>::first).map(ToString::to_string);
    let kind = match value_name.as_deref() {
        Some("CONTEXT") => return arg.add(ArgValueCompleter::new(context_candidates)),
        Some("NODE") => Kind::Nodes,
        Some("NETWORK") => Kind::Networks,
        Some("SANDBOX" | "FROM") => Kind::Sandboxes,
        Some("SERVICE") => Kind::Services { suffix: "" },
        Some("SERVICE=NUMBER") => Kind::Services { suffix: "=" },
        Some("STACK") => Kind::Stacks,
        // The command that `run` and `exec` start.
        _ if arg.is_trailing_var_arg_set() => return arg.value_hint(ValueHint::AnyPath),
        _ => return arg,
    };
    arg.add(ArgValueCompleter::new(move |typed: &OsStr| candidates(&kind, &typed.to_string_lossy())))
}

#[derive(Clone)]
enum Kind {
    Nodes,
    Networks,
    Sandboxes,
    /// `suffix` is appended to each name, such as the `=` of `SERVICE=NUMBER`.
    Services {
        suffix: &'static str,
    },
    Stacks,
}

/// The names that begin with what was typed. Empty if the daemon does not respond.
fn candidates(kind: &Kind, typed: &str) -> Vec<CompletionCandidate> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Ok(runtime) = runtime else { return Vec::new() };
    let found = runtime.block_on(async { tokio::time::timeout(DEADLINE, names(kind)).await });
    let names = found.ok().and_then(Result::ok).unwrap_or_default();
    names.into_iter().filter(|name| name.starts_with(typed)).map(CompletionCandidate::new).collect()
}

fn context_candidates(typed: &OsStr) -> Vec<CompletionCandidate> {
    let names = Contexts::of_user().names().unwrap_or_default().into_iter().map(|name| name.to_string());
    names.filter(|name| name.starts_with(&*typed.to_string_lossy())).map(CompletionCandidate::new).collect()
}

async fn names(kind: &Kind) -> Result<BTreeSet<String>, CliError> {
    let Some(selection) = selection() else { return Ok(BTreeSet::new()) };
    crate::client::ssh::forbid_prompts();
    let client = Client::connect(&Target::resolve(selection)?).await?;
    let services = async || client.services("").await;
    Ok(match kind {
        Kind::Nodes => {
            let nodes = client.nodes().await?;
            nodes.into_iter().map(|node| node.hostname).collect()
        }
        Kind::Networks => {
            let networks = call(client.control().list_networks(v1::ListNetworksRequest {})).await?.networks;
            networks.into_iter().filter_map(|network| Some(network.spec?.name)).collect()
        }
        Kind::Sandboxes => {
            let request = v1::ListSandboxesRequest { all: false };
            let sandboxes = call(client.local()?.list_sandboxes(request)).await?.sandboxes;
            sandboxes.into_iter().map(|sandbox| sandbox.name).filter(|name| !name.is_empty()).collect()
        }
        Kind::Services { suffix } => {
            services().await?.into_iter().map(|service| format!("{}{suffix}", service.name)).collect()
        }
        Kind::Stacks => {
            let stack = |service: v1::Service| labels(&service.document).remove(STACK_LABEL);
            services().await?.into_iter().filter_map(stack).collect()
        }
    })
}

/// The connection flags of the command line that is being typed. The rest of that line is incomplete, so only they are parsed.
fn selection() -> Option<Selection> {
    let words: Vec<String> = std::env::args().collect();
    let is_flag =
        |pair: &&[String]| pair.first().is_some_and(|word| CONNECTION_FLAGS.contains(&word.as_str()));
    let flags = words.windows(2).filter(is_flag).flatten().map(String::as_str);
    let parser = Cli::command_for_environment().subcommand_required(false).arg_required_else_help(false);
    let matches = parser.try_get_matches_from([NAME].into_iter().chain(flags)).ok()?;
    ConnectionArgs::from_arg_matches(&matches).ok()?.selection(&matches).ok()
}

/// The completer for bash. Unlike that of clap_complete, it can complete file names that contain spaces.
struct Bash;

impl EnvCompleter for Bash {
    fn name(&self) -> &'static str {
        "bash"
    }

    fn is(&self, name: &str) -> bool {
        name == "bash"
    }

    fn write_registration(
        &self,
        variable: &str,
        name: &str,
        program: &str,
        completer: &str,
        script: &mut dyn Write,
    ) -> io::Result<()> {
        writeln!(
            script,
            r#"_{name}() {{
    local IFS=$'\n'
    COMPREPLY=($({variable}=bash {completer} -- "${{COMP_WORDS[@]:0:COMP_CWORD+1}}" 2>/dev/null))
    [[ ${{#COMPREPLY[@]}} -ne 1 || $COMPREPLY != *[/=] ]] || compopt -o nospace
}}
complete -F _{name} {program}"#
        )
    }

    fn write_complete(
        &self,
        command: &mut Command,
        mut words: Vec<OsString>,
        current_dir: Option<&Path>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let LastWord { flag, typed } = pop_last_word(&mut words);
        let quote = typed.chars().next().filter(|first| matches!(first, '"' | '\''));
        let at = words.len();
        words.push(format!("{flag}{}", unquote(&typed)).into());
        for candidate in complete(command, words, at, current_dir)? {
            let value = candidate.get_value().to_string_lossy();
            let value = value.strip_prefix(&flag).unwrap_or(&value);
            match (quote, value.strip_prefix("~/")) {
                (Some('\''), _) => writeln!(out, "{}", value.replace('\'', "'\\''"))?,
                (Some(_), _) => writeln!(out, "{value}")?,
                // The `~` stays unescaped, so that the shell still expands it to the home directory.
                (None, Some(inside)) => writeln!(out, "~/{}", escape_for_shell(inside))?,
                (None, None) => writeln!(out, "{}", escape_for_shell(value))?,
            }
        }
        Ok(())
    }
}

/// The word under the cursor.
struct LastWord {
    /// The `--flag=` of `--flag=value`; empty for any other word.
    flag: String,
    /// The part that bash replaces with a completion.
    typed: String,
}

/// Bash splits `--flag=value` into three words and `--flag=` into two, so this may remove more than one.
fn pop_last_word(words: &mut Vec<OsString>) -> LastWord {
    let last = words.pop().unwrap_or_default().to_string_lossy().into_owned();
    if last == "=" {
        return LastWord { flag: pop_flag(words), typed: String::new() };
    }
    if words.last().is_some_and(|word| word == "=") {
        words.pop();
        return LastWord { flag: pop_flag(words), typed: last };
    }
    LastWord { flag: String::new(), typed: last }
}

/// Removes the last word, `--flag`, and returns it as `--flag=`.
fn pop_flag(words: &mut Vec<OsString>) -> String {
    format!("{}=", words.pop().unwrap_or_default().to_string_lossy())
}

/// Removes quotes and backslashes as the shell does. The word is still being typed, so a quote may be left open.
fn unquote(typed: &str) -> String {
    let (mut word, mut quote, mut rest) = (String::new(), None, typed.chars());
    while let Some(character) = rest.next() {
        match (quote, character) {
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if character == open => quote = None,
            (None | Some('"'), '\\') => word.extend(rest.next()),
            _ => word.push(character),
        }
    }
    word
}

/// Puts a backslash before each character that is special to the shell.
fn escape_for_shell(word: &str) -> String {
    let mut escaped = String::new();
    for character in word.chars() {
        if SPECIAL.contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_with_a_name_is_completed_from_the_cluster() {
        let mut open = vec![definition()];
        let mut completed = 0;
        while let Some(command) = open.pop() {
            open.extend(command.get_subcommands().cloned());
            completed +=
                command.get_arguments().filter(|arg| arg.get::<ArgValueCompleter>().is_some()).count();
        }
        assert!(completed >= 20, "{completed}");
    }

    #[test]
    fn words_keep_their_meaning_in_bash() {
        for (typed, word) in
            [("my\\ fi", "my fi"), ("\"my fi", "my fi"), ("'a\\b", "a\\b"), ("a\\", "a"), ("", "")]
        {
            assert_eq!(unquote(typed), word);
        }
        assert_eq!(escape_for_shell("my $1.yml"), "my\\ \\$1.yml");
        assert_eq!(unquote(&escape_for_shell("a 'b' \"c\" \\d")), "a 'b' \"c\" \\d");
    }
}
