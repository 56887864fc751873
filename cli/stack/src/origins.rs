//! Where the values of a service come from, and what they lack. `load/` collects this, and `running/` compares it with the cluster.

use crate::At;
use crate::shape::Shape;
use crate::variables::Expander;
use std::collections::BTreeSet;

pub const USE_COMPOSE: &str =
    "add `x-env-file-format: compose` to the stack file, or use `--env-file-format compose`";

/// The quoted values and unset variables of a service, which its spec does not show.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Origins {
    pub env_values: Vec<EnvValue>,
    pub gaps: Vec<Gap>,
    pub build: BuildInputs,
}

/// The variables in those keys of `build` that shape the image.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct BuildInputs {
    /// Those that have a value.
    pub variables: BTreeSet<String>,
    pub gaps: Vec<Gap>,
}

/// A value of an `env_file` that is in quotes or has several lines.
#[derive(Debug, Clone, PartialEq)]
pub struct EnvValue {
    pub at: At,
    pub key: String,
    /// As a new stack gets it.
    pub value: String,
    /// As Docker's client reads it. `None` if that is the same, or if a format was chosen.
    pub literal: Option<String>,
    /// `value` is only the first of several lines.
    pub is_cut: bool,
    /// The variables that Docker's client reads from the other lines, as `NAME=VALUE`.
    pub stray_variables: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Missing {
    Variable(String),
    /// Written as `${NAME}`, so it is not the end of a password that has a dollar sign.
    BracedVariable(String),
    VariableWithDefault(String),
    /// This variable is set, but its value in an env file refers to an unset one.
    PartOfVariable(String),
    /// The path of an `env_file` with `required: false`.
    EnvFile(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Setting {
    Variable(String),
    /// Any variable except those that `environment` sets.
    OtherVariables {
        own: BTreeSet<String>,
    },
    ContainerLabel(String),
    ServiceLabel(String),
    /// The data of the secret or config that is defined at this position.
    Data(At),
    /// Any other key of the service or of its `deploy`.
    Key(String),
    Build,
    Any,
}

/// A setting that lacks one of its inputs.
#[derive(Debug, Clone, PartialEq)]
pub struct Gap {
    pub at: At,
    pub missing: Missing,
    pub setting: Setting,
    pub shape: Option<Shape>,
}

impl Gap {
    pub(crate) fn new(at: At, missing: Missing, setting: Setting) -> Self {
        Self { at, missing, setting, shape: None }
    }

    /// For a name without a value in `environment` or an `env_file`.
    pub(crate) fn of_bare_name(at: At, name: &str) -> Self {
        Self::new(at, Missing::Variable(name.into()), Setting::Variable(name.into()))
    }
}

impl Missing {
    pub(crate) fn name(&self) -> &str {
        let (Self::Variable(name)
        | Self::BracedVariable(name)
        | Self::VariableWithDefault(name)
        | Self::PartOfVariable(name)
        | Self::EnvFile(name)) = self;
        name
    }

    /// The unset variables of the text that was expanded last. The caller must take `expander.unset` afterward.
    pub(crate) fn in_text(expander: &mut Expander) -> Vec<Self> {
        let defaulted = std::mem::take(&mut expander.defaulted).into_iter().map(Self::VariableWithDefault);
        expander.unset.iter().cloned().map(Self::Variable).chain(defaulted).collect()
    }

    /// Tells the variables that `text` has in braces from the others.
    pub(crate) fn written_in(self, text: &str) -> Self {
        match self {
            Self::Variable(name) if text.contains(&format!("${{{name}}}")) => Self::BracedVariable(name),
            other => other,
        }
    }
}

pub fn cut_value(key: &str) -> String {
    format!("the value of \"{key}\" has several lines, but only the first would be read")
}
