//! `service exec` and `service run`: connects standard input and output to a process in a container.

mod pipes;
mod terminal;

use crate::args::task_access::{ProcessArgs, ServiceExecArgs, ServiceRunArgs};
use crate::client::{Client, Target};
use crate::error::{CliError, list_help};
use crate::signals::Signals;
use crate::stdio::say;
use crate::verbs::level;
use nix::sys::signal::Signal;
use std::io::{ErrorKind, IsTerminal};
use swarm_engine::client::exec::NO_DETACH_KEYS;
use swarm_model::RELEASE_RUNS_LEVEL;
use swarm_proto::stream::{Frame, Operation, Stream, StreamReceiver, StreamSender};
use swarm_proto::v1;
use terminal::RawMode;

pub async fn exec(target: &Target, args: ServiceExecArgs) -> Result<(), CliError> {
    let exec = v1::Exec { detach_keys: NO_DETACH_KEYS.to_owned(), ..describe(&args.process, args.command)? };
    let client = Client::connect(target).await?;
    let stream = open(&client, args.task, Operation::Exec(exec)).await?;
    attach(stream, &args.process).await.map_err(CliError::into_run_failed)
}

pub async fn run(target: &Target, args: ServiceRunArgs) -> Result<(), CliError> {
    let ServiceRunArgs { process, entrypoint, volumes, release, service, command } = args;
    let run =
        v1::RunOneOff { service, process: Some(describe(&process, command)?), entrypoint, volumes, release };
    let client = Client::connect(target).await?;
    if release.is_some() {
        level::require(&client, RELEASE_RUNS_LEVEL, "`--release`").await?;
    }
    let mut stream = open(&client, String::new(), Operation::RunOneOff(run)).await?;
    // The terminal stays as it is until the container has started, so that Ctrl-C can cancel a long pull.
    while let Frame::Stderr(note) = stream.rx.next().await.map_err(|e| CliError::from(e).into_run_failed())? {
        say(String::from_utf8_lossy(&note).trim_end());
    }
    attach(stream, &process).await.map_err(CliError::into_run_failed)
}

fn describe(args: &ProcessArgs, command: Vec<String>) -> Result<v1::Exec, CliError> {
    if args.tty && args.interactive && !std::io::stdin().is_terminal() {
        return Err(CliError::Usage("standard input is not a terminal".into()).with_help("leave out `-t`"));
    }
    // `psql <dump.sql` would restore nothing and exit with 0.
    if !args.interactive && pipes::is_unread_file(std::io::stdin()).unwrap_or(false) {
        say("warning: the command does not get the file on standard input; pass `-i` to send it");
    }
    Ok(v1::Exec {
        command,
        env: args.env.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        user: args.user.clone().unwrap_or_default(),
        workdir: args.workdir.clone().unwrap_or_default(),
        stdin: args.interactive,
        tty: args.tty,
        size: args.tty.then(terminal::size).flatten(),
        ..v1::Exec::default()
    })
}

async fn open(client: &Client, task: String, operation: Operation) -> Result<Stream, CliError> {
    let open = v1::StreamOpen { task, node: String::new(), operation: Some(operation) };
    let opened = client.open_stream(open).await;
    opened.map(|(_, stream)| stream).map_err(|error| error.with_help_if_not_found(list_help::SERVICES))
}

async fn attach(Stream { tx, rx }: Stream, args: &ProcessArgs) -> Result<(), CliError> {
    // A signal must not end this program before the terminal is restored.
    let raw = if args.tty && args.interactive { Some((Signals::catch()?, RawMode::enter()?)) } else { None };
    let (mut signals, _raw_mode) = raw.unzip();
    tokio::select! {
        result = print_output(rx) => result,
        Err(error) = send_input(&tx), if args.interactive => Err(error),
        Err(error) = terminal::send_sizes(&tx), if args.tty => Err(error),
        Some(signal) = async { Some(signals.as_mut()?.next().await) } => Err(killed_by(signal)),
    }
}

/// If the stream fails, its output has the reason.
async fn send_input(tx: &StreamSender) -> Result<(), CliError> {
    let failed = |e| CliError::Failed(format!("cannot read standard input: {e}"));
    let mut chunks = pipes::read_stdin().map_err(failed)?;
    while let Some(chunk) = chunks.recv().await {
        if tx.data(chunk.map_err(failed)?).await.is_err() {
            return Ok(());
        }
    }
    let _ = tx.eof().await;
    Ok(())
}

async fn print_output(mut rx: StreamReceiver) -> Result<(), CliError> {
    let failed = |e: std::io::Error| match e.kind() {
        ErrorKind::BrokenPipe => killed_by(Signal::SIGPIPE),
        _ => CliError::Failed(format!("cannot write the command's output: {e}")),
    };
    let (frames, written) = pipes::write_output().map_err(failed)?;
    let receive = async move {
        loop {
            match rx.next().await {
                Ok(Frame::End(end)) => return Ok(end.exit_code),
                // If the writer has failed, `written` says why.
                Ok(frame) => drop(frames.send(frame).await),
                Err(status) => return Err(status),
            }
        }
    };
    // Received output is written even if the stream then fails.
    let ((), exit_code) = tokio::try_join!(written, async { Ok(receive.await) }).map_err(failed)?;
    match exit_code? {
        0 => Ok(()),
        code => Err(CliError::Ended(u8::try_from(code).unwrap_or(u8::MAX))),
    }
}

fn killed_by(signal: Signal) -> CliError {
    CliError::Ended(128 + signal as u8)
}
