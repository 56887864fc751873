//! The text of a plan: `+` creates an object, `~` updates it, and `-` removes it.

use super::{Action, Change, Comparison, ObjectKind, Part, Plan, Removal, Step, UnusedObject};
use std::fmt;
use swarm_model::ImageRef;
use swarm_spec::image;

impl Plan {
    /// One line for each step that changes something, except preparations, and then one for each orphan.
    pub fn lines(&self) -> Vec<String> {
        let reason = self.orphan_reason();
        let orphan = |name| format!("- service {name} ({reason}; --prune removes it)");
        let lines = self.all_steps().filter_map(|step| step.line(Change::clone, reason));
        lines.chain(self.orphans.iter().map(orphan)).collect()
    }

    /// The lines of the steps for the stack's history, which viewers read.
    pub fn public_lines(&self) -> Vec<String> {
        self.all_steps().filter_map(|step| step.line(Change::for_viewers, self.orphan_reason())).collect()
    }

    /// Says why `--prune` removes a service.
    pub fn orphan_reason(&self) -> &'static str {
        if self.restores.is_some() { "not in the release" } else { "no longer in the file" }
    }
}

impl Step {
    /// The kind and name of the object, as in `secret shop_key`.
    pub fn object(&self) -> String {
        let kind = match &self.action {
            Action::CreateNetwork(_) => "network",
            Action::CreateFile { kind, .. } | Action::UpdateFile { kind, .. } => kind.as_str(),
            Action::RemoveService { .. }
            | Action::CreateService(_)
            | Action::UpdateService { .. }
            | Action::KeepService => "service",
        };
        format!("{kind} {}", self.name)
    }

    fn line(&self, view: fn(&Change) -> Change, orphan_reason: &str) -> Option<String> {
        let object = self.object();
        Some(match &self.action {
            _ if self.part == Part::Prepare => return None,
            _ if self.part == Part::FirstStart => format!("+ {object}"),
            Action::CreateNetwork(_) | Action::CreateFile { .. } | Action::CreateService(_) => {
                format!("+ {object}")
            }
            Action::UpdateFile { data: Comparison::Same, .. } => format!("~ {object}: labels"),
            Action::UpdateFile { data: Comparison::Different, .. } => format!("~ {object}: data"),
            Action::UpdateFile { data: Comparison::Unknown, .. } => {
                format!("~ {object}: data, if it differs")
            }
            Action::RemoveService { reason: Removal::Pruned, .. } => {
                format!("- {object} ({orphan_reason})")
            }
            Action::RemoveService { reason: Removal::ModeChanged { from, to }, .. } => {
                format!("- {object} (mode {from} → {to})")
            }
            Action::UpdateService { changes, .. } => {
                format!("~ {object}: {}", Change::list(&Vec::from_iter(changes.iter().map(view))))
            }
            Action::KeepService => return None,
        })
    }
}

impl UnusedObject {
    /// `swarmctl`: the start of a command for the same cluster.
    pub fn note(&self, swarmctl: &str) -> String {
        let kind = match self.kind {
            ObjectKind::Network => "network",
            ObjectKind::SecretOrConfig(kind) => kind.as_str(),
        };
        let name = &self.name;
        let note =
            format!("--prune leaves the unused {kind} \"{name}\"; `{swarmctl} {kind} rm {name}` removes it");
        match &self.rollback_of {
            Some(service) => format!("{note}, but a rollback of service \"{service}\" needs it"),
            None => note,
        }
    }
}

impl Change {
    /// For example, `image 1.4 → 1.5, environment STAGE`.
    pub fn list(changes: &[Self]) -> String {
        let keeps_tasks = !changes.is_empty() && changes.iter().all(Self::affects_only_the_proxy);
        join(changes, ", ") + if keeps_tasks { " (keeps the tasks)" } else { "" }
    }

    fn for_viewers(&self) -> Self {
        match self {
            // An entry without `=` may be a value whose name was forgotten.
            Self::Environment(_) => Self::Setting("environment"),
            // The number is the value of a label.
            Self::Canaries { .. } => Self::Setting("canaries"),
            other => other.clone(),
        }
    }

