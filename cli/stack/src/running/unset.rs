//! Finds the running values that a deploy would lose because a variable is not set, as on a machine without `.env`.
//!
//! A setting that uses an unset variable must not change. That alone would also reject an edit from `${TAG:-1}` to `${TAG:-2}`, so a label
//! of the service lists what it was last deployed without. The label is never a reason for an update, and a service without it is
//! judged by the shape of the running text.

use super::{listed_names, variables};
use crate::dotenv::is_stray_variable;
use crate::origins::{Gap, Missing, Setting};
use crate::plan::{Change, Comparison, Deployed, DeployedService, spec_changes};
use crate::stack::{DEFAULTS_LABEL, IMAGE};
use crate::{ImageSource, Problem, Stack, StackService};
use std::collections::{BTreeMap, BTreeSet};
use swarm_spec::ServiceSpec;

pub struct LostValue {
    /// The name of the missing variable or file.
    pub name: String,
    pub problem: Problem,
}

impl Missing {
    /// A plain `$NAME` is not recorded, because it may be the end of a password that has a dollar sign.
    fn recorded_name(&self) -> Option<&str> {
        (!matches!(self, Self::Variable(_))).then(|| self.name())
    }

    fn describe(&self) -> String {
        match self {
            Self::Variable(name) | Self::BracedVariable(name) => format!("variable \"{name}\" is not set"),
            Self::VariableWithDefault(name) => {
                format!("variable \"{name}\" is not set and falls back to its default")
            }
            Self::PartOfVariable(name) => format!("variable \"{name}\" refers to an unset variable"),
            Self::EnvFile(path) => format!("env file \"{path}\" is missing"),
        }
    }
}

/// Sets [`DEFAULTS_LABEL`] on the services that need it.
pub fn record_defaults(stack: &mut Stack) {
    for service in &mut stack.services {
        let gaps = stack.origins.get(&service.key).into_iter().flat_map(|origins| &origins.gaps);
        let names: BTreeSet<&str> = gaps.filter_map(|gap| gap.missing.recorded_name()).collect();
        if !names.is_empty() {
            service
                .spec
                .labels
                .insert(DEFAULTS_LABEL.into(), serde_json::Value::from_iter(names).to_string());
        }
    }
}

/// Returns the first loss for each missing variable or file, except for the `allowed` names.
pub fn lost_values(name: &str, stack: &Stack, deployed: &Deployed, allowed: &[String]) -> Vec<LostValue> {
    let is_allowed =
        |name: &str| allowed.iter().any(|one| one.trim_start_matches("./") == name.trim_start_matches("./"));
    let mut lost = BTreeMap::new();
    for (service, known) in with_predecessors(name, stack, deployed) {
        let Some(origins) = stack.origins.get(&service.key).filter(|origins| !origins.gaps.is_empty()) else {
            continue;
        };
        // Nothing but a variable's name shows that a new service continues another one.
        let applies =
            |gap: &&Gap| known.spec.name == service.name || matches!(gap.setting, Setting::Variable(_));
        let recorded = listed_names(&known.spec, DEFAULTS_LABEL);
        let update = Update::new(stack, deployed, service, known);
        for Gap { at, missing, setting, shape } in origins.gaps.iter().filter(applies) {
            let was_missing = missing.recorded_name().is_some_and(|name| recorded.contains(name))
                || shape
                    .as_ref()
                    .is_some_and(|shape| texts(&known.spec, setting).iter().any(|text| shape.matches(text)));
            if !was_missing
                && !is_allowed(missing.name())
                && let Some(what) = update.changed(setting)
            {
                let text = format!(
                    "{}, which would change {what} of service \"{}\"",
                    missing.describe(),
                    service.name
                );
                lost.entry(missing.name()).or_insert(Problem::new(*at, text));
            }
        }
    }
    let mut lost =
        Vec::from_iter(lost.into_iter().map(|(name, problem)| LostValue { name: name.into(), problem }));
    lost.sort_by_key(|one| one.problem.at);
    lost
}

/// Each service with its running self. A new one may have been renamed, so it comes with each service that has left the files.
fn with_predecessors<'p>(
    name: &str,
    stack: &'p Stack,
    deployed: &'p Deployed,
) -> Vec<(&'p StackService, &'p DeployedService)> {
    let running =
        BTreeMap::from_iter(deployed.services.iter().filter(|(_, known)| known.stack() == Some(name)));
    let listed = BTreeSet::from_iter(
        stack.services.iter().map(|service| &service.name).chain(&stack.inactive_services),
    );
    let orphans =
        Vec::from_iter(running.iter().filter(|(name, _)| !listed.contains(*name)).map(|(_, known)| *known));
    let mut pairs = Vec::new();
    for service in &stack.services {
        let own = running.get(&service.name).map(std::slice::from_ref);
        pairs.extend(own.unwrap_or(&orphans).iter().map(|known| (service, *known)));
    }
    pairs
}

