//! The cluster's events as Docker shows them, and which of the engine's events are about the cluster's networks.

use crate::body::{at, set};
use crate::filter::Filters;
use serde_json::{Value, json};
use std::collections::VecDeque;
use swarm_engine::DRIVER;
use swarm_proto::v1::ClusterEvent;

const NS_PER_MS: u64 = 1_000_000;

/// An event of the engine, as clients of the cluster see it.
#[derive(Debug, PartialEq)]
pub enum EngineEvent {
    Unchanged,
    /// A cluster network was added to or removed from the engine. The cluster has an event of its own for that.
    Hidden,
    /// The event names one of the cluster's networks by the engine's ID.
    NamesNetwork,
}

pub fn classify(line: &[u8]) -> EngineEvent {
    // Nearly all events are recognized without parsing them.
    let mentions_driver = line.windows(DRIVER.len()).any(|part| part == DRIVER.as_bytes());
    if !mentions_driver {
        return EngineEvent::Unchanged;
    }
    let Ok(event) = serde_json::from_slice::<Value>(line) else { return EngineEvent::Unchanged };
    let is_ours = at(&event, "/Type") == "network" && at(&event, "/Actor/Attributes/type") == DRIVER;
    match at(&event, "/Action").as_str() {
        Some("create" | "destroy" | "remove") if is_ours => EngineEvent::Hidden,
        Some(_) if is_ours => EngineEvent::NamesNetwork,
        _ => EngineEvent::Unchanged,
    }
}

/// Docker ignores unknown keys in this request, so clients that send some must keep working. The engine rejects malformed filters.
pub fn filters(text: &str) -> Filters {
    Filters::parse_any(text).unwrap_or_default()
}

/// The parameters `since` and `until`, in milliseconds since the epoch.
#[derive(Debug, Clone, Copy)]
pub struct Period {
    pub since: Option<i64>,
    pub until: Option<i64>,
}

impl Period {
    /// As in Docker, either parameter asks for past events.
    pub fn includes_past(self) -> bool {
        self.since.is_some() || self.until.is_some()
    }

    pub fn contains(self, event: &ClusterEvent) -> bool {
        let at = i64::try_from(event.at_ms).unwrap_or(i64::MAX);
        self.since.is_none_or(|since| since <= at) && self.until.is_none_or(|until| at <= until)
    }
}

/// Takes the cluster's past events that happened before this event of the engine.
pub fn take_earlier(past: &mut VecDeque<ClusterEvent>, engine_line: &[u8]) -> Vec<ClusterEvent> {
    if past.is_empty() {
        return Vec::new();
    }
    let engine_event = serde_json::from_slice::<Value>(engine_line).unwrap_or_default();
    let engine_ms = at(&engine_event, "/timeNano").as_u64().unwrap_or_default() / NS_PER_MS;
    let earlier = past.iter().take_while(|event| event.at_ms <= engine_ms).count();
    past.drain(..earlier).collect()
}

