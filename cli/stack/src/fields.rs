//! Reads the fields of a mapping. Every problem is recorded with its position, so that users see all of them at once.

use crate::keys::{ROUTE, Row, Section, Support};
use crate::problem::{At, Problem};
use crate::yaml::{Entry, Node, Value};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::typed::yes_or_no;

/// Names of variables, each with the position of a text that uses it.
type VariableUses = RefCell<BTreeSet<(At, String)>>;

fn names_at(uses: &VariableUses, at: At) -> Vec<String> {
    uses.borrow()
        .range((at, String::new())..)
        .take_while(|(other, _)| *other == at)
        .map(|(_, name)| name.clone())
        .collect()
}

/// The errors and notes collected while the files are read.
#[derive(Default)]
pub struct Findings {
    pub errors: RefCell<Vec<Problem>>,
    /// Keys that have no effect, and why.
    pub notes: RefCell<Vec<Problem>>,
    /// What a user may rely on, and does not get.
    pub warnings: RefCell<Vec<Problem>>,
    /// The variables without a value and without a default.
    pub unset_variables: VariableUses,
    /// The variables that are set to the empty string.
    pub empty_variables: VariableUses,
    /// The variables whose values refer to an unset variable.
    pub incomplete_variables: VariableUses,
    /// The errors that were prefixed with a service, without that prefix. Used to drop duplicates.
    pub service_errors: RefCell<BTreeSet<Problem>>,
}

impl Findings {
    pub fn error(&self, at: At, text: impl Into<String>) {
        self.errors.borrow_mut().push(Problem::new(at, text));
    }

    /// Adds the service's key to the errors that `read` reports. An error in a part that services share names only the first of them.
    pub fn in_service<T>(&self, key: &str, read: impl FnOnce() -> T) -> T {
        // The earlier errors are set aside, so that the list holds only those of `read` afterward.
        let earlier = self.errors.take();
        let result = read();
        let prefix = format!("service \"{key}\"");
        let new_errors = self.errors.replace(earlier);
        for Problem { at, text } in new_errors {
            let is_first_report = self.service_errors.borrow_mut().insert(Problem::new(at, &text));
            if is_first_report {
                self.error(at, if text.starts_with(&prefix) { text } else { format!("{prefix}: {text}") });
            }
        }
        result
    }

    pub fn note(&self, at: At, text: impl Into<String>) {
        self.notes.borrow_mut().push(Problem::new(at, text));
    }

    pub fn warn(&self, at: At, text: impl Into<String>) {
        self.warnings.borrow_mut().push(Problem::new(at, text));
    }

    /// Reports an option of a short syntax that the reader did not apply. Compose accepts any option, so an unknown one is not an error.
    pub fn report_option(&self, at: At, section: &Section, option: &str) {
        let why = match section.row(option) {
            Some(Row { support: Support::Implied, .. }) => return,
            Some(Row { support: Support::Supported, .. }) => "it does not apply here",
            Some(row) => row.text,
            None => "services do not support it",
        };
        self.note(at, format!("option `{option}` has no effect: {why}"));
    }

    /// Rejects unset variables in a value that says where data is stored. They would silently select another location.
    pub fn require_variables(&self, at: At) {
        for name in names_at(&self.incomplete_variables, at) {
            self.error(
                at,
                format!(
                    "variable \"{name}\" determines where data is stored, but its value refers to an unset variable"
                ),
            );
        }
        for name in names_at(&self.unset_variables, at) {
            let help = format!("set it, or write `${{{name}:-}}` if it may be empty");
            self.error(
                at,
                format!("variable \"{name}\" determines where data is stored, but is not set; {help}"),
            );
        }
    }

    /// The first variable that is empty or not set in the text at this position.
    pub fn empty_variable(&self, at: At) -> Option<String> {
        [&self.unset_variables, &self.empty_variables].into_iter().flat_map(|uses| names_at(uses, at)).next()
    }
}

/// A mapping whose keys are taken one after the other. [`Fields::finish`] reports the rest.
pub struct Fields<'n> {
    pub at: At,
    section: &'static Section,
    entries: &'n [Entry],
    taken: RefCell<BTreeSet<&'static str>>,
    pub findings: &'n Findings,
}

/// Users often write the keys of these sections in a parent section. The error then says where the key belongs.
static MISPLACED: [&Section; 2] = [&crate::keys::DEPLOY, &crate::keys::LIMITS];

