//! Prints results on standard output, and messages and errors on standard error.

use crate::error::{CliError, exit, help_lines};
use crate::footer;
use crate::render::plain::{self, Printable};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Write};

/// Prints a result on standard output. A closed pipe is not an error.
pub fn print(text: &(impl Printable + ?Sized)) -> Result<(), CliError> {
    print_unless_closed(text).map(drop)
}

/// Like `print`, for output that continues. Returns false if the pipe is closed.
pub fn print_unless_closed(text: &(impl Printable + ?Sized)) -> Result<bool, CliError> {
    footer::erase();
    let mut out = std::io::stdout().lock();
    match out.write_all(text.plain().as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(e) => Err(CliError::Failed(format!("cannot write to standard output: {e}"))),
    }
}

/// Prints a message of one line on standard error. A failure to do so is ignored.
pub fn say(message: &str) {
    footer::erase();
    let _ = writeln!(std::io::stderr(), "{}", plain::line(message));
}

pub fn print_warnings(warnings: &[String]) {
    warnings.iter().for_each(|warning| say(&format!("warning: {warning}")));
}

/// Prints an error and its next steps on standard error.
pub fn print_error(error: &CliError) {
    error.lines().iter().for_each(|line| say(line));
}

/// Prints the next steps after a note or a warning, one per line of `help`.
pub fn print_help(help: &str) {
    help_lines(help).for_each(|line| say(&line));
}

/// Collects errors of a command that is given several objects. Each error is printed when it first occurs, and the first one decides the exit
/// code.
#[derive(Default)]
pub struct ErrorReport {
    first_exit_code: Option<u8>,
    is_unavailable: bool,
    not_found_help: Option<&'static str>,
    printed: BTreeSet<Vec<String>>,
}

impl ErrorReport {
    /// A report that prints `help` after each object that is not found.
    pub fn with_not_found_help(help: &'static str) -> Self {
        Self { not_found_help: Some(help), ..Self::default() }
    }

    /// Returns the value, or prints the error and returns `None`.
    pub fn ok<T>(&mut self, result: Result<T, CliError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                let error = match self.not_found_help {
                    Some(help) => error.with_help_if_not_found(help),
                    None => error,
                };
                if self.printed.insert(error.lines()) {
                    print_error(&error);
                }
                self.is_unavailable |= error.exit_code() == exit::UNAVAILABLE;
                self.first_exit_code.get_or_insert(error.exit_code());
                None
            }
        }
    }

    /// True if the daemon or manager did not respond. The remaining objects are then skipped, because each would wait for the deadline.
    pub fn should_stop(&self) -> bool {
        self.is_unavailable
    }

    pub fn finish(self) -> Result<(), CliError> {
        self.first_exit_code.map_or(Ok(()), |code| Err(CliError::Reported(code)))
    }
}
