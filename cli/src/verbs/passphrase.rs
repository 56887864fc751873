//! Reads a passphrase or key from a file, from standard input, or from a terminal without echoing it.

use crate::error::CliError;
use crate::error::exit::INTERRUPTED;
use crate::stdio::say;
use crate::verbs::input::is_stdin;
use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use swarm_identity::{GivenFile, read_bounded};
use swarm_model::pasted;
use swarm_model::text::{TextDecodeError, decode};
use tokio::sync::oneshot;

/// Longest input read from a terminal, in bytes.
const MAX_TYPED: u64 = 4096;

/// Describes the secret that is read.
pub struct Prompt {
    name: &'static str,
    label: &'static str,
    /// The flag that names a file with the secret.
    flag: &'static str,
    /// Finds the secret in the text that was read.
    find: fn(&str) -> Result<String, CliError>,
}

pub const NEW_PASSPHRASE: Prompt = Prompt {
    name: "passphrase",
    label: "Passphrase for the backup: ",
    flag: "--passphrase-file",
    find: line,
};
pub const PASSPHRASE: Prompt = Prompt { label: "Passphrase of the backup: ", ..NEW_PASSPHRASE };
pub const UNLOCK_KEY: Prompt =
    Prompt { name: "unlock key", label: "Unlock key: ", flag: "--key-file", find: unlock_key };
pub const URL: Prompt = Prompt { name: "URL", label: "URL: ", flag: "--notify", find: trimmed };

/// Reads a new secret. At a terminal it must be typed twice.
pub async fn new(secret: &Prompt, file: Option<&Path>) -> Result<String, CliError> {
    if let Some(path) = file {
        return from_file(secret, path);
    }
    let first = ask(secret, secret.label).await?;
    let repeated = ask(secret, "Repeat the passphrase: ").await?;
    if repeated != first {
        return Err(CliError::Failed(format!("the {}s do not match", secret.name)));
    }
    Ok(first)
}

/// Reads an existing secret.
pub async fn given(secret: &Prompt, file: Option<&Path>) -> Result<String, CliError> {
    match file {
        Some(path) => from_file(secret, path),
        None => ask(secret, secret.label).await,
    }
}

fn from_file(secret: &Prompt, path: &Path) -> Result<String, CliError> {
    let failed = |e: &dyn std::fmt::Display| {
        CliError::Failed(format!("cannot read the {} from {}: {e}", secret.name, path.display()))
    };
    let read = match is_stdin(path) {
        true => read_bounded(io::stdin()),
        false => GivenFile::open(path).and_then(GivenFile::read),
    };
    let bytes = read.map_err(|e| failed(&e))?;
    let text = text(&bytes).map_err(|e| failed(&e))?;
    (secret.find)(&text)
}

/// Decodes a file. The byte-order mark of a UTF-8 file is kept, because earlier releases treated it as a part of the passphrase. The daemon
/// tries the passphrase with and without the mark.
fn text(bytes: &[u8]) -> Result<String, TextDecodeError> {
    match std::str::from_utf8(bytes) {
        // Text with NUL bytes is probably UTF-16, which can be valid UTF-8 too.
        Ok(text) if !text.contains('\0') => Ok(text.to_owned()),
        _ => Ok(decode(bytes)?.into_owned()),
    }
}

/// Removes one line ending, which editors and `echo` add.
fn line(text: &str) -> Result<String, CliError> {
    let text = text.strip_suffix('\n').unwrap_or(text);
    Ok(text.strip_suffix('\r').unwrap_or(text).to_owned())
}

fn trimmed(text: &str) -> Result<String, CliError> {
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

fn unlock_key(text: &str) -> Result<String, CliError> {
    pasted::UNLOCK_KEY.find(text).map_err(|e| CliError::NotPermitted(format!("not an unlock key: {e}")))
}

async fn ask(secret: &Prompt, label: &str) -> Result<String, CliError> {
    let Prompt { name, flag, .. } = secret;
    let no_terminal = || {
        CliError::Usage(format!("cannot prompt for the {name}: no terminal"))
            .with_help(format!("use `{flag} FILE`, or `{flag} -` for standard input"))
    };
    (secret.find)(&ask_hidden(label).await?.ok_or_else(no_terminal)?)
}

/// Reads a line without echoing it. `None` without a terminal.
pub async fn ask_hidden(label: &str) -> Result<Option<String>, CliError> {
    let failed = |error: io::Error| CliError::Failed(format!("cannot prompt at the terminal: {error}"));
    let Ok(mut terminal) = File::options().read(true).write(true).open("/dev/tty") else { return Ok(None) };
    let reader = terminal.try_clone().map_err(failed)?;
    let _hidden = HiddenInput::new(terminal.try_clone().map_err(failed)?).map_err(failed)?;
    terminal.write_all(label.as_bytes()).map_err(failed)?;
    let (send, receive) = oneshot::channel();
    // This must not be a thread of tokio's runtime. The program would wait for that thread before it exits, and the read may never return.
    std::thread::spawn(move || {
        let mut text = String::new();
        let read = BufReader::new(reader).take(MAX_TYPED).read_line(&mut text);
        let _ = send.send(read.map(|_| text));
    });
    let typed = tokio::select! {
        received = receive => received.unwrap_or_else(|_| Err(io::ErrorKind::UnexpectedEof.into())),
        _ = tokio::signal::ctrl_c() => {
            say("");
            return Err(CliError::Ended(INTERRUPTED));
        }
    };
    let _ = terminal.write_all(b"\n");
    typed.map(Some).map_err(failed)
}

/// Turns off the terminal's echo until this value is dropped.
struct HiddenInput {
    terminal: File,
    before: Termios,
}

impl HiddenInput {
    fn new(terminal: File) -> io::Result<Self> {
        let before = tcgetattr(&terminal)?;
        let mut quiet = before.clone();
        quiet.local_flags.remove(LocalFlags::ECHO);
        tcsetattr(&terminal, SetArg::TCSAFLUSH, &quiet)?;
        Ok(Self { terminal, before })
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        let _ = tcsetattr(&self.terminal, SetArg::TCSAFLUSH, &self.before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_line_ending_is_removed() {
        for (text, expected) in [("a b ", "a b "), ("a\n", "a"), ("a\r\n", "a"), ("a\n\n", "a\n"), ("", "")] {
            assert_eq!(line(text).as_deref(), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn byte_order_mark_of_utf8_is_kept() {
        assert_eq!(text("\u{feff}a".as_bytes()).as_deref(), Ok("\u{feff}a"));
        assert_eq!(text(b"\xff\xfea\0\n\0").as_deref(), Ok("a\n"));
        assert_eq!(text(b"a\0\n\0").as_deref(), Ok("a\n"));
        assert_eq!(text(b"K\xf6ln"), Err(TextDecodeError::Line(1)));
    }
}
