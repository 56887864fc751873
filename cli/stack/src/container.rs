//! Builds Docker's `ContainerSpec` from the fields of a service.

use crate::fields::{self, Fields, Findings};
use crate::objects::with_namespace;
use crate::scope::Scope;
use crate::yaml::{Entry, Node, Value};
use crate::{At, file_uses, keys, mounts, values};
use std::collections::BTreeSet;
use swarm_spec::{
    AppArmorMode, ContainerSpec, DnsConfig, Healthcheck, Privileges, SeccompMode, Ulimit, capability_name,
};

const MAX_HOST_NAME: usize = 253;

pub fn container_spec(image: &str, fields: &Fields<'_>, scope: &Scope<'_>) -> ContainerSpec {
    let text = |key| fields.text(key).unwrap_or_default();
    let flag = |key| fields.flag(key).unwrap_or_default();
    let (command, args) = entrypoint_and_command(fields);
    ContainerSpec {
        image: image.to_owned(),
        labels: with_namespace(fields.labels("labels"), scope.inputs.stack),
        command,
        args,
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
        stop_grace_period: fields.duration("stop_grace_period"),
        healthcheck: fields.nested("healthcheck", &keys::HEALTHCHECK, healthcheck).unwrap_or_default(),
        hosts: hosts(fields),
        dns: dns(fields),
        sysctls: fields.labels("sysctls"),
        ulimits: ulimits(fields),
        capability_add: capabilities(&fields.texts("cap_add")),
        capability_drop: capabilities(&fields.texts("cap_drop")),
        groups: fields.texts("group_add"),
        oom_score_adj: fields.number("oom_score_adj").unwrap_or_default(),
        mounts: mounts::read(fields, scope),
        secrets: file_uses::secrets(fields, scope),
        configs: file_uses::configs(fields, scope),
        privileges: privileges(fields),
        ..ContainerSpec::showing(&["Privileges"])
    }
}

fn entrypoint_and_command(fields: &Fields<'_>) -> (Vec<String>, Vec<String>) {
    let (entrypoint, command) = (words("entrypoint", fields), words("command", fields));
    if entrypoint.is_none()
        && command.as_ref().is_some_and(Vec::is_empty)
        && let Some(node) = fields.peek("command")
    {
        let why = "the engine runs the image's command unless `entrypoint` is also set";
        fields.findings.note(node.at, format!("an empty `command` has no effect: {why}"));
    }
    // In a spec, an empty list keeps the image's entrypoint, and `[""]` clears it.
    let entrypoint = entrypoint.map(|words| if words.is_empty() { [String::new()].into() } else { words });
    (entrypoint.unwrap_or_default(), command.unwrap_or_default())
}

/// A list of words, or a line that is split as a shell does.
pub fn words(key: &'static str, fields: &Fields<'_>) -> Option<Vec<String>> {
    let node = fields.take(key)?;
    let Value::Text(line) = &node.value else { return Some(fields.texts(key)) };
    let Some(split) = values::words(line) else {
        fields.findings.error(node.at, format!("`{key}` has an unclosed quote"));
        return None;
    };
    if split.has_shell_syntax {
        let help = "operators such as `&&` and `>` are passed as arguments; use `sh -c '…'`";
        fields.findings.note(node.at, format!("`{key}` is not run by a shell, so {help}"));
    }
    if split.has_unportable_escape {
        let help = "use the list form to get the same result in Compose";
        fields.findings.note(node.at, format!("backslashes in `{key}` follow shell rules; {help}"));
    }
    Some(split.words)
}

pub fn environment(fields: &Fields<'_>, scope: &Scope<'_>) -> BTreeSet<String> {
    let all = fields.pairs("environment");
    if let Some(Node { value: Value::Map(entries), .. }) = fields.peek("environment") {
        for Entry { key, node, .. } in entries {
            if node.as_text().is_some_and(|value| value.starts_with("secret://")) {
                let help = "use `${NAME}`, or mount the secret with `secrets`";
                fields.findings.note(node.at, format!("the value of \"{key}\" is used literally, because only Uncloud resolves `secret://`; {help}"));
            }
            if node.is_literal && node.as_text().is_some_and(values::is_respelled_by_compose) {
                let why = "Compose would parse it as a number, date or boolean; quote it";
                fields.findings.note(node.at, format!("the value of \"{key}\" is used literally, but {why}"));
            }
        }
    }
    // A key without a value gets the value of the caller's variable of that name, if there is one.
    let to_line =
        |(key, value): (String, Option<String>)| match value.or_else(|| (scope.inputs.variables)(&key)) {
            Some(value) => format!("{key}={value}"),
            None => key,
        };
    all.into_iter().map(to_line).collect()
}

