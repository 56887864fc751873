//! Errors of `swarmctl`: a message and an exit code.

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
    /// An error and the next step, which is printed on a `help:` line.
    #[error("{error}; {help}")]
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

    /// Adds a next step, after any that the error already has.
    pub fn with_help(self, help: impl Into<String>) -> Self {
        match self {
            Self::WithHelp { error, help: first } => error.with_help(format!("{first}; {}", help.into())),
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

    /// An error of this `kind` from a message of the daemon or of a library. Its next step, if any, goes on the `help:` line.
    pub fn from_message(kind: fn(String) -> Self, message: &str) -> Self {
        match split_next_step(message) {
            Some((cause, help)) => kind(cause.to_owned()).with_help(help),
            None => kind(message.to_owned()),
        }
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

/// Splits a message of the form `CAUSE; NEXT STEP`. The daemon sends both in one line, because Docker's clients and CNI runtimes show
/// nothing else. A semicolon in quotes, backticks or parentheses does not count.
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
