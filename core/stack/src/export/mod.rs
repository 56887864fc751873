//! Writes the services of a swarm as stack files, so that they can be deployed in another swarm.

mod service;
mod yaml;

use crate::stack::{IMAGE, NAMESPACE};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::{Map, Value as Json, json};
use service::Keys;
use swarm_model::FileKind;
use swarm_spec::{Driver, Field, NetworkAttachment, ServiceSpec, VolumeOptions, is_built_in_network};

/// The stack of services that belong to none.
const OTHERS: &str = "others";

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
    pub stack: String,
    /// The stack file.
    pub text: String,
    /// The files of its configs: their names, and their contents in Base64.
    pub files: Vec<(String, String)>,
    /// The steps that the operator has to do by hand.
    pub notes: Vec<String>,
}

/// The stacks by their names.
pub fn export(running: &Running) -> Vec<Exported> {
    let mut stacks: BTreeMap<&str, Vec<&ServiceSpec>> = BTreeMap::new();
    for spec in &running.services {
        stacks.entry(spec.labels.get(NAMESPACE).map_or(OTHERS, String::as_str)).or_default().push(spec);
    }
    stacks.into_iter().map(|(stack, specs)| one_stack(stack, &specs, running)).collect()
}

fn get<'j>(value: &'j Json, field: &str) -> &'j Json {
    value.get(field).unwrap_or(&Json::Null)
}

/// The labels without those that the deployment of a stack adds.
fn without_own(labels: &BTreeMap<String, String>) -> Json {
    let given = labels.iter().filter(|(key, _)| ![NAMESPACE, IMAGE].contains(&key.as_str()));
    given.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn one_stack(stack: &str, specs: &[&ServiceSpec], running: &Running) -> Exported {
    let mut names = Names {
        stack,
        running,
        networks: Keys::default(),
        volumes: Keys::default(),
        files: BTreeMap::new(),
        notes: Vec::new(),
    };
    let mut services = Map::new();
    for spec in specs {
        let name = spec.name.as_str();
        let key = names.key(name).to_owned();
        if key == name {
            names.notes.push(format!(
                "service {name} gets the name {stack}_{name}; others still reach it as {name}"
            ));
        }
        let service = service::describe(&key, spec, &mut names);
        services.insert(key, service);
    }
    let (mut file, mut files) = (Keys::default(), Vec::new());
    file.put("version", "3.13".into()).put("services", services.into());
    let (mut secrets, mut configs) = (Keys::default(), Keys::default());
    for ((kind, name), key) in &names.files {
        let data = running.configs.iter().map(|config| get(config, "Spec"));
        let data = data
            .filter(|spec| get(spec, "Name") == name.as_str())
            .find_map(|spec| spec.get("Data")?.as_str());
        match (kind, data) {
            (FileKind::Config, Some(data)) => {
                configs.put(key, json!({ "name": name, "file": format!("./{name}.config") }));
                files.push((format!("{name}.config"), data.to_owned()));
            }
            _ => {
                let list = if *kind == FileKind::Secret { &mut secrets } else { &mut configs };
                list.put(key, json!({ "name": name, "external": true }));
                names.notes.push(format!(
                    "{kind} {name} cannot be read: create it with `swarmctl {kind} create {name} FILE`"
                ));
            }
        }
    }
    file.put("networks", names.networks.0.into()).put("volumes", names.volumes.0.into());
    file.put("secrets", secrets.0.into()).put("configs", configs.0.into());
    names.notes.sort();
    names.notes.dedup();
    Exported { stack: stack.to_owned(), text: yaml::write(&file.0.into()), files, notes: names.notes }
}

/// Collects the networks, volumes and files that the services of a stack refer to.
struct Names<'r> {
    stack: &'r str,
    running: &'r Running,
    networks: Keys,
    volumes: Keys,
    /// The keys in the file by the names in the swarm.
    files: BTreeMap<(FileKind, String), String>,
    notes: Vec<String>,
}

