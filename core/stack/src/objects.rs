//! The networks, volumes, secrets and configs of a stack.

use crate::At;
use crate::fields::{Fields, Findings, flag};
use crate::inputs::Inputs;
use crate::stack::{Contents, NAMESPACE, StackFile, StackNetwork};
use crate::yaml::{Entry, Node, Value};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{Driver, FileKind, IpamConfig, NetworkSpec};
use swarm_spec::VolumeOptions;

/// The network of services that name none.
pub const DEFAULT: &str = "default";

pub struct Volume {
    pub name: String,
    pub options: VolumeOptions,
}

fn entries<'n>(top: &Fields<'n>, key: &'static str) -> &'n [Entry] {
    match top.take(key).map(|node| &node.value) {
        Some(Value::Map(entries)) => entries,
        None => &[],
        Some(_) => {
            top.findings.error(top.at, format!("{key} needs keys and values"));
            &[]
        }
    }
}

/// The name of an object, and whether it must exist already.
fn name_of(fields: &Fields<'_>, key: &str, stack: &str) -> (String, bool) {
    let given = fields.text("name").filter(|name| !name.is_empty());
    let external = fields.take("external");
    let (is_external, older_name) = match external.map(|node| &node.value) {
        // An old form: `external: {name: NAME}`.
        Some(Value::Map(_)) => (true, external.and_then(|node| node.get("name")).and_then(text_of)),
        Some(Value::Text(text)) => (flag(text).unwrap_or_default(), None),
        _ => (false, None),
    };
    let scoped = || if is_external { key.to_owned() } else { format!("{stack}_{key}") };
    (given.or(older_name).unwrap_or_else(scoped), is_external)
}

fn text_of(node: &Node) -> Option<String> {
    match &node.value {
        Value::Text(text) => Some(text.clone()),
        _ => None,
    }
}

pub fn with_namespace(mut labels: BTreeMap<String, String>, stack: &str) -> BTreeMap<String, String> {
    labels.insert(NAMESPACE.to_owned(), stack.to_owned());
    labels
}

/// Returns the networks by their keys in the file. `default` is always there.
pub fn read_networks(top: &Fields<'_>, stack: &str) -> BTreeMap<String, StackNetwork> {
    let mut networks: BTreeMap<String, StackNetwork> = BTreeMap::new();
    for entry in entries(top, "networks") {
        let fields = Fields::new(&entry.node, "networks", top.findings);
        let (name, is_external) = name_of(&fields, &entry.key, stack);
        let spec = (!is_external).then(|| network_spec(&fields, &name, stack)).flatten();
        fields.finish();
        if spec.is_some() || is_external {
            networks.insert(entry.key.clone(), StackNetwork { at: entry.at, name, spec });
        }
    }
    if !networks.contains_key(DEFAULT) {
        let name = format!("{stack}_{DEFAULT}");
        let spec = plain_network(&name, stack);
        if spec.is_none() {
            top.findings
                .error(top.at, format!("the stack's name {stack} cannot begin the name of a network"));
        }
        networks.insert(DEFAULT.to_owned(), StackNetwork { at: top.at, name, spec });
    }
    networks
}

fn plain_network(name: &str, stack: &str) -> Option<NetworkSpec> {
    let labels = with_namespace(BTreeMap::new(), stack);
    Some(NetworkSpec { labels, attachable: false, ..NetworkSpec::new(name.parse().ok()?, Driver::Overlay) })
}

fn network_spec(fields: &Fields<'_>, name: &str, stack: &str) -> Option<NetworkSpec> {
    let Some(mut spec) = plain_network(name, stack) else {
        fields.findings.error(fields.at, format!("{name} cannot be the name of a network"));
        return None;
    };
    if let Some(driver) =
        fields.text("driver").filter(|driver| !matches!(driver.as_str(), "overlay" | "default"))
    {
        let why = "the networks of a stack reach all hosts";
        fields.findings.note(fields.at, format!("driver {driver} has no effect: {why}"));
    }
    spec.attachable = fields.flag("attachable").unwrap_or_default();
    spec.internal = fields.flag("internal").unwrap_or_default();
    spec.ipv6 = fields.flag("enable_ipv6").unwrap_or_default();
    spec.labels = with_namespace(fields.labels("labels"), stack);
    for (option, value) in fields.labels("driver_opts") {
        if let Err(error) = spec.set_option(&option, &value) {
            fields.findings.error(fields.at, error.to_string());
        }
    }
    if let Some(ipam) = fields.take("ipam") {
        let ipam = Fields::new(ipam, "ipam", fields.findings);
        ipam.accept("driver");
        ipam.accept("options");
        spec.ipam = ipam.items("config").iter().map(|node| ipam_config(node, fields.findings)).collect();
        ipam.finish();
    }
    if let Err(error) = spec.check() {
        fields.findings.error(fields.at, error.to_string());
    }
    Some(spec)
}

