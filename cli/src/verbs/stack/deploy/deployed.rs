//! Collects what a plan needs to know about the cluster.

use super::ServiceLogins;
use super::check::check_changes;
use super::requests::update_file;
use crate::client::{Client, call};
use crate::error::CliError;
use crate::render::gates::{awaits_hook, awaits_promotion, failed_hook, is_start_held};
use crate::stdio::say;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::SecretOrConfigKind;
use swarm_proto::v1::{self, NodeState, RolloutPhase, TaskState, answer, planned_change::Request, question};
use swarm_spec::{Driver, SecretOrConfigDocument, ServiceSpec};
use swarm_stack::plan::{Comparison, Deployed, DeployedSecretOrConfig, DeployedService, DeployedVolume};
use swarm_stack::{ContentData, Stack};
use tokio::task::JoinSet;
use tonic::Code;

/// Limits the requests in a large cluster. The plan also detects changed volume options from the specs of the deployed services.
const MAX_NODES_ASKED_FOR_VOLUMES: usize = 64;
const MAX_PARALLEL_READS: usize = 8;

pub async fn read(
    client: &Client,
    cluster: &Cluster,
    stack: &Stack,
    logins: &ServiceLogins,
) -> Result<Deployed, CliError> {
    let mut deployed =
        Deployed { volumes: find_volumes(client, stack).await?, ..outline(client, cluster).await? };
    compare_secrets_and_configs(client, cluster, stack, &mut deployed).await?;
    compare_logins(client, cluster, logins, &mut deployed).await?;
    for service in stack.services.iter().filter_map(|service| cluster.services.get(&service.name)) {
        let is_backing_off = is_backing_off(client, service).await?;
        if let Some(known) = deployed.services.get_mut(&service.name) {
            known.is_backing_off = is_backing_off;
            known.has_not_come_up = stack.restores.is_some() && has_not_come_up(client, service).await?;
        }
    }
    Ok(deployed)
}

/// The part that depends on no stack.
pub async fn outline(client: &Client, cluster: &Cluster) -> Result<Deployed, CliError> {
    let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    let network = |(name, network): (&String, &v1::Network)| {
        Some((name.clone(), network.spec.clone()?.try_into().ok()?))
    };
    let subnets = |(name, network): (&String, &v1::Network)| {
        (name.clone(), network.subnets.iter().map(|subnet| subnet.cidr.clone()).collect())
    };
    let v1::Cluster { feature_level, settings, .. } = overview.cluster.unwrap_or_default();
    let is_encrypted =
        settings.as_ref().is_some_and(|settings| settings.encryption_or_default().phase.is_on());
    let http = settings.and_then(|settings| settings.http);
    let proxy_ports = http.into_iter().flat_map(|http| [http.http_port, http.https_port]);
    Ok(Deployed {
        feature_level,
        is_encrypted,
        proxy_ports: proxy_ports.filter_map(|port| u16::try_from(port).ok()).collect(),
        nodes: overview.nodes,
        networks: cluster.networks.iter().filter_map(network).collect(),
        subnets: cluster.networks.iter().map(subnets).collect(),
        files: cluster.files.iter().map(|(key, listed)| (key.clone(), file(listed))).collect(),
        services: services(cluster)?,
        volumes: Vec::new(),
        volume_hosts: BTreeMap::new(),
    })
}

/// `data` starts as `Same`; [`compare_secrets_and_configs`] corrects it.
fn file(listed: &v1::ServiceFile) -> DeployedSecretOrConfig {
    let document = SecretOrConfigDocument::parse(&listed.document).unwrap_or_default();
    DeployedSecretOrConfig {
        id: listed.id.clone(),
        is_template: document.templating.name == SecretOrConfigDocument::TEMPLATE_DRIVER,
        labels: document.labels,
        data: Comparison::Same,
    }
}

/// A list has only each service's spec before its last change. A rollback restores the last stable one, which may be older.
pub async fn read_rollback_targets(
    client: &Client,
    cluster: &Cluster,
    stack: &Stack,
    deployed: &mut Deployed,
) -> Result<(), CliError> {
    let known = stack.services.iter().filter_map(|service| cluster.services.get(&service.name));
    for batch in Vec::from_iter(known).chunks(MAX_PARALLEL_READS) {
        let reads: JoinSet<_> =
            batch.iter().map(|service| read_service(client.clone(), service.id.clone())).collect();
        for found in reads.join_all().await {
            if let Some(v1::Service { name, rollback: Some(target), .. }) = found?
                && let Some(known) = deployed.services.get_mut(&name)
            {
                known.previous = earlier_spec(&target.document, cluster);
            }
        }
    }
    Ok(())
}

