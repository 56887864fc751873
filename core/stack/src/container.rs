//! Builds Docker's `ContainerSpec` from the fields of a service.

use crate::fields::Fields;
use crate::inputs::optional_text;
use crate::objects::with_namespace;
use crate::scope::Scope;
use crate::yaml::{Node, Value};
use crate::{mounts, values};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::FileKind;
use swarm_spec::{
    AppArmorMode, ConfigReference, ContainerSpec, Device, DnsConfig, FileTarget, Healthcheck, Mount,
    Privileges, SeccompMode, SecretReference, Ulimit, capability_name,
};

const DURATION: &str = "a duration, as 10s or 1m30s";

pub fn container_spec(image: &str, fields: &Fields<'_>, scope: &Scope<'_>) -> ContainerSpec {
    let text = |key| fields.text(key).unwrap_or_default();
    let flag = |key| fields.flag(key).unwrap_or_default();
    let secret = |(name, file)| SecretReference { name, file, ..SecretReference::showing(&["SecretID"]) };
    let config = |(name, file)| ConfigReference { name, file, ..ConfigReference::showing(&["ConfigID"]) };
    fields.accept("credential_spec");
    ContainerSpec {
        image: image.to_owned(),
        labels: with_namespace(fields.labels("labels"), scope.inputs.stack),
        command: command("entrypoint", fields),
        args: command("command", fields),
        env: environment(fields, scope).into_iter().collect(),
        hostname: text("hostname"),
        dir: text("working_dir"),
        user: text("user"),
        stop_signal: text("stop_signal"),
        tty: flag("tty"),
        open_stdin: flag("stdin_open"),
        read_only: flag("read_only"),
        privileged: flag("privileged"),
        init: fields.flag("init"),
        stop_grace_period: fields.read("stop_grace_period", DURATION, values::duration),
        healthcheck: healthcheck(fields),
        hosts: hosts(fields),
        dns: dns(fields),
        sysctls: fields.labels("sysctls"),
        ulimits: ulimits(fields),
        capability_add: capabilities(&fields.texts("cap_add")),
        capability_drop: capabilities(&fields.texts("cap_drop")),
        groups: fields.texts("group_add"),
        devices: fields.texts("devices").iter().map(|text| device(text)).collect(),
        oom_score_adj: fields.read("oom_score_adj", "a number", |text| text.parse().ok()).unwrap_or_default(),
        mounts: all_mounts(fields, scope),
        secrets: file_uses(FileKind::Secret, "secrets", fields, scope).into_iter().map(secret).collect(),
        configs: file_uses(FileKind::Config, "configs", fields, scope).into_iter().map(config).collect(),
        privileges: privileges(fields),
        ..ContainerSpec::showing(&["Privileges"])
    }
}

/// A list of words, or a line that is split as a shell does.
fn command(key: &'static str, fields: &Fields<'_>) -> Vec<String> {
    match fields.take(key) {
        Some(node) if !matches!(node.value, Value::List(_)) => {
            let line = optional_text(Some(node), fields.findings).unwrap_or_default();
            values::words(&line).unwrap_or_else(|| {
                fields.findings.error(node.at, format!("{key} has a quote that is not closed"));
                Vec::new()
            })
        }
        _ => fields.texts(key),
    }
}

fn environment(fields: &Fields<'_>, scope: &Scope<'_>) -> BTreeSet<String> {
    let all = fields.pairs("environment");
    // A key without a value gets the value of the caller's variable of that name, if there is one.
    let to_line =
        |(key, value): (String, Option<String>)| match value.or_else(|| (scope.inputs.variables)(&key)) {
            Some(value) => format!("{key}={value}"),
            None => key,
        };
    all.into_iter().map(to_line).collect()
}

fn healthcheck(fields: &Fields<'_>) -> Healthcheck {
    let Some(node) = fields.take("healthcheck") else { return Healthcheck::default() };
    let fields = Fields::new(node, "healthcheck", fields.findings);
    let test = match fields.take("test").map(|node| &node.value) {
        Some(Value::Text(line)) => ["CMD-SHELL".to_owned(), line.clone()].into(),
        _ => fields.texts("test"),
    };
    let test = if fields.flag("disable") == Some(true) { ["NONE".to_owned()].into() } else { test };
    if test.first().is_some_and(|first| !matches!(first.as_str(), "CMD" | "CMD-SHELL" | "NONE")) {
        fields.findings.error(fields.at, "test begins with CMD, CMD-SHELL or NONE if it is a list");
    }
    let duration = |key| fields.read(key, DURATION, values::duration).unwrap_or_default();
    let check = Healthcheck {
        test,
        interval: duration("interval"),
        timeout: duration("timeout"),
        start_period: duration("start_period"),
        start_interval: duration("start_interval"),
        retries: fields.read("retries", "a number", |text| text.parse().ok()).unwrap_or_default(),
        ..Healthcheck::default()
    };
    fields.finish();
    check
}

/// `NAME:ADDRESS` or `NAME=ADDRESS` in a file is `ADDRESS NAME` in a service.
fn hosts(fields: &Fields<'_>) -> Vec<String> {
    let Some(node) = fields.take("extra_hosts") else { return Vec::new() };
    if let Value::Map(entries) = &node.value {
        let one = |entry: &crate::yaml::Entry| match &entry.node.value {
            // After a merge, a list of `NAME:ADDRESS` has become keys without values.
            Value::Null => address_then_name(&entry.key),
            _ => Some(format!("{} {}", optional_text(Some(&entry.node), fields.findings)?, entry.key)),
        };
        return entries.iter().filter_map(one).collect();
    }
    crate::fields::texts(node, fields.findings).iter().filter_map(|host| address_then_name(host)).collect()
}

