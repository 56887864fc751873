//! Replaces the variables in the values of a file.

use super::Loader;
use super::paths::objects;
use crate::At;
use crate::merge::pairs_to_map;
use crate::origins::Missing;
use crate::shape::Shape;
use crate::variables::Lookup;
use crate::yaml::{Entry, Node, Value};

impl Loader<'_> {
    /// Replaces the variables in all values. Keys stay as they are.
    pub(super) fn expanded(&self, node: Node, variables: Lookup<'_>) -> Node {
        if let Some(text) = node.as_text().filter(|_| node.is_literal) {
            self.note_odd_space(node.at, text);
        }
        let value = self.recording(node.at, || match node.value {
            Value::Text(text) => Value::Text(self.expand(node.at, &text, variables)),
            Value::List(items) => {
                Value::List(items.into_iter().map(|item| self.expanded(item, variables)).collect())
            }
            Value::Map(entries) => {
                let expand_entry = |Entry { key, at, node }| Entry {
                    key,
                    at,
                    node: self.recording(at, || self.expanded(node, variables)),
                };
                Value::Map(entries.into_iter().map(expand_entry).collect())
            }
            Value::Null => Value::Null,
        });
        Node { value, ..node }
    }

    /// Runs `expand`, and records the variables that it inserts under the position `at`.
    fn recording<T>(&self, at: At, expand: impl FnOnce() -> T) -> T {
        let first = self.expander.borrow().inserted.len();
        let expanded = expand();
        self.substitutions.borrow_mut().record(at, first..self.expander.borrow().inserted.len());
        expanded
    }

    fn expand(&self, at: At, text: &str, variables: Lookup<'_>) -> String {
        let mut expander = self.expander.borrow_mut();
        if expander.is_exhausted() {
            return String::new();
        }
        let first = expander.inserted.len();
        let expanded =
            expander.expand(text, &|name| self.noted(at, name, variables)).unwrap_or_else(|error| {
                self.findings.error(at, error);
                String::new()
            });
        let mut missing =
            Vec::from_iter(Missing::in_text(&mut expander).into_iter().map(|one| one.written_in(text)));
        if !missing.is_empty() && !expander.is_exhausted() {
            self.shapes.borrow_mut().extend(Shape::of(text, variables).map(|shape| (at, shape)));
        }
        for (name, value) in expander.inserted.iter().skip(first) {
            if value.is_empty() {
                self.findings.empty_variables.borrow_mut().insert((at, name.clone()));
            }
            if self.incomplete_variables.borrow().contains(name) {
                self.findings.incomplete_variables.borrow_mut().insert((at, name.clone()));
                missing.push(Missing::PartOfVariable(name.clone()));
            }
        }
        if !missing.is_empty() {
            self.missing.borrow_mut().entry(at).or_default().extend(missing);
        }
        for name in std::mem::take(&mut expander.unset) {
            self.findings.unset_variables.borrow_mut().insert((at, name));
        }
        expanded
    }

    /// Gives each name in the `environment` of a service or step and in a build's `args` that has no value the value of the variable, if it is set.
    pub(super) fn resolve_bare_variables(&self, root: &mut Node, variables: Lookup<'_>) {
        for service in objects(root, "services") {
            if let Some(environment) = service.get_mut("environment") {
                self.resolve_bare_names(environment, variables);
            }
            let steps = service.get_mut("pre_start").map(Node::items_mut).unwrap_or_default();
            for environment in steps.iter_mut().filter_map(|step| step.get_mut("environment")) {
                self.resolve_bare_names(environment, variables);
            }
            if let Some(args) = service.get_mut("build").and_then(|build| build.get_mut("args")) {
                self.resolve_bare_names(args, variables);
            }
        }
    }

    fn resolve_bare_names(&self, pairs: &mut Node, variables: Lookup<'_>) {
        pairs_to_map(pairs);
        for entry in pairs.entries_mut().iter_mut().filter(|entry| entry.node.value == Value::Null) {
            if let Some(value) = self.look_up(entry.at, entry.key.trim(), variables) {
                entry.node.value = Value::Text(value);
            }
        }
    }

    /// Replaces `environment` by `content` in secrets and configs, for variables that only an included file has.
    pub(super) fn resolve_contents(&self, root: &mut Node, variables: Lookup<'_>) {
        for section in ["secrets", "configs"] {
            let entries = objects(root, section).flat_map(Node::entries_mut);
            for entry in entries.filter(|entry| entry.key == "environment") {
                let Some(name) = entry.node.as_text() else { continue };
                if let Some(value) = self.look_up(entry.at, name, variables) {
                    entry.key = "content".into();
                    entry.node.value = Value::Text(value);
                }
            }
        }
    }

    /// Returns a variable's value, and records that the position `at` uses it.
    fn noted(&self, at: At, name: &str, variables: Lookup<'_>) -> Option<String> {
        let value = variables(name)?;
        if !value.is_empty() && !self.incomplete_variables.borrow().contains(name) {
            self.present.borrow_mut().entry(at).or_default().insert(name.into());
        }
        Some(value)
    }

    fn look_up(&self, at: At, name: &str, variables: Lookup<'_>) -> Option<String> {
        let mut expander = self.expander.borrow_mut();
        if expander.is_exhausted() {
            return None;
        }
        expander.look_up(name, &|name| self.noted(at, name, variables)).unwrap_or_else(|error| {
            self.findings.error(at, error);
            None
        })
    }
}
