//! The secrets and configs of a stack.

use crate::budget::Budget;
use crate::fields::{Fields, Findings};
use crate::inputs::Inputs;
use crate::objects::{declared, ignore_for_external, name_of, with_namespace};
use crate::stack::{ContentData, Contents, StackSecretOrConfig};
use crate::{At, keys};
use std::cell::Cell;
use std::collections::BTreeMap;
use swarm_model::SecretOrConfigKind;

/// A secret or config whose contents are not read yet. They need to exist only if a service uses it.
pub struct DeclaredSecretOrConfig {
    at: At,
    pub name: String,
    /// `None` if it is external.
    definition: Option<Definition>,
    pub is_used: Cell<bool>,
    /// This alone does not create it in the cluster.
    pub is_used_by_build: Cell<bool>,
}

impl DeclaredSecretOrConfig {
    /// `None` if it is external.
    pub fn origin(&self) -> Option<&Origin> {
        self.definition.as_ref().map(|definition| &definition.origin)
    }
}

struct Definition {
    origin: Origin,
    labels: BTreeMap<String, String>,
    is_template: bool,
}

pub enum Origin {
    File(String),
    Content(String),
    Variable(String),
}

pub fn section_key(kind: SecretOrConfigKind) -> &'static str {
    match kind {
        SecretOrConfigKind::Secret => "secrets",
        SecretOrConfigKind::Config => "configs",
    }
}

/// Secrets and configs, by their kinds and their keys in the file.
pub fn read_secrets_and_configs(
    top: &Fields<'_>,
    stack: &str,
) -> BTreeMap<(SecretOrConfigKind, String), DeclaredSecretOrConfig> {
    let mut files = BTreeMap::new();
    for kind in [SecretOrConfigKind::Secret, SecretOrConfigKind::Config] {
        for entry in declared(top, section_key(kind)) {
            let fields = Fields::new(&entry.node, &keys::SECRET_OR_CONFIG, top.findings);
            let (name, is_external) = name_of(&fields, &entry.key, stack);
            let definition = if is_external {
                ignore_for_external(&fields, &keys::SECRET_OR_CONFIG);
                None
            } else {
                definition(&fields, entry.at, stack)
            };
            fields.finish();
            let file = DeclaredSecretOrConfig {
                at: entry.at,
                name,
                definition,
                is_used: Cell::new(false),
                is_used_by_build: Cell::new(false),
            };
            files.insert((kind, entry.key.clone()), file);
        }
    }
    files
}

fn definition(fields: &Fields<'_>, at: At, stack: &str) -> Option<Definition> {
    let is_template = fields.read("template_driver", "golang", |driver| match driver {
        "golang" => Some(true),
        "" => Some(false),
        _ => None,
    });
    let origin = match (fields.text("file"), fields.text("content"), fields.text("environment")) {
        (Some(path), None, None) => Origin::File(path),
        (None, Some(text), None) => Origin::Content(text),
        (None, None, Some(name)) => Origin::Variable(name),
        _ => {
            fields.findings.error(at, "expected one of `file`, `environment`, `content` or `external: true`");
            return None;
        }
    };
    let labels = with_namespace(fields.labels("labels"), stack);
    Some(Definition { origin, labels, is_template: is_template.unwrap_or_default() })
}

/// Reads the contents of the secrets and configs that services use.
pub fn load_used(
    files: BTreeMap<(SecretOrConfigKind, String), DeclaredSecretOrConfig>,
    inputs: &Inputs<'_>,
    budget: &Budget,
    findings: &Findings,
) -> Vec<StackSecretOrConfig> {
    let mut used = Vec::new();
    for ((kind, key), DeclaredSecretOrConfig { at, name, definition, is_used, is_used_by_build }) in files {
        if !is_used.get() {
            if definition.is_some() && !is_used_by_build.get() {
                findings.note(at, format!("{kind} \"{key}\" is not created: no service uses it"));
            }
            continue;
        }
        let load = |Definition { origin, labels, is_template }| {
            let data = origin.read(inputs)?;
            kind.check_size(&name, &data)?;
            Ok::<_, String>(Contents { data: ContentData::Bytes(data), labels, is_template })
        };
        match definition.map(load).transpose() {
            Ok(contents) => {
                let sizes = contents.iter().filter_map(|loaded| loaded.data.bytes()).map(<[u8]>::len);
                if budget.spend(at, sizes, findings).is_none() {
                    break;
                }
                used.push(StackSecretOrConfig { at, kind, name, contents });
            }
            Err(error) => findings.error(at, error),
        }
    }
    used
}

impl Origin {
    fn read(self, inputs: &Inputs<'_>) -> Result<Vec<u8>, String> {
        match self {
            Self::File(path) => {
                (inputs.read)(&path).map_err(|error| format!("cannot read \"{path}\": {error}"))
            }
            Self::Content(text) => Ok(text.into_bytes()),
            Self::Variable(name) => (inputs.variables)(&name)
                .map(String::into_bytes)
                .ok_or_else(|| format!("variable \"{name}\" is not set")),
        }
    }
}
