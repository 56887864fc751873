//! `exec`: runs another command in a sandbox.

use super::foreground::wait_in_foreground;
use super::run::binds;
use super::task_lookup::with_service_hint;
use super::{check_may_enter_namespaces, environment, spawn_failed};
use crate::args::sandbox::ExecArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::signals::Signals;
use crate::verbs::service_hint;
use swarm_netns::{ExecSpec, SpawnSpec, Spawned, exec_in, spawn_in};
use swarm_proto::v1;

pub async fn run(target: &Target, args: ExecArgs) -> Result<(), CliError> {
    let reference = args.sandbox.clone();
    let result = execute(target, args).await;
    with_service_hint(result, target, &reference, service_hint::exec).await
}

async fn execute(target: &Target, args: ExecArgs) -> Result<(), CliError> {
    check_may_enter_namespaces()?;
    let client = Client::connect(target).await?;
    let request = v1::GetSandboxRequest { reference: args.sandbox.clone(), only_shown: false };
    let sandbox = call(client.local()?.get_sandbox(request)).await?.sandbox.unwrap_or_default();
    let mut signals = Signals::catch()?;
    match enter(args, &sandbox)?.child {
        Some(child) => wait_in_foreground(child, &mut signals).await,
        None => Ok(()),
    }
}

/// Starts the command in the namespaces of the sandbox's own command. An attached sandbox has only a network namespace; there the command
/// also gets the sandbox's `resolv.conf` and `hosts`.
fn enter(args: ExecArgs, sandbox: &v1::Sandbox) -> Result<Spawned, CliError> {
    let kind = v1::SandboxKind::try_from(sandbox.kind);
    let name = &sandbox.name;
    let (command, env) = (args.command, environment(args.env));
    if kind == Ok(v1::SandboxKind::Attached) && !sandbox.netns.is_empty() {
        let spec = SpawnSpec {
            viewpoint: sandbox.viewpoint,
            netns: sandbox.netns.clone().into(),
            hostname: None,
            binds: binds(sandbox),
            command,
            env,
            detached: false,
        };
        return spawn_in(&spec).map_err(spawn_failed);
    }
    if kind == Ok(v1::SandboxKind::Container) {
        return Err(CliError::Failed(format!("\"{name}\" is a Docker container"))
            .with_help(format!("use `docker exec {name} CMD`")));
    }
    if kind == Ok(v1::SandboxKind::Tap) {
        return Err(CliError::Failed(format!("cannot run a command in \"{name}\": it is a virtual machine")));
    }
    if sandbox.pid == 0 {
        return Err(CliError::Failed(format!("sandbox \"{name}\" is not running"))
            .with_help("`swarmctl sandbox ps -a` shows its status"));
    }
    exec_in(&ExecSpec { pid: sandbox.pid, start_ticks: None, command, env }).map_err(spawn_failed)
}