/// `None` for events that Docker's swarm does not have, and for those that the filters leave out.
pub fn of_cluster(event: &ClusterEvent, filters: &Filters) -> Option<Value> {
    let (kind, action) = (event.r#type.as_str(), event.action.as_str());
    let exists_in_docker = matches!(kind, "node" | "network" | "service" | "secret" | "config")
        && matches!(action, "create" | "update" | "remove");
    if !exists_in_docker {
        return None;
    }
    let names_object = |value: &str| value == event.name || event.id.starts_with(value);
    // A cluster event never matches a filter for the objects of one host.
    let engine_only_filters = ["container", "image", "volume", "daemon", "plugin"];
    let mut attributes = json!(event.attributes);
    set(&mut attributes, "name", event.name.as_str());
    let is_wanted = filters.allows("type", |value| value == kind)
        && filters.allows("event", |value| value == action)
        && filters.allows("scope", |value| value == "swarm")
        && filters.allows("node", |value| kind == "node" && names_object(value))
        && filters.allows("network", |value| kind == "network" && names_object(value))
        && filters.allows("service", |value| kind == "service" && names_object(value))
        && filters.allows("secret", |value| kind == "secret" && names_object(value))
        && filters.allows("config", |value| kind == "config" && names_object(value))
        // As in Docker, `label` applies to all attributes of an event.
        && filters.allows_labels("label", &attributes)
        && engine_only_filters.iter().all(|key| filters.values(key).is_empty());
    if !is_wanted {
        return None;
    }
    Some(json!({
        "Type": kind,
        "Action": action,
        "Actor": { "ID": event.id, "Attributes": attributes },
        "scope": "swarm",
        "time": event.at_ms / 1000,
        "timeNano": event.at_ms * NS_PER_MS,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_the_clusters_networks_are_hidden_or_translated() {
        let event = |action: &str, driver: &str| {
            let attributes = json!({ "container": "c", "name": "ov1", "type": driver });
            json!({ "Type": "network", "Action": action, "Actor": { "ID": "a", "Attributes": attributes } })
                .to_string()
        };
        for (action, driver, expected) in [
            ("create", DRIVER, EngineEvent::Hidden),
            ("destroy", DRIVER, EngineEvent::Hidden),
            ("connect", DRIVER, EngineEvent::NamesNetwork),
            ("create", "bridge", EngineEvent::Unchanged),
        ] {
            assert_eq!(classify(event(action, driver).as_bytes()), expected, "{action} {driver}");
        }
        assert_eq!(classify(b"swarmd {"), EngineEvent::Unchanged);
    }

    #[test]
    fn past_events_are_limited_to_the_period_and_merged_by_time() {
        let period = Period { since: Some(2_000), until: Some(4_000) };
        let events = (1..=5).map(|second| ClusterEvent { at_ms: second * 1_000, ..Default::default() });
        let mut past: VecDeque<_> = events.filter(|event| period.contains(event)).collect();
        let mut before = |line: &str| -> Vec<u64> {
            take_earlier(&mut past, line.as_bytes()).iter().map(|event| event.at_ms).collect()
        };
        assert!(before(r#"{"timeNano":1500000000}"#).is_empty());
        assert_eq!(before(r#"{"timeNano":3500000000}"#), [2_000, 3_000]);
        assert_eq!(before(r#"{"timeNano":9000000000}"#), [4_000]);
    }

    #[test]
    fn clusters_events_have_dockers_form_and_obey_filters() {
        let event = ClusterEvent {
            at_ms: 1_797_900_629_123,
            r#type: "node".into(),
            action: "update".into(),
            id: "smdcx".into(),
            name: "h1".into(),
            attributes: [("availability.new".to_owned(), "drain".to_owned())].into(),
        };
        let shown = of_cluster(&event, &Filters::default()).unwrap();
        assert_eq!((&shown["time"], &shown["scope"]), (&json!(1_797_900_629), &json!("swarm")));
        assert_eq!(shown["Actor"]["Attributes"], json!({ "name": "h1", "availability.new": "drain" }));
        for (text, expected) in [
            (r#"{"type":["node"]}"#, true),
            (r#"{"node":["h1"]}"#, true),
            (r#"{"node":["h2"]}"#, false),
            (r#"{"container":["h1"]}"#, false),
            (r#"{"scope":["local"]}"#, false),
            (r#"{"status":["start"]}"#, true),
            (r#"{"status":["start"],"type":["container"]}"#, false),
            (r#"{"label":["name=h1","availability.new"]}"#, true),
            (r#"{"label":["availability.new=active"]}"#, false),
        ] {
            assert_eq!(of_cluster(&event, &filters(text)).is_some(), expected, "{text}");
        }
        let service = ClusterEvent { r#type: "service".into(), ..event.clone() };
        for (text, expected) in [(r#"{"service":["h1"]}"#, true), (r#"{"node":["h1"]}"#, false)] {
            assert_eq!(of_cluster(&service, &filters(text)).is_some(), expected, "{text}");
        }
        let secret = ClusterEvent { r#type: "secret".into(), ..event.clone() };
        for (text, expected) in [(r#"{"secret":["h1"]}"#, true), (r#"{"config":["h1"]}"#, false)] {
            assert_eq!(of_cluster(&secret, &filters(text)).is_some(), expected, "{text}");
        }
        let endpoint = ClusterEvent { r#type: "endpoint".into(), ..event };
        assert_eq!(of_cluster(&endpoint, &Filters::default()), None);
    }
}