/// The ways in which a file can have written a running setting. Empty if the spec does not keep its text.
fn texts(spec: &ServiceSpec, setting: &Setting) -> Vec<String> {
    let container = &spec.task.container;
    let pair = |name: &String, value: Option<&str>| {
        value.map(|value| vec![value.to_owned(), format!("{name}={value}")])
    };
    let found = match setting {
        Setting::Variable(name) => pair(name, variables(spec).get(name.as_str()).copied()),
        Setting::ContainerLabel(name) => pair(name, container.labels.get(name).map(String::as_str)),
        Setting::ServiceLabel(name) => pair(name, spec.labels.get(name).map(String::as_str)),
        Setting::Key(key) if key == "image" => spec.labels.get(IMAGE).map(|image| vec![image.clone()]),
        Setting::Key(_)
        | Setting::OtherVariables { .. }
        | Setting::Data(_)
        | Setting::Build
        | Setting::Any => None,
    };
    found.unwrap_or_default()
}

/// A running service, and what the files would make of it.
struct Update<'u> {
    stack: &'u Stack,
    deployed: &'u Deployed,
    running: &'u ServiceSpec,
    wanted: &'u ServiceSpec,
    changes: Vec<Change>,
    /// The variables whose values are not empty, and would be replaced or removed.
    changed_variables: BTreeSet<&'u str>,
}

impl<'u> Update<'u> {
    fn new(
        stack: &'u Stack,
        deployed: &'u Deployed,
        service: &'u StackService,
        known: &'u DeployedService,
    ) -> Self {
        let mut changes = spec_changes(&known.spec, &service.spec);
        // A built image is not known yet.
        changes
            .retain(|change| service.source == ImageSource::Named || !matches!(change, Change::Image { .. }));
        let wanted = variables(&service.spec);
        let mut changed = variables(&known.spec);
        changed.retain(|name, value| {
            !value.is_empty()
                && !is_stray_variable(&format!("{name}={value}"))
                && wanted.get(name) != Some(value)
        });
        let changed_variables = changed.into_keys().collect();
        Self { stack, deployed, running: &known.spec, wanted: &service.spec, changes, changed_variables }
    }

    /// Names the setting if it would lose its running value.
    fn changed(&self, setting: &Setting) -> Option<String> {
        let Self { running, wanted, .. } = self;
        match setting {
            Setting::Variable(name) => {
                self.changed_variables.contains(name.as_str()).then(|| format!("the value of \"{name}\""))
            }
            Setting::OtherVariables { own } => self
                .changed_variables
                .iter()
                .find(|name| !own.contains(**name))
                .map(|name| format!("the value of \"{name}\"")),
            Setting::ContainerLabel(name) => {
                changed_label(name, &running.task.container.labels, &wanted.task.container.labels)
            }
            Setting::ServiceLabel(name) => changed_label(name, &running.labels, &wanted.labels),
            Setting::Data(at) => {
                let file = self.stack.files.iter().find(|file| file.at == *at)?;
                let known = self.deployed.files.get(&(file.kind, file.name.clone()))?;
                (known.data == Comparison::Different).then(|| format!("{} \"{}\"", file.kind, file.name))
            }
            Setting::Build => Some("the image".into()),
            Setting::Any => (!self.changes.is_empty()).then(|| "the settings".into()),
            Setting::Key(key) => {
                self.changes.iter().any(|change| is_change_of(key, change)).then(|| format!("`{key}`"))
            }
        }
    }
}

fn changed_label(
    name: &str,
    running: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, String>,
) -> Option<String> {
    let value = running.get(name).filter(|value| !value.is_empty())?;
    (wanted.get(name) != Some(value)).then(|| format!("label \"{name}\""))
}

/// True if an edit of this key of a service can cause the change.
fn is_change_of(key: &str, change: &Change) -> bool {
    use Change::{
        BindSource, Canaries, HookStepChanged, Image, LoginRemoved, ProjectFiles, Replicas, RouteChanged,
        RouteRemoved,
    };
    match (key, change) {
        ("image", _) => matches!(change, Image { .. }),
        ("replicas" | "scale", _) => matches!(change, Replicas { .. }),
        ("x-ports", _) => matches!(change, RouteRemoved(_) | RouteChanged { .. } | LoginRemoved(_)),
        ("pre_start", _) => matches!(change, HookStepChanged { .. }),
        ("volumes", BindSource { .. } | ProjectFiles(_)) | ("update_config", Canaries { .. }) => true,
        (_, Change::Setting(name)) => *name == setting_name(key),
        _ => false,
    }
}

/// The name under which [`Change::Setting`] reports a key.
fn setting_name(key: &str) -> &str {
    match key {
        "cpus" | "mem_limit" | "mem_reservation" | "pids_limit" => "resources",
        "container_name" | "links" | "network_mode" => "networks",
        "restart" => "restart_policy",
        "tmpfs" | "shm_size" => "volumes",
        "cap_add" | "cap_drop" | "devices" | "dns" | "dns_opt" | "dns_search" | "extra_hosts" | "gpus"
        | "group_add" | "init" | "oom_score_adj" | "privileged" | "read_only" | "security_opt"
        | "stdin_open" | "stop_signal" | "sysctls" | "tty" | "ulimits" => "other container settings",
        _ => key,
    }
}
