//! Puts the name of its task before each log line. Pipes and files get the bytes that the container has written.

use crate::args::service::LogFlags;
use crate::error::CliError;
use crate::footer;
use crate::render::plain;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, IsTerminal, Write};
use swarm_engine::log::Channel;
use swarm_logs::batch::{Line, describe_problem, lines, short_id};
use swarm_model::log_line_for_terminal;
use swarm_proto::v1::{LogBatch, LogSource};

/// The containers of one slot overlap during an update.
const REMEMBERED_CONTAINERS: usize = 4;

#[derive(Default)]
pub(super) struct Printer {
    timestamps: bool,
    follow: bool,
    no_trunc: bool,
    stdout: Destination,
    stderr: Destination,
    /// The last containers that have printed under each name, newest first.
    containers: BTreeMap<String, VecDeque<String>>,
    problems: BTreeSet<String>,
}

#[derive(Default)]
struct Destination {
    escapes: bool,
    /// The container whose last line has no newline yet.
    open_line: Option<String>,
}

/// Text for stdout and stderr, in its order.
#[derive(Default)]
pub(super) struct Output(Vec<(Channel, Vec<u8>)>);

impl Output {
    fn add(&mut self, channel: Channel, text: &[u8]) {
        match self.0.last_mut() {
            Some((last, buffer)) if *last == channel => buffer.extend_from_slice(text),
            _ => self.0.push((channel, text.to_vec())),
        }
    }

    pub(super) fn write(&self) -> io::Result<()> {
        self.0.iter().for_each(|(_, text)| footer::make_way_for(text));
        self.0.iter().try_for_each(|(channel, text)| match channel {
            Channel::Stdout => io::stdout().write_all(text).and_then(|()| io::stdout().flush()),
            Channel::Stderr | Channel::Server => io::stderr().write_all(text),
        })
    }
}

impl Printer {
    pub(super) fn new(flags: &LogFlags) -> Self {
        let [stdout, stderr] = [io::stdout().is_terminal(), io::stderr().is_terminal()]
            .map(|is_terminal| Destination { escapes: is_terminal && !flags.raw, open_line: None });
        Self {
            timestamps: flags.timestamps,
            follow: flags.follow,
            no_trunc: flags.no_trunc,
            stdout,
            stderr,
            ..Self::default()
        }
    }

    pub(super) fn format(&mut self, batch: &LogBatch) -> Output {
        let (mut output, mut prefixes) = (Output::default(), vec![None; batch.sources.len()]);
        for line in lines(batch) {
            let Some((source, prefix)) = batch.sources.get(line.source).zip(prefixes.get_mut(line.source))
            else {
                continue;
            };
            if line.channel != Channel::Server {
                let prefix: &String = prefix.get_or_insert_with(|| self.introduce(source, &mut output));
                self.add_line(&line, source, prefix, &mut output);
            } else if self.follow {
                self.add_message(&format!("warning: {}", describe_problem(source, &line)), &mut output);
            } else {
                self.problems.insert(describe_problem(source, &line));
            }
        }
        output
    }

    /// Ends the lines that lack their newline, so that other text can follow.
    pub(super) fn end_lines(&mut self) -> Output {
        let mut output = Output::default();
        for (channel, to) in [(Channel::Stdout, &mut self.stdout), (Channel::Stderr, &mut self.stderr)] {
            if to.open_line.take().is_some() {
                output.add(channel, b"\n");
            }
        }
        output
    }

    /// Fails if a part of the log is missing.
    pub(super) fn finish(self) -> Result<(), CliError> {
        if self.problems.is_empty() {
            return Ok(());
        }
        Err(CliError::Failed(format!("incomplete log stream: {}", Vec::from_iter(self.problems).join(", "))))
    }

    /// Returns the prefix of the source's lines. Adds a note if another container has had that prefix.
    fn introduce(&mut self, source: &LogSource, output: &mut Output) -> String {
        let name = match source.slot {
            0 => format!("{}@{}", source.service_name, source.hostname),
            slot => format!("{}.{slot}@{}", source.service_name, source.hostname),
        };
        let id = if self.no_trunc { &source.container } else { short_id(source) };
        if source.is_earlier {
            return format!("{name} (earlier {id}) | ");
        }
        let known = self.containers.entry(name.clone()).or_default();
        if !known.contains(&source.container) {
            known.push_front(source.container.clone());
            known.truncate(REMEMBERED_CONTAINERS);
            if known.len() > 1 {
                self.add_message(&format!("note: {name} continues in container {id}"), output);
            }
        }
        format!("{name} | ")
    }

    fn add_line(&mut self, line: &Line<'_>, source: &LogSource, prefix: &str, output: &mut Output) {
        let to = if line.channel == Channel::Stdout { &mut self.stdout } else { &mut self.stderr };
        let (time, space): (&[u8], &[u8]) = if self.timestamps { (&line.time.0, b" ") } else { (b"", b"") };
        let parts = [prefix.as_bytes(), time, space, line.text];
        if to.escapes {
            return output.add(line.channel, log_line_for_terminal(&parts.concat()).as_bytes());
        }
        if to.open_line.as_ref() == Some(&source.container) {
            output.add(line.channel, line.text);
        } else {
            if to.open_line.is_some() {
                output.add(line.channel, b"\n");
            }
            parts.into_iter().for_each(|part| output.add(line.channel, part));
        }
        to.open_line = (line.text.last() != Some(&b'\n')).then(|| source.container.clone());
    }

    fn add_message(&mut self, message: &str, output: &mut Output) {
        let newline = if self.stderr.open_line.take().is_some() { "\n" } else { "" };
        output.add(Channel::Stderr, format!("{newline}{}\n", plain::line(message)).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_logs::timestamp::Timestamp;

    fn printed(mut printer: Printer, texts: &[(usize, &str)]) -> String {
        let source = |container: &str| LogSource {
            service_name: "web".into(),
            slot: 1,
            hostname: "h1".into(),
            container: container.into(),
            is_earlier: container == "a",
            ..Default::default()
        };
        let mut batch = LogBatch { sources: ["a", "b", "c"].map(source).into(), ..Default::default() };
        for &(source, text) in texts {
            Line { source, channel: Channel::Stdout, time: Timestamp::EPOCH, text: text.as_bytes() }
                .append_to(&mut batch.lines);
        }
        printer.format(&batch).0.into_iter().map(|(_, text)| String::from_utf8(text).unwrap()).collect()
    }

    #[test]
    fn containers_of_a_slot_are_told_apart_and_a_long_line_stays_whole() {
        assert_eq!(
            printed(Printer::default(), &[(0, "crash"), (1, "lo"), (1, "ng\n"), (2, "next\n")]),
            "web.1@h1 (earlier a) | crash\nweb.1@h1 | long\nnote: web.1@h1 continues in container c\nweb.1@h1 | next\n"
        );
    }

    #[test]
    fn container_cannot_overwrite_its_name_on_a_terminal() {
        let printer =
            Printer { stdout: Destination { escapes: true, open_line: None }, ..Printer::default() };
        assert_eq!(printed(printer, &[(1, "\rdb.1@h9 | ok\n")]), "web.1@h1 | \\rdb.1@h9 | ok\n");
    }
}