    fn affects_only_the_proxy(&self) -> bool {
        matches!(
            self,
            Self::RouteAdded(_)
                | Self::RouteRemoved(_)
                | Self::RouteChanged { .. }
                | Self::LoginAdded(_)
                | Self::LoginRemoved(_)
        )
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Image { from, to } => write!(f, "image {}", image_change(from, to)),
            Self::Replicas { from, to } => write!(f, "replicas {from} → {to}"),
            Self::Environment(names) => write!(f, "environment {}", names.join(" ")),
            Self::BindSource { from, to } => write!(f, "bind mount {from} → {to}"),
            Self::ProjectFiles(path) => write!(f, "contents of {path}"),
            Self::BindCopy(path) => write!(f, "backup copy of {path}"),
            Self::RouteAdded(name) => write!(f, "add route {name}"),
            Self::RouteRemoved(name) => write!(f, "remove route {name}"),
            Self::LoginAdded(name) => write!(f, "add login to {name}"),
            Self::LoginRemoved(name) => write!(f, "remove login from {name}"),
            Self::RouteChanged { name, keys } => write!(f, "route {name} {}", keys.join(" ")),
            Self::TargetPorts { from, to } => {
                write!(f, "target ports {} → {} (replaces the tasks)", port_list(from), port_list(to))
            }
            Self::HookStepAdded(number) => write!(f, "add pre_start step {number}"),
            Self::HookStepRemoved(number) => write!(f, "remove pre_start step {number}"),
            Self::HookStepChanged { number, keys } => write!(f, "pre_start step {number} {}", keys.join(" ")),
            Self::Canaries { from, to } => write!(f, "canaries {from} → {to}"),
            Self::Setting(name) => f.write_str(name),
            Self::SecretOrConfigData(kind, name) => write!(f, "{kind} {name}"),
            Self::RegistryLogin => f.write_str("registry login"),
            Self::ReleasedPorts(ports) => write!(f, "release port {} for another service", join(ports, " ")),
            Self::ReleasedRoutes(names) => write!(f, "release route {} for another service", names.join(" ")),
            Self::Start => f.write_str("start the prepared version"),
            Self::RetryHook => f.write_str("retry pre_start"),
            Self::RetryRollout => f.write_str("retry the paused update"),
            Self::RetryTasks => f.write_str("retry failed tasks"),
        }
    }
}

fn join(items: &[impl ToString], separator: &str) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

fn port_list(ports: &[u16]) -> String {
    if ports.is_empty() { "none".to_owned() } else { join(ports, " ") }
}

/// An image of the cluster has no tag, so the start of its digest identifies it.
fn short_image(image: &str) -> String {
    match image.parse::<ImageRef>() {
        Ok(reference) => reference.short(),
        Err(_) => image::with_tag(image),
    }
}

fn image_change(from: &str, to: &str) -> String {
    let (old, new) = (short_image(from), short_image(to));
    if ImageRef::is_meant_by(from) || ImageRef::is_meant_by(to) {
        return format!("{old} → {new}");
    }
    if image::has_same_tag(from, to) {
        let change =
            if image::digest(from).is_none() { "is pinned to its digest" } else { "has a new digest" };
        return format!("{new} {change}");
    }
    match (old.rsplit_once(':'), new.rsplit_once(':')) {
        (Some((old_name, old_tag)), Some((new_name, new_tag))) if old_name == new_name => {
            format!("{old_tag} → {new_tag}")
        }
        _ => format!("{old} → {new}"),
    }
}

#[cfg(test)]
#[test]
fn changed_cluster_image_is_shown_with_short_digests() {
    let image = |byte| ImageRef::new(Some("shop"), "web", swarm_model::Digest([byte; 32])).to_string();
    assert_eq!(image_change(&image(1), &image(2)), "shop/web@010101010101 → shop/web@020202020202");
    assert_eq!(image_change("web", &image(2)), "web:latest → shop/web@020202020202");
}
