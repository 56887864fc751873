//! Checks the table against the specification, and the readers against the table.

use super::*;
use crate::yaml::{self, Node, Value};
use crate::{At, Inputs, Problem, Source, Stack, read_stack};
use std::collections::BTreeSet;

pub static SECTIONS: [&Section; 41] = [
    &FILE,
    &INCLUDE,
    &NETWORK,
    &IPAM,
    &SUBNET,
    &VOLUME,
    &BACKUP,
    &SECRET_OR_CONFIG,
    &EXTERNAL,
    &SERVICE,
    &BUILD,
    &BUILD_SECRET,
    &DEPENDENCY,
    &DEVICE,
    &ENV_FILE,
    &EXTENDS,
    &HEALTHCHECK,
    &LOGGING,
    &ATTACHMENT,
    &PORT,
    &ROUTE,
    &HOOK_STEP,
    &FILE_USE,
    &ULIMIT,
    &MOUNT,
    &BIND,
    &IMAGE_MOUNT,
    &TMPFS,
    &VOLUME_MOUNT,
    &DEPLOY,
    &PLACEMENT,
    &PREFERENCE,
    &RESOURCES,
    &LIMITS,
    &RESERVATIONS,
    &DEVICE_REQUEST,
    &GENERIC_RESOURCE,
    &DISCRETE_RESOURCE,
    &RESTART_POLICY,
    &UPDATE,
    &ROLLBACK,
];
pub static OPTIONS: [&Section; 2] = [&MOUNT_OPTIONS, &SECURITY_OPTIONS];

const EVERY_KEY: &str = include_str!("every-key.yml");

fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.into() } else { format!("{path}.{key}") }
}

/// Every key of the table by its path.
fn rows() -> Vec<(String, Support)> {
    let mut all = Vec::new();
    for section in SECTIONS {
        for (path, key) in section.paths.iter().flat_map(|path| section.keys().map(move |key| (path, key))) {
            all.push((join(path, key), section.row(key).unwrap().support));
        }
    }
    all
}

#[test]
fn table_has_one_row_for_each_key_of_the_specification() {
    let specified: BTreeSet<&str> =
        include_str!("compose-spec.txt").lines().filter(|line| !line.starts_with('#')).collect();
    let rows = rows();
    for key in &specified {
        let covers = |(path, support): &&(String, Support)| {
            path == key || (*support != Support::Supported && key.starts_with(&format!("{path}.")))
        };
        assert_eq!(rows.iter().filter(covers).count(), 1, "rows for {key}");
    }
    let others: Vec<&str> =
        rows.iter().map(|(path, _)| path.as_str()).filter(|path| !specified.contains(path)).collect();
    let beyond_the_specification = [
        "x-env-file-format",
        "x-context",
        "x-backup",
        "volumes.*.x-backup",
        "volumes.*.x-backup.max_pause",
        "volumes.*.x-backup.schedule",
        "volumes.*.x-backup.timezone",
        "x-backup.max_pause",
        "x-backup.schedule",
        "x-backup.timezone",
        "secrets.*.content",
        "secrets.*.x-command",
        "configs.*.driver",
        "configs.*.driver_opts",
        "configs.*.x-command",
        "services.*.x-ports",
        "services.*.volume_driver",
        "services.*.x-caddy",
        "services.*.x-machines",
        "services.*.x-pre_deploy",
        "services.*.x-ports.host",
        "services.*.x-ports.path",
        "services.*.x-ports.protocol",
        "services.*.x-ports.target",
        "services.*.x-ports.backend",
        "services.*.x-ports.strip_path",
        "services.*.x-ports.redirect_to",
        "services.*.x-ports.certificate",
        "services.*.x-ports.basic_auth",
        "services.*.pre_start.x-timeout",
        "services.*.deploy.resources.limits.devices",
        "services.*.deploy.resources.limits.generic_resources",
        "services.*.deploy.resources.reservations.pids",
        "services.*.deploy.update_config.x-canary",
        "services.*.deploy.rollback_config.x-canary",
    ];
    assert_eq!(others, beyond_the_specification);
}

fn load(text: &str) -> Result<Stack, Vec<Problem>> {
    let read = |path: &str| match path.trim_start_matches("./") {
        "other.yml" => Ok("services: {other: {image: 'other:${A:-0}', volumes: ['./a:/a']}}".into()),
        "base.yml" => Ok("services: {base: {environment: [BASE=1]}}".into()),
        "a.env" => Ok("A=1".into()),
        "other.env" => Ok("OTHER='1'".into()),
        "quoted.env" => Ok("QUOTED='1'".into()),
        _ => Err("no such file".into()),
    };
    let inputs = Inputs {
        stack: "shop",
        files: [Source { name: "compose.yml".into(), text: text.into() }].into(),
        variables: &|name| (name == "SET").then(|| "1".into()),
        read: &read,
        exists: &|path| read(path).is_ok(),
        absolute: &|path| format!("/{path}"),
    };
    read_stack(&inputs).map_err(|(_, errors)| errors)
}

