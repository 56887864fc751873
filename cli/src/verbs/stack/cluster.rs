//! Reads the cluster's networks, secrets, configs and services, for the commands about stacks.

use crate::client::Client;
use crate::error::CliError;
use crate::render::service::labels;
use std::collections::BTreeMap;
use swarm_model::{STACK_LABEL, SecretOrConfigKind};
use swarm_proto::v1;

#[derive(Default)]
pub struct Cluster {
    /// By name.
    pub networks: BTreeMap<String, v1::Network>,
    /// Secrets and configs, by kind and name.
    pub files: BTreeMap<(SecretOrConfigKind, String), v1::ServiceFile>,
    /// By name.
    pub services: BTreeMap<String, v1::Service>,
}

impl Cluster {
    pub async fn read(client: &Client) -> Result<Self, CliError> {
        let list_networks = |request| async move { client.control().list_networks(request).await };
        let networks = client.read(v1::ListNetworksRequest {}, list_networks).await?.networks;
        let name =
            |network: &v1::Network| network.spec.as_ref().map(|spec| spec.name.clone()).unwrap_or_default();
        let mut files = BTreeMap::new();
        for kind in [SecretOrConfigKind::Secret, SecretOrConfigKind::Config] {
            let request = v1::ListFilesRequest {
                kind: v1::SecretOrConfigKind::from(kind).into(),
                reference: String::new(),
            };
            let list_files = |request| async move { client.control().list_files(request).await };
            let listed = client.read(request, list_files).await?.files;
            files.extend(listed.into_iter().map(|file| ((kind, file.name.clone()), file)));
        }
        let services = client.services("").await?;
        Ok(Self {
            networks: networks.into_iter().map(|network| (name(&network), network)).collect(),
            files,
            services: services.into_iter().map(|service| (service.name.clone(), service)).collect(),
        })
    }

    /// Compares the specs of the stack's services, and which secrets, configs and networks it has.
    pub fn has_same_stack(&self, other: &Self, stack: &str) -> bool {
        self.outline(stack) == other.outline(stack)
    }

    fn outline(&self, stack: &str) -> Vec<String> {
        let services = self.services_of(stack).map(|service| &service.document);
        let files = self.files.values().filter(|file| stack_of(&file.document).as_deref() == Some(stack));
        let networks = self.networks.values().flat_map(|network| &network.spec);
        let networks =
            networks.filter(|spec| spec.labels.get(STACK_LABEL).is_some_and(|owner| owner == stack));
        services.chain(files.map(|file| &file.id)).chain(networks.map(|spec| &spec.name)).cloned().collect()
    }

    pub fn services_of(&self, stack: &str) -> impl Iterator<Item = &v1::Service> {
        self.services.values().filter(move |service| stack_of(&service.document).as_deref() == Some(stack))
    }
}

/// The stack that an object belongs to.
pub fn stack_of(document: &str) -> Option<String> {
    labels(document).remove(STACK_LABEL)
}
