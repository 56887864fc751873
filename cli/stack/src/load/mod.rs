//! Parses and merges the files of a stack, and builds the stack from them.
//!
//! The steps are Compose's. Each YAML document gets its variables, its included files and the services that it extends, and is then merged
//! into the earlier ones. Profiles and env files apply to the result.

mod env_files;
mod env_formats;
mod env_spans;
mod extends;
mod gaps;
mod include;
mod interpolate;
mod odd_spaces;
mod order;
mod paths;
mod profiles;
#[cfg(test)]
pub mod tests;

pub use env_formats::read_docker_env;

use crate::fields::Findings;
use crate::inputs::{Inputs, Options, Source, decode};
use crate::merge::{apply_tags, merge};
use crate::objects::cluster_name;
use crate::origins::Missing;
use crate::relations::awaited_services;
use crate::sections::{Services, read_sections};
use crate::shape::Shape;
use crate::stack::Stack;
use crate::substitutions::Substitutions;
use crate::variables::{Expander, Lookup};
use crate::yaml::{self, Entry, Node, Size, Value};
use crate::{At, Problem};
use extends::BaseFiles;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

/// For all files together. A file or service counts each time that it is included or extended, and an env file for each service.
const MAX_STACK_VALUES: usize = 1_000_000;
const MAX_STACK_BYTES: usize = 64 << 20;

/// The state while a stack's files are read.
struct Loader<'i> {
    inputs: &'i Inputs<'i>,
    options: &'i Options,
    findings: Findings,
    sources: RefCell<Vec<String>>,
    expander: RefCell<Expander>,
    substitutions: RefCell<Substitutions>,
    size: Cell<Size>,
    /// The variables whose values refer to an unset variable, from `options` and from the env files of includes.
    incomplete_variables: RefCell<BTreeSet<String>>,
    /// The unset variables in the text at each position.
    missing: RefCell<BTreeMap<At, BTreeSet<Missing>>>,
    /// The variables with a value in the text or name at each position.
    present: RefCell<BTreeMap<At, BTreeSet<String>>>,
    /// The shape of each text that has an unset variable.
    shapes: RefCell<BTreeMap<At, Shape>>,
    /// By file and line: the special space that may explain an error there.
    odd_spaces: RefCell<BTreeMap<(usize, usize), Problem>>,
}

/// A group of files that share a directory and variables: the stack's own files, or one entry of `include`.
struct Project<'p> {
    /// The base directory of its relative paths, relative to the stack's directory.
    directory: &'p str,
    variables: Lookup<'p>,
    /// The paths of the included files that lead to it, and its own.
    chain: &'p [String],
}

/// Reads a stack from its files. The error has the names of the files, and every problem that was found.
pub fn read_stack(inputs: &Inputs<'_>) -> Result<Stack, (Vec<String>, Vec<Problem>)> {
    read_stack_with(inputs, &Options::default())
}

pub fn read_stack_with(inputs: &Inputs<'_>, options: &Options) -> Result<Stack, (Vec<String>, Vec<Problem>)> {
    let variables = |name: &str| {
        (inputs.variables)(name).or_else(|| (name == "COMPOSE_PROJECT_NAME").then(|| inputs.stack.into()))
    };
    let loader = Loader {
        inputs: &Inputs { variables: &variables, files: inputs.files.clone(), ..*inputs },
        options,
        findings: Findings::default(),
        sources: RefCell::default(),
        expander: RefCell::default(),
        substitutions: RefCell::default(),
        size: Cell::default(),
        incomplete_variables: options.incomplete_variables.clone().into(),
        missing: RefCell::default(),
        present: RefCell::default(),
        shapes: RefCell::default(),
        odd_spaces: RefCell::default(),
    };
    let stack = loader.load();
    let sources = loader.sources.take();
    match stack {
        Some(stack) if !loader.has_errors() => {
            let notes = loader.report(loader.findings.notes.take());
            Ok(Stack { notes, warnings: loader.report(loader.findings.warnings.take()), sources, ..stack })
        }
        _ => Err((sources, loader.report(loader.with_odd_spaces(loader.findings.errors.take())))),
    }
}

