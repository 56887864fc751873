//! Adds the objects of the files that `include` names.

use super::env_files::FORMAT_KEY;
use super::paths::{directory_of, join};
use super::{Loader, Project};
use crate::At;
use crate::dotenv::{EnvProblem, EnvVariables, read_env};
use crate::fields::{Fields, texts};
use crate::keyed::{Keyed, keyed};
use crate::keys;
use crate::merge::{fingerprint, merge};
use crate::variables::Lookup;
use crate::yaml::{Entry, Node, Size, Value};
use std::collections::BTreeMap;

const MAX_INCLUDE_DEPTH: usize = 32;
/// A file counts each time that it is included.
const MAX_FILES: usize = 10_000;
/// The sections of an included file that are added to the stack.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// An entry of `include`, with paths relative to the stack's directory.
struct Include {
    at: At,
    paths: Vec<String>,
    directory: String,
    env_files: Vec<String>,
}

impl Loader<'_> {
    /// As in Compose, objects with the same name are merged. The including file takes precedence, and then the earlier entry.
    pub(super) fn add_included(&self, root: &mut Node, project: &Project<'_>) {
        let Some(include) = root.remove("include") else { return };
        let mut sections =
            SECTIONS.map(|section| (section, keyed(Vec::new(), |entry: &Entry| entry.key.clone())));
        for item in include.items() {
            let entry = self.read_include(item, project.directory);
            let Some(mut included) = entry.and_then(|entry| self.load_included(&entry, project)) else {
                // Stop at the first error, or files that include each other would be tried in every order. Without an error, the
                // file was only empty.
                if self.has_errors() {
                    return;
                }
                continue;
            };
            for (section, objects) in &mut sections {
                self.collect(section, &mut included, objects);
            }
            self.check_rest(&included);
        }
        for (section, objects) in sections {
            add_section(root, section, objects.into_vec());
        }
    }

    fn read_include(&self, item: &Node, directory: &str) -> Option<Include> {
        let (paths, project_directory, env_files) = match &item.value {
            Value::Map(_) => Fields::read_all(item, &keys::INCLUDE, &self.findings, |fields| {
                (fields.texts("path"), fields.text("project_directory"), fields.texts("env_file"))
            }),
            _ => (texts(item, &self.findings), None, Vec::new()),
        };
        let Some(first) = paths.first().filter(|path| !path.is_empty()) else {
            self.findings.error(item.at, "`include` requires a file path");
            return None;
        };
        if first.contains("://") || first.starts_with("git@") {
            self.findings.error(item.at, "only local files can be included; download the file first");
            return None;
        }
        let rebased = |paths: &[String]| paths.iter().map(|path| join(directory, path)).collect();
        Some(Include {
            at: item.at,
            directory: match project_directory {
                Some(given) => join(directory, &given),
                None => directory_of(&join(directory, first)),
            },
            paths: rebased(&paths),
            env_files: rebased(&env_files),
        })
    }

    fn load_included(&self, include: &Include, parent: &Project<'_>) -> Option<Node> {
        let Include { at, paths, directory, .. } = include;
        if let Err(error) = self.check_chain(paths, parent.chain) {
            self.findings.error(*at, error);
            return None;
        }
        let own = self.own_variables(include, parent.variables)?;
        let variables = |name: &str| (parent.variables)(name).or_else(|| own.get(name).cloned());
        let sources = paths.iter().filter_map(|path| self.read_source(*at, path));
        let documents = sources.flat_map(|source| self.parse(&source, directory, &variables)).collect();
        // The first path identifies the entry in the check for cycles.
        let chain = [parent.chain, paths.get(..1)?].concat();
        let mut root =
            self.merged(documents, &Project { directory, variables: &variables, chain: &chain })?;
        self.resolve_contents(&mut root, &variables);
        if self.has_errors() { None } else { Some(root) }
    }

    fn check_chain(&self, paths: &[String], chain: &[String]) -> Result<(), String> {
        if let Some(path) = paths.first().filter(|path| chain.contains(path)) {
            return Err(format!("\"{path}\" includes itself, directly or through other files"));
        }
        if chain.len() >= MAX_INCLUDE_DEPTH {
            return Err(format!("includes are nested deeper than the limit of {MAX_INCLUDE_DEPTH} levels"));
        }
        if self.sources.borrow().len() + paths.len() > MAX_FILES {
            return Err(format!("the stack exceeds the limit of {MAX_FILES} files"));
        }
        Ok(())
    }

    /// The variables that only an included file has: those of the env files that `include` names, or of `.env` in its directory.
    fn own_variables(&self, include: &Include, outer: Lookup<'_>) -> Option<BTreeMap<String, String>> {
        // `.env` may also be a directory: a Python virtual environment. Only a directory exists with a slash appended.
        let is_file =
            |path: &String| (self.inputs.exists)(path) && !(self.inputs.exists)(&format!("{path}/"));
        let default = Some(join(&include.directory, ".env")).filter(is_file);
        let paths = if include.env_files.is_empty() { default.as_slice() } else { &include.env_files };
        let mut variables = EnvVariables::default();
        for path in paths {
            let (data, file) = (self.read(include.at, path)?, self.add_source(path));
            let at = |line| At { file, line, column: 1 };
            let result = read_env(&data, outer, &mut variables);
            let notes = result.map_err(|error| self.findings.error(at(error.line), error.text)).ok()?;
            for EnvProblem { line, text } in notes {
                self.findings.note(at(line), text);
            }
            self.incomplete_variables.borrow_mut().extend(variables.incomplete.iter().cloned());
            let bytes = variables.values.values().map(String::len).sum();
            self.spend(include.at, Size { values: variables.values.len(), bytes, depth: 0 })?;
        }
        Some(variables.values)
    }

    /// Moves one section of an included file into `objects`, which holds that section of the files included before it.
    fn collect(&self, section: &str, included: &mut Node, objects: &mut Keyed<Entry>) {
        let Some(node) = included.remove(section) else { return };
        let Value::Map(entries) = node.value else {
            return self.findings.error(node.at, format!("`{section}` must be a mapping"));
        };
        for entry in entries {
            objects
                .add(entry.key.clone(), entry, |first, later| self.merge_definitions(section, first, later));
        }
    }

    /// Merges two definitions of one object, with a note if they differ.
    fn merge_definitions(&self, section: &str, first: Entry, later: Entry) -> Entry {
        let is_over_limit = self.spend(later.at, first.node.size()).is_none();
        if is_over_limit || fingerprint(&first.node) == fingerprint(&later.node) {
            return first;
        }
        let key = &first.key;
        let file = self.sources.borrow().get(first.at.file).cloned().unwrap_or_default();
        self.findings.note(
            later.at,
            format!("`{section}.{key}` is merged with its definition in \"{file}\", which takes precedence"),
        );
        Entry { node: merge(&[section, key], later.node, first.node), ..first }
    }

    /// Reports the top-level keys of an included file that are not added to the stack.
    fn check_rest(&self, included: &Node) {
        let fields = Fields::new(included, &keys::FILE, &self.findings);
        SECTIONS.into_iter().for_each(|key| fields.accept(key));
        for key in [FORMAT_KEY, "x-context"] {
            fields.ignore(key, "set it in the stack's own file");
        }
        if included.get("x-backup").is_some_and(|node| !node.defines_anchor()) {
            fields.ignore("x-backup", "set it in the stack's own file, or on each volume");
        }
        fields.finish();
    }
}

/// Adds included objects after the document's own.
fn add_section(root: &mut Node, section: &str, included: Vec<Entry>) {
    let Some(at) = included.first().map(|entry| entry.at) else { return };
    let mut own = root.remove(section).unwrap_or(Node::new(at, Value::Map(Vec::new())));
    if let Value::Map(entries) = &mut own.value {
        let mut all = keyed(std::mem::take(entries), |entry| entry.key.clone());
        for entry in included {
            all.add(entry.key.clone(), entry, |own, included| Entry {
                node: merge(&[section, &own.key], included.node, own.node),
                ..own
            });
        }
        *entries = all.into_vec();
    }
    if let Value::Map(sections) = &mut root.value {
        sections.push(Entry { key: section.into(), at: own.at, node: own });
    }
}