fn healthcheck(fields: &Fields<'_>) -> Healthcheck {
    let test = match fields.take("test").map(|node| &node.value) {
        Some(Value::Text(line)) => ["CMD-SHELL".to_owned(), line.clone()].into(),
        _ => fields.texts("test"),
    };
    let test = if fields.flag("disable") == Some(true) { ["NONE".to_owned()].into() } else { test };
    if test.first().is_some_and(|first| !matches!(first.as_str(), "CMD" | "CMD-SHELL" | "NONE")) {
        fields.findings.error(fields.at, "a `test` list must start with CMD, CMD-SHELL or NONE");
    }
    let duration = |key| fields.duration(key).unwrap_or_default();
    Healthcheck {
        test,
        interval: duration("interval"),
        timeout: duration("timeout"),
        start_period: duration("start_period"),
        start_interval: duration("start_interval"),
        retries: fields.number("retries").unwrap_or_default(),
        ..Healthcheck::default()
    }
}

/// Converts `NAME:ADDRESS`, `NAME=ADDRESS` or a mapping to the spec's form, `ADDRESS NAME`.
pub fn hosts(fields: &Fields<'_>) -> Vec<String> {
    let Some(node) = fields.take("extra_hosts") else { return Vec::new() };
    let mut lines = Vec::new();
    if let Value::Map(entries) = &node.value {
        for entry in entries {
            let addresses = fields::texts(&entry.node, fields.findings).join(",");
            lines.extend(host_lines(entry.at, &entry.key, &addresses, fields.findings));
        }
    } else {
        for item in node.items() {
            let host = fields::text(item, fields.findings).unwrap_or_default();
            let (name, addresses) = host.split_once('=').or_else(|| host.split_once(':')).unwrap_or_default();
            lines.extend(host_lines(item.at, name.trim(), addresses, fields.findings));
        }
    }
    lines
}

/// One line for each of the comma-separated `addresses`.
fn host_lines(at: At, name: &str, addresses: &str, findings: &Findings) -> Vec<String> {
    if name.is_empty() || name.len() > MAX_HOST_NAME || addresses.trim().is_empty() {
        findings.error(at, "an extra host requires a name and an address, such as `db=10.0.0.5`");
        return Vec::new();
    }
    let addresses = addresses.split(',').map(|address| address.trim().trim_matches(['[', ']']));
    addresses.map(|address| format!("{address} {name}")).collect()
}

fn dns(fields: &Fields<'_>) -> DnsConfig {
    let [nameservers, search, options] = ["dns", "dns_search", "dns_opt"].map(|key| fields.texts(key));
    DnsConfig { nameservers, search, options, ..DnsConfig::default() }
}

pub fn ulimits(fields: &Fields<'_>) -> Vec<Ulimit> {
    let Some(node) = fields.take("ulimits") else { return Vec::new() };
    let mut limits = Vec::new();
    for entry in fields::entries(node, fields.findings) {
        let (soft, hard) = match &entry.node.value {
            Value::Text(both) => (both.parse().ok(), both.parse().ok()),
            _ => Fields::read_all(&entry.node, &keys::ULIMIT, fields.findings, |limit| {
                (limit.number("soft"), limit.number("hard"))
            }),
        };
        match (soft, hard) {
            (Some(soft), Some(hard)) => limits.push(Ulimit {
                name: entry.key.clone(),
                soft,
                hard,
                ..Ulimit::showing(&["Soft", "Hard"])
            }),
            _ => fields.findings.error(entry.at, "a ulimit requires a number, or both `soft` and `hard`"),
        }
    }
    limits.sort_by(|a, b| a.name.cmp(&b.name));
    limits
}

fn capabilities(given: &[String]) -> Vec<String> {
    let sorted: BTreeSet<String> = given.iter().map(|name| capability_name(name)).collect();
    sorted.into_iter().collect()
}

fn privileges(fields: &Fields<'_>) -> Privileges {
    let mut privileges = Privileges::showing(&["NoNewPrivileges"]);
    for item in fields.take("security_opt").map(Node::items).unwrap_or_default() {
        let option = fields::text(item, fields.findings).unwrap_or_default();
        let (name, value) = option.split_once([':', '=']).unwrap_or((&option, "true"));
        let selinux = &mut privileges.selinux;
        match (name, value.split_once(':').unwrap_or((value, ""))) {
            ("no-new-privileges", _) => match fields::flag(value.trim()) {
                Some(is_set) => privileges.no_new_privileges = is_set,
                None => fields.findings.error(item.at, "`no-new-privileges` must be true or false"),
            },
            ("seccomp", ("unconfined", "")) => privileges.seccomp.mode = SeccompMode::Unconfined,
            ("apparmor", ("unconfined", "")) => privileges.app_armor.mode = AppArmorMode::Disabled,
            ("seccomp" | "apparmor", _) => {
                let why = "the container gets the engine's default profile";
                fields.findings.note(item.at, format!("this {name} profile has no effect: {why}"));
            }
            ("label", ("disable", "")) => selinux.disable = true,
            ("label", ("user", user)) => selinux.user = user.to_owned(),
            ("label", ("role", role)) => selinux.role = role.to_owned(),
            ("label", ("type", kind)) => selinux.kind = kind.to_owned(),
            ("label", ("level", level)) => selinux.level = level.to_owned(),
            _ => fields.findings.report_option(item.at, &keys::SECURITY_OPTIONS, name),
        }
    }
    privileges
}
