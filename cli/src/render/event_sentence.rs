//! Describes events in sentences, for `ui` and `top`. `swarmctl events` prints their attributes instead.

use super::event::EventObject;
use super::image::{listed_image, short_image};
use super::words::capital;
use serde::Serialize;
use std::fmt;

/// The words are in the order of the fields. The name is separate so that the page can link it.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EventSentence {
    before: String,
    name: String,
    after: String,
    is_problem: bool,
}

impl EventSentence {
    pub fn of(event: &EventObject) -> Self {
        let known = match event.kind.as_str() {
            "finding" => about_finding(event),
            "cluster" => about_cluster(event),
            "release" => {
                release_did(event).map(|text| about(event, format!("Release {} of", event.id), text))
            }
            _ => object_did(event).map(|text| about(event, capital(&event.kind), text)),
        };
        Self { is_problem: is_problem(event), ..known.unwrap_or_else(|| about_unknown(event)) }
    }
}

impl fmt::Display for EventSentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [&self.before, &self.name, &self.after].into_iter().filter(|part| !part.is_empty());
        f.write_str(&Vec::from_iter(parts.map(String::as_str)).join(" "))
    }
}

/// Empty if the event lacks it.
fn attribute<'e>(event: &'e EventObject, key: &str) -> &'e str {
    event.attributes.get(key).map_or("", String::as_str)
}

fn is_problem(event: &EventObject) -> bool {
    matches!(event.action.as_str(), "trouble" | "no-leader" | "fail" | "oom")
        || (event.kind == "finding" && event.action == "begin")
        || attribute(event, "state.new") == "down"
        || matches!(attribute(event, "updatestate.new"), "paused" | "rollback_paused")
}

fn about(event: &EventObject, before: String, text: String) -> EventSentence {
    let after = if text.ends_with(['.', '?', '!']) { text } else { text + "." };
    EventSentence { before, name: event.name.clone(), after, is_problem: false }
}

fn without_name(before: String) -> EventSentence {
    EventSentence { before, ..EventSentence::default() }
}

/// An event of a newer manager keeps everything that it says.
fn about_unknown(event: &EventObject) -> EventSentence {
    let pairs = Vec::from_iter(event.attributes.iter().map(|(key, value)| format!("{key} {value}")));
    let text = with_detail(&format!("reported \"{}\"", event.action), &pairs.join(", "));
    about(event, capital(&event.kind), text)
}

fn with_detail(text: &str, detail: &str) -> String {
    if detail.is_empty() { text.to_owned() } else { format!("{text}: {detail}") }
}

fn about_finding(event: &EventObject) -> Option<EventSentence> {
    let prefix = match event.action.as_str() {
        "begin" => "Problem",
        "end" => "Resolved",
        _ => return None,
    };
    Some(without_name(with_detail(prefix, attribute(event, "what"))))
}

fn about_cluster(event: &EventObject) -> Option<EventSentence> {
    let text = match event.action.as_str() {
        "leader" => return Some(about(event, "Manager".into(), "is the new leader".into())),
        "no-leader" => "The cluster has no leader, so no changes are possible.",
        "update" if attribute(event, "ca.rotation") == "running" => {
            "The cluster's settings changed, and its root CA is being replaced."
        }
        "update" => "The cluster's settings changed.",
        "lock" if attribute(event, "autolock") == "true" => "The managers are locked with a new key.",
        "lock" => "Autolock was turned off.",
        _ => return None,
    };
    Some(without_name(text.into()))
}

fn release_did(event: &EventObject) -> Option<String> {
    let text = match (event.action.as_str(), attribute(event, "user"), attribute(event, "rollbackTo")) {
        ("begin", "", "") => "was started".into(),
        ("begin", user, "") => format!("was started by {user}"),
        ("begin", "", number) => format!("rolls back to release {number}"),
        ("begin", user, number) => format!("was started by {user}, and rolls back to release {number}"),
        ("wait", ..) => "is waiting".into(),
        ("resume", ..) => "continues".into(),
        ("succeed", ..) => "succeeded".into(),
        ("fail", ..) => "failed".into(),
        ("supersede", ..) => "was superseded".into(),
        _ => return None,
    };
    Some(with_detail(&text, attribute(event, "reason")))
}

fn object_did(event: &EventObject) -> Option<String> {
    let subnets = attribute(event, "subnets").replace(',', ", ");
    Some(match (event.kind.as_str(), event.action.as_str()) {
        ("endpoint", _) => return endpoint_did(event),
        ("task", "fail" | "oom") => task_did(event),
        ("node", "create") => format!("joined the cluster as a {}", attribute(event, "role")),
        ("node", "update") => with_detail(&joined(node_changes(event)), attribute(event, "message")),
        ("node", "trouble") => with_detail("reports a problem", attribute(event, "message")),
        ("node", "trouble-over") => "has recovered".into(),
        ("network", "create") if !subnets.is_empty() => format!("was created with {subnets}"),
        ("network", "update") if !subnets.is_empty() => format!("has grown to {subnets}"),
        ("service", "update") => joined(service_changes(event)),
        (_, "create") => "was created".into(),
        (_, "update") => "was updated".into(),
        (_, "remove") => "was removed".into(),
        _ => return None,
    })
}

fn endpoint_did(event: &EventObject) -> Option<String> {
    let verb = match event.action.as_str() {
        "create" => "joined",
        "remove" => "left",
        "rename" => "got its name in",
        "ready" => "is ready in",
        "starting" => "is starting in",
        "unhealthy" => "is unhealthy in",
        "paused" => "is paused in",
        "stopping" => "is stopping in",
        _ => return None,
    };
    Some(format!("{verb} {} on {}", attribute(event, "network"), attribute(event, "node")))
}

