//! Reads the fields of a mapping. Everything that is wrong is noted with its place, so that people see all of it at once.

use crate::problem::{At, Problem};
use crate::yaml::{Entry, Node, Value};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;

/// The errors and notes collected while the files are read.
#[derive(Default)]
pub struct Findings {
    pub errors: RefCell<Vec<Problem>>,
    /// Keys that have no effect, and why.
    pub notes: RefCell<Vec<Problem>>,
}

impl Findings {
    pub fn error(&self, at: At, text: impl Into<String>) {
        self.errors.borrow_mut().push(Problem::new(at, text));
    }

    pub fn note(&self, at: At, text: impl Into<String>) {
        self.notes.borrow_mut().push(Problem::new(at, text));
    }
}

/// A mapping whose keys are taken one after the other. Keys that nobody took are unknown.
pub struct Fields<'n> {
    pub at: At,
    what: &'static str,
    entries: &'n [Entry],
    taken: RefCell<BTreeSet<&'static str>>,
    pub findings: &'n Findings,
}

/// Keys that people often put one level too high, listed under the section in which they belong.
const PLACES: [(&str, &[&str]); 2] = [
    (
        "deploy",
        &[
            "replicas",
            "placement",
            "resources",
            "update_config",
            "rollback_config",
            "restart_policy",
            "endpoint_mode",
            "mode",
        ],
    ),
    ("deploy.resources.limits", &["memory", "cpus", "pids"]),
];

impl<'n> Fields<'n> {
    /// `what` names the mapping in messages, as in `services`. A missing value counts as an empty mapping.
    pub fn new(node: &'n Node, what: &'static str, findings: &'n Findings) -> Self {
        let entries = match &node.value {
            Value::Map(entries) => entries.as_slice(),
            Value::Null => &[],
            _ => {
                findings.error(node.at, format!("{what} needs keys and values"));
                &[]
            }
        };
        Self { at: node.at, what, entries, taken: RefCell::default(), findings }
    }

