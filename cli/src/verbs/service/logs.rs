//! `service logs`: prints the logs of a service's tasks from all nodes.

use super::ps::hosts;
use super::scale::find;
use super::{docker_socket, spec_of};
use crate::args::service::LogsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::service::task_name;
use std::collections::BTreeMap;
use std::io::{ErrorKind, IsTerminal, Write};
use swarm_engine::log::{Channel, Splitter, split_word};
use swarm_engine::transport::DockerError;
use swarm_model::log_line_for_terminal;

/// Names the task in the details of each line.
const TASK: &str = "com.docker.swarm.task.id=";

pub async fn run(target: &Target, args: LogsArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    // Logs need the local daemon. This fails with the usual error if the client talks to a manager over the network.
    client.local()?;
    let transport = docker_socket(&client).await?.ok_or_else(|| {
        CliError::Failed("cannot read logs: the Docker API socket is disabled on this host".into())
            .with_help("enable it with the `docker-api-socket` setting")
    })?;
    let service = find(&client, &args.service).await?;
    let has_terminal = spec_of(&service)?.task.container.tty;
    let path = format!(
        "/services/{}/logs?stdout=1&stderr=1&details=1&follow={}&timestamps={}&tail={}",
        service.id,
        u8::from(args.follow),
        u8::from(args.timestamps),
        args.tail.map_or_else(|| "all".to_owned(), |lines| lines.to_string())
    );
    let mut chunks = transport.pieces(&path).await.map_err(failed)?;
    let mut lines = Splitter::new(has_terminal);
    let mut names = Names { client: &client, service: service.id, known: BTreeMap::new() };
    while let Some(chunk) = chunks.next().await.map_err(failed)? {
        lines.add(&chunk);
        while let Some((channel, line)) = lines.next_entry() {
            let line = names.with_name(&line, args.timestamps).await?;
            let is_pipe_open = print_line(channel, &line, args.raw)?;
            if !is_pipe_open {
                return Ok(());
            }
        }
    }
    if let Some((channel, line)) = lines.rest() {
        let line = names.with_name(&line, args.timestamps).await?;
        print_line(channel, &line, args.raw)?;
    }
    Ok(())
}

fn failed(error: DockerError) -> CliError {
    match error {
        DockerError::Refused { message, .. } => CliError::from_message(CliError::Failed, &message),
        other => CliError::Unavailable(format!("cannot read the logs from swarmd: {other}")),
    }
}

/// The names of a service's tasks, as `service ps` shows them.
struct Names<'c> {
    client: &'c Client,
    service: String,
    known: BTreeMap<String, String>,
}

impl Names<'_> {
    /// Replaces the line's details with the name of its task.
    async fn with_name(&mut self, line: &[u8], has_time: bool) -> Result<Vec<u8>, CliError> {
        let (time, rest) = if has_time { split_word(line) } else { (&[][..], line) };
        let (details, text) = split_word(rest);
        let details = String::from_utf8_lossy(details);
        let Some(task) = details.split(',').find_map(|pair| pair.strip_prefix(TASK)) else {
            // A message from the server.
            return Ok(line.to_vec());
        };
        if !self.known.contains_key(task) {
            self.refresh().await?;
        }
        let name = self.known.get(task).map_or(task, String::as_str);
        let separator: &[u8] = if has_time { b" " } else { b"" };
        Ok([format!("{name} | ").as_bytes(), time, separator, text].concat())
    }

    async fn refresh(&mut self) -> Result<(), CliError> {
        let hosts = hosts(self.client).await?;
        for task in self.client.tasks(&self.service).await? {
            let host = hosts.get(&task.node).map(String::as_str).unwrap_or_default();
            let name = match task.slot {
                // The name of a task without a slot contains its host already.
                0 => task_name(&task, host),
                _ => format!("{}@{host}", task_name(&task, host)),
            };
            self.known.insert(task.id, name);
        }
        Ok(())
    }
}

/// Prints a line. Returns false if the pipe is closed.
fn print_line(channel: Channel, line: &[u8], is_raw: bool) -> Result<bool, CliError> {
    let written = match channel {
        Channel::Stdout => write_line(std::io::stdout().lock(), line, is_raw),
        Channel::Stderr => write_line(std::io::stderr().lock(), line, is_raw),
        Channel::Server => {
            // The server reports a failure with the prefix "warning: ", as Docker does. Here it ends the command as an error.
            let message = String::from_utf8_lossy(line);
            return Err(CliError::Failed(message.trim_start_matches("warning: ").to_owned()));
        }
    };
    match written {
        Ok(()) => Ok(true),
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(e) => Err(CliError::Failed(format!("cannot write the log: {e}"))),
    }
}

/// Pipes and files get the bytes that the container has written.
fn write_line(mut out: impl Write + IsTerminal, line: &[u8], is_raw: bool) -> std::io::Result<()> {
    match out.is_terminal() && !is_raw {
        true => out.write_all(log_line_for_terminal(line).as_bytes())?,
        false => out.write_all(line)?,
    }
    out.flush()
}
