//! Rejects a flag with a typographic dash, as web pages and word processors write it. clap would take it for a name or an image.

use super::Cli;
use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::ffi::OsString;

const DASHES: [(char, &str); 7] = [
    ('\u{2010}', "a typographic hyphen"),
    ('\u{2011}', "a non-breaking hyphen"),
    ('\u{2012}', "a figure dash"),
    ('\u{2013}', "an en dash"),
    ('\u{2014}', "an em dash"),
    ('\u{2015}', "a horizontal bar"),
    ('\u{2212}', "a minus sign"),
];
const UNKNOWN_FLAG: &str = "--no-such-flag";

/// Checks a whole command line. Its first word is the program's name.
pub fn check(line: &[OsString]) -> Result<(), Error> {
    (1..line.len()).find_map(|at| mistyped_flag(line, at)).map_or(Ok(()), Err)
}

fn mistyped_flag(line: &[OsString], at: usize) -> Option<Error> {
    let typed = line.get(at)?.to_str()?.split('=').next()?;
    let name = typed.strip_prefix(is_dash)?.trim_start_matches(is_dash).replace(is_dash, "-");
    let (dash, dash_name) = DASHES.iter().find(|(dash, _)| typed.contains(*dash))?;
    // The arguments of a container's command are its own.
    if name.is_empty() || !is_rejected(line, at, UNKNOWN_FLAG) {
        return None;
    }
    let is_short = name.len() <= 2 && typed.chars().count() == name.len() + 1;
    let flag = if is_short { format!("-{name}") } else { format!("--{name}") };
    let code = u32::from(*dash);
    let message = format!(
        "\"{typed}\" has {dash_name} ({dash}, U+{code:04X}) instead of a hyphen, as in text from a web page\nhelp: type `{flag}`\n"
    );
    (!is_rejected(line, at, &flag)).then(|| Error::raw(ErrorKind::UnknownArgument, message))
}

fn is_dash(character: char) -> bool {
    character == '-' || DASHES.iter().any(|(dash, _)| *dash == character)
}

/// Whether clap rejects `flag` as unknown in the place of the word at `at`.
fn is_rejected(line: &[OsString], at: usize, flag: &str) -> bool {
    let words = line.iter().take(at).cloned().chain([flag.into()]);
    let Err(error) = Cli::command_for_environment().try_get_matches_from(words) else { return false };
    let names_flag = matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(arg)) if flag.starts_with(arg));
    error.kind() == ErrorKind::UnknownArgument && names_flag
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(line: &str) -> Option<String> {
        let words: Vec<OsString> = ["swarmctl"].into_iter().chain(line.split(' ')).map(Into::into).collect();
        check(&words).err().map(|error| error.to_string())
    }

    #[test]
    fn error_names_the_dash_and_the_flag() {
        for (line, dash, flag) in [
            ("network create –-attachable my_net", "an en dash (–, U+2013)", "`--attachable`"),
            ("network create my_net —attachable", "an em dash", "`--attachable`"),
            ("network create –d overlay –-attachable my_net", "an en dash", "`-d`"),
            ("service create -–name=web nginx", "an en dash", "`--name`"),
            ("init --advertise‑addr 10.0.0.1", "a non-breaking hyphen", "`--advertise-addr`"),
        ] {
            let message = error(line).unwrap_or_default();
            assert!(message.contains(dash) && message.contains(flag), "{line}: {message}");
        }
    }

    #[test]
    fn values_and_commands_keep_their_dashes() {
        for line in [
            "service create --name web alpine echo –-name",
            "service create --label note=a–b --env=A=–name nginx",
            "service create --hostname –unknown nginx",
            "sandbox run -- ls –-network",
        ] {
            assert_eq!(error(line), None, "{line}");
        }
    }
}