/// The keys of a section in `EVERY_KEY`, with their byte offsets.
fn occurrences(section: &Section) -> Vec<(String, usize)> {
    fn collect(node: &Node, path: &[&str], found: &mut Vec<(String, usize)>) {
        let offset = |at: At| {
            EVERY_KEY.split_inclusive('\n').take(at.line - 1).map(str::len).sum::<usize>() + at.column - 1
        };
        match (&node.value, path) {
            (Value::List(items), _) => items.iter().for_each(|item| collect(item, path, found)),
            (Value::Map(entries), []) => {
                found.extend(entries.iter().map(|entry| (entry.key.clone(), offset(entry.at))))
            }
            (Value::Map(entries), [first, rest @ ..]) => {
                let matching = entries.iter().filter(|entry| *first == "*" || entry.key == *first);
                matching.for_each(|entry| collect(&entry.node, rest, found));
            }
            _ => {}
        }
    }
    let (root, mut found) = (yaml::read(0, EVERY_KEY).unwrap().remove(0), Vec::new());
    for path in section.paths {
        collect(&root, &path.split_terminator('.').collect::<Vec<_>>(), &mut found);
    }
    found
}

#[test]
fn every_supported_key_changes_the_stack() {
    let without_notes = |text: &str| load(text).map(|stack| Stack { notes: Vec::new(), ..stack });
    let stack = load(EVERY_KEY).unwrap();
    assert!(!stack.notes.iter().any(|note| note.text.contains("no effect")), "{:?}", stack.notes);
    let complete = without_notes(EVERY_KEY);
    for section in SECTIONS {
        let found = occurrences(section);
        for key in section.keys().filter(|key| section.row(key).unwrap().support == Support::Supported) {
            // Every driver that is accepted gives the same network.
            if section.paths == NETWORK.paths && key == "driver" {
                continue;
            }
            let matters = |offset: usize| {
                // This hides the key, and keeps all positions.
                let mut text = String::from(EVERY_KEY);
                text.replace_range(offset..offset + 3, "x-_");
                without_notes(&text) != complete
            };
            assert!(
                found.iter().any(|(name, offset)| name == key && matters(*offset)),
                "{key} in {:?}",
                section.paths
            );
        }
    }
}

#[test]
fn every_other_key_is_reported_as_its_row_says() {
    for section in SECTIONS {
        let with = |key: &str, value: &str| {
            let mut text = String::from(EVERY_KEY);
            text.insert_str(occurrences(section)[0].1, &format!("{key}: {value}, "));
            let texts = |problems: Vec<Problem>| {
                let texts = problems
                    .into_iter()
                    .map(|one| one.text.replace("service \"app\": ", "").replace("service \"db\": ", ""));
                Vec::from_iter(texts.filter(|text| text.contains(key)))
            };
            load(&text).map(|stack| texts(stack.notes)).map_err(texts)
        };
        assert_eq!(with("surprise", "a"), Err(["unknown key surprise".into()].into()), "{:?}", section.paths);
        for key in section.keys() {
            let Row { support, text, .. } = section.row(key).unwrap();
            match support {
                Support::Supported => {}
                Support::Implied => assert_eq!(with(key, "a"), Ok(Vec::new())),
                Support::Rejected => {
                    assert_eq!(with(key, "a"), Err([format!("`{key}` is not supported: {text}")].into()))
                }
                Support::Ignored { unless } => {
                    assert_eq!(with(key, "a"), Ok([format!("`{key}` has no effect: {text}")].into()));
                    unless.iter().for_each(|value| assert_eq!(with(key, value), Ok(Vec::new())));
                }
            }
        }
    }
}

#[test]
fn every_option_is_applied_or_reported_as_its_row_says() {
    let forms = |option: &str| match option {
        "nocopy" => ["volumes: ['v:/a']".into(), format!("volumes: ['v:/a:{option}']")],
        "rw" => ["volumes: ['/a:/a:ro']".into(), format!("volumes: ['/a:/a:ro,{option}']")],
        "apparmor" | "seccomp" => [String::new(), format!("security_opt: ['{option}=unconfined']")],
        "label" => [String::new(), format!("security_opt: ['{option}=disable']")],
        _ if SECURITY_OPTIONS.row(option).is_some() => [String::new(), format!("security_opt: [{option}]")],
        _ => ["volumes: ['/a:/a']".into(), format!("volumes: ['/a:/a:{option}']")],
    };
    for (option, row) in
        OPTIONS.iter().flat_map(|section| section.keys().map(|key| (key, section.row(key).unwrap())))
    {
        let [without, with] = forms(option)
            .map(|keys| load(&format!("volumes: {{v: }}\nservices: {{a: {{image: a, {keys}}}}}")).unwrap());
        assert_eq!(with.services != without.services, row.support == Support::Supported, "{option}");
        let note = matches!(row.support, Support::Ignored { .. })
            .then(|| format!("option `{option}` has no effect: {}", row.text));
        assert_eq!(with.notes.first().map(|note| &note.text), note.as_ref());
    }
}
