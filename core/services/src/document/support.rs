//! Finds the fields that cannot be applied, so that none is silently ignored.
//!
//! A field is rejected if the container would not be what the user asked for. It only gets a warning if Docker Swarm accepts and ignores it
//! too, or if the stored spec already has the same value: a service that an older release accepted can still be scaled and updated.

use super::error::DocumentError;
use super::routes::is_misspelled_route_label;
use crate::container::{find_invalid_env, seccomp_profile};
use crate::placeholders::Placeholders;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::typed::yes_or_no;
use swarm_model::{
    CANARY_LABEL, FailureAction, NETWORK_LABELS, NetworkLabels, NodeProperty, PRE_START_LABEL,
    REGRESSION_CHECK_LABEL, RESCHEDULE_AFTER_LABEL, ROUTE_LABEL_PREFIX, SOCKET_LABEL, has_read_socket,
    misspelled_label, parse_reschedule_after,
};
use swarm_spec::{
    ContainerSpec, CredentialSpec, Field, INTERFACE_SYSCTLS, Isolation, Mount, MountType, Resources,
    SeccompMode, ServiceSpec, Style, TaskTemplate, image, is_built_in_network, is_gpu,
};

const MAX_WARNINGS: usize = 20;
/// In characters. The names of unknown fields come from the client.
const MAX_PATH: usize = 120;
const NOT_A_CONTAINER_LABEL: &str = "it must be a service label; use `deploy.labels` or `--label`";
const WINDOWS: &str = "it applies only to Windows";

