//! Limits a deployer to the history of its own stack.

use crate::commands::CommandCheck;
use crate::violation::{Violation, excerpt};
use crate::{StackScope, volumes};
use alloc::format;
use swarm_model::{
    NetworkSpec, Release, ReleasedFile, SecretOrConfigKind, Service, StackHistory, StoredSpec, stack_name,
};
use swarm_state::{Refusal, State};

impl StackScope {
    /// `None` if the stack has no history.
    pub fn history<'s>(&self, state: &'s State, stack: &str) -> Result<Option<&'s StackHistory>, Refusal> {
        match self.stack() {
            Some(own) if own != stack => Err(Violation::OtherStack(excerpt(stack)).into()),
            _ => Ok(state.history(stack)),
        }
    }

    pub fn release<'s>(
        &self,
        state: &'s State,
        stack: &str,
        number: u32,
    ) -> Result<(&'s StackHistory, &'s Release), Refusal> {
        let found = self.history(state, stack)?.and_then(|history| Some((history, history.release(number)?)));
        found.ok_or_else(|| Refusal::ReleaseNotFound { stack: excerpt(stack), number })
    }

    /// The secret or config as a release has it. [`Self::admit`] keeps a deployer from writing its data to an object of another stack.
    pub fn released_file<'s>(
        &self,
        state: &'s State,
        (stack, number): (&str, u32),
        kind: SecretOrConfigKind,
        name: &str,
    ) -> Result<&'s ReleasedFile, Refusal> {
        let (history, _) = self.release(state, stack, number)?;
        let missing = || format!("release {number} of stack {stack:?} has no {kind} {:?}", excerpt(name));
        history.file(number, kind, name).ok_or_else(|| Refusal::Invalid(missing()))
    }

    /// The service's spec in a release, without a registry login. A deployer gets only a spec that it could deploy now.
    pub fn released_spec(
        &self,
        state: &State,
        service: &Service,
        number: u32,
    ) -> Result<StoredSpec, Refusal> {
        let name = &service.spec.name;
        let no_stack =
            || Refusal::Invalid(format!("service \"{name}\" is not in a stack, so it has no releases"));
        let stack = service.stack.as_deref().ok_or_else(no_stack)?;
        let (_, release) = self.release(state, stack, number)?;
        let missing =
            || Refusal::Invalid(format!("release {number} of stack {stack:?} has no service \"{name}\""));
        let mut spec = StoredSpec::clone(&release.services.get(name).ok_or_else(missing)?.spec);
        if let Some(grants) = self.grants() {
            spec.checked_volumes = volumes::checked_by_nodes(grants, &spec, Some(&*service.spec));
            CommandCheck { state, grants }.check_next_spec(service.id, &spec)?;
        }
        Ok(spec)
    }

    /// Like [`Self::includes_network`], for a network that may be gone.
    pub fn includes_released_network(&self, spec: &NetworkSpec) -> bool {
        self.grants().is_none_or(|grants| {
            stack_name(&spec.labels) == Some(grants.stack.as_str()) || grants.networks.contains(&spec.name)
        })
    }
}
