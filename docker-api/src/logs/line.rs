//! Writes the lines of a log as a client wants them.

use crate::timestamp::now_ms;
use swarm_engine::log::{Channel, split_word};
use swarm_model::rfc3339;

/// A line of a task, as the client gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub channel: Channel,
    /// As the engine has written it: UTC with nine decimals, so that times can be compared as text. Empty if unknown.
    pub time: Vec<u8>,
    pub text: Vec<u8>,
}

/// The parts of a line that clients ask for.
#[derive(Debug, Clone, Default)]
pub struct Shown {
    pub timestamps: bool,
    /// Key-value pairs that identify the line's task, sorted by key. `None` if they were not requested.
    pub details: Option<Vec<(String, String)>>,
}

impl Shown {
    /// `entry` begins with its time. If details are wanted, the engine's details follow the time.
    pub fn line(&self, channel: Channel, entry: &[u8]) -> Line {
        let (time, rest) = split_word(entry);
        let (engine_details, message) = match self.details {
            Some(_) => split_word(rest),
            None => ("".as_bytes(), rest),
        };
        self.assemble(channel, time, &String::from_utf8_lossy(engine_details), message)
    }

    /// Puts the time and the details before the message, if they are wanted.
    fn assemble(&self, channel: Channel, time: &[u8], engine_details: &str, message: &[u8]) -> Line {
        let mut text = Vec::with_capacity(time.len() + 1 + engine_details.len() + message.len());
        if self.timestamps {
            text.extend_from_slice(time);
            text.push(b' ');
        }
        if let Some(task_details) = &self.details {
            text.extend_from_slice(join_details(task_details, engine_details).as_bytes());
            text.push(b' ');
        }
        text.extend_from_slice(message);
        Line { channel, time: time.to_vec(), text }
    }

    /// A message from swarmd, inserted into a task's log.
    pub fn message(&self, text: &str) -> Line {
        let now = rfc3339(u64::try_from(now_ms()).unwrap_or_default());
        // The engine's times have nine decimals.
        let now = now.replace('Z', "000000Z");
        self.assemble(Channel::Stderr, now.as_bytes(), "", format!("swarmd: {text}\n").as_bytes())
    }
}

/// Joins our details and the engine's as `k=v,k=v`, sorted. The engine's details are already encoded.
fn join_details(task_details: &[(String, String)], engine_details: &str) -> String {
    let mut pairs: Vec<String> = task_details.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.extend(engine_details.split(',').filter(|pair| !pair.is_empty()).map(str::to_owned));
    pairs.sort();
    pairs.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: &str = "2026-12-22T04:14:17.044000000Z";

    #[test]
    fn line_has_only_the_parts_that_are_wanted() {
        let details = Some(vec![("com.docker.swarm.task.id".to_owned(), "0izr".to_owned())]);
        for (timestamps, details, entry, expected) in [
            (false, None, "hello you\n", "hello you\n".to_owned()),
            (true, None, "hello\n", format!("{TIME} hello\n")),
            (false, details.clone(), " hello\n", "com.docker.swarm.task.id=0izr hello\n".to_owned()),
            (
                true,
                details,
                "zone=a%2Cb,app=x hello\n",
                format!("{TIME} app=x,com.docker.swarm.task.id=0izr,zone=a%2Cb hello\n"),
            ),
        ] {
            let line =
                Shown { timestamps, details }.line(Channel::Stderr, format!("{TIME} {entry}").as_bytes());
            assert_eq!((line.time.as_slice(), line.text), (TIME.as_bytes(), expected.into_bytes()));
        }
    }
}
