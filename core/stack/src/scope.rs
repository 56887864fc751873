//! The objects of a stack that its services can refer to.

use crate::budget::Budget;
use crate::files::DeclaredFile;
use crate::inputs::Inputs;
use crate::objects::Volume;
use crate::stack::StackNetwork;
use alloc::collections::BTreeMap;
use alloc::string::String;
use swarm_model::FileKind;

/// The objects by their keys in the file.
pub struct Scope<'s> {
    pub inputs: &'s Inputs<'s>,
    /// As in `Options`.
    pub is_remote: bool,
    pub networks: BTreeMap<String, StackNetwork>,
    pub volumes: BTreeMap<String, Volume>,
    pub files: BTreeMap<(FileKind, String), DeclaredFile>,
    pub budget: Budget,
}