impl<'n> Fields<'n> {
    /// A missing value counts as an empty mapping.
    pub fn new(node: &'n Node, section: &'static Section, findings: &'n Findings) -> Self {
        Self { at: node.at, section, entries: entries(node, findings), taken: RefCell::default(), findings }
    }

    /// The same mapping, for a value whose problems the caller judges.
    pub fn with_findings(&self, findings: &'n Findings) -> Self {
        Self { taken: RefCell::default(), findings, ..*self }
    }

    /// Keys without a value count as missing.
    pub fn take(&self, key: &'static str) -> Option<&'n Node> {
        let support = self.section.row(key).map(|row| row.support);
        debug_assert_eq!(support, Some(Support::Supported), "the row of {key} in {:?}", self.section.paths);
        self.accept(key);
        self.peek(key)
    }

    /// Looks at a value without applying it.
    pub fn peek(&self, key: &str) -> Option<&'n Node> {
        let entry = self.entries.iter().find(|entry| entry.key == key)?;
        Some(&entry.node).filter(|node| node.value != Value::Null)
    }

    /// True also if the value is null.
    pub fn has_key(&self, key: &str) -> bool {
        self.entries.iter().any(|entry| entry.key == key)
    }

    /// Accepts a key that is applied elsewhere, so that `finish` does not report it.
    pub fn accept(&self, key: &'static str) {
        self.taken.borrow_mut().insert(key);
    }

    /// Notes that a supported key has no effect in this case. Does nothing if the key is missing.
    pub fn ignore(&self, key: &'static str, why: &str) {
        self.accept(key);
        if let Some(entry) = self.entries.iter().find(|entry| entry.key == key && !is_empty(&entry.node)) {
            self.findings.note(entry.at, format!("`{key}` has no effect: {why}"));
        }
    }

    /// Reads the mapping under `key`, and finishes it.
    pub fn nested<T>(
        &self,
        key: &'static str,
        section: &'static Section,
        read: impl FnOnce(&Self) -> T,
    ) -> Option<T> {
        Some(Self::read_all(self.take(key)?, section, self.findings, read))
    }

    /// Reads a mapping, and finishes it.
    pub fn read_all<T>(
        node: &'n Node,
        section: &'static Section,
        findings: &'n Findings,
        read: impl FnOnce(&Self) -> T,
    ) -> T {
        let fields = Self::new(node, section, findings);
        let value = read(&fields);
        fields.finish();
        value
    }

    /// Reports the keys that were not taken, as their rows say. Others that begin with `x-` are for other programs.
    pub fn finish(self) {
        let taken = self.taken.borrow();
        for Entry { key, at, node } in self.entries.iter().filter(|entry| !taken.contains(entry.key.as_str()))
        {
            let is_unsupported = self.section.row(key).is_some_and(|row| row.support != Support::Supported);
            if key.starts_with("x-") && !is_unsupported {
                if let Some(why) = intended_extension(key).filter(|_| !node.defines_anchor()) {
                    self.findings.note(*at, format!("`{key}` has no effect: {why}"));
                }
                continue;
            }
            let Some(&Row { support, text, .. }) = self.section.row(key) else {
                self.findings.error(*at, format!("unknown key {key}{}", self.hint(key)));
                continue;
            };
            let is_one_of = |words: &[&str]| node.as_text().is_some_and(|value| words.contains(&value));
            match support {
                _ if is_empty(node) => {}
                Support::Implied => {}
                Support::Ignored { unless } if is_one_of(unless) => {}
                Support::Ignored { .. } => self.findings.note(*at, format!("`{key}` has no effect: {text}")),
                Support::Supported => self.findings.note(*at, format!("`{key}` has no effect here")),
                Support::Rejected => self.findings.error(*at, format!("`{key}` is not supported: {text}")),
            }
        }
    }

    fn hint(&self, unknown: &str) -> String {
        let is_below = |path: &str| self.section.paths.iter().any(|parent| path.starts_with(parent));
        let sections_with_key = MISPLACED.iter().filter(|section| section.row(unknown).is_some());
        match sections_with_key.flat_map(|section| section.paths).find(|path| is_below(path)) {
            Some(path) => format!("; it belongs under {}", path.trim_start_matches("services.*.")),
            // The most similar key would be `host`.
            None if unknown == "port" && self.section.paths == ROUTE.paths => {
                "; did you mean target?".to_owned()
            }
            None => did_you_mean(unknown, self.section.keys()),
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
            self.findings.error(node.at, format!("invalid value {text:?} for `{key}`: expected {expected}"));
        }
        value
    }

