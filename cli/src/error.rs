//! Errors of `swarmctl`: a message and an exit code.

use swarm_model::{Escaped, TaskStatus};
use tonic::{Code, Status};

/// Exit codes. The help text lists them too.
pub mod exit {
    pub const FAILED: u8 = 1;
    pub const USAGE: u8 = 2;
    pub const NOT_FOUND: u8 = 3;
    pub const UNAVAILABLE: u8 = 4;
    /// Also for a wrong token or key.
    pub const NOT_PERMITTED: u8 = 5;
    /// `run` or `exec` failed itself, not the command.
    pub const RUN_FAILED: u8 = 125;
    /// After Ctrl-C, as in a shell.
    pub const INTERRUPTED: u8 = 130;
}

/// Next steps for an object that is not found. The daemon's message is Docker's, which has none.
pub mod list_help {
    pub const SERVICES: &str =
        "`swarmctl service ls` lists the services; those of a stack are named STACK_SERVICE";
    pub const NODES: &str = "`swarmctl node ls` lists the nodes";
    pub const NETWORKS: &str = "`swarmctl network ls` lists the networks";
    pub const SECRETS: &str = "`swarmctl secret ls` lists the secrets";
    pub const CONFIGS: &str = "`swarmctl config ls` lists the configs";
    pub const VOLUMES: &str = "`swarmctl volume ls` lists the volumes and their nodes";
    pub const IMAGES: &str = "`swarmctl image ls` lists the images";
    pub const CERTIFICATES: &str = "`swarmctl certificate ls` lists the hosts";
    pub const CONTEXTS: &str = "`swarmctl context ls` lists the contexts";
    pub const USERS: &str = "`swarmctl user ls` lists the users";
    pub const JOIN_TOKENS: &str = "`swarmctl join-token ls` lists the tokens";
}

/// The next step after a request that got no response.
pub const OUTCOME_UNKNOWN_HELP: &str = "the request may have been applied, so check before you retry";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CliError {
    #[error("{0}")]
    Failed(String),
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    NotPermitted(String),
    /// `run` or `exec` failed itself (125), could not start the command (126, 127), or was stopped by signal n before that (128 + n).
    #[error("{message}")]
    RunFailed { code: u8, message: String },
    /// The command ran and exited with this code. No message is printed.
    #[error("the command exited with code {0}")]
    Ended(u8),
    /// Several errors, which were already printed. Holds the exit code of the first.
    #[error("several errors")]
    Reported(u8),
    /// An error and its next steps, one per line of `help`.
    #[error("{error}; {}", .help.replace('\n', "; "))]
    WithHelp { error: Box<CliError>, help: String },
}

