//! Writes the services of a swarm as stack files, so that they can be deployed in another swarm.

mod mounts;
mod service;
mod unique;
mod verify;
mod yaml;

use crate::stack::IMAGE;
use serde_json::{Map, Value as Json, json};
use service::Keys;
use std::collections::BTreeMap;
use swarm_model::{STACK_LABEL, SecretOrConfigKind, is_derived_job};
use swarm_spec::{
    COPIES_LABEL, Driver, Field, NetworkAttachment, ServiceSpec, VolumeOptions, is_built_in_network,
};
use unique::{UniqueNames, file_stem};

/// The stack name for services that are not in a stack.
const NO_STACK: &str = "others";

/// The objects of a running swarm, as Docker's API lists them.
#[derive(Debug, Clone, Default)]
pub struct Running {
    pub services: Vec<ServiceSpec>,
    pub networks: Vec<Json>,
    pub configs: Vec<Json>,
}

/// One stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// Only letters, digits, `-` and `_`, whatever the stack's label says, because it is also the file name.
    pub stack: String,
    /// The stack file.
    pub text: String,
    /// The files of its configs that no earlier stack has: their names, without a directory, and their contents in Base64.
    pub files: Vec<(String, String)>,
    /// The steps that the operator has to do by hand.
    pub notes: Vec<String>,
}

/// Exports each stack, in the order of their names in the swarm.
pub fn export(running: &Running) -> Vec<Exported> {
    let mut stacks: BTreeMap<&str, Vec<&ServiceSpec>> = BTreeMap::new();
    for spec in running.services.iter().filter(|spec| !is_derived_job(&spec.labels)) {
        stacks.entry(spec.labels.get(STACK_LABEL).map_or(NO_STACK, String::as_str)).or_default().push(spec);
    }
    let (mut stack_names, mut config_files) = (UniqueNames::default(), UniqueNames::default());
    // Stacks whose names are valid file names reserve them first, so that no renamed stack can take one.
    for namespace in stacks.keys().filter(|namespace| file_stem(namespace, "-_") == **namespace) {
        stack_names.choose(namespace, namespace);
    }
    let mut exported = Vec::new();
    for (namespace, specs) in stacks {
        let stack = stack_names.choose(namespace, &file_stem(namespace, "-_"));
        exported.push(export_stack(stack, &specs, References::new(namespace, running), &mut config_files));
    }
    exported
}

fn get<'j>(value: &'j Json, field: &str) -> &'j Json {
    value.get(field).unwrap_or(&Json::Null)
}

/// The labels without those that the deployment of a stack adds.
fn user_labels(labels: &BTreeMap<String, String>) -> Json {
    let given = labels.iter().filter(|(key, _)| ![STACK_LABEL, IMAGE, COPIES_LABEL].contains(&key.as_str()));
    given.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn find_network<'j>(networks: &'j [Json], target: &str) -> Option<&'j Json> {
    networks.iter().find(|network| get(network, "Id") == target || get(network, "Name") == target)
}

/// Returns the spec of a config, and its data in Base64.
fn find_config<'j>(configs: &'j [Json], name: &str) -> Option<(&'j Json, &'j str)> {
    let specs = configs.iter().map(|config| get(config, "Spec"));
    specs.filter(|spec| get(spec, "Name") == name).find_map(|spec| Some((spec, spec.get("Data")?.as_str()?)))
}

fn network_name<'j>(networks: &'j [Json], target: &'j str) -> &'j str {
    find_network(networks, target).and_then(|network| get(network, "Name").as_str()).unwrap_or(target)
}

/// Quotes a name for the commands in notes, which operators paste into a shell.
fn shell_word(name: &str) -> String {
    if file_stem(name, "-_.") == name { name.into() } else { format!("'{}'", name.replace('\'', r"'\''")) }
}

