//! Merges each service with the one that it extends. Each file is read once and each service is resolved once, without recursion.

use super::Loader;
use super::paths::{directory_of, join};
use crate::At;
use crate::fields::Fields;
use crate::keys;
use crate::merge::{apply_tags, merge};
use crate::variables::Lookup;
use crate::yaml::{Node, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A service of the file with this path, or of the document that is being resolved.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ServiceId {
    file: Option<String>,
    name: String,
}

/// The services that a project's documents can extend. A service loses its key `extends` when it is resolved.
#[derive(Default)]
pub struct BaseFiles {
    services: BTreeMap<ServiceId, Node>,
    /// For each file that was tried, whether it could be read.
    is_read: BTreeMap<String, bool>,
}

impl Loader<'_> {
    /// Resolves `extends` in `document`. A base service that it lacks is looked up in `earlier`, the merged documents before it.
    pub(super) fn resolve_extends(
        &self,
        document: &mut Node,
        earlier: Option<&Node>,
        bases: &mut BaseFiles,
        variables: Lookup<'_>,
    ) {
        let Some(services) = document.get_mut("services").map(Node::entries_mut) else { return };
        if services.iter().all(|entry| entry.node.get("extends").is_none()) {
            return;
        }
        let id = |name: &String| ServiceId { file: None, name: name.clone() };
        for entry in services.iter_mut() {
            let service = std::mem::replace(&mut entry.node, Node::new(entry.at, Value::Null));
            bases.services.insert(id(&entry.key), service);
        }
        let earlier_services = match earlier.and_then(|root| root.get("services")).map(|node| &node.value) {
            Some(Value::Map(entries)) => {
                entries.iter().map(|entry| (entry.key.as_str(), &entry.node)).collect()
            }
            _ => BTreeMap::new(),
        };
        for entry in services.iter() {
            self.resolve(id(&entry.key), bases, &earlier_services, variables);
        }
        for entry in services {
            if let Some(resolved) = bases.services.remove(&id(&entry.key)) {
                entry.node = resolved;
            }
        }
    }

    fn resolve(
        &self,
        mut id: ServiceId,
        bases: &mut BaseFiles,
        earlier: &BTreeMap<&str, &Node>,
        variables: Lookup<'_>,
    ) -> Option<()> {
        let mut chain: Vec<(ServiceId, At)> = Vec::new();
        let mut seen = BTreeSet::new();
        // Follow `extends` up to a service that extends nothing.
        while let Some(extends) = bases.services.get_mut(&id).and_then(|service| service.remove("extends")) {
            let base = self.base_of(&id, &extends, bases, variables)?;
            seen.insert(id.clone());
            if seen.contains(&base) {
                let (name, base) = (&id.name, &base.name);
                self.findings.error(
                    extends.at,
                    format!("service \"{name}\" cannot extend \"{base}\": circular reference"),
                );
                return None;
            }
            chain.push((id, extends.at));
            id = base;
        }
        // Merge on the way back. `id` is always the base of `child`.
        while let Some((child, at)) = chain.pop() {
            let in_earlier = if id.file.is_none() { earlier.get(id.name.as_str()).copied() } else { None };
            let Some(base) = bases.services.get(&id).or(in_earlier) else {
                let location = id.file.map(|file| format!(" in \"{file}\"")).unwrap_or_default();
                self.findings
                    .error(at, format!("cannot extend service \"{}\": not found{location}", id.name));
                return None;
            };
            self.spend(at, base.size())?;
            let mut base = base.clone();
            apply_tags(&mut base);
            let own = bases.services.remove(&child)?;
            // `!override` or `!reset` on the whole service applies to earlier files, not to its base. So the merge runs without the tag.
            let merge_tag = own.merge_tag;
            let merged = merge(&["services", &child.name], base, Node::new(own.at, own.value));
            bases.services.insert(child.clone(), Node { merge_tag, ..merged });
            id = child;
        }
        Some(())
    }

    /// Returns the service that `extends` names, and reads its file if necessary.
    fn base_of(
        &self,
        child: &ServiceId,
        extends: &Node,
        bases: &mut BaseFiles,
        variables: Lookup<'_>,
    ) -> Option<ServiceId> {
        let (name, path) = match extends.as_text() {
            Some(name) => (Some(name.into()), None),
            None => Fields::read_all(extends, &keys::EXTENDS, &self.findings, |fields| {
                (fields.text("service"), fields.text("file"))
            }),
        };
        let Some(name) = name else {
            self.findings
                .error(extends.at, "`extends` requires `service`, the name of the service to extend");
            return None;
        };
        let Some(path) = path else { return Some(ServiceId { file: child.file.clone(), name }) };
        let file = join("", &path);
        if !bases.is_read.contains_key(&file) {
            let services = self.read_services(extends.at, &path, variables);
            bases.is_read.insert(file.clone(), services.is_some());
            for (name, node) in services.unwrap_or_default() {
                bases.services.insert(ServiceId { file: Some(file.clone()), name }, node);
            }
        }
        let is_read = bases.is_read.get(&file) == Some(&true);
        is_read.then_some(ServiceId { file: Some(file), name })
    }

    /// The services of a file, by key. `None` if reading it has reported an error.
    fn read_services(&self, at: At, path: &str, variables: Lookup<'_>) -> Option<Vec<(String, Node)>> {
        let errors_before = self.findings.errors.borrow().len();
        let documents = self.parse(&self.read_source(at, path)?, &directory_of(path), variables);
        let root = documents.into_iter().reduce(|before, after| merge(&[], before, after));
        let services = match root.and_then(|mut root| root.remove("services")).map(|node| node.value) {
            Some(Value::Map(entries)) => entries.into_iter().map(|entry| (entry.key, entry.node)).collect(),
            _ => Vec::new(),
        };
        (self.findings.errors.borrow().len() == errors_before).then_some(services)
    }
}