    /// Keys without a value count as missing.
    pub fn take(&self, key: &'static str) -> Option<&'n Node> {
        self.entry(key).map(|entry| &entry.node).filter(|node| node.value != Value::Null)
    }

    fn entry(&self, key: &'static str) -> Option<&'n Entry> {
        self.accept(key);
        self.entries.iter().find(|entry| entry.key == key)
    }

    /// Accepts a key without reading it, so that `finish` does not report it as unknown.
    pub fn accept(&self, key: &'static str) {
        self.taken.borrow_mut().insert(key);
    }

    /// Notes a key that has no effect, with the reason.
    pub fn ignore(&self, key: &'static str, why: &str) {
        if let Some(entry) = self.entry(key) {
            self.findings.note(entry.at, format!("{key} has no effect: {why}"));
        }
    }

    /// Notes all keys that were not taken. Those that begin with `x-` are for other programs.
    pub fn finish(self) {
        let taken = self.taken.borrow();
        for entry in self.entries.iter().filter(|entry| !taken.contains(entry.key.as_str())) {
            if entry.key.starts_with("x-") {
                continue;
            }
            let is_listed = |(_, keys): &&(&str, &[&str])| keys.contains(&entry.key.as_str());
            let place = PLACES.iter().find(is_listed).filter(|(place, _)| *place != self.what);
            let hint = match place {
                Some((place, _)) => format!("; it belongs under {place}"),
                None => nearest(&entry.key, &taken)
                    .map(|near| format!("; did you mean {near}?"))
                    .unwrap_or_default(),
            };
            self.findings.error(entry.at, format!("unknown key {}{hint}", entry.key));
        }
    }

    pub fn text(&self, key: &'static str) -> Option<String> {
        text(self.take(key)?, self.findings)
    }

    pub fn flag(&self, key: &'static str) -> Option<bool> {
        self.read(key, "true or false", flag)
    }

    /// Reads a value with a function. `expected` is for the message if the function returns `None`.
    pub fn read<T>(&self, key: &'static str, expected: &str, read: impl Fn(&str) -> Option<T>) -> Option<T> {
        let node = self.take(key)?;
        let text = text(node, self.findings)?;
        let value = read(text.trim());
        if value.is_none() {
            self.findings.error(node.at, format!("{key} cannot be {text:?}: expected {expected}"));
        }
        value
    }

    /// One of the words that `expected` lists. An empty value counts as missing.
    pub fn keyword<T: core::str::FromStr>(&self, key: &'static str, expected: &str) -> Option<T> {
        let parse = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
        self.read(key, expected, parse).flatten()
    }

    /// A list of texts, or a single one.
    pub fn texts(&self, key: &'static str) -> Vec<String> {
        self.take(key).map(|node| texts(node, self.findings)).unwrap_or_default()
    }

    pub fn items(&self, key: &'static str) -> &'n [Node] {
        match self.take(key).map(|node| (&node.value, node.at)) {
            None => &[],
            Some((Value::List(items), _)) => items,
            Some((_, at)) => {
                self.findings.error(at, format!("{key} needs a list"));
                &[]
            }
        }
    }

    /// Keys and values, also written as a list of `KEY=VALUE`. The value is `None` if there is none.
    pub fn pairs(&self, key: &'static str) -> BTreeMap<String, Option<String>> {
        self.take(key).map(|node| pairs(node, self.findings)).unwrap_or_default()
    }

    /// As `pairs`. A missing value is the empty text.
    pub fn labels(&self, key: &'static str) -> BTreeMap<String, String> {
        self.pairs(key).into_iter().map(|(key, value)| (key, value.unwrap_or_default())).collect()
    }
}

/// The most similar known key, if it differs in at most two letters. Keys of up to three letters get no suggestion.
fn nearest<'k>(key: &str, known: &BTreeSet<&'k str>) -> Option<&'k str> {
    // Counts the letters of the longer key that lie between the common prefix and the common suffix.
    let differs = |other: &str| {
        let prefix = key.bytes().zip(other.bytes()).take_while(|(one, other)| one == other).count();
        let rest = key.len().min(other.len()).saturating_sub(prefix);
        let ends = key.bytes().rev().zip(other.bytes().rev());
        let suffix = ends.take(rest).take_while(|(one, other)| one == other).count();
        key.len().max(other.len()).saturating_sub(prefix + suffix)
    };
    known
        .iter()
        .copied()
        .filter(|other| key.len() > 3 && differs(other) <= 2)
        .min_by_key(|other| differs(other))
}

pub fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" | "1" => Some(true),
        "false" | "no" | "off" | "n" | "0" => Some(false),
        _ => None,
    }
}

pub fn text(node: &Node, findings: &Findings) -> Option<String> {
    match &node.value {
        Value::Text(text) => Some(text.clone()),
        Value::Null => Some(String::new()),
        Value::List(_) | Value::Map(_) => {
            findings.error(node.at, "expected one value, not several");
            None
        }
    }
}

pub fn texts(node: &Node, findings: &Findings) -> Vec<String> {
    match &node.value {
        Value::List(items) => items.iter().filter_map(|item| text(item, findings)).collect(),
        _ => text(node, findings).into_iter().collect(),
    }
}

pub fn pairs(node: &Node, findings: &Findings) -> BTreeMap<String, Option<String>> {
    match &node.value {
        Value::Null => BTreeMap::new(),
        Value::Text(_) => {
            findings.error(node.at, "expected keys and values, or a list of KEY=VALUE");
            BTreeMap::new()
        }
        Value::List(items) => {
            let pair = |text: String| match text.split_once('=') {
                Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
                None => (text, None),
            };
            items.iter().filter_map(|item| text(item, findings)).map(pair).collect()
        }
        Value::Map(entries) => {
            let pair = |entry: &Entry| {
                let value = match &entry.node.value {
                    Value::Null => None,
                    _ => Some(text(&entry.node, findings)?),
                };
                Some((entry.key.clone(), value))
            };
            entries.iter().filter_map(pair).collect()
        }
    }
}