fn export_stack(
    stack: String,
    specs: &[&ServiceSpec],
    mut references: References<'_>,
    config_files: &mut UniqueNames,
) -> Exported {
    if stack != references.stack {
        references.notes.push(format!("stack {:?} is renamed to \"{stack}\"", references.stack));
    }
    let (mut services, mut by_key) = (Map::new(), BTreeMap::new());
    for spec in specs {
        let name = spec.name.as_str();
        let key = references.key(Section::Services, name);
        if format!("{stack}_{key}") != name {
            references
                .notes
                .push(format!("service \"{name}\" is renamed to \"{stack}_{key}\"; other services still reach it as \"{key}\""));
        }
        services.insert(key.clone(), service::describe(&key, spec, &mut references));
        by_key.insert(key, *spec);
    }
    let mut file = Keys::default();
    file.put("version", "3.13".into()).put("services", services.into());
    let files = references.put_files(&mut file, config_files);
    file.put("networks", references.networks.into_json()).put("volumes", references.volumes.into_json());
    let text = yaml::write(&file.into_json());
    references.notes.extend(verify::differences(&stack, &text, &by_key, &references.running.networks));
    references.notes.sort();
    references.notes.dedup();
    Exported { stack, text, files, notes: references.notes }
}

/// A part of a stack file that has keys of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Section {
    Services,
    Networks,
    Volumes,
    Files(SecretOrConfigKind),
}

/// Collects the networks, volumes and files that the services of a stack refer to.
struct References<'r> {
    /// As in the namespace label.
    stack: &'r str,
    running: &'r Running,
    keys: BTreeMap<Section, UniqueNames>,
    networks: Keys,
    volumes: Keys,
    /// Maps names in the swarm to keys in the file.
    files: BTreeMap<(SecretOrConfigKind, String), String>,
    notes: Vec<String>,
}

impl<'r> References<'r> {
    fn new(stack: &'r str, running: &'r Running) -> Self {
        Self {
            stack,
            running,
            keys: BTreeMap::new(),
            networks: Keys::default(),
            volumes: Keys::default(),
            files: BTreeMap::new(),
            notes: Vec::new(),
        }
    }

    /// The name without the prefix `STACK_`, made unique in its section.
    fn key(&mut self, section: Section, name: &str) -> String {
        let unprefixed = name.strip_prefix(self.stack).and_then(|rest| rest.strip_prefix('_'));
        let key = unprefixed.filter(|key| !key.is_empty()).unwrap_or(name);
        self.keys.entry(section).or_default().choose(name, key)
    }

    fn file(&mut self, kind: SecretOrConfigKind, name: &str) -> String {
        let key = self.key(Section::Files(kind), name);
        self.files.insert((kind, name.to_owned()), key.clone());
        key
    }

    /// Writes the sections `secrets` and `configs`. Returns the files of the configs that `config_files` did not have yet.
    fn put_files(&mut self, file: &mut Keys, config_files: &mut UniqueNames) -> Vec<(String, String)> {
        let (mut secrets, mut configs, mut files) = (Keys::default(), Keys::default(), Vec::new());
        for ((kind, name), key) in &self.files {
            let content = match kind {
                SecretOrConfigKind::Config => find_config(&self.running.configs, name),
                // Docker's API never returns the data of a secret.
                SecretOrConfigKind::Secret => None,
            };
            let Some((spec, data)) = content else {
                let list = if *kind == SecretOrConfigKind::Secret { &mut secrets } else { &mut configs };
                list.put(key, json!({ "name": name, "external": true }));
                let command = format!("swarmctl {kind} create {} FILE", shell_word(name));
                self.notes.push(format!("{kind} \"{name}\" cannot be exported; create it with `{command}`"));
                continue;
            };
            let is_new = !config_files.has(name);
            let file_name = format!("{}.config", config_files.choose(name, &file_stem(name, "-_.")));
            let labels = BTreeMap::<String, String>::read(get(spec, "Labels")).unwrap_or_default();
            let mut config = Keys::default();
            config.put("name", name.as_str().into()).put("file", format!("./{file_name}").into());
            config.put("labels", user_labels(&labels));
            config.put("template_driver", get(get(spec, "Templating"), "Name").clone());
            configs.put(key, config.into_json());
            if is_new {
                files.push((file_name, data.to_owned()));
            }
        }
        file.put("secrets", secrets.into_json()).put("configs", configs.into_json());
        files
    }

    fn volume(&mut self, name: &str, options: &VolumeOptions) -> String {
        let (key, mut volume) = (self.key(Section::Volumes, name), Keys::default());
        volume.put("name", name.into());
        let is_defined_by_mount =
            options.labels.contains_key(STACK_LABEL) || options.driver != Driver::default();
        if is_defined_by_mount {
            volume
                .put("driver", json!(options.driver.name))
                .put("driver_opts", json!(options.driver.options));
            volume.put("labels", user_labels(&options.labels));
        } else {
            volume.put("external", true.into());
        }
        self.volumes.put(&key, volume.into_json());
        key
    }