fn address_then_name(host: &str) -> Option<String> {
    let (name, address) = host.split_once('=').or_else(|| host.split_once(':'))?;
    Some(format!("{} {}", address.trim_matches(['[', ']']), name))
}

fn dns(fields: &Fields<'_>) -> DnsConfig {
    let [nameservers, search, options] = ["dns", "dns_search", "dns_opt"].map(|key| fields.texts(key));
    DnsConfig { nameservers, search, options, ..DnsConfig::default() }
}

fn ulimits(fields: &Fields<'_>) -> Vec<Ulimit> {
    let Some(node) = fields.take("ulimits") else { return Vec::new() };
    let Value::Map(entries) = &node.value else {
        fields.findings.error(node.at, "ulimits needs keys and values");
        return Vec::new();
    };
    let number = |text: &str| text.parse::<i64>().ok();
    let mut limits = Vec::new();
    for entry in entries {
        let (soft, hard) = match &entry.node.value {
            Value::Map(_) => {
                let one = Fields::new(&entry.node, "ulimits", fields.findings);
                let found = (one.read("soft", "a number", number), one.read("hard", "a number", number));
                one.finish();
                found
            }
            _ => {
                let both = optional_text(Some(&entry.node), fields.findings).and_then(|text| number(&text));
                (both, both)
            }
        };
        match (soft, hard) {
            (Some(soft), Some(hard)) => limits.push(Ulimit {
                name: entry.key.clone(),
                soft,
                hard,
                ..Ulimit::showing(&["Soft", "Hard"])
            }),
            _ => fields.findings.error(entry.at, "a limit needs a number, or soft and hard"),
        }
    }
    limits.sort_by(|one, other| one.name.cmp(&other.name));
    limits
}

fn capabilities(given: &[String]) -> Vec<String> {
    let sorted: BTreeSet<String> = given.iter().map(|one| capability_name(one)).collect();
    sorted.into_iter().collect()
}

/// `HOST[:CONTAINER[:PERMISSIONS]]`
fn device(text: &str) -> Device {
    let mut parts = text.split(':');
    let host = parts.next().unwrap_or_default();
    Device {
        path_on_host: host.to_owned(),
        path_in_container: parts.next().unwrap_or(host).to_owned(),
        cgroup_permissions: parts.next().unwrap_or("rwm").to_owned(),
        ..Device::default()
    }
}

fn all_mounts(fields: &Fields<'_>, scope: &Scope<'_>) -> Vec<Mount> {
    let read = |item: &Node| mounts::read(item, scope, fields.findings);
    let mut all: Vec<Mount> = fields.items("volumes").iter().filter_map(read).collect();
    for path in fields.texts("tmpfs") {
        all.push(mounts::tmpfs(path.split(':').next().unwrap_or_default(), 0));
    }
    if let Some(bytes) = fields.read("shm_size", "a size, as 64M", values::bytes) {
        all.push(mounts::tmpfs("/dev/shm", bytes));
    }
    all
}

/// The secrets or configs of a service, by their names in the cluster.
fn file_uses(
    kind: FileKind,
    key: &'static str,
    fields: &Fields<'_>,
    scope: &Scope<'_>,
) -> Vec<(String, FileTarget)> {
    let mut uses = Vec::new();
    for item in fields.items(key) {
        let long_form = match &item.value {
            Value::Map(_) => Some(Fields::new(item, key, fields.findings)),
            _ => None,
        };
        let text = |key| long_form.as_ref().and_then(|form| form.text(key));
        let source =
            if long_form.is_some() { text("source") } else { optional_text(Some(item), fields.findings) };
        let source = source.unwrap_or_default();
        let (target, uid, gid) = (text("target"), text("uid"), text("gid"));
        let mode = long_form
            .as_ref()
            .and_then(|form| form.read("mode", "a mode, as 0440", |text| u32::from_str_radix(text, 8).ok()));
        if let Some(form) = long_form {
            form.finish();
        }
        let Some(file) = scope.files.get(&(kind, source.clone())) else {
            fields.findings.error(item.at, format!("{kind} {source} is not defined: add it under {key}"));
            continue;
        };
        let target = FileTarget {
            name: target.unwrap_or(source),
            uid: uid.unwrap_or_else(|| "0".to_owned()),
            gid: gid.unwrap_or_else(|| "0".to_owned()),
            mode: Some(mode.unwrap_or(FileTarget::DEFAULT_MODE)),
            ..FileTarget::default()
        };
        uses.push((file.name.clone(), target));
    }
    uses.sort_by(|(one, _), (other, _)| one.cmp(other));
    uses
}

fn privileges(fields: &Fields<'_>) -> Privileges {
    let mut privileges = Privileges::showing(&["NoNewPrivileges"]);
    for option in fields.texts("security_opt") {
        match option.replace('=', ":").as_str() {
            "no-new-privileges" | "no-new-privileges:true" => privileges.no_new_privileges = true,
            "seccomp:unconfined" => privileges.seccomp.mode = SeccompMode::Unconfined,
            "apparmor:unconfined" => privileges.app_armor.mode = AppArmorMode::Disabled,
            "label:disable" => privileges.selinux.disable = true,
            "no-new-privileges:false" => {}
            _ => fields.findings.note(fields.at, format!("security_opt {option} has no effect in services")),
        }
    }
    privileges
}