impl CliError {
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Failed(_) => exit::FAILED,
            Self::Usage(_) => exit::USAGE,
            Self::NotFound(_) => exit::NOT_FOUND,
            Self::Unavailable(_) => exit::UNAVAILABLE,
            Self::NotPermitted(_) => exit::NOT_PERMITTED,
            Self::RunFailed { code, .. } | Self::Ended(code) | Self::Reported(code) => *code,
            Self::WithHelp { error, .. } => error.exit_code(),
        }
    }

    /// The message for standard error; `None` if there is nothing left to print.
    pub fn message(&self) -> Option<String> {
        match self {
            Self::Ended(_) | Self::Reported(_) => None,
            Self::WithHelp { error, .. } => error.message(),
            other => Some(format!("error: {other}")),
        }
    }

    /// The lines for standard error: the cause, a container's output, and the next steps.
    pub fn lines(&self) -> Vec<String> {
        if let Self::WithHelp { error, help } = self {
            return error.lines().into_iter().chain(help_lines(help)).collect();
        }
        let Some(message) = self.message() else { return Vec::new() };
        match message.split_once(TaskStatus::BEFORE_OUTPUT) {
            Some((cause, output)) => vec![cause.to_owned(), format!("details: {output}")],
            None => vec![message],
        }
    }

    /// Adds a next step for each line of `help`, after any that the error already has. Put unvalidated text into [`Escaped`].
    pub fn with_help(self, help: impl Into<String>) -> Self {
        match self {
            Self::WithHelp { error, help: first } => error.with_help(format!("{first}\n{}", help.into())),
            error => Self::WithHelp { error: Box::new(error), help: help.into() },
        }
    }

    /// Puts `context` before the message. The exit code and the next step stay.
    pub fn with_context(mut self, context: &str) -> Self {
        match &mut self {
            Self::Failed(message)
            | Self::Usage(message)
            | Self::NotFound(message)
            | Self::Unavailable(message)
            | Self::NotPermitted(message)
            | Self::RunFailed { message, .. } => *message = format!("{context}: {message}"),
            Self::WithHelp { error, .. } => **error = Self::clone(error).with_context(context),
            Self::Ended(_) | Self::Reported(_) => {}
        }
        self
    }

    pub fn without_help(self) -> Self {
        match self {
            Self::WithHelp { error, .. } => *error,
            error => error,
        }
    }

    /// Adds a next step if an object was not found and the error has none yet.
    pub fn with_help_if_not_found(self, help: &str) -> Self {
        if matches!(self, Self::NotFound(_)) { self.with_help(help) } else { self }
    }

    /// An error of this `kind` from a message of the daemon or of a library. Each of its next steps gets a `help:` line.
    pub fn from_message(kind: fn(String) -> Self, message: &str) -> Self {
        match split_next_step(message) {
            Some((cause, help)) => kind(cause.to_owned()).with_next_steps(help),
            None => kind(message.to_owned()),
        }
    }

    /// Adds the next steps of a message, which semicolons separate. Its line breaks are escaped.
    pub fn with_next_steps(mut self, mut steps: &str) -> Self {
        while let Some((step, rest)) = split_next_step(steps) {
            self = self.with_help(Escaped(step).to_string());
            steps = rest;
        }
        self.with_help(Escaped(steps).to_string())
    }

    /// The same error for `run`. Exit codes below 125 belong to its command, so its own errors get 125. Usage errors keep 2, like those that
    /// the parser finds.
    pub fn into_run_failed(self) -> Self {
        match self {
            Self::RunFailed { .. } | Self::Ended(_) | Self::Reported(_) | Self::Usage(_) => self,
            Self::WithHelp { error, help } => (*error).into_run_failed().with_help(help),
            other => Self::RunFailed { code: exit::RUN_FAILED, message: other.to_string() },
        }
    }
}

/// Keeps the daemon's message and turns the status code into an exit code.
impl From<Status> for CliError {
    fn from(status: Status) -> Self {
        if std::error::Error::source(&status).is_some() {
            // A status with a source comes from this side of the connection, not from the daemon.
            return Self::Unavailable("lost the connection to swarmd before it responded".into())
                .with_help(OUTCOME_UNKNOWN_HELP);
        }
        let kind = match status.code() {
            Code::NotFound => Self::NotFound,
            Code::Unavailable | Code::DeadlineExceeded => Self::Unavailable,
            Code::PermissionDenied | Code::Unauthenticated => Self::NotPermitted,
            _ => Self::Failed,
        };
        match status.message() {
            "" => Self::from_message(kind, default_message(status.code())),
            message => Self::from_message(kind, message),
        }
    }
}

pub fn help_lines(help: &str) -> impl Iterator<Item = String> {
    help.lines().filter(|step| !step.is_empty()).map(|step| format!("help: {step}"))
}

/// Appends a container's output or start error, if any, in the form that an error prints on a line of its own.
pub fn with_details(cause: &str, details: &str) -> String {
    if details.is_empty() { cause.to_owned() } else { [cause, TaskStatus::BEFORE_OUTPUT, details].concat() }
}