fn task_did(event: &EventObject) -> String {
    let what = match (attribute(event, "reason"), attribute(event, "exitCode")) {
        ("out-of-memory", _) => "ran out of memory".into(),
        ("unhealthy", _) => "failed its health check".into(),
        ("no-http-response", _) => "did not respond to HTTP".into(),
        ("image-pull", _) => "could not pull its image".into(),
        ("registry-login", _) => "could not log in to its registry".into(),
        ("start-error", _) => "could not start".into(),
        ("container-removed", _) => "lost its container".into(),
        ("network-lost", _) => "lost its network".into(),
        ("engine-stopped", _) => "stopped with Docker".into(),
        ("" | "exit", "") => "failed".into(),
        ("" | "exit", code) => format!("exited with code {code}"),
        (reason, _) => format!("failed ({reason})"),
    };
    let next = if attribute(event, "restarting") == "true" { ", and will restart" } else { "" };
    format!("{what} on {}{next}", attribute(event, "node"))
}

/// The values before and after an update.
fn change<'e>(event: &'e EventObject, key: &str) -> Option<(&'e str, &'e str)> {
    let new = event.attributes.get(&format!("{key}.new"))?;
    Some((attribute(event, &format!("{key}.old")), new.as_str()))
}

fn joined(changes: Vec<String>) -> String {
    match changes.as_slice() {
        [] => "was updated".into(),
        [only] => only.clone(),
        [first @ .., last] => format!("{}, and {last}", first.join(", ")),
    }
}

fn node_changes(event: &EventObject) -> Vec<String> {
    let keys = ["state", "role", "availability", "manager", "address", "hostname", "version", "labels"];
    keys.into_iter().filter_map(|key| Some(node_change(key, change(event, key)?))).collect()
}

fn node_change(key: &str, (old, new): (&str, &str)) -> String {
    match (key, new) {
        ("state", "unknown") => "is in an unknown state".into(),
        ("state", _) => format!("is {new}"),
        ("role", _) => format!("is now a {new}"),
        ("availability", "drain") => "is being drained".into(),
        ("availability", "pause") => "takes no new tasks".into(),
        ("availability", _) => "takes tasks again".into(),
        ("manager", "voter") => "now counts toward the quorum".into(),
        ("manager", "none") => "no longer has a copy of the cluster state".into(),
        ("manager", _) => "is copying the cluster state".into(),
        ("address", _) => format!("moved from {old} to {new}"),
        ("hostname", _) => format!("was renamed from {old}"),
        ("version", _) => format!("now runs swarmd {new}"),
        _ => "has other labels".into(),
    }
}

fn service_changes(event: &EventObject) -> Vec<String> {
    let changes = [
        change(event, "image").map(image_change),
        change(event, "replicas").map(|(old, new)| format!("was scaled from {old} to {new}")),
        change(event, "updatestate").and_then(|(_, phase)| update_phase(phase)),
    ];
    changes.into_iter().flatten().collect()
}

fn image_change((old, new): (&str, &str)) -> String {
    let name = short_image(&listed_image(new));
    if listed_image(old) == listed_image(new) {
        return format!("got a new version of image {name}");
    }
    format!("got image {name}")
}

fn update_phase(phase: &str) -> Option<String> {
    let text = match phase {
        "updating" => "is updating",
        "paused" => "has paused its update",
        "completed" => "has finished its update",
        "rollback_started" => "is rolling back",
        "rollback_paused" => "has paused its rollback",
        "rollback_completed" => "has rolled back",
        _ => return None,
    };
    Some(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `event`: the type, the action and the name.
    fn sentence(event: [&str; 3], attributes: &[(&str, &str)]) -> (String, bool) {
        let [kind, action, name] = event.map(str::to_owned);
        let attributes = attributes.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        let event = EventObject { kind, action, name, id: "7".into(), attributes, time: String::new() };
        let sentence = EventSentence::of(&event);
        (sentence.to_string(), sentence.is_problem)
    }

    #[test]
    fn problems_are_sentences_without_attribute_names() {
        let down = [("state.old", "ready"), ("state.new", "down"), ("message", "no heartbeat")];
        let crash = [("node", "h2"), ("reason", "exit"), ("exitCode", "3"), ("restarting", "true")];
        let finding = [("severity", "risk"), ("what", "The disk of h1 is full.")];
        for (actual, expected) in [
            (sentence(["node", "update", "h2"], &down), "Node h2 is down: no heartbeat."),
            (
                sentence(["task", "fail", "web.1"], &crash),
                "Task web.1 exited with code 3 on h2, and will restart.",
            ),
            (sentence(["finding", "begin", "/"], &finding), "Problem: The disk of h1 is full."),
            (
                sentence(["release", "fail", "shop"], &[("reason", "exit 1")]),
                "Release 7 of shop failed: exit 1.",
            ),
        ] {
            assert_eq!(actual, (expected.to_owned(), true));
        }
        assert_eq!(
            sentence(["finding", "end", ""], &finding),
            ("Resolved: The disk of h1 is full.".into(), false)
        );
    }

    #[test]
    fn image_of_the_cluster_is_short() {
        let image = swarm_model::ImageRef::new(Some("shop"), "web", swarm_model::Digest([1; 32])).to_string();
        let (text, _) =
            sentence(["service", "update", "web"], &[("image.new", &image), ("updatestate.new", "updating")]);
        assert_eq!(text, "Service web got image shop/web@010101010101, and is updating.");
    }

    #[test]
    fn unknown_event_keeps_what_it_says() {
        let (text, _) = sentence(["volume", "grow", "data"], &[("size", "2 GiB")]);
        assert_eq!(text, "Volume data reported \"grow\": size 2 GiB.");
    }
}