impl Names<'_> {
    /// The name without the prefix `STACK_`.
    fn key<'n>(&self, name: &'n str) -> &'n str {
        let own = name.strip_prefix(self.stack).and_then(|rest| rest.strip_prefix('_'));
        own.filter(|key| !key.is_empty()).unwrap_or(name)
    }

    fn file(&mut self, kind: FileKind, name: &str) -> String {
        let key = self.key(name).to_owned();
        self.files.insert((kind, name.to_owned()), key.clone());
        key
    }

    fn volume(&mut self, name: &str, options: &VolumeOptions) -> String {
        let (key, mut volume) = (self.key(name).to_owned(), Keys::default());
        volume.put("name", name.into());
        if options.labels.contains_key(NAMESPACE) || options.driver != Driver::default() {
            volume
                .put("driver", json!(options.driver.name))
                .put("driver_opts", json!(options.driver.options));
            volume.put("labels", without_own(&options.labels));
        } else {
            volume.put("external", true.into());
        }
        self.volumes.put(&key, volume.0.into());
        key
    }

    /// Writes the networks of a service. `service`: its key, by which others always find it.
    fn attach(&mut self, service: &str, attached: &[NetworkAttachment], keys: &mut Keys) {
        let mut networks = Map::new();
        for one in attached {
            let target = one.target.as_str();
            let found = self
                .running
                .networks
                .iter()
                .find(|network| get(network, "Id") == target || get(network, "Name") == target);
            let name = found.and_then(|network| get(network, "Name").as_str()).unwrap_or(target);
            if is_built_in_network(name) {
                keys.put("network_mode", name.into());
                return;
            }
            let aliases = one.aliases.iter().filter(|alias| *alias != service).cloned();
            let mut attachment = Keys::default();
            attachment.put("aliases", aliases.collect());
            let key = self.key(name).to_owned();
            let network = self.network(name, found);
            self.networks.put(&key, network);
            networks.insert(key, attachment.0.into());
        }
        keys.put("networks", networks.into());
    }

    fn network(&mut self, name: &str, found: Option<&Json>) -> Json {
        let found = found.unwrap_or(&Json::Null);
        let options = get(found, "Options").as_object().into_iter().flatten();
        // The old swarm has chosen the VNIs itself, so they are left out.
        let options = options.filter(|(key, _)| !key.ends_with("vxlanid_list"));
        let options: Map<String, Json> = options.map(|(key, value)| (key.clone(), value.clone())).collect();
        let is_set = |key| *get(found, key) == true;
        let labels = BTreeMap::<String, String>::read(get(found, "Labels")).unwrap_or_default();
        if labels.get(NAMESPACE).is_none_or(|stack| stack != self.stack) {
            let flags = [
                (options.contains_key("encrypted"), " --opt encrypted"),
                (is_set("Internal"), " --internal"),
            ];
            let flags: String =
                flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).collect();
            self.notes.push(format!("network {name} belongs to no single stack: create it with `swarmctl network create{flags} {name}`"));
            return json!({ "name": name, "external": true });
        }
        let mut network = Keys::default();
        network.put("name", name.into()).put("driver_opts", options.into());
        network.put("labels", without_own(&labels));
        for (key, field) in
            [("attachable", "Attachable"), ("internal", "Internal"), ("enable_ipv6", "EnableIPv6")]
        {
            network.put(key, is_set(field).into());
        }
        let subnets = get(get(found, "IPAM"), "Config").as_array().into_iter().flatten();
        let chosen = subnets
            .filter_map(|config| get(config, "Subnet").as_str())
            .filter(|subnet| !is_from_pool(subnet));
        let config: Vec<Json> = chosen.map(|subnet| json!({ "subnet": subnet })).collect();
        if !config.is_empty() {
            network.put("ipam", json!({ "config": config }));
        }
        network.0.into()
    }
}

/// True if the subnet looks like one from the default pool. It is not exported, so the new swarm chooses its own.
fn is_from_pool(subnet: &str) -> bool {
    subnet.starts_with("10.") && subnet.ends_with(".0/24")
}

#[cfg(test)]
mod tests;
