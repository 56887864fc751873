//! `run`: starts a command in a new sandbox.
//!
//! The daemon creates the namespaces. This program, not the daemon, starts the command and is its parent. So the kernel connects the
//! terminal, signals and exit code directly, and a killed daemon interrupts no output. The daemon watches the process through a pidfd
//! and releases the endpoint when it exits. It then kills the processes that the command left in the network namespace. A PID
//! namespace would do that by itself, but the command is meant to see the host's processes and `/proc`.

use super::foreground::wait_in_foreground;
use super::{check_may_enter_namespaces, environment, spawn_failed};
use crate::args::sandbox::RunArgs;
use crate::client::{Client, RUN_DEADLINE, Target, within};
use crate::error::CliError;
use crate::signals::Signals;
use crate::stdio::print;
use nix::sys::signal::Signal;
use std::path::Path;
use std::time::Duration;
use swarm_netns::{BindMount, PreparedSpawn, Process, SpawnSpec, Spawned};
use swarm_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use v1::run_event::Event;
use v1::run_step::Step;

/// How long to wait until the daemon has released the endpoints of an exited command. The daemon finishes the release if swarmctl exits
/// first.
const RELEASE_DEADLINE: Duration = Duration::from_secs(5);
const RESOLV_CONF: &str = "/etc/resolv.conf";

pub async fn run(target: &Target, args: RunArgs) -> Result<(), CliError> {
    start(target, args).await.map_err(CliError::into_run_failed)
}

async fn start(target: &Target, args: RunArgs) -> Result<(), CliError> {
    check_may_enter_namespaces()?;
    let mut signals = Signals::catch()?;
    // Prepare the start of the command now, while the daemon is still creating the sandbox.
    let prepared = PreparedSpawn::begin();
    let mut call = tokio::select! {
        call = RunCall::begin(target, create(&args)?) => call?,
        // The stream ends with this program, and the daemon then removes everything it created.
        signal = signals.next() => return Err(interrupted(signal)),
    };
    let id = call.sandbox.id.clone();
    let spec = spawn_spec(args, &call.sandbox);
    if spec.binds.iter().any(|bind| bind.target == Path::new(RESOLV_CONF) && !bind.target.exists()) {
        crate::stdio::say(
            "warning: this host has no /etc/resolv.conf, so the command cannot resolve names; create the file (it may be empty) and run the command \
             again",
        );
    }
    let spawned = prepared.spawn(spec).map_err(spawn_failed)?;
    if let Err(error) = call.started(spawned.pid).await {
        kill(spawned.pid);
        return Err(error);
    }
    // A detached command is not a child of this process.
    let Spawned { child: Some(child), .. } = spawned else { return print(&format!("{id}\n")) };
    let result = wait_in_foreground(child, &mut signals).await;
    call.wait_for_release().await;
    result
}

/// The `run` call to the daemon for one sandbox.
struct RunCall {
    steps: mpsc::Sender<v1::RunStep>,
    events: Streaming<v1::RunEvent>,
    sandbox: v1::Sandbox,
}

impl RunCall {
    async fn begin(target: &Target, create: v1::RunCreate) -> Result<Self, CliError> {
        let client = Client::connect(target).await?;
        // Only two steps are ever sent, so the channel is never full.
        let (steps, outgoing) = mpsc::channel(2);
        send(&steps, Step::Create(create))?;
        let response = within(RUN_DEADLINE, client.local()?.run(ReceiverStream::new(outgoing))).await?;
        let mut events = response.into_inner();
        match next(&mut events).await? {
            Some(Event::Ready(sandbox)) => Ok(Self { steps, events, sandbox }),
            Some(Event::Running(_)) | None => Err(ended_early()),
        }
    }

    /// Reports that the command runs, and waits until the daemon watches it.
    async fn started(&mut self, pid: i32) -> Result<(), CliError> {
        send(&self.steps, Step::Started(v1::RunStarted { pid }))?;
        match next(&mut self.events).await? {
            Some(Event::Running(_)) => Ok(()),
            Some(Event::Ready(_)) | None => Err(ended_early()),
        }
    }

    /// Waits until the daemon ends the stream, which it does when the sandbox is gone. Its name and address are then free for the next
    /// command.
    async fn wait_for_release(mut self) {
        let _ = tokio::time::timeout(RELEASE_DEADLINE, self.events.message()).await;
    }
}

fn send(steps: &mpsc::Sender<v1::RunStep>, step: Step) -> Result<(), CliError> {
    steps.try_send(v1::RunStep { step: Some(step) }).map_err(|_| ended_early())
}

async fn next(events: &mut Streaming<v1::RunEvent>) -> Result<Option<Event>, CliError> {
    Ok(within(RUN_DEADLINE, events.message()).await?.and_then(|event| event.event))
}

fn ended_early() -> CliError {
    CliError::Unavailable("swarmd closed the connection unexpectedly".into()).with_help("check its log")
}

fn interrupted(signal: Signal) -> CliError {
    let code = u8::try_from(128 + signal as i32).unwrap_or(crate::error::exit::RUN_FAILED);
    CliError::RunFailed { code, message: format!("stopped by {signal} before the command started") }
}

/// Kills a command that the daemon does not watch. Otherwise the command would still run after its network was removed.
fn kill(pid: i32) {
    if let Ok(process) = Process::open(pid) {
        let _ = process.signal(Signal::SIGKILL);
    }
}

fn create(args: &RunArgs) -> Result<v1::RunCreate, CliError> {
    let mut attachments: Vec<_> = args
        .networks
        .iter()
        .map(|network| v1::Attachment { network: network.clone(), ..v1::Attachment::default() })
        .collect();
    if let Some(first) = attachments.first_mut() {
        first.ip = args.ip.map(|ip| ip.to_string()).unwrap_or_default();
        first.second_ip = args.ip6.map(|ip| ip.to_string()).unwrap_or_default();
        first.aliases = args.aliases.iter().map(ToString::to_string).collect();
    }
    Ok(v1::RunCreate {
        labels: super::labels::network_labels(&args.labels)?,
        name: args.name.as_ref().map(ToString::to_string).unwrap_or_default(),
        attachments,
        hostname: args.hostname.clone().unwrap_or_default(),
        command: args.command.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
        detached: args.detach,
        publish: args.publish.iter().map(Into::into).collect(),
    })
}

fn spawn_spec(args: RunArgs, sandbox: &v1::Sandbox) -> SpawnSpec {
    SpawnSpec {
        viewpoint: sandbox.viewpoint,
        netns: sandbox.netns.clone().into(),
        hostname: (!sandbox.hostname.is_empty()).then(|| sandbox.hostname.clone()),
        binds: binds(sandbox),
        command: args.command,
        env: environment(args.env),
        detached: args.detach,
    }
}

/// The files that replace the host's `resolv.conf` and `hosts` in the sandbox.
pub fn binds(sandbox: &v1::Sandbox) -> Vec<BindMount> {
    [(&sandbox.resolv_conf, RESOLV_CONF), (&sandbox.hosts, "/etc/hosts")]
        .into_iter()
        .filter(|(source, _)| !source.is_empty())
        .map(|(source, target)| BindMount { source: source.into(), target: target.into() })
        .collect()
}