/// Returns the warnings, or the first rejection.
pub fn check(spec: &ServiceSpec, previous: Option<&ServiceSpec>) -> Result<Vec<String>, DocumentError> {
    let Findings { rejected, warnings } = Findings::of(spec);
    let already_stored = previous.map(|previous| Findings::of(previous).rejected).unwrap_or_default();
    if let Some(new) = rejected.difference(&already_stored).next() {
        return Err(DocumentError::Invalid(format!("{}: {}", new.path, new.reason)));
    }
    let to_warning = |rejection: &Rejection| {
        format!(
            "{}: {}; kept only because the service already has this value",
            rejection.path, rejection.reason
        )
    };
    let tolerated: BTreeSet<String> = rejected.iter().map(to_warning).collect();
    Ok(tolerated.into_iter().chain(warnings).take(MAX_WARNINGS).collect())
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rejection {
    path: String,
    reason: String,
    /// Only for comparing with the stored spec. It may be secret.
    value: String,
}

#[derive(Default)]
struct Findings {
    rejected: BTreeSet<Rejection>,
    warnings: BTreeSet<String>,
}

impl Findings {
    fn of(spec: &ServiceSpec) -> Self {
        let mut findings = Self::default();
        findings.check_unparsed(spec);
        findings.check_task(&spec.task);
        findings.check_container(&spec.task.container);
        spec.task.container.mounts.iter().for_each(|mount| findings.check_mount(mount));
        findings.check_resources(&spec.task.resources);
        findings.check_networks(&spec.task);
        findings.check_legacy_networks(spec);
        findings.check_socket_label(spec);
        findings.check_network_labels(spec);
        findings.check_route_labels(spec);
        findings.check_scheduler_labels(spec);
        if spec.rollback.failure_action == Some(FailureAction::Rollback) {
            findings.warn("RollbackConfig.FailureAction", "a rollback cannot be rolled back");
        }
        findings
    }

    fn reject(&mut self, path: &str, value: &impl Field, reason: &str) {
        let value = value.write(Style::Minimal).to_string();
        self.rejected.insert(Rejection { path: path.into(), reason: reason.into(), value });
    }

    fn warn(&mut self, path: &str, reason: &str) {
        let path: String = path.chars().take(MAX_PATH).collect();
        self.warnings.insert(format!("{} has no effect: {reason}", path.escape_debug()));
    }

    fn check_unparsed(&mut self, spec: &ServiceSpec) {
        let mut unparsed = Vec::new();
        spec.collect_unparsed("", &mut unparsed);
        for (path, field) in unparsed {
            match field.expected {
                Some(expected) => self.reject(&path, &field.value, &format!("expected {expected}")),
                None => self.warn(&path, "the field is unknown"),
            }
        }
    }

    /// A warning is not enough, because a container that mounts the socket would get full access.
    fn check_socket_label(&mut self, spec: &ServiceSpec) {
        if has_read_socket(&spec.labels) {
            return;
        }
        if let Some(value) = spec.labels.get(SOCKET_LABEL) {
            self.reject(&format!("label \"{SOCKET_LABEL}\""), value, "expected \"read\"");
        } else if let Some(value) = spec.task.container.labels.get(SOCKET_LABEL) {
            self.reject(&format!("container label \"{SOCKET_LABEL}\""), value, NOT_A_CONTAINER_LABEL);
        }
    }

    fn check_route_labels(&mut self, spec: &ServiceSpec) {
        let of_container = &spec.task.container.labels;
        for key in spec.labels.keys().chain(of_container.keys()).filter(|key| is_misspelled_route_label(key))
        {
            self.warn(&format!("label {key}"), &format!("did you mean {ROUTE_LABEL_PREFIX}N?"));
        }
        for (key, value) in of_container {
            if key.starts_with(ROUTE_LABEL_PREFIX) && !spec.labels.contains_key(key) {
                let key: String = key.chars().take(MAX_PATH).collect();
                self.reject(&format!("container label {key:?}"), value, NOT_A_CONTAINER_LABEL);
            }
        }
    }

    fn check_scheduler_labels(&mut self, spec: &ServiceSpec) {
        if let Some(value) =
            spec.labels.get(REGRESSION_CHECK_LABEL).filter(|value| yes_or_no(value).is_none())
        {
            self.reject(&format!("label \"{REGRESSION_CHECK_LABEL}\""), value, "expected true or false");
        }
        if let Some(value) =
            spec.labels.get(RESCHEDULE_AFTER_LABEL).filter(|value| parse_reschedule_after(value).is_none())
        {
            self.reject(
                &format!("label \"{RESCHEDULE_AFTER_LABEL}\""),
                value,
                "expected a duration from 0s to 24h, such as 30s",
            );
        }
        self.check_spelling(spec, &[REGRESSION_CHECK_LABEL, RESCHEDULE_AFTER_LABEL]);
        let labels = [PRE_START_LABEL, CANARY_LABEL, REGRESSION_CHECK_LABEL, RESCHEDULE_AFTER_LABEL];
        for key in labels.into_iter().filter(|key| !spec.labels.contains_key(*key)) {
            if let Some(value) = spec.task.container.labels.get(key) {
                self.reject(&format!("container label {key:?}"), value, NOT_A_CONTAINER_LABEL);
            }
        }
    }

    fn check_spelling(&mut self, spec: &ServiceSpec, known: &[&'static str]) {
        for key in spec.labels.keys().chain(spec.task.container.labels.keys()) {
            if let Some(meant) = misspelled_label(key, known) {
                self.warn(&format!("label {key}"), &format!("did you mean {meant}?"));
            }
        }
    }

    fn check_network_labels(&mut self, spec: &ServiceSpec) {
        if let Err(error) = NetworkLabels::parse(&spec.labels)
            && let Some(value) = spec.labels.get(error.label)
        {
            self.reject(&format!("label \"{}\"", error.label), value, &error.reason);
        }
        self.check_spelling(spec, &NETWORK_LABELS);
        for label in NETWORK_LABELS.into_iter().filter(|label| !spec.labels.contains_key(*label)) {
            if let Some(value) = spec.task.container.labels.get(label) {
                self.reject(&format!("container label \"{label}\""), value, NOT_A_CONTAINER_LABEL);
            }
        }
    }

    fn check_task(&mut self, task: &TaskTemplate) {
        for (path, runtime) in
            [("PluginSpec", &task.plugin), ("NetworkAttachmentSpec", &task.network_attachment)]
        {
            if runtime.is_some() {
                self.reject(path, runtime, "only containers can be services");
            }
        }
        for descriptor in task.placement.preferences.iter().map(|preference| &preference.spread.descriptor) {
            if descriptor.parse::<NodeProperty>().is_err() {
                let reason = "expected a node attribute, such as `node.labels.NAME`";
                self.warn(&format!("Placement.Preferences: spread={descriptor}"), reason);
            }
        }
    }

    fn check_container(&mut self, container: &ContainerSpec) {
        if container.isolation != Isolation::Default {
            self.reject("ContainerSpec.Isolation", &container.isolation, WINDOWS);
        }
        if let Some(field) = find_invalid_env(&container.env) {
            self.reject(
                &format!("ContainerSpec.{field}"),
                &container.env,
                "expected NAME=VALUE without NUL bytes",
            );
        }
        let (credentials, seccomp) = (&container.privileges.credential_spec, &container.privileges.seccomp);
        if *credentials != CredentialSpec::default() {
            self.reject("Privileges.CredentialSpec", credentials, WINDOWS);
        }
        if seccomp.mode == SeccompMode::Custom && seccomp_profile(seccomp).is_none() {
            self.reject("Privileges.Seccomp.Profile", seccomp, "expected a JSON object in Base64");
        }
        if seccomp.mode != SeccompMode::Custom && !seccomp.profile.is_empty() {
            self.reject("Privileges.Seccomp.Profile", seccomp, "a profile requires the mode \"custom\"");
        }
        for config in container.configs.iter().filter(|config| config.runtime.is_some()) {
            self.reject("Configs[].Runtime", &config.id, WINDOWS);
        }
        let secrets = container.secrets.iter().map(|secret| &secret.file);
        let mut files = secrets.chain(container.configs.iter().map(|config| &config.file));
        if files.any(|file| file.mode.is_some_and(|mode| mode > 0o777)) {
            self.warn("File.Mode above 0777", "secrets and configs get only the permission bits");
        }
    }

    fn check_mount(&mut self, mount: &Mount) {
        match mount.kind {
            Some(kind @ (MountType::NamedPipe | MountType::Cluster)) => {
                let reason =
                    format!("{} mounts are not supported; use bind, volume, tmpfs or image", kind.as_str());
                self.reject("Mounts[].Type", &mount.source, &reason);
            }
            _ if mount.has_project_files() => self.check_files_mount(mount),
            Some(MountType::Image) => self.check_image_mount(mount),
            _ if !mount.image.subpath.is_empty() => {
                self.reject("Mounts[].ImageOptions", &mount.image, "they require the mount type \"image\"");
            }
            _ => {}
        }
        if !matches!(mount.consistency.as_str(), "" | "default" | "consistent") {
            self.warn("Mounts[].Consistency", "mounts on Linux are always consistent");
        }
        let is_option = |option: &Vec<String>| {
            (1..=2).contains(&option.len())
                && option.iter().all(|part| !part.is_empty() && !part.contains(','))
        };
        if !mount.tmpfs.options.iter().all(is_option) {
            self.reject(
                "Mounts[].TmpfsOptions.Options",
                &mount.tmpfs.options,
                "expected [FLAG] or [KEY, VALUE] without commas",
            );
        }
        let no_labels = BTreeMap::new();
        let placeholders = Placeholders::symbolic(&no_labels);
        for (key, value) in mount.volume.labels.iter().chain(&mount.volume.driver.options) {
            if let Err(error) = placeholders.expand(value) {
                let key: String = key.chars().take(MAX_PATH).collect();
                self.reject(
                    &format!("Mounts[].VolumeOptions ({})", key.escape_debug()),
                    value,
                    &error.to_string(),
                );
            }
        }
    }

    fn check_files_mount(&mut self, mount: &Mount) {
        let expected =
            mount.project_files().map(|files| files.mounted_at(&mount.target).write(Style::Minimal));
        if expected != Some(mount.write(Style::Minimal)) || mount.target.contains("{{") {
            self.reject(
                "Mounts[].Type",
                &mount.source,
                "only `swarmctl stack deploy` can mount project files",
            );
        }
    }

    fn check_image_mount(&mut self, mount: &Mount) {
        // Nodes pull the image under the name in the spec, so the name cannot have placeholders.
        if !image::is_valid(&mount.source) || mount.source.contains('{') {
            self.reject("Mounts[].Source", &mount.source, "an image mount requires a valid repository/tag");
        }
        let subpath = &mount.image.subpath;
        if subpath.starts_with('/') || subpath.split('/').any(|part| part == "..") {
            self.reject("Mounts[].ImageOptions.Subpath", subpath, "expected a relative path without \"..\"");
        }
        if mount.bind != Default::default()
            || mount.volume != Default::default()
            || mount.tmpfs != Default::default()
        {
            self.reject("Mounts[].Type", mount, "an image mount takes only ImageOptions");
        }
    }

    fn check_resources(&mut self, resources: &Resources) {
        match resources.swap_bytes {
            Some(swap) if swap < -1 => self.reject("Resources.SwapBytes", &swap, "expected -1 or more"),
            Some(swap) if resources.limits.memory_bytes == 0 => {
                self.reject(
                    "Resources.SwapBytes",
                    &swap,
                    "memory swap provided, but no memory-limit was set",
                );
            }
            _ => {}
        }
        if let Some(percent) = resources.memory_swappiness.filter(|percent| !(-1..=100).contains(percent)) {
            self.reject("Resources.MemorySwappiness", &percent, "expected -1 to 100");
        }
        if resources.reservations.pids != 0 {
            self.warn("Reservations.Pids", "processes can be limited, but not reserved");
        }
        if !resources.limits.generic.is_empty() {
            self.warn("Limits.GenericResources", "generic resources can be reserved, but not limited");
        }
        for resource in &resources.reservations.generic {
            if let Some(discrete) = resource.discrete.as_ref().filter(|discrete| !is_gpu(&discrete.kind)) {
                self.reject(
                    "Reservations.GenericResources",
                    discrete,
                    "only GPUs are supported, so the kind must contain \"gpu\"",
                );
            }
            match &resource.named {
                Some(named) if is_gpu(&named.kind) => {
                    self.warn("NamedResourceSpec.Value", "the engine chooses the GPU")
                }
                Some(_) => self.warn("NamedResourceSpec", "only GPUs are supported"),
                None => {}
            }
        }
    }

    fn check_networks(&mut self, task: &TaskTemplate) {
        for attachment in &task.networks {
            let is_built_in = is_built_in_network(&attachment.target);
            if is_built_in && task.networks.len() > 1 && attachment.target != "bridge" {
                let reason =
                    format!("network \"{}\" cannot be combined with other networks", attachment.target);
                self.reject("Networks", &attachment.target, &reason);
            }
            let has_settings = !attachment.aliases.is_empty() || !attachment.driver_opts.is_empty();
            if is_built_in && has_settings {
                self.warn("Networks[].Aliases or DriverOpts", "they require a cluster network");
            }
            if attachment.interface_sysctls().is_some_and(|all| !all.split(',').all(is_interface_sysctl)) {
                let reason = "expected sysctls such as net.ipv4.conf.IFNAME.log_martians=1, with the literal word IFNAME";
                self.reject("Networks[].DriverOpts", &attachment.driver_opts, reason);
            }
            for option in attachment.driver_opts.keys().filter(|option| *option != INTERFACE_SYSCTLS) {
                let reason = format!("the only supported option is {INTERFACE_SYSCTLS}");
                self.warn(&format!("Networks[].DriverOpts: {option}"), &reason);
            }
        }
    }

    /// Checks the deprecated `Networks` outside of the task template. It is ignored if the template names a cluster network.
    /// Otherwise it applies, but can only attach cluster networks: nodes read built-in networks and options from the template.
    fn check_legacy_networks(&mut self, spec: &ServiceSpec) {
        if spec.legacy_networks.is_empty() || spec.legacy_networks == spec.task.networks {
            return;
        }
        let template_has_cluster_network =
            spec.task.networks.iter().any(|attachment| !is_built_in_network(&attachment.target));
        if template_has_cluster_network {
            self.warn("Networks", "TaskTemplate.Networks replaces it");
            return;
        }
        for attachment in &spec.legacy_networks {
            if is_built_in_network(&attachment.target) || !attachment.driver_opts.is_empty() {
                self.reject(
                    "Networks",
                    attachment,
                    "list built-in networks and DriverOpts in TaskTemplate.Networks",
                );
            }
        }
    }
}

/// True for the form that engines accept. Docker's client converts `IFNAME` to lowercase.
fn is_interface_sysctl(assignment: &str) -> bool {
    let Some((name, _value)) = assignment.split_once('=') else { return false };
    let parts: Vec<&str> = name.splitn(5, '.').collect();
    matches!(parts.as_slice(), ["net", "ipv4" | "ipv6" | "mpls", _, "IFNAME" | "ifname", _])
}
