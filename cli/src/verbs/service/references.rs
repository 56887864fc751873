//! Adds and removes the networks, secrets and configs that flags name. A spec refers to them by their IDs.

use super::flags::{Unmatched, upsert, upsert_distinct};
use crate::args::service_flags::{Additions, Removals};
use crate::args::spec_values::FileUse;
use crate::client::Client;
use crate::error::{CliError, list_help};
use swarm_proto::v1::{self, SecretOrConfigKind};
use swarm_spec::{
    ConfigReference, NetworkAttachment, SecretOrConfigTarget, SecretReference, ServiceSpec,
    is_built_in_network,
};

/// Lists show this many characters of an ID.
const SHORT_ID: usize = 12;

/// The objects of the cluster that the caller may use.
#[derive(Default)]
pub struct References {
    networks: Vec<Named>,
    secrets: Vec<Named>,
    configs: Vec<Named>,
}

struct Named {
    id: String,
    name: String,
}

impl References {
    /// Reads only the lists that the flags need.
    pub async fn read(client: &Client, additions: &Additions, removals: &Removals) -> Result<Self, CliError> {
        let mut found = Self::default();
        if !additions.networks.is_empty() || !removals.network_rm.is_empty() {
            let list = |request| async move { client.control().list_networks(request).await };
            let networks = client.read(v1::ListNetworksRequest {}, list).await?.networks;
            let named = |network: v1::Network| Some(Named { name: network.spec?.name, id: network.id });
            found.networks = networks.into_iter().filter_map(named).collect();
        }
        if !additions.secrets.is_empty() {
            found.secrets = read_files(client, SecretOrConfigKind::Secret).await?;
        }
        if !additions.configs.is_empty() {
            found.configs = read_files(client, SecretOrConfigKind::Config).await?;
        }
        Ok(found)
    }

    pub fn remove(&self, spec: &mut ServiceSpec, removals: &Removals, unmatched: &mut Unmatched) {
        for given in &removals.network_rm {
            let id = find(&self.networks, given).map_or(given, |network| &network.id);
            unmatched.remove("network", given, networks(spec), |attachment| attachment.target == *id);
        }
        let container = &mut spec.task.container;
        for given in &removals.secret_rm {
            unmatched.remove("secret", given, &mut container.secrets, |used| {
                is_named(&used.id, &used.name, given)
            });
        }
        for given in &removals.config_rm {
            unmatched.remove("config", given, &mut container.configs, |used| {
                is_named(&used.id, &used.name, given)
            });
        }
    }

    /// A secret or config replaces the one at its target.
    pub fn add(&self, spec: &mut ServiceSpec, additions: &Additions) -> Result<(), CliError> {
        for attachment in &additions.networks {
            let attachment =
                NetworkAttachment { target: self.network(&attachment.target)?, ..attachment.clone() };
            attach(networks(spec), attachment);
        }
        let container = &mut spec.task.container;
        let mut secrets = Vec::new();
        for given in &additions.secrets {
            let (id, name, file) = resolve_file(&self.secrets, given, "secret", list_help::SECRETS)?;
            secrets.push(SecretReference { id, name, file, ..Default::default() });
        }
        let key = |used: &SecretReference| format!("secret target {}", used.file.name);
        upsert_distinct(&mut container.secrets, &secrets, |a, b| a.file.name == b.file.name, key)?;
        let mut configs = Vec::new();
        for given in &additions.configs {
            let (id, name, file) = resolve_file(&self.configs, given, "config", list_help::CONFIGS)?;
            configs.push(ConfigReference { id, name, file, ..Default::default() });
        }
        let key = |used: &ConfigReference| format!("config target {}", used.file.name);
        upsert_distinct(&mut container.configs, &configs, |a, b| a.file.name == b.file.name, key)
    }

    fn network(&self, given: &str) -> Result<String, CliError> {
        match find(&self.networks, given) {
            Some(network) => Ok(network.id.clone()),
            None if is_built_in_network(given) => Ok(given.to_owned()),
            None => Err(not_found("network", given, list_help::NETWORKS)),
        }
    }
}

async fn read_files(client: &Client, kind: SecretOrConfigKind) -> Result<Vec<Named>, CliError> {
    let request = v1::ListFilesRequest { kind: kind.into(), reference: String::new() };
    let list = |request| async move { client.control().list_files(request).await };
    let files = client.read(request, list).await?.files;
    Ok(files.into_iter().map(|file| Named { id: file.id, name: file.name }).collect())
}

/// A network that is attached already keeps its aliases, because the other services of a stack use one of them.
fn attach(attachments: &mut Vec<NetworkAttachment>, added: NetworkAttachment) {
    match attachments.iter_mut().find(|old| old.target == added.target) {
        Some(old) => {
            upsert(&mut old.aliases, &added.aliases, PartialEq::eq);
            old.driver_opts.extend(added.driver_opts);
        }
        None => attachments.push(added),
    }
}

/// The list that the spec uses.
fn networks(spec: &mut ServiceSpec) -> &mut Vec<NetworkAttachment> {
    let is_legacy = spec.task.networks.is_empty() && !spec.legacy_networks.is_empty();
    if is_legacy { &mut spec.legacy_networks } else { &mut spec.task.networks }
}

fn find<'n>(all: &'n [Named], given: &str) -> Option<&'n Named> {
    let exact = all.iter().find(|named| named.name == given);
    exact.or_else(|| all.iter().find(|named| is_named(&named.id, &named.name, given)))
}

fn is_named(id: &str, name: &str, given: &str) -> bool {
    name.eq_ignore_ascii_case(given) || (given.len() >= SHORT_ID && id.starts_with(given))
}

/// Returns the ID and the name of a secret or config, and its target in the container.
fn resolve_file(
    all: &[Named],
    given: &FileUse,
    kind: &str,
    help: &str,
) -> Result<(String, String, SecretOrConfigTarget), CliError> {
    let Named { id, name } = find(all, &given.source).ok_or_else(|| not_found(kind, &given.source, help))?;
    let path = if given.target.name.is_empty() { name } else { &given.target.name };
    Ok((id.clone(), name.clone(), SecretOrConfigTarget { name: path.clone(), ..given.target.clone() }))
}

fn not_found(kind: &str, given: &str, help: &str) -> CliError {
    CliError::NotFound(format!("{kind} \"{given}\" not found")).with_help(help)
}