/// Splits a message of the form `CAUSE; NEXT STEP`. The daemon sends both in one line, because Docker's clients and CNI runtimes show
/// nothing else. A semicolon in quotes, backticks, parentheses or a container's output does not count.
pub fn split_next_step(message: &str) -> Option<(&str, &str)> {
    let (mut quote, mut depth) = (None, 0_usize);
    for (at, character) in message.char_indices() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None, '"' | '`') => quote = Some(character),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, ';') if depth == 0 => {
                let (cause, rest) = message.split_at_checked(at)?;
                if rest.starts_with(TaskStatus::BEFORE_OUTPUT) {
                    return None;
                }
                return Some((cause, rest.strip_prefix("; ")?));
            }
            _ => {}
        }
    }
    None
}

/// The message for a status that has none.
fn default_message(code: Code) -> &'static str {
    match code {
        Code::Unimplemented => "swarmd does not support this request; it may be older than swarmctl",
        Code::Unavailable => "swarmd is not ready",
        Code::DeadlineExceeded => "timed out waiting for swarmd",
        _ => "swarmd rejected the request without a reason; check its log",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_step_follows_the_first_semicolon_outside_names_and_commands() {
        for (message, expected) in [
            (
                "port 80 is in use; choose another; or wait",
                Some(("port 80 is in use", "choose another; or wait")),
            ),
            (r#"label "a; b" is invalid; rename it"#, Some((r#"label "a; b" is invalid"#, "rename it"))),
            ("`a; b` failed (h1: down; h2: down)", None),
            ("network a;b not found", None),
        ] {
            assert_eq!(split_next_step(message), expected, "{message}");
        }
    }

    #[test]
    fn cause_details_and_each_next_step_get_a_line() {
        let error = CliError::Failed(with_details("x", "log")).with_help("a\nb").with_help("c");
        assert_eq!(error.lines(), ["error: x", "details: log", "help: a", "help: b", "help: c"]);
        assert_eq!(CliError::from(Status::aborted("x; a; b")).lines(), ["error: x", "help: a", "help: b"]);
    }

    #[test]
    fn names_and_output_cannot_add_a_next_step() {
        let lines = |message: &str| CliError::from_message(CliError::Failed, message).lines();
        assert_eq!(lines("x; rename a\nb"), ["error: x", r"help: rename a\nb"]);
        assert_eq!(lines(&with_details("x", "a; b")), ["error: x", "details: a; b"]);
    }

    #[test]
    fn status_becomes_its_message_and_an_exit_code() {
        for (code, expected) in [
            (Code::NotFound, 3),
            (Code::Unavailable, 4),
            (Code::DeadlineExceeded, 4),
            (Code::PermissionDenied, 5),
            (Code::Unauthenticated, 5),
            (Code::InvalidArgument, 1),
            (Code::AlreadyExists, 1),
            (Code::FailedPrecondition, 1),
            (Code::ResourceExhausted, 1),
            (Code::Aborted, 1),
            (Code::Internal, 1),
        ] {
            let error = CliError::from(Status::new(code, "no such thing"));
            assert_eq!(error.exit_code(), expected, "{code:?}");
            assert_eq!(error.message().as_deref(), Some("error: no such thing"));
        }
    }

    #[test]
    fn list_help_is_added_only_to_a_bare_not_found() {
        let shown = |status: Status| CliError::from(status).with_help_if_not_found("list").to_string();
        assert_eq!(shown(Status::not_found("x")), "x; list");
        assert_eq!(shown(Status::not_found("x; y")), "x; y");
        assert_eq!(shown(Status::unavailable("x")), "x");
    }

    #[test]
    fn status_without_a_message_gets_one() {
        for code in [Code::Unimplemented, Code::Unavailable, Code::Internal] {
            assert!(!CliError::from(Status::new(code, "")).to_string().is_empty());
        }
    }

    #[test]
    fn run_leaves_low_exit_codes_to_the_command() {
        assert_eq!(CliError::Unavailable("x".into()).into_run_failed().exit_code(), 125);
        let with_help = CliError::Failed("x".into()).with_help("y").into_run_failed();
        assert!(matches!(with_help, CliError::WithHelp { .. }) && with_help.exit_code() == 125);
        assert_eq!(CliError::Ended(3).into_run_failed().exit_code(), 3);
        assert_eq!(CliError::Usage("x".into()).into_run_failed().exit_code(), 2);
    }
}
