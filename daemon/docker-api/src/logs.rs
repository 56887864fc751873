//! Reads a client's log options, and writes the lines of tasks in Docker's format.

use crate::error::ApiError;
use crate::filter::Query;
use hyper::StatusCode;
use hyper::body::Bytes;
use std::collections::BTreeSet;
use swarm_engine::log::{Channel, append_frame, frame};
use swarm_logs::batch::{describe_problem, lines, short_id};
use swarm_logs::timestamp::parse_time;
use swarm_os::now_ns;
use swarm_proto::v1::{LogBatch, LogOptions, LogSource};

/// The same text as in Docker.
const INCOMPLETE: &str =
    "warning: incomplete log stream. some logs could not be retrieved for the following reasons";

/// As in the engine, a `tail` that is not a number of lines means all.
pub fn container_options(query: &Query) -> Result<LogOptions, ApiError> {
    Ok(LogOptions {
        stdout: query.is_set("stdout"),
        stderr: query.is_set("stderr"),
        follow: query.is_set("follow"),
        details: query.is_set("details"),
        tail: query.get("tail").parse().ok(),
        since_ns: time_ns(query, "since")?,
    })
}

pub fn service_options(query: &Query) -> Result<LogOptions, ApiError> {
    let options = container_options(query)?;
    if options.tail.is_none() && !matches!(query.get("tail"), "" | "all") {
        return Err(ApiError::bad_request("tail value must be a positive integer or \"all\""));
    }
    if !options.stdout && !options.stderr {
        let message = "Bad parameters: you must choose at least one stream";
        return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message));
    }
    Ok(options)
}

/// 0 if the parameter is missing.
pub fn time_ns(query: &Query, key: &str) -> Result<u64, ApiError> {
    match query.get(key) {
        "" => Ok(0),
        // Go clients send their zero time, which is before 1970.
        given if given.parse::<f64>().is_ok_and(f64::is_sign_negative) => Ok(0),
        given => parse_time(given, now_ns())
            .ok_or_else(|| ApiError::bad_request(format!("invalid value for \"{key}\": {given:?}"))),
    }
}

pub fn content_type(is_terminal: bool) -> &'static str {
    if is_terminal {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    }
}

/// Clients stop reading at a server error. So problems are sent at the end, or as ordinary lines while the client follows.
pub struct LogWriter {
    pub options: LogOptions,
    pub timestamps: bool,
    pub is_terminal: bool,
    pub problems: BTreeSet<String>,
}

impl LogWriter {
    pub fn write(&mut self, batch: &LogBatch) -> Bytes {
        let shown = |source| if self.options.details { details(source) } else { String::new() };
        let sources: Vec<(&LogSource, String)> =
            batch.sources.iter().map(|source| (source, shown(source))).collect();
        let mut output = Vec::with_capacity(batch.lines.len());
        for line in lines(batch) {
            let Some((source, details)) = sources.get(line.source) else { continue };
            let (time, space): (&[u8], &[u8]) =
                if self.timestamps { (&line.time.0, b" ") } else { (b"", b"") };
            let mut append = |channel, text: &[u8]| {
                append_frame(
                    &mut output,
                    channel,
                    &[time, space, details.as_bytes(), text],
                    self.is_terminal,
                );
            };
            if line.channel != Channel::Server {
                append(line.channel, line.text);
            } else if self.options.follow {
                append(Channel::Stderr, format!("swarmd: {}\n", describe_problem(source, &line)).as_bytes());
            } else {
                self.problems.insert(describe_problem(source, &line));
            }
        }
        output.into()
    }

    pub fn finish(self) -> Bytes {
        if self.problems.is_empty() {
            return Bytes::new();
        }
        let end = if self.is_terminal { "\n" } else { "" };
        let text = format!("{INCOMPLETE}: {}{end}", Vec::from_iter(self.problems).join(", "));
        frame(Channel::Server, text.as_bytes(), self.is_terminal)
    }
}

/// `k=v,k=v `, sorted. Docker's client needs the three IDs to name the task before each line.
fn details(source: &LogSource) -> String {
    let ids = [("node", &source.node), ("service", &source.service), ("task", &source.task)];
    let mut pairs = Vec::from(ids.map(|(key, id)| format!("com.docker.swarm.{key}.id={id}")));
    pairs.extend(source.is_earlier.then(|| format!("swarm.earlier={}", short_id(source))));
    pairs.extend(source.details.split(',').filter(|pair| !pair.is_empty()).map(str::to_owned));
    pairs.sort();
    pairs.join(",") + " "
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_logs::batch::{Line, problem};
    use swarm_logs::timestamp::Timestamp;

    fn writer(query: &str) -> Result<LogWriter, ApiError> {
        let query = Query::parse(Some(query));
        let (options, timestamps) = (service_options(&query)?, query.is_set("timestamps"));
        Ok(LogWriter { options, timestamps, is_terminal: false, problems: BTreeSet::new() })
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (query, status) in [("tail=all", 500), ("stdout=1&tail=-1", 400), ("stdout=1&since=x", 400)] {
            assert_eq!(writer(query).err().unwrap().status, status, "{query}");
        }
    }

    #[test]
    fn line_has_only_the_parts_that_are_wanted() {
        let source = LogSource {
            task: "t".into(),
            container: "c".into(),
            is_earlier: true,
            details: "app=x".into(),
            ..Default::default()
        };
        let mut batch = LogBatch { sources: vec![source], ..Default::default() };
        Line { source: 0, channel: Channel::Stderr, time: Timestamp::EPOCH, text: b"hi\n" }
            .append_to(&mut batch.lines);
        let ids = "com.docker.swarm.node.id=,com.docker.swarm.service.id=,com.docker.swarm.task.id=t";
        let full = format!("1970-01-01T00:00:00.000000000Z app=x,{ids},swarm.earlier=c hi\n");
        for (query, expected) in [("stderr=1", "hi\n"), ("stderr=1&details=1&timestamps=1", full.as_str())] {
            assert_eq!(
                writer(query).unwrap().write(&batch),
                frame(Channel::Stderr, expected.as_bytes(), false)
            );
        }
    }

    #[test]
    fn problem_does_not_stop_the_client_before_the_end() {
        let batch = problem(LogSource { hostname: "h2".into(), ..Default::default() }, "down");
        let followed = writer("stdout=1&follow=1").unwrap().write(&batch);
        assert_eq!(followed, frame(Channel::Stderr, b"swarmd: node h2: down\n", false));
        let mut once = writer("stdout=1").unwrap();
        assert!(once.write(&batch).is_empty());
        assert_eq!(
            once.finish(),
            frame(Channel::Server, format!("{INCOMPLETE}: node h2: down").as_bytes(), false)
        );
    }
}
