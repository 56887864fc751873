//! Commands about the sandboxes of this host.

mod attach;
mod detach;
mod exec;
mod foreground;
mod labels;
mod ps;
mod rm;
mod run;
mod task_lookup;

use crate::args::sandbox::SandboxCommand;
use crate::client::Target;
use crate::error::CliError;
use std::ffi::OsString;
use swarm_netns::SpawnError;

pub async fn dispatch(target: &Target, command: SandboxCommand) -> Result<(), CliError> {
    match command {
        SandboxCommand::Run(args) => run::run(target, args).await,
        SandboxCommand::Exec(args) => exec::run(target, args).await,
        SandboxCommand::Ps(args) => ps::run(target, args).await,
        SandboxCommand::Rm(args) => rm::run(target, args).await,
        SandboxCommand::Attach(args) => attach::run(target, args).await,
        SandboxCommand::Detach(args) => detach::run(target, args).await,
    }
}

fn spawn_failed(error: SpawnError) -> CliError {
    let code = u8::try_from(error.exit_code()).unwrap_or(crate::error::exit::RUN_FAILED);
    CliError::RunFailed { code, message: error.to_string() }
}

/// The bit of `CAP_SYS_ADMIN` in a capability set (linux/capability.h).
const SYS_ADMIN: u64 = 1 << 21;

/// Fails if this program may not enter namespaces, as `run` and `exec` must. Called before any request is sent, because the daemon
/// would create an endpoint for a command that cannot start.
fn check_may_enter_namespaces() -> Result<(), CliError> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    if lacks_sys_admin(&status) {
        return Err(CliError::RunFailed {
            code: crate::error::exit::RUN_FAILED,
            message: "`sandbox run` and `sandbox exec` need root to enter namespaces".into(),
        }
        .with_help("use `sudo`"));
    }
    Ok(())
}

/// Reads `/proc/PID/status`. Returns false if the text has no line about effective capabilities. If this program lacks the capability after
/// all, the kernel denies the call later.
fn lacks_sys_admin(status: &str) -> bool {
    status
        .lines()
        .find_map(|line| line.strip_prefix("CapEff:"))
        .and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok())
        .is_some_and(|effective| effective & SYS_ADMIN == 0)
}

fn environment(given: Vec<(String, String)>) -> Vec<(OsString, OsString)> {
    given.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

#[cfg(test)]
mod tests {
    use super::lacks_sys_admin;

    #[test]
    fn missing_sys_admin_is_detected() {
        assert!(lacks_sys_admin("Name:\tx\nCapEff:\t0000000000000000\n"));
        assert!(lacks_sys_admin("CapEff:\t000001ffffdfffff\n"));
        assert!(!lacks_sys_admin("CapEff:\t000001ffffffffff\n"));
        assert!(!lacks_sys_admin("CapEff:\t0000000000200000\n"));
        assert!(!lacks_sys_admin(""));
    }
}
