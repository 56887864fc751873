//! The printed form of events.

use super::event_sentence::EventSentence;
use super::{Object, View, plain};
use serde::Serialize;
use std::collections::BTreeMap;
use swarm_model::rfc3339;
use swarm_proto::v1;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EventObject {
    pub time: String,
    #[serde(rename = "Type")]
    pub kind: String,
    pub action: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub attributes: BTreeMap<String, String>,
}

impl EventObject {
    pub fn new(event: v1::ClusterEvent) -> Self {
        Self {
            time: rfc3339(event.at_ms),
            kind: event.r#type,
            action: event.action,
            id: event.id,
            name: event.name,
            attributes: event.attributes,
        }
    }

    /// The event as a sentence after its time without the date, for lists of today's events.
    pub fn sentence(&self) -> String {
        // These bytes are the `HH:MM:SS` of a time in RFC 3339.
        let time = self.time.get(11..19).unwrap_or(&self.time);
        plain::line(&format!("{time} {}", EventSentence::of(self)))
    }

    fn line(&self, time: &str) -> String {
        let name = (!self.name.is_empty()).then(|| format!("name={}", quoted(&self.name)));
        let pairs = self.attributes.iter().map(|(key, value)| format!("{}={}", quoted(key), quoted(value)));
        let details: Vec<String> = name.into_iter().chain(pairs).collect();
        let words = [time, &self.kind, &self.action, &self.id];
        let mut line = words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        if !details.is_empty() {
            line += &format!(" ({})", details.join(", "));
        }
        plain::line(&line)
    }
}

/// Quotes a text that could be read as several attributes, or that has leading or trailing whitespace.
fn quoted(text: &str) -> String {
    let is_plain = !text.contains(", ") && !text.contains('"') && text.trim() == text;
    if is_plain { text.to_owned() } else { format!("{text:?}") }
}

impl View for EventObject {
    fn example() -> Self {
        Self::default()
    }
}

impl Object for EventObject {
    fn id(&self) -> &str {
        &self.id
    }

    /// `TIME TYPE ACTION ID (name=…, KEY=VALUE…)`, as in `docker events`.
    fn pretty(&self) -> String {
        self.line(&self.time) + "\n"
    }
}

#[cfg(test)]
#[test]
fn value_cannot_be_read_as_another_attribute() {
    let pairs = [("label.note.new", "x, role.new=manager"), ("message", "it is late")];
    let attributes = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let line = EventObject { attributes, ..EventObject::default() }.line("now");
    assert_eq!(line, r#"now (label.note.new="x, role.new=manager", message=it is late)"#);
}