fn ipam_config(node: &Node, findings: &Findings) -> IpamConfig {
    let fields = Fields::new(node, "config", findings);
    let config = IpamConfig {
        subnet: fields.read("subnet", "a subnet, as 10.1.0.0/24", |text| text.parse().ok()),
        gateway: fields.read("gateway", "an address", |text| text.parse().ok()),
        ip_range: fields.read("ip_range", "a subnet", |text| text.parse().ok()),
        aux_addresses: fields
            .labels("aux_addresses")
            .into_iter()
            .filter_map(|(name, address)| Some((name, address.parse().ok()?)))
            .collect(),
    };
    fields.finish();
    config
}

pub fn read_volumes(top: &Fields<'_>, stack: &str) -> BTreeMap<String, Volume> {
    let read = |entry: &Entry| {
        let fields = Fields::new(&entry.node, "volumes", top.findings);
        let (name, is_external) = name_of(&fields, &entry.key, stack);
        let labels = with_namespace(fields.labels("labels"), stack);
        let driver = swarm_spec::Driver {
            name: fields.text("driver").unwrap_or_default(),
            options: fields.labels("driver_opts"),
            ..swarm_spec::Driver::showing(&["Name"])
        };
        fields.finish();
        let options = if is_external {
            VolumeOptions::default()
        } else {
            VolumeOptions { labels, driver, ..Default::default() }
        };
        (entry.key.clone(), Volume { name, options })
    };
    entries(top, "volumes").iter().map(read).collect()
}

/// Secrets and configs, by their kinds and the names in the file.
pub fn read_files(top: &Fields<'_>, inputs: &Inputs<'_>) -> BTreeMap<(FileKind, String), StackFile> {
    let mut files = BTreeMap::new();
    for (kind, key) in [(FileKind::Secret, "secrets"), (FileKind::Config, "configs")] {
        for entry in entries(top, key) {
            let fields = Fields::new(&entry.node, key, top.findings);
            let (name, is_external) = name_of(&fields, &entry.key, inputs.stack);
            let mut contents = contents(&fields, entry.at, inputs, is_external);
            if let Some(Err(message)) = contents.as_ref().map(|given| kind.check_size(&name, &given.data)) {
                top.findings.error(entry.at, message);
                contents = None;
            }
            fields.finish();
            files.insert((kind, entry.key.clone()), StackFile { at: entry.at, kind, name, contents });
        }
    }
    files
}

fn contents(fields: &Fields<'_>, at: At, inputs: &Inputs<'_>, is_external: bool) -> Option<Contents> {
    let labels = with_namespace(fields.labels("labels"), inputs.stack);
    let is_template = fields.text("template_driver").is_some_and(|driver| driver == "golang");
    if let Some(driver) = fields.take("driver") {
        fields.findings.error(driver.at, "drivers for secrets are not supported: give a file");
    }
    let (file, content) = (fields.text("file"), fields.text("content"));
    let variable = fields.text("environment");
    if is_external {
        return None;
    }
    let data: Result<Vec<u8>, String> = match (file, content, variable) {
        (Some(path), None, None) => {
            (inputs.read)(&path).map_err(|error| format!("cannot read {path}: {error}"))
        }
        (None, Some(text), None) => Ok(text.into_bytes()),
        (None, None, Some(name)) => {
            let value = (inputs.variables)(&name).map(String::into_bytes);
            value.ok_or_else(|| format!("variable {name} is not set"))
        }
        _ => Err("expected one of file, environment, content, or external: true".to_owned()),
    };
    match data {
        Ok(data) => Some(Contents { data, labels, is_template }),
        Err(error) => {
            fields.findings.error(at, error);
            None
        }
    }
}
