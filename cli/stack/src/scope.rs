//! The objects of a stack that its services can refer to.

use crate::budget::Budget;
use crate::build::BuildOptions;
use crate::client_path::ClientPath;
use crate::inputs::Inputs;
use crate::objects::Volume;
use crate::secrets_and_configs::DeclaredSecretOrConfig;
use crate::stack::StackNetwork;
use std::cell::RefCell;
use std::collections::BTreeMap;
use swarm_model::SecretOrConfigKind;

/// The objects by their keys in the file.
pub struct Scope<'s> {
    pub inputs: &'s Inputs<'s>,
    /// As in `Options`.
    pub is_remote: bool,
    pub build: &'s BuildOptions,
    pub networks: BTreeMap<String, StackNetwork>,
    pub volumes: BTreeMap<String, Volume>,
    pub files: BTreeMap<(SecretOrConfigKind, String), DeclaredSecretOrConfig>,
    pub budget: Budget,
    /// Those of the service that is being read.
    pub client_paths: RefCell<Vec<ClientPath>>,
}
