//! Parses and merges the files of a stack, and builds the stack from them.

mod other_files;

use crate::fields::{Fields, Findings};
use crate::inputs::{Inputs, Source};
use crate::merge::merge;
use crate::objects::{read_files, read_networks, read_volumes};
use crate::scope::Scope;
use crate::service::read_service;
use crate::stack::{Stack, StackService};
use crate::substitutions::Substitutions;
use crate::variables::{Expander, Lookup};
use crate::yaml::{self, Entry, Node, Value};
use crate::{At, Problem};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;
use other_files::join;

/// The first word of a note about a variable that is not set. `read_stack` recognises these notes by it.
const UNSET: &str = "variable";

/// The state while a stack's files are read.
pub(crate) struct Loader<'i> {
    pub inputs: &'i Inputs<'i>,
    pub findings: Findings,
    sources: RefCell<Vec<String>>,
    expander: RefCell<Expander>,
    substitutions: RefCell<Substitutions>,
}

/// Reads a stack from its files. The error has the names of the files, and every problem that was found.
pub fn read_stack(inputs: &Inputs<'_>) -> Result<Stack, (Vec<String>, Vec<Problem>)> {
    let loader = Loader {
        inputs,
        findings: Findings::default(),
        sources: RefCell::default(),
        expander: RefCell::default(),
        substitutions: RefCell::default(),
    };
    let stack = loader.load();
    loader.hide_values();
    let Loader { findings, sources, .. } = loader;
    let (mut errors, sources) = (findings.errors.into_inner(), sources.into_inner());
    errors.sort();
    errors.dedup();
    match stack {
        Some(stack) if errors.is_empty() => {
            let mut notes = findings.notes.into_inner();
            notes.sort();
            notes.dedup();
            Ok(Stack { notes, sources, ..stack })
        }
        _ => {
            // A variable without a value is often the cause.
            let notes = findings.notes.into_inner();
            errors.extend(notes.into_iter().filter(|note| note.text.starts_with(UNSET)));
            errors.sort();
            errors.dedup();
            Err((sources, errors))
        }
    }
}

impl Loader<'_> {
    fn load(&self) -> Option<Stack> {
        let parse = |source| {
            let variables = self.inputs.variables;
            Some(self.with_included(self.parse(source, variables)?, "", variables, &[join("", &source.name)]))
        };
        let mut files = self.inputs.files.iter().filter_map(parse);
        let first = files.next()?;
        let root = files.fold(first, |before, after| merge("", before, after));
        let findings = &self.findings;
        let top = Fields::new(&root, "the file", findings);
        for key in ["version", "name"] {
            top.accept(key);
        }
        let services =
            top.take("services").map(|node| self.extended(node, self.inputs.variables)).unwrap_or_default();
        if services.is_empty() {
            findings.error(root.at, "the file has no services");
            return None;
        }
        let networks = read_networks(&top, self.inputs.stack);
        let volumes = read_volumes(&top, self.inputs.stack);
        let all_files = read_files(&top, self.inputs);
        top.finish();
        let scope = Scope { inputs: self.inputs, networks: &networks, volumes: &volumes, files: &all_files };
        let read = |entry: &Entry| read_service(&entry.key, entry.at, &entry.node, &scope, findings);
        let services: Vec<StackService> = services.iter().filter_map(read).collect();
        let used_networks: BTreeSet<&String> = services.iter().flat_map(StackService::networks).collect();
        let used_files: BTreeSet<(swarm_model::FileKind, &String)> =
            services.iter().flat_map(StackService::files).collect();
        let networks = networks.into_values().filter(|one| used_networks.contains(&one.name)).collect();
        let files =
            all_files.into_values().filter(|one| used_files.contains(&(one.kind, &one.name))).collect();
        let services = self.in_order(services)?;
        Some(Stack { networks, files, services, notes: Vec::new(), sources: Vec::new() })
    }

    fn hide_values(&self) {
        let (mut errors, mut notes) = (self.findings.errors.borrow_mut(), self.findings.notes.borrow_mut());
        for problem in errors.iter_mut().chain(notes.iter_mut().filter(|note| !note.text.starts_with(UNSET)))
        {
            self.substitutions.borrow().hide_values(problem, &self.expander.borrow().inserted);
        }
    }

    /// How many files were read so far.
    pub(crate) fn number_of_files(&self) -> usize {
        self.sources.borrow().len()
    }

    pub(crate) fn parse(&self, source: &Source, variables: Lookup<'_>) -> Option<Node> {
        let number = self.sources.borrow().len();
        self.sources.borrow_mut().push(source.name.clone());
        match yaml::read(number, &source.text) {
            Ok(root) => Some(self.expanded(root, variables)),
            Err(problem) => {
                self.findings.errors.borrow_mut().push(problem);
                None
            }
        }
    }

    /// Replaces the variables in all values. Keys stay as they are.
    fn expanded(&self, node: Node, variables: Lookup<'_>) -> Node {
        let value = self.recording(node.at, || match node.value {
            Value::Text(text) => Value::Text(self.expand(node.at, &text, variables)),
            Value::List(items) => {
                Value::List(items.into_iter().map(|item| self.expanded(item, variables)).collect())
            }
            Value::Map(entries) => {
                let expanded = |Entry { key, at, node }| Entry {
                    key,
                    at,
                    node: self.recording(at, || self.expanded(node, variables)),
                };
                Value::Map(entries.into_iter().map(expanded).collect())
            }
            Value::Null => Value::Null,
        });
        Node { value, ..node }
    }

    /// Records the variables that `expand` inserts as those at this position.
    fn recording<T>(&self, at: At, expand: impl FnOnce() -> T) -> T {
        let first = self.expander.borrow().inserted.len();
        let expanded = expand();
        self.substitutions.borrow_mut().record(at, first..self.expander.borrow().inserted.len());
        expanded
    }

    fn expand(&self, at: At, text: &str, variables: Lookup<'_>) -> String {
        let mut expander = self.expander.borrow_mut();
        let expanded = expander.expand(text, variables).unwrap_or_else(|error| {
            self.findings.error(at, error);
            String::new()
        });
        for name in expander.unset.drain(..) {
            self.findings.note(at, format!("{UNSET} {name} is not set, and counts as empty"));
        }
        expanded
    }

    /// Sorts the services so that each comes after those that it depends on.
    fn in_order(&self, mut services: Vec<StackService>) -> Option<Vec<StackService>> {
        let mut ordered: Vec<StackService> = Vec::new();
        while !services.is_empty() {
            let is_ready = |service: &StackService| {
                let waits = |name: &String| services.iter().any(|other| other.key == *name);
                !service.depends_on.iter().any(|dependency| waits(&dependency.service))
            };
            let Some(at) = services.iter().position(is_ready) else {
                let names: Vec<&str> = services.iter().map(|service| service.key.as_str()).collect();
                let at = services.first().map(|service| service.at)?;
                self.findings.error(at, format!("these services depend on each other: {}", names.join(", ")));
                return None;
            };
            ordered.push(services.remove(at));
        }
        Some(ordered)
    }
}
