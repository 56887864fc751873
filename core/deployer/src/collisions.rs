//! Keeps an admin's deploy from handing data or traffic to a deployer that took a name first.
//!
//! The deployer of `shop` can create the secret `shop_a_key`. A later deploy of the stack `shop_a` would find it under the name of its
//! own secret `key`, and write to it.

use crate::volumes::{NamePattern, known_uses};
use alloc::collections::BTreeSet;
use alloc::format;
use swarm_model::{StoredSpec, TENANT_LEVEL, short_name, stack_name};
use swarm_spec::SecretOrConfigDocument;
use swarm_state::{Command, CreateService, NameChange, Refusal, ServiceChange, State};

pub fn check(state: &State, command: &Command) -> Result<(), Refusal> {
    match command {
        Command::CreateService(create) => {
            let rivals = Rivals::of(state, stack_name(&create.spec.labels));
            rivals.check_service(&create.spec, None)?;
            rivals.check_full_name(create)
        }
        Command::UpdateService(update) => match (&update.change, state.service(&update.service)) {
            (ServiceChange::To(spec), Some(before)) => {
                let rivals = Rivals::of(state, stack_name(&spec.labels));
                rivals.check_owner("service", spec.name.as_str(), before.stack.as_deref())?;
                rivals.check_service(spec, Some(&before.spec))
            }
            _ => Ok(()),
        },
        Command::UpdateFile(update) => {
            let Some(file) = state.file(&update.file) else { return Ok(()) };
            let labels = SecretOrConfigDocument::parse(&update.document).unwrap_or_default().labels;
            Rivals::of(state, stack_name(&labels)).check_owner(
                file.kind.as_str(),
                &file.name,
                file.stack.as_deref(),
            )
        }
        _ => Ok(()),
    }
}

/// The stacks that have a deployer, other than the one that is being deployed.
struct Rivals<'s> {
    state: &'s State,
    deployed: Option<&'s str>,
    stacks: BTreeSet<&'s str>,
}

impl<'s> Rivals<'s> {
    fn of(state: &'s State, deployed: Option<&'s str>) -> Self {
        let stacks = state.users().filter_map(|user| Some(user.grants.as_ref()?.stack.as_str()));
        Self { state, deployed, stacks: stacks.filter(|stack| Some(*stack) != deployed).collect() }
    }

    fn check_owner(&self, kind: &str, name: &str, owner: Option<&str>) -> Result<(), Refusal> {
        match owner.filter(|owner| self.stacks.contains(owner)) {
            Some(owner) => Err(Refusal::Invalid(format!(
                "{kind} {name:?} belongs to stack {owner:?}, which has a deployer; remove it from that stack, or use another name"
            ))),
            None => Ok(()),
        }
    }

    /// An admin may use the objects of a deployer's stack on purpose, so only those that look like the deployed stack's own are rejected.
    fn check_service(&self, spec: &StoredSpec, before: Option<&StoredSpec>) -> Result<(), Refusal> {
        if self.stacks.is_empty() {
            return Ok(());
        }
        let state = self.state;
        let looks_own = |name: &str| self.deployed.is_some_and(|stack| short_name(stack, name).is_some());
        let networks = spec.networks.iter().filter_map(|attachment| state.network(&attachment.network));
        for network in networks.filter(|network| looks_own(network.name().as_str())) {
            self.check_owner("network", network.name().as_str(), network.stack.as_deref())?;
        }
        let mounted = spec.files.iter().filter_map(|used| state.file(&used.file));
        let of_routes = spec.routes.iter().flat_map(|route| state.route_secrets(route));
        for file in mounted.chain(of_routes).filter(|file| looks_own(&file.name)) {
            self.check_owner(file.kind.as_str(), &file.name, file.stack.as_deref())?;
        }
        for source in spec
            .local_volumes
            .iter()
            .filter(|source| before.is_none_or(|before| !before.local_volumes.contains(source)))
        {
            if let Some(pattern) =
                NamePattern::parse(source, &spec.name).filter(|pattern| looks_own(&pattern.start))
            {
                known_uses(state, &pattern)
                    .into_iter()
                    .try_for_each(|(_, owner)| self.check_owner("volume", source, owner))?;
            }
        }
        Ok(())
    }

    /// The service `shop_wiki_web` has the alias `wiki_web`, and would share the virtual IP of a later service of that name. From
    /// `TENANT_LEVEL` on, `apply` makes that alias private instead.
    fn check_full_name(&self, create: &CreateService) -> Result<(), Refusal> {
        if self.state.feature_level() >= TENANT_LEVEL {
            return Ok(());
        }
        let conflicts = self.state.new_name_conflicts(NameChange::Spec(create.id, &create.spec));
        let name = create.spec.name.key();
        let mut owners = conflicts.iter().filter(|conflict| conflict.name == name);
        owners.try_for_each(|conflict| self.check_owner("DNS name", &name, Some(&conflict.stack)))
    }
}