    pub fn number<T: std::str::FromStr>(&self, key: &'static str) -> Option<T> {
        self.read(key, "a number", |text| text.parse().ok())
    }

    /// In nanoseconds.
    pub fn duration(&self, key: &'static str) -> Option<u64> {
        self.read(key, "a duration, such as 10s or 1m30s", crate::values::duration)
    }

    pub fn bytes(&self, key: &'static str) -> Option<u64> {
        self.read(key, "a size, such as 64M", crate::values::bytes)
    }

    /// One of the words that `expected` lists. An empty value counts as missing.
    pub fn keyword<T: std::str::FromStr>(&self, key: &'static str, expected: &str) -> Option<T> {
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
                self.findings.error(at, format!("`{key}` must be a list"));
                &[]
            }
        }
    }

    /// Keys and values, also written as a list of `KEY=VALUE`. The value is `None` if there is none.
    pub fn pairs(&self, key: &'static str) -> BTreeMap<String, Option<String>> {
        self.take(key).map(|node| pairs(node, self.findings)).unwrap_or_default()
    }

    /// As `pairs`. A missing value is the empty string.
    pub fn labels(&self, key: &'static str) -> BTreeMap<String, String> {
        self.pairs(key).into_iter().map(|(key, value)| (key, value.unwrap_or_default())).collect()
    }
}

/// Says how to write the extension that a key resembles. A misspelled or misplaced one would silently leave a site without its routes,
/// or an update without its canaries.
fn intended_extension(key: &str) -> Option<&'static str> {
    let is_near = |known: &str| {
        key.len() <= known.len() + 1 && strsim::osa_distance(&key.to_ascii_lowercase(), known) <= 1
    };
    if is_near("x-ports") || matches!(key, "x-route" | "x-routes") {
        Some("HTTP routes belong directly under a service, as `x-ports`")
    } else if is_near("x-backup") {
        Some("backups belong at the top of the file or under one of its `volumes`, as `x-backup`")
    } else if is_near("x-canary") || key == "x-canaries" {
        Some("canaries belong under `deploy.update_config`, as `x-canary`")
    } else {
        is_near("x-timeout").then_some("a timeout belongs in a step of `pre_start`, as `x-timeout`")
    }
}

fn is_empty(node: &Node) -> bool {
    match &node.value {
        Value::Null => true,
        Value::Text(text) => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
    }
}

pub fn entries<'n>(node: &'n Node, findings: &Findings) -> &'n [Entry] {
    match &node.value {
        Value::Map(entries) => entries,
        Value::Null => &[],
        _ => {
            findings.error(node.at, "expected a mapping");
            &[]
        }
    }
}

/// The end of a message that suggests the most similar known key. Keys of up to three letters get no suggestion.
fn did_you_mean<'k>(key: &str, known: impl Iterator<Item = &'k str>) -> String {
    const MAX_EDITS: usize = 2;
    if key.len() <= 3 {
        return String::new();
    }
    // Comparing the lengths first keeps a huge key from costing time.
    let nearest = known
        .filter(|other| key.len().abs_diff(other.len()) <= MAX_EDITS)
        .map(|other| (strsim::osa_distance(key, other), other))
        .filter(|(edits, _)| *edits <= MAX_EDITS)
        .min_by_key(|(edits, _)| *edits);
    nearest.map(|(_, near)| format!("; did you mean {near}?")).unwrap_or_default()
}

/// A boolean, including `y` and `n` of YAML 1.1.
pub fn flag(text: &str) -> Option<bool> {
    match text {
        "y" | "Y" => Some(true),
        "n" | "N" => Some(false),
        _ => yes_or_no(text),
    }
}

pub fn text(node: &Node, findings: &Findings) -> Option<String> {
    match &node.value {
        Value::Text(text) => Some(text.clone()),
        Value::Null => Some(String::new()),
        Value::List(_) | Value::Map(_) => {
            findings.error(node.at, "expected a single value, not a list or mapping");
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
            findings.error(node.at, "expected a mapping or a list of KEY=VALUE");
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
