//! Arguments of `context …`.

use super::filter;
use super::output::{InspectOutput, ListOutput};
use clap::{Args, Subcommand};
use std::fmt;
use std::str::FromStr;

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Store the address from `-H` and a copy of the `--identity` under a name
    #[command(
        after_help = "Example: swarmctl context create prod -H tcp://manager1 --identity alice.swarm-identity"
    )]
    Create(ContextCreateArgs),
    /// Replace the addresses of a context with those from `-H`, or its identity with `--identity`
    Update(ContextUseArgs),
    /// Select the context for later commands; `default` is the local daemon
    Use(ContextUseArgs),
    /// Print the name of the current context
    Show,
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(ContextLsArgs),
    /// Display the addresses and the user of one or more contexts
    Inspect(ContextInspectArgs),
    /// Remove one or more contexts, with their copies of the identity
    #[command(visible_alias = "remove")]
    Rm(ContextRmArgs),
}

#[derive(Debug, Args)]
pub struct ContextCreateArgs {
    /// Replace an existing context
    #[arg(long)]
    pub force: bool,
    /// Name of the context
    #[arg(value_name = "NAME")]
    pub name: ContextName,
}

#[derive(Debug, Args)]
pub struct ContextUseArgs {
    /// Name of the context
    #[arg(value_name = "CONTEXT")]
    pub name: ContextName,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::CONTEXTS.define(arg)))]
pub struct ContextLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct ContextInspectArgs {
    #[command(flatten)]
    pub output: InspectOutput,
    /// Names of the contexts [default: the current one]
    #[arg(value_name = "CONTEXT")]
    pub names: Vec<ContextName>,
}

#[derive(Debug, Args)]
pub struct ContextRmArgs {
    /// Also remove the selected context, and return to `default`
    #[arg(long)]
    pub force: bool,
    /// Names of the contexts
    #[arg(value_name = "CONTEXT", required = true)]
    pub names: Vec<ContextName>,
}

/// The name of a context. It is safe to use in a file name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContextName(String);

impl ContextName {
    /// Stands for the local daemon, and is never stored.
    const DEFAULT: &str = "default";
    const MAX_LENGTH: usize = 63;

    pub fn is_default(&self) -> bool {
        self.0 == Self::DEFAULT
    }
}

impl Default for ContextName {
    fn default() -> Self {
        Self(Self::DEFAULT.into())
    }
}

impl FromStr for ContextName {
    type Err = String;

    fn from_str(given: &str) -> Result<Self, String> {
        let name = given.trim();
        let is_valid = name.len() <= Self::MAX_LENGTH
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'));
        if !is_valid {
            return Err(format!(
                "expected at most {} letters, digits, `_`, `.` and `-`, starting with a letter or digit",
                Self::MAX_LENGTH
            ));
        }
        Ok(Self(name.into()))
    }
}

impl fmt::Display for ContextName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_could_leave_the_directory_are_rejected() {
        for bad in ["", "..", "../x", "a/b", ".hidden", "-x", "a b", &"x".repeat(64)] {
            assert!(bad.parse::<ContextName>().is_err(), "{bad:?} was accepted");
        }
        assert_eq!(" eu-1.prod\r\n".parse::<ContextName>().unwrap().to_string(), "eu-1.prod");
    }
}