async fn read_service(client: Client, reference: String) -> Result<Option<v1::Service>, CliError> {
    let request = v1::ListServicesRequest { reference, page: None };
    Ok(call(client.control().list_services(request)).await?.services.pop())
}

fn earlier_spec(document: &str, cluster: &Cluster) -> Option<ServiceSpec> {
    let spec = ServiceSpec::parse(Some(document).filter(|document| !document.is_empty())?).ok()?;
    Some(with_network_names(spec, cluster))
}

fn with_network_names(mut spec: ServiceSpec, cluster: &Cluster) -> ServiceSpec {
    for attachment in spec.networks_mut() {
        if let Some((name, _)) = cluster.networks.iter().find(|(_, network)| network.id == attachment.target)
        {
            attachment.target.clone_from(name);
        }
    }
    spec
}

pub fn services(cluster: &Cluster) -> Result<BTreeMap<String, DeployedService>, CliError> {
    let convert = |(name, service): (&String, &v1::Service)| {
        let spec = with_network_names(spec_of(service)?, cluster);
        let previous = earlier_spec(&service.previous, cluster);
        let phase = service.update.as_ref().map(v1::ServiceUpdate::rollout_phase);
        let deployed = DeployedService {
            id: service.id.clone(),
            spec,
            previous,
            has_unfinished_update: matches!(phase, Some(RolloutPhase::Updating | RolloutPhase::Paused)),
            is_gated: awaits_hook(service) || awaits_promotion(service),
            is_start_held: is_start_held(service),
            registry_login: Comparison::Same,
            // `compare_logins` clears this if the deploy brings a login.
            has_irreplaceable_login: service.has_registry_login,
            outdated_files: service.outdated_files.iter().cloned().collect(),
            queued_routes: service.queued_routes.iter().cloned().collect(),
            is_unrouted: service.urls.is_empty(),
            is_rollout_paused: matches!(phase, Some(RolloutPhase::Paused | RolloutPhase::RollbackPaused)),
            has_failed_hook: failed_hook(service).is_some_and(|hook| hook.is_current),
            is_backing_off: false,
            has_not_come_up: false,
            tasks: Vec::new(),
            running_specs: Vec::new(),
            // A deployment does not retry the failed run of a scheduled job.
            has_given_up: service.schedule().is_none() && service.given_up.is_some_and(|slots| slots > 0),
        };
        Ok((name.clone(), deployed))
    };
    cluster.services.iter().map(convert).collect()
}

/// True if nothing of the service runs, and a task waits for its next attempt after a failure.
async fn is_backing_off(client: &Client, service: &v1::Service) -> Result<bool, CliError> {
    if service.is_good || service.running > 0 || service.completed > 0 || service.update.is_some() {
        return Ok(false);
    }
    let is_waiting = |status: &v1::TaskStatus| status.state() == TaskState::Starting && status.failures > 0;
    let tasks = client.tasks(&service.id).await?;
    Ok(tasks.iter().any(|task| task.wanted && task.status.as_ref().is_some_and(is_waiting)))
}

async fn has_not_come_up(client: &Client, service: &v1::Service) -> Result<bool, CliError> {
    if service.is_good {
        return Ok(false);
    }
    let tasks = client.tasks(&service.id).await?;
    let current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    Ok(!current
        .flat_map(|task| &task.status)
        .any(|status| status.state() == TaskState::Running && status.failures == 0))
}

/// Compares configs here. Managers do not reveal the data of secrets, so a manager compares those.
pub async fn compare_secrets_and_configs(
    client: &Client,
    cluster: &Cluster,
    stack: &Stack,
    deployed: &mut Deployed,
) -> Result<(), CliError> {
    let mut secrets = Vec::new();
    for file in &stack.files {
        let key = (file.kind, file.name.clone());
        let (Some(contents), Some(listed)) = (&file.contents, cluster.files.get(&key)) else { continue };
        let is_same = match &contents.data {
            ContentData::Released { is_current, .. } => *is_current,
            ContentData::Bytes(data) if file.kind == SecretOrConfigKind::Config => listed.data == *data,
            ContentData::Bytes(_) => {
                secrets.push((
                    key,
                    Request::UpdateFile(update_file(file.kind, &listed.id, &file.name, contents)),
                ));
                continue;
            }
        };
        if !is_same {
            deployed.files.entry(key).and_modify(|known| known.data = Comparison::Different);
        }
    }
    for (key, comparison) in compare(client, secrets).await? {
        deployed
            .files
            .entry(key)
            .and_modify(|known| known.data = comparison.unwrap_or(Comparison::Different));
    }
    Ok(())
}

