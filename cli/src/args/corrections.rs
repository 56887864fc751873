//! Rewrites unambiguous arguments that clap rejects: `--internal=true` and `service create --host NAME:IP`, which Docker's commands
//! accept, and a list that ends with a comma.

use super::Cli;
use super::docker_hints::command_path;
use super::groups::with_grouped_help;
use super::spec_values::extra_host;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Error};
use std::ffi::OsString;
use swarm_model::typed::yes_or_no;

/// Parses a whole command line. Its first word is the program's name.
pub fn parse(mut line: Vec<OsString>) -> Result<ArgMatches, Error> {
    super::dashes::check(&line)?;
    loop {
        let error = match Cli::command_for_environment().try_get_matches_from(&line) {
            Ok(matches) => return Ok(matches),
            // Grouping renders the lists of commands, which only the help needs.
            Err(error) if shows_help(&error) => {
                return with_grouped_help(Cli::command_for_environment()).try_get_matches_from(&line);
            }
            Err(error) => error,
        };
        // No correction applies to its own result, so the loop ends.
        line = corrected(line, &error).ok_or(error)?;
    }
}

fn shows_help(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand)
}

/// The line with the argument that caused the error rewritten. `None` if there is no unambiguous correction.
fn corrected(line: Vec<OsString>, error: &Error) -> Option<Vec<OsString>> {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let value = text(ContextKind::InvalidValue)?;
    // clap names a flag with its value, as in `--subnet <CIDR>`.
    let flag = text(ContextKind::InvalidArg)?.split(' ').next()?;
    match error.kind() {
        ErrorKind::TooManyValues => without_boolean_value(line, flag, value),
        ErrorKind::ValueValidation if value.is_empty() => without_trailing_comma(line, flag),
        ErrorKind::ValueValidation if flag == "--host" && extra_host(value).is_ok() => {
            with_add_host(line, value)
        }
        _ => None,
    }
}

/// `--host` is the global flag that says where to connect, and `NAME:IP` is no valid value of it.
fn with_add_host(mut line: Vec<OsString>, value: &str) -> Option<Vec<OsString>> {
    let joined = OsString::from(format!("--host={value}"));
    let is_separate = |at: usize| line.get(at..at + 2).is_some_and(|pair| pair == ["--host", value]);
    let at = (0..line.len()).find(|at| is_separate(*at) || line.get(*at) == Some(&joined))?;
    let end = if is_separate(at) { at + 2 } else { at + 1 };
    let before = line.iter().take(at).skip(1).map(|word| word.to_string_lossy().into_owned());
    if command_path(before) != "service create" {
        return None;
    }
    line.splice(at..end, [format!("--add-host={value}").into()]);
    Some(line)
}

/// Turns `--flag=true` into `--flag`, and removes `--flag=false`.
fn without_boolean_value(mut line: Vec<OsString>, flag: &str, value: &str) -> Option<Vec<OsString>> {
    let is_on = yes_or_no(value)?;
    let argument = OsString::from(format!("{flag}={value}"));
    let at = line.iter().position(|word| *word == argument)?;
    if is_on {
        *line.get_mut(at)? = flag.into();
    } else {
        line.remove(at);
    }
    Some(line)
}

/// Removes the last comma of `--flag a,b,` or `--flag=a,b,`.
fn without_trailing_comma(mut line: Vec<OsString>, flag: &str) -> Option<Vec<OsString>> {
    let is_list_with_trailing_comma = |words: &[OsString]| {
        let [before, word] = words else { return false };
        let word = word.to_string_lossy();
        word.ends_with(',') && (before == flag || word.starts_with(&format!("{flag}=")))
    };
    let at = line.windows(2).position(is_list_with_trailing_comma)? + 1;
    let word = line.get_mut(at)?;
    *word = word.to_str()?.strip_suffix(',')?.into();
    Some(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Command;
    use crate::args::network::{NetworkCommand, NetworkCreateArgs};
    use crate::args::sandbox::SandboxCommand;
    use clap::FromArgMatches;

    fn parsed(line: &str) -> Result<Cli, Error> {
        let words = ["swarmctl"].into_iter().chain(line.split(' '));
        Cli::from_arg_matches(&parse(words.map(OsString::from).collect())?)
    }

    fn network(flags: &str) -> NetworkCreateArgs {
        match parsed(&format!("network create {flags} n")).unwrap().command {
            Command::Network(NetworkCommand::Create(args)) => args,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn flags_take_a_value_as_in_docker() {
        let args = network("--internal=true --ipv6=No");
        assert!(args.internal && !args.ipv6);
        let Command::Sandbox(SandboxCommand::Run(args)) =
            parsed("sandbox run -- sh --internal=true").unwrap().command
        else {
            panic!()
        };
        assert_eq!(args.command, ["sh", "--internal=true"]);
    }

    #[test]
    fn final_comma_of_a_list_is_ignored() {
        for flags in ["--subnet 10.1.0.0/24,10.2.0.0/24,", "--subnet=10.1.0.0/24, --subnet 10.2.0.0/24,"] {
            assert_eq!(network(flags).subnets.len(), 2, "{flags}");
        }
    }

    #[test]
    fn other_errors_are_not_corrected() {
        for line in [
            "network create --internal=maybe n",
            "network create --subnet , n",
            "network create --subnet 10.1.0.0/24,,x n",
        ] {
            assert!(parsed(line).is_err(), "{line}");
        }
    }
}