    /// Writes the networks of a service. `service` is its key. A deploy adds the key as an alias, so that alias is left out.
    fn attach(&mut self, service: &str, attached: &[NetworkAttachment], keys: &mut Keys) {
        let mut networks = Map::new();
        for attached_to in attached {
            let found = find_network(&self.running.networks, &attached_to.target);
            let name = network_name(&self.running.networks, &attached_to.target);
            if is_built_in_network(name) {
                keys.put("network_mode", name.into());
                return;
            }
            let aliases = attached_to.aliases.iter().filter(|alias| *alias != service).cloned();
            let mut attachment = Keys::default();
            attachment.put("aliases", aliases.collect()).put("driver_opts", json!(attached_to.driver_opts));
            let key = self.key(Section::Networks, name);
            let network = self.network(name, found);
            self.networks.put(&key, network);
            networks.insert(key, attachment.into_json());
        }
        keys.put("networks", networks.into());
    }

    fn network(&mut self, name: &str, found: Option<&Json>) -> Json {
        let found = found.unwrap_or(&Json::Null);
        if let Some(config) =
            get(get(found, "ConfigFrom"), "Network").as_str().filter(|name| !name.is_empty())
        {
            return self.network_from_config(name, get(found, "Driver").as_str().unwrap_or_default(), config);
        }
        let options = get(found, "Options").as_object().into_iter().flatten();
        // The old swarm has chosen the VNIs itself, so they are left out.
        let options = options.filter(|(key, _)| !key.ends_with("vxlanid_list"));
        let options: Map<String, Json> = options.map(|(key, value)| (key.clone(), value.clone())).collect();
        let is_set = |key| *get(found, key) == true;
        let labels = BTreeMap::<String, String>::read(get(found, "Labels")).unwrap_or_default();
        let belongs_to_stack = labels.get(STACK_LABEL).is_some_and(|stack| stack == self.stack);
        if !belongs_to_stack {
            let encrypted = if options.contains_key("encrypted") { " --opt encrypted" } else { "" };
            let internal = if is_set("Internal") { " --internal" } else { "" };
            let command = format!("swarmctl network create{encrypted}{internal} {}", shell_word(name));
            self.notes.push(format!(
                "network \"{name}\" does not belong to a single stack; create it with `{command}`"
            ));
            return json!({ "name": name, "external": true });
        }
        let mut network = Keys::default();
        network.put("name", name.into()).put("driver_opts", options.into());
        network.put("labels", user_labels(&labels));
        for (key, field) in
            [("attachable", "Attachable"), ("internal", "Internal"), ("enable_ipv6", "EnableIPv6")]
        {
            network.put(key, is_set(field).into());
        }
        let subnets = requested_subnets(get(found, "IPAM"));
        let config: Vec<Json> = subnets.into_iter().map(|subnet| json!({ "subnet": subnet })).collect();
        if !config.is_empty() {
            network.put("ipam", json!({ "config": config }));
        }
        network.into_json()
    }

    /// A stack file cannot describe a network whose settings are on the nodes.
    fn network_from_config(&mut self, name: &str, driver: &str, config: &str) -> Json {
        let (word, config) = (shell_word(name), shell_word(config));
        self.notes.push(match driver {
            "macvlan" => format!(
                "network \"{name}\" has its settings on the nodes; create it with `swarmctl network create -d macvlan --config-from {config} {word}`"
            ),
            _ => format!("network \"{name}\" has the driver {driver}, which services cannot use; create an overlay or macvlan network instead"),
        });
        json!({ "name": name, "external": true })
    }
}

/// The subnets to ask for. swarmd lists the request itself if it differs from the result, as `0.0.0.0/26` does.
fn requested_subnets(ipam: &Json) -> Vec<&str> {
    if let Some(requested) = get(ipam, "RequestedSubnets").as_array() {
        return requested.iter().filter_map(Json::as_str).collect();
    }
    let allocated = get(ipam, "Config").as_array().into_iter().flatten();
    allocated
        .filter_map(|config| get(config, "Subnet").as_str())
        .filter(|subnet| !is_from_pool(subnet))
        .collect()
}

/// True if the subnet looks like one from the default pool. It is not exported, so the new swarm chooses its own.
fn is_from_pool(subnet: &str) -> bool {
    subnet.starts_with("10.") && subnet.ends_with(".0/24")
}

#[cfg(test)]
mod round_trip_tests;
#[cfg(test)]
mod tests;
