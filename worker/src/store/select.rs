//! Finds the sandbox, or the network of a sandbox, that a name or an id in a request means.

use super::{KnownNetworks, Link, Sandbox};
use crate::WorkerError;
use swarm_model::Purpose;

/// Tries the full id, then the exact name (upper and lower case are the same), then a unique prefix of an id.
pub(crate) fn select<'a>(
    sandboxes: impl Iterator<Item = &'a Sandbox> + Clone,
    reference: &str,
    purpose: Purpose,
) -> Result<&'a Sandbox, WorkerError> {
    let id = reference.to_ascii_lowercase();
    let exact = |s: &&Sandbox| s.id.as_str() == id || s.name.as_str().eq_ignore_ascii_case(reference);
    if let Some(found) = sandboxes.clone().find(exact) {
        return Ok(found);
    }
    let not_found = || WorkerError::SandboxNotFound(reference.chars().take(80).collect());
    if reference.is_empty() {
        return Err(not_found());
    }
    let mut matching = sandboxes.filter(|s| s.id.as_str().starts_with(&id));
    let first = matching.next().ok_or_else(not_found)?;
    purpose.check_prefix(reference)?;
    match matching.count() {
        0 => Ok(first),
        more => {
            Err(WorkerError::Ambiguous { what: "sandbox", reference: reference.into(), matches: more + 1 })
        }
    }
}

/// Finds the sandbox's link to a network for a change, by the network's id, name or unique id prefix, or by the text it was requested
/// with.
pub(crate) fn select_link<'a>(
    sandbox: &'a Sandbox,
    known: KnownNetworks<'_>,
    reference: &str,
) -> Result<&'a Link, WorkerError> {
    let wanted = reference.to_ascii_lowercase();
    let network_name = |link: &Link| known.name(link.network?);
    let exact = |link: &&Link| {
        link.reference == reference
            || link.network.is_some_and(|id| id.as_str() == wanted)
            || network_name(link).is_some_and(|name| name.as_str().eq_ignore_ascii_case(reference))
    };
    if let Some(found) = sandbox.links.iter().find(exact) {
        return Ok(found);
    }
    let not_connected = || {
        WorkerError::Precondition(format!(
            "sandbox \"{}\" is not connected to network {reference:?}",
            sandbox.name
        ))
    };
    if reference.is_empty() {
        return Err(not_connected());
    }
    let has_prefix = |link: &&Link| link.network.is_some_and(|id| id.as_str().starts_with(&wanted));
    let mut matching = sandbox.links.iter().filter(has_prefix);
    let first = matching.next().ok_or_else(not_connected)?;
    Purpose::Change.check_prefix(reference)?;
    match matching.count() {
        0 => Ok(first),
        more => {
            Err(WorkerError::Ambiguous { what: "network", reference: reference.into(), matches: more + 1 })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Origin, Phase};
    use super::*;
    use swarm_model::Id;

    fn sandbox(n: u8, name: &str) -> Sandbox {
        Sandbox {
            id: Id::from_random([n, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, n]),
            name: name.parse().unwrap(),
            origin: Origin::Handle,
            phase: Phase::Running(None),
            hostname: name.into(),
            command: Vec::new(),
            created_ms: 0,
            gateway: None,
            links: Vec::new(),
            owner: String::new(),
            ports: Vec::new(),
            labels: None,
        }
    }

    #[test]
    #[expect(clippy::string_slice, reason = "the text is ASCII")]
    fn sandbox_is_found_by_id_name_or_unique_prefix() {
        let all = [sandbox(1, "one"), sandbox(2, "two"), sandbox(3, "three")];
        let find = |reference: &str| select(all.iter(), reference, Purpose::Show).map(|s| s.name.to_string());
        assert_eq!(find(all[1].id.as_str()).unwrap(), "two");
        assert_eq!(find("THREE").unwrap(), "three");
        assert_eq!(find(&all[0].id.as_str()[..20]).unwrap(), "one");
        assert_eq!(find(&all[0].id.as_str().to_ascii_uppercase()).unwrap(), "one");
        assert!(matches!(find("0"), Err(WorkerError::Ambiguous { matches: 3, .. })));
        assert!(matches!(find(""), Err(WorkerError::SandboxNotFound(_))));
        assert!(matches!(find("four"), Err(WorkerError::SandboxNotFound(_))));
    }

    #[test]
    #[expect(clippy::string_slice, reason = "the text is ASCII")]
    fn few_letters_change_no_sandbox() {
        let all = [sandbox(1, "one")];
        let find =
            |reference: &str| select(all.iter(), reference, Purpose::Change).map(|s| s.name.to_string());
        for reference in ["one", "ONE", all[0].id.as_str(), all[0].id.short()] {
            assert_eq!(find(reference).unwrap(), "one");
        }
        let refused = find(&all[0].id.as_str()[..2]).unwrap_err().to_string();
        assert!(refused.contains("too short for an ID"), "{refused}");
    }
}
