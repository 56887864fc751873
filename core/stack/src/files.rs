//! The secrets and configs of a stack, and where its services mount them.

use crate::budget::Budget;
use crate::fields::{self, Fields, Findings};
use crate::inputs::Inputs;
use crate::mounts::last_for_each_target;
use crate::objects::{declared, ignore_for_external, name_of, with_namespace};
use crate::scope::Scope;
use crate::stack::{Contents, StackFile};
use crate::yaml::{Node, Value};
use crate::{At, keys, mode};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;
use swarm_model::FileKind;
use swarm_spec::{ConfigReference, FileTarget, SecretReference};

/// A secret or config whose contents are not read yet. They need to exist only if a service uses it.
pub struct DeclaredFile {
    at: At,
    name: String,
    /// `None` if it is external.
    definition: Option<Definition>,
    is_used: Cell<bool>,
}

struct Definition {
    origin: Origin,
    labels: BTreeMap<String, String>,
    is_template: bool,
}

enum Origin {
    File(String),
    Content(String),
    Variable(String),
}

fn section_key(kind: FileKind) -> &'static str {
    match kind {
        FileKind::Secret => "secrets",
        FileKind::Config => "configs",
    }
}

/// Secrets and configs, by their kinds and their keys in the file.
pub fn read_files(top: &Fields<'_>, stack: &str) -> BTreeMap<(FileKind, String), DeclaredFile> {
    let mut files = BTreeMap::new();
    for kind in [FileKind::Secret, FileKind::Config] {
        for entry in declared(top, section_key(kind)) {
            let fields = Fields::new(&entry.node, &keys::SECRET_OR_CONFIG, top.findings);
            let (name, is_external) = name_of(&fields, &entry.key, stack);
            if is_external {
                ignore_for_external(&fields, &keys::SECRET_OR_CONFIG);
            }
            let definition = if is_external { None } else { definition(&fields, entry.at, stack) };
            fields.finish();
            let file = DeclaredFile { at: entry.at, name, definition, is_used: Cell::new(false) };
            files.insert((kind, entry.key.clone()), file);
        }
    }
    files
}

fn definition(fields: &Fields<'_>, at: At, stack: &str) -> Option<Definition> {
    let is_template = fields.read("template_driver", "golang", |driver| {
        matches!(driver, "golang" | "").then_some(driver == "golang")
    });
    let origin = match (fields.text("file"), fields.text("content"), fields.text("environment")) {
        (Some(path), None, None) => Origin::File(path),
        (None, Some(text), None) => Origin::Content(text),
        (None, None, Some(name)) => Origin::Variable(name),
        _ => {
            fields.findings.error(at, "expected one of file, environment, content, or external: true");
            return None;
        }
    };
    let labels = with_namespace(fields.labels("labels"), stack);
    Some(Definition { origin, labels, is_template: is_template.unwrap_or_default() })
}

/// Reads the contents of the secrets and configs that services use.
pub fn load_used(
    files: BTreeMap<(FileKind, String), DeclaredFile>,
    inputs: &Inputs<'_>,
    budget: &Budget,
    findings: &Findings,
) -> Vec<StackFile> {
    let mut used = Vec::new();
    for ((kind, key), DeclaredFile { at, name, definition, is_used }) in files {
        if !is_used.get() {
            if definition.is_some() {
                findings.note(at, format!("{kind} {key} is not created: no service uses it"));
            }
            continue;
        }
        let load = |Definition { origin, labels, is_template }| {
            let data = origin.read(inputs)?;
            kind.check_size(&name, &data)?;
            Ok::<_, String>(Contents { data, labels, is_template })
        };
        match definition.map(load).transpose() {
            Ok(contents) => {
                if budget.spend(at, contents.iter().map(|one| one.data.len()), findings).is_none() {
                    break;
                }
                used.push(StackFile { at, kind, name, contents });
            }
            Err(error) => findings.error(at, error),
        }
    }
    used
}

impl Origin {
    fn read(self, inputs: &Inputs<'_>) -> Result<Vec<u8>, String> {
        match self {
            Self::File(path) => (inputs.read)(&path).map_err(|error| format!("cannot read {path}: {error}")),
            Self::Content(text) => Ok(text.into_bytes()),
            Self::Variable(name) => (inputs.variables)(&name)
                .map(String::into_bytes)
                .ok_or_else(|| format!("variable {name} is not set")),
        }
    }
}

pub fn secrets(service: &Fields<'_>, scope: &Scope<'_>) -> Vec<SecretReference> {
    let reference = |(name, file)| SecretReference { name, file, ..SecretReference::showing(&["SecretID"]) };
    uses(FileKind::Secret, service, scope).into_iter().map(reference).collect()
}

pub fn configs(service: &Fields<'_>, scope: &Scope<'_>) -> Vec<ConfigReference> {
    let reference = |(name, file)| ConfigReference { name, file, ..ConfigReference::showing(&["ConfigID"]) };
    uses(FileKind::Config, service, scope).into_iter().map(reference).collect()
}

/// The secrets or configs of a service, by their names in the cluster.
fn uses(kind: FileKind, service: &Fields<'_>, scope: &Scope<'_>) -> Vec<(String, FileTarget)> {
    let (section, findings) = (section_key(kind), service.findings);
    let read = |item: &Node| {
        let (source, target) = match &item.value {
            Value::Map(_) => Fields::read_all(item, &keys::FILE_USE, findings, long_use),
            _ => fields::text(item, findings).map(|source| (source.clone(), default_target(source)))?,
        };
        let Some(file) = scope.files.get(&(kind, source.clone())) else {
            findings.error(item.at, format!("{kind} {source} is not defined: add it under {section}"));
            return None;
        };
        scope.budget.spend(item.at, [file.name.len()], findings)?;
        file.is_used.set(true);
        Some((item.at, (file.name.clone(), target)))
    };
    let listed = service.items(section).iter().filter_map(read);
    let mut uses = last_for_each_target(listed, |(_, target)| &target.name, findings);
    uses.sort_by(|(one, _), (other, _)| one.cmp(other));
    uses
}

fn default_target(name: String) -> FileTarget {
    let (uid, gid) = ("0".to_owned(), "0".to_owned());
    FileTarget { name, uid, gid, mode: Some(FileTarget::DEFAULT_MODE), ..FileTarget::default() }
}

fn long_use(fields: &Fields<'_>) -> (String, FileTarget) {
    let source = fields.text("source").unwrap_or_default();
    let default = default_target(source.clone());
    let text = |key| fields.text(key).filter(|text| !text.is_empty());
    let target = FileTarget {
        name: text("target").unwrap_or(default.name),
        uid: text("uid").unwrap_or(default.uid),
        gid: text("gid").unwrap_or(default.gid),
        mode: mode::of_file(fields).or(default.mode),
        ..FileTarget::default()
    };
    (source, target)
}