impl Loader<'_> {
    fn load(&self) -> Option<Stack> {
        let variables = self.inputs.variables;
        let documents =
            self.inputs.files.iter().flat_map(|source| self.parse(source, "", variables)).collect();
        let root = self.merged(documents, &Project { directory: "", variables, chain: &[] });
        // After a failed read, the objects of that file would be reported as undefined too.
        if self.has_errors() {
            return None;
        }
        let mut root = root.unwrap_or(Node::new(At { file: 0, line: 1, column: 1 }, Value::Null));
        let mut services = self.take_services(&mut root)?;
        let awaited = awaited_services(&services);
        let inactive = self.remove_inactive(&mut services)?;
        let full_name = |entry: &Entry| cluster_name(&format!("{}_{}", self.inputs.stack, entry.key));
        let inactive_services = inactive.iter().map(full_name).collect();
        let mut origins = self.read_env_files(&root, &mut services)?;
        for Entry { key, node, .. } in &services {
            let origins = origins.entry(key.clone()).or_default();
            origins.gaps.extend(self.gaps(node, &root));
            origins.build = self.build_inputs(node);
        }
        let stack = read_sections(
            &root,
            &Services { active: services, inactive, awaited },
            self.inputs,
            self.options,
            &self.findings,
        );
        let services = order::by_dependencies(stack.services, &self.findings)?;
        Some(Stack { services, inactive_services, origins, ..stack })
    }

    fn take_services(&self, root: &mut Node) -> Option<Vec<Entry>> {
        let mut services = match root.remove("services") {
            None => Vec::new(),
            Some(Node { value: Value::Map(entries), .. }) => entries,
            Some(other) => {
                self.findings.error(other.at, "`services` must be a mapping");
                return None;
            }
        };
        // Compose treats `x-` keys here as services. One without an image cannot run, so it only holds a YAML anchor.
        let is_extension =
            |entry: &mut Entry| entry.key.starts_with("x-") && entry.node.get("image").is_none();
        for Entry { key, at, .. } in services.extract_if(.., is_extension) {
            self.findings.note(at, format!("\"{key}\" is not deployed: it has no image"));
        }
        if services.is_empty() {
            self.findings.error(root.at, "the file has no services");
            return None;
        }
        Some(services)
    }

    /// Merges the documents of a project. Returns `None` if there are none.
    fn merged(&self, documents: Vec<Node>, project: &Project<'_>) -> Option<Node> {
        let mut base_files = BaseFiles::default();
        let mut merged: Option<Node> = None;
        for mut document in documents {
            self.add_included(&mut document, project);
            self.resolve_extends(&mut document, merged.as_ref(), &mut base_files, project.variables);
            merged = Some(match merged {
                Some(earlier) => merge(&[], earlier, document),
                None => document,
            });
        }
        let mut root = merged?;
        apply_tags(&mut root);
        paths::add_default_contexts(&mut root, project.directory);
        self.resolve_bare_variables(&mut root, project.variables);
        Some(root)
    }

    /// Returns the documents of a file, with variables replaced, and paths that were relative to `directory` rebased.
    fn parse(&self, source: &Source, directory: &str, variables: Lookup<'_>) -> Vec<Node> {
        let file = self.add_source(&source.name);
        self.find_odd_spaces(file, &source.text);
        let documents = yaml::read(file, &source.text).unwrap_or_else(|problem| {
            self.findings.error(problem.at, problem.text);
            Vec::new()
        });
        let prepare = |document: Node| {
            if !matches!(document.value, Value::Map(_)) {
                self.findings.error(document.at, "the top level of the file must be a mapping");
                return None;
            }
            self.spend(document.at, document.size())?;
            let mut document = self.expanded(document, variables);
            paths::rebase(&mut document, directory);
            Some(document)
        };
        documents.into_iter().filter_map(prepare).collect()
    }

    /// Reads a file that is named at `at`.
    fn read(&self, at: At, path: &str) -> Option<Vec<u8>> {
        // Read no more files once the stack exceeds its limits.
        self.spend(at, Size::default())?;
        let data = self.readable(at, path, (self.inputs.read)(path))?;
        self.spend(at, Size { bytes: data.len(), ..Size::default() })?;
        Some(data)
    }

    fn read_source(&self, at: At, path: &str) -> Option<Source> {
        let text = self.readable(at, path, decode(&self.read(at, path)?))?;
        Some(Source { name: path.into(), text })
    }

    fn readable<T>(&self, at: At, path: &str, result: Result<T, String>) -> Option<T> {
        result.map_err(|error| self.findings.error(at, format!("cannot read \"{path}\": {error}"))).ok()
    }

    /// Returns the index of the file.
    fn add_source(&self, name: &str) -> usize {
        let mut sources = self.sources.borrow_mut();
        sources.push(name.into());
        sources.len() - 1
    }

    /// Counts something toward the limits of the stack. Returns `None` if they are exceeded, and reports that the first time.
    fn spend(&self, at: At, size: Size) -> Option<()> {
        let exceeded = |size: Size| {
            let limits = [(size.values, MAX_STACK_VALUES, "values"), (size.bytes, MAX_STACK_BYTES, "bytes")];
            limits.into_iter().find(|(used, limit, _)| used > limit)
        };
        let before = self.size.get();
        if exceeded(before).is_some() {
            return None;
        }
        self.size.set(Size {
            values: before.values + size.values,
            bytes: before.bytes + size.bytes,
            ..before
        });
        let Some((_, limit, unit)) = exceeded(self.size.get()) else { return Some(()) };
        self.findings.error(at, format!("the stack expands to more than the limit of {limit} {unit}"));
        None
    }

    fn has_errors(&self) -> bool {
        !self.findings.errors.borrow().is_empty()
    }

    /// Sorts errors or notes, and hides the values of variables in them. Unset variables are added to both, because they often cause errors.
    fn report(&self, mut problems: Vec<Problem>) -> Vec<Problem> {
        let unset = |(at, name)| {
            Problem::new(at, format!("variable \"{name}\" is not set and defaults to an empty string"))
        };
        problems.sort();
        problems.dedup();
        self.substitutions.borrow().hide_values(&mut problems, &self.expander.borrow().inserted);
        problems.extend(self.findings.unset_variables.take().into_iter().map(unset));
        problems.sort();
        problems
    }
}