async fn compare_logins(
    client: &Client,
    cluster: &Cluster,
    logins: &ServiceLogins,
    deployed: &mut Deployed,
) -> Result<(), CliError> {
    let mut requests = Vec::new();
    for (name, login) in logins.iter().filter(|(_, login)| !login.is_empty()) {
        let Some(service) = cluster.services.get(name) else { continue };
        let request = v1::UpdateServiceRequest {
            reference: service.id.clone(),
            document: service.document.clone(),
            registry_login: login.clone(),
            knows_host_ip: true,
            ..Default::default()
        };
        requests.push((name.clone(), Request::UpdateService(request)));
    }
    for (name, comparison) in compare(client, requests).await? {
        // An unchanged service that requires an admin must not block a deployer's other changes.
        let Some(comparison) = comparison else {
            say(&format!(
                "warning: service \"{name}\" keeps its registry login, because you may not update it"
            ));
            continue;
        };
        if let Some(known) = deployed.services.get_mut(&name) {
            known.registry_login = comparison;
            known.has_irreplaceable_login = false;
        }
    }
    Ok(())
}

/// Asks a manager which of the requests carry data that differs from what it has stored. `None` if the caller may not change it.
async fn compare<K>(
    client: &Client,
    requests: Vec<(K, Request)>,
) -> Result<Vec<(K, Option<Comparison>)>, CliError> {
    let change = |(key, request)| (key, v1::PlannedChange { request: Some(request), ..Default::default() });
    let (keys, changes): (Vec<K>, Vec<_>) = requests.into_iter().map(change).unzip();
    let Some(response) = check_changes(client, changes).await? else {
        return Ok(keys.into_iter().map(|key| (key, Some(Comparison::Unknown))).collect());
    };
    // A rejected value differs from the stored one. Validation of the plan reports the reason.
    let comparison = |result: v1::ChangeResult| match result.has_new_data || !result.error.is_empty() {
        true if result.code == i32::from(Code::PermissionDenied) => None,
        true => Some(Comparison::Different),
        false => Some(Comparison::Same),
    };
    Ok(keys.into_iter().zip(response.results.into_iter().map(comparison)).collect())
}

/// Asks nodes for the volumes to which the stack gives a driver or options. This only serves a warning, so a node may fail to respond.
async fn find_volumes(client: &Client, stack: &Stack) -> Result<Vec<DeployedVolume>, CliError> {
    let mounts = stack.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    let with_driver = mounts.filter(|mount| mount.volume.driver != Driver::default());
    // A name with a template differs for each task.
    let names: BTreeSet<&String> = with_driver
        .map(|mount| &mount.source)
        .filter(|name| !name.is_empty() && !name.contains('{'))
        .collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let kind =
        Some(question::Kind::FindVolumes(v1::FindVolumes { names: names.into_iter().cloned().collect() }));
    let nodes = client.nodes().await?;
    let can_respond = |node: &v1::Node| {
        node.engine.is_some() && node.status.as_ref().is_some_and(|status| status.state() == NodeState::Ready)
    };
    let mut responses = JoinSet::new();
    for node in nodes.into_iter().filter(can_respond).take(MAX_NODES_ASKED_FOR_VOLUMES) {
        let question = Some(v1::Question { kind: kind.clone(), ..Default::default() });
        let (mut control, request) = (client.control(), v1::AskNodeRequest { reference: node.id, question });
        responses.spawn(async move { (node.hostname, call(control.ask_node(request)).await.ok()) });
    }
    let mut volumes = Vec::new();
    for (hostname, response) in responses.join_all().await {
        let Some(answer::Kind::FoundVolumes(found)) = response.and_then(|response| response.answer?.kind)
        else {
            continue;
        };
        volumes.extend(found.volumes.into_iter().map(|volume| DeployedVolume {
            name: volume.name,
            hostname: hostname.clone(),
            driver: Driver { name: volume.driver, options: volume.options, ..Driver::default() },
        }));
    }
    volumes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    Ok(volumes)
}
