//! Decides which volumes a deployer may mount.
//!
//! Managers do not know every volume of every engine. So the node checks each of [`checked_by_nodes`] again, under its expanded name.

use crate::violation::{Violation, excerpt};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    DnsName, Grants, STACK_LABEL, Service, StoredSpec, Volume, is_plain_volume_name, short_name,
};
use swarm_services::is_same_container;
use swarm_spec::{Mount, MountType};
use swarm_state::State;

pub fn check_mount(
    state: &State,
    grants: &Grants,
    service: &DnsName,
    mount: &Mount,
) -> Result<(), Violation> {
    let source = &mount.source;
    if mount.kind != Some(MountType::Volume) || source.is_empty() || grants.volumes.contains(source) {
        return Ok(());
    }
    let pattern =
        NamePattern::parse(source, service).ok_or_else(|| Violation::VolumeName(excerpt(source)))?;
    // The engine copies the label to a volume that it creates for the mount.
    let is_declared = short_name(&grants.stack, &pattern.start).is_some()
        && mount.volume.labels.get(STACK_LABEL) == Some(&grants.stack);
    if is_declared && owns_all(state, grants, service, &pattern) {
        Ok(())
    } else {
        Err(Violation::Volume(excerpt(source)))
    }
}

/// True if the stack owns each known volume that matches. An admin can mount any volume in any stack, so the mounts of other services
/// count only for a volume without a record.
fn owns_all(state: &State, grants: &Grants, service: &DnsName, pattern: &NamePattern) -> bool {
    let mut recorded: BTreeMap<&str, bool> = BTreeMap::new();
    for volume in records(state).filter(|volume| pattern.matches(&volume.name)) {
        *recorded.entry(volume.name.as_str()).or_default() |= grants.owns(&volume.stack);
    }
    let mut is_own = recorded.clone();
    for (name, user) in mounts(state).filter(|(name, _)| pattern.matches(name)) {
        if user.spec.name == *service || !recorded.contains_key(name) {
            *is_own.entry(name).or_default() |= grants.owns(&user.stack);
        }
    }
    is_own.values().all(|is_own| *is_own)
}

/// The volume's name and the owning stack, for each matching record, and for each mount of a matching volume without a record.
pub fn known_uses<'s>(state: &'s State, pattern: &NamePattern) -> Vec<(&'s str, Option<&'s str>)> {
    let recorded = records(state).map(|volume| (volume.name.as_str(), volume.stack.as_deref()));
    let mut uses: Vec<_> = recorded.filter(|(name, _)| pattern.matches(name)).collect();
    let recorded: BTreeSet<&str> = uses.iter().map(|(name, _)| *name).collect();
    let mounted = mounts(state).filter(|(name, _)| pattern.matches(name) && !recorded.contains(name));
    uses.extend(mounted.map(|(name, service)| (name, service.stack.as_deref())));
    uses
}

fn records(state: &State) -> impl Iterator<Item = &Volume> {
    state.volumes().chain(state.global_volumes())
}

fn mounts(state: &State) -> impl Iterator<Item = (&str, &Service)> {
    state
        .services()
        .flat_map(|service| service.spec.local_volumes.iter().map(move |name| (name.as_str(), service)))
}

/// The `checked_volumes` of a deployer's spec. Scaling an admin's container adds none, or running tasks could fail at their next restart.
pub fn checked_by_nodes(grants: &Grants, spec: &StoredSpec, before: Option<&StoredSpec>) -> Vec<String> {
    let unchanged = before.filter(|before| is_same_container(before, spec));
    // The same container can spell a placeholder differently, and nodes look for the source as it is written.
    let was_exempt = |source: &String| {
        unchanged.is_some_and(|before| {
            before.local_volumes.contains(source) && !before.checked_volumes.contains(source)
        })
    };
    spec.local_volumes
        .iter()
        .filter(|source| !grants.volumes.contains(*source) && !was_exempt(source))
        .cloned()
        .collect()
}

/// The names to which the source of a mount can expand.
pub struct NamePattern {
    /// The text before the first placeholder that differs between tasks.
    pub start: String,
    /// The text after the last one. `None` if there is none.
    end: Option<String>,
}

impl NamePattern {
    pub fn exactly(name: &str) -> Self {
        Self { start: name.into(), end: None }
    }

    /// `None` for placeholders that can expand to any text, such as labels and string literals.
    pub fn parse(source: &str, service: &DnsName) -> Option<Self> {
        let mut parts = source.split("{{");
        let mut pattern = Self { start: parts.next()?.into(), end: None };
        let mut sample = pattern.start.clone();
        for part in parts {
            let (expression, text) = part.split_once("}}")?;
            sample.extend(["x", text]);
            match expression.trim() {
                ".Service.Name" => {
                    pattern.end.as_mut().unwrap_or(&mut pattern.start).extend([service.as_str(), text])
                }
                ".Service.ID" | ".Task.Slot" | ".Task.ID" | ".Task.Name" | ".Node.ID" | ".Node.Hostname" => {
                    pattern.end = Some(text.into())
                }
                _ => return None,
            }
        }
        is_plain_volume_name(&sample).then_some(pattern)
    }

    fn matches(&self, name: &str) -> bool {
        match &self.end {
            None => name == self.start,
            Some(end) => name.strip_prefix(&self.start).is_some_and(|rest| rest.ends_with(end)),
        }
    }
}
