//! The volumes of a stack, and what they have in common with its networks, secrets and configs.

use crate::At;
use crate::backups::{self, BackupSetting, VolumeBackup};
use crate::fields::{self, Fields, Findings};
use crate::inputs::Inputs;
use crate::keys::{self, Section};
use crate::yaml::{Entry, Value};
use std::collections::BTreeMap;
use swarm_model::STACK_LABEL;
use swarm_spec::{Driver, VolumeOptions};

pub struct Volume {
    pub at: At,
    pub name: String,
    pub options: VolumeOptions,
    /// The positions of the values that say where its data is stored.
    pub locations: Vec<At>,
    pub backup: BackupSetting,
    pub is_external: bool,
}

/// The volumes with `x-backup`, by their full names.
pub fn backed_up(volumes: &BTreeMap<String, Volume>) -> impl Iterator<Item = (&str, &VolumeBackup)> {
    volumes.values().filter_map(|volume| Some((volume.name.as_str(), volume.backup.backup()?)))
}

/// The objects of a top-level section.
pub fn declared<'n>(top: &Fields<'n>, key: &'static str) -> &'n [Entry] {
    top.take(key).map(|node| fields::entries(node, top.findings)).unwrap_or_default()
}

/// The name of an object, and whether it must exist already.
pub fn name_of(fields: &Fields<'_>, key: &str, stack: &str) -> (String, bool) {
    let name = |fields: &Fields<'_>| fields.text("name").filter(|name| !name.is_empty());
    let (is_external, legacy_name) = match fields.peek("external").map(|node| &node.value) {
        // An old form: `external: {name: NAME}`.
        Some(Value::Map(_)) => (true, fields.nested("external", &keys::EXTERNAL, name).flatten()),
        _ => (fields.flag("external").unwrap_or_default(), None),
    };
    let given = name(fields);
    if given.is_some() && legacy_name.is_some() && given != legacy_name {
        fields.findings.note(fields.at, "`external.name` has no effect: `name` takes precedence");
    }
    let default_name = || if is_external { key.to_owned() } else { format!("{stack}_{key}") };
    (given.or(legacy_name).unwrap_or_else(default_name), is_external)
}

/// An external object exists already, so each key that says how to create it gets a note.
pub fn ignore_for_external(fields: &Fields<'_>, section: &Section) {
    for key in section.keys().filter(|key| !matches!(*key, "name" | "external" | "x-backup")) {
        fields.ignore(key, "an external object is used as is");
    }
}

/// The name of a service or network is one DNS label, because `SERVICE.NETWORK` resolves too.
pub fn without_dots(name: String, at: At, findings: &Findings) -> String {
    if !name.contains('.') {
        return name;
    }
    let label = cluster_name(&name);
    findings.note(at, format!("\"{name}\" is named \"{label}\" in the cluster, because service and network names cannot contain dots"));
    label
}

pub fn cluster_name(name: &str) -> String {
    name.replace('.', "_")
}

pub fn with_namespace(mut labels: BTreeMap<String, String>, stack: &str) -> BTreeMap<String, String> {
    labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    labels
}

pub fn read_volumes(top: &Fields<'_>, inputs: &Inputs<'_>) -> BTreeMap<String, Volume> {
    let read_entry = |entry: &Entry| {
        let read = |fields: &Fields<'_>| volume(&entry.key, fields, inputs);
        (entry.key.clone(), Fields::read_all(&entry.node, &keys::VOLUME, top.findings, read))
    };
    declared(top, "volumes").iter().map(read_entry).collect()
}

fn volume(key: &str, fields: &Fields<'_>, inputs: &Inputs<'_>) -> Volume {
    let below = |parent, key| fields.peek(parent)?.get(key);
    let locations = [fields.peek("name"), below("external", "name"), below("driver_opts", "device")];
    let locations = locations.into_iter().flatten().map(|node| node.at).collect();
    let (name, is_external) = name_of(fields, key, inputs.stack);
    let at = fields.at;
    let backup = backups::read(fields);
    if is_external {
        ignore_for_external(fields, &keys::VOLUME);
        return Volume { at, name, locations, backup, is_external, options: VolumeOptions::default() };
    }
    let mut driver = Driver {
        name: fields.text("driver").unwrap_or_default(),
        options: fields.labels("driver_opts"),
        ..Driver::showing(&["Name"])
    };
    let is_local = matches!(driver.name.as_str(), "" | "local");
    let flags = driver.options.get("o").map_or("", String::as_str);
    let is_bind = is_local && flags.split(',').any(|flag| matches!(flag, "bind" | "rbind"));
    // A placeholder in braces may expand to the beginning of the path.
    if is_bind
        && let Some(device) = driver.options.get_mut("device")
        && !device.starts_with(['/', '{'])
    {
        *device = (inputs.absolute)(device);
    }
    let labels = with_namespace(fields.labels("labels"), inputs.stack);
    Volume {
        at,
        name,
        locations,
        backup,
        is_external,
        options: VolumeOptions { labels, driver, ..VolumeOptions::default() },
    }
}
