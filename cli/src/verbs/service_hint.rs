//! Names the `service` command that corresponds to a `sandbox` command. Docker users type `exec`, `ps` and `rm` for tasks.

use crate::args::Command;
use crate::args::sandbox::SandboxCommand;
use crate::error::CliError;

/// A service, or one of its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceOrTask {
    pub service: String,
    /// The name by which `service exec` finds it.
    pub reference: String,
}

impl ServiceOrTask {
    /// Reads `SERVICE`, `SERVICE.SLOT`, `SERVICE.NODE` or `SERVICE@NODE`.
    pub fn from_name(name: &str) -> Self {
        let service = name.split(['.', '@']).next().unwrap_or(name);
        Self { service: service.to_owned(), reference: name.to_owned() }
    }

    pub fn is_task(&self) -> bool {
        self.service != self.reference
    }
}

pub fn exec(found: &ServiceOrTask) -> String {
    format!("use `swarmctl service exec {} -- CMD`", found.reference)
}

pub fn rm(found: &ServiceOrTask) -> String {
    let service = &found.service;
    if found.is_task() {
        format!("use `swarmctl service restart {service}` or `swarmctl service scale {service}=NUMBER`")
    } else {
        format!("use `swarmctl service rm {service}`")
    }
}

pub fn detach(found: &ServiceOrTask) -> String {
    format!("change the networks of \"{}\" in its stack file, and run `swarmctl stack deploy`", found.service)
}

/// Adds a hint to the error of a `sandbox` command that cannot run on this machine. No request is sent to check the argument.
pub fn add(error: CliError, command: &Command) -> CliError {
    let (Command::Sandbox(command) | Command::SandboxAlias(command)) = command else { return error };
    let hint = match command {
        SandboxCommand::Run(_) => Some("use `swarmctl service run SERVICE -- CMD`".to_owned()),
        SandboxCommand::Exec(args) => Some(exec(&ServiceOrTask::from_name(&args.sandbox))),
        SandboxCommand::Ps(_) => {
            Some("use `swarmctl service ls` or `swarmctl service ps SERVICE`".to_owned())
        }
        SandboxCommand::Rm(args) => args.sandboxes.first().map(|name| rm(&ServiceOrTask::from_name(name))),
        SandboxCommand::Attach(_) | SandboxCommand::Detach(_) => None,
    };
    match hint {
        Some(hint) => error.with_next_steps(&format!("for a service, {hint}")),
        None => error,
    }
}
