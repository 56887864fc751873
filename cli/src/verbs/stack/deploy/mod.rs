//! `stack deploy`: shows what will change, changes the services in the order of their dependencies, and waits for the result.

use super::cluster::{Cluster, stack_of};
use super::difference::{changes, difference, surplus};
use super::read::read;
use crate::args::stack::{DeployArgs, ResolveImage};
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{print, print_warnings, say};
use crate::verbs::service::images::Images;
use crate::verbs::service::logins::Logins;
use crate::verbs::service::spec_of;
use crate::verbs::service::wait::{Outcome, Watch};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{BOUND_PORTS_LEVEL, FileKind};
use swarm_proto::v1;
use swarm_spec::{ContainerSpec, TaskTemplate, image};
use swarm_stack::{Condition, Contents, Stack, StackFile, StackService};

pub async fn run(target: &Target, args: DeployArgs) -> Result<(), CliError> {
    let mut stack = read(&args.files, &args.stack)?;
    let logins = if args.with_registry_auth { logins(&stack)? } else { BTreeMap::new() };
    let client = Client::connect(target).await?;
    let cluster = Cluster::read(&client).await?;
    check_name(&args.stack, &cluster)?;
    check_external(&stack, &cluster)?;
    check_bound_ports(&stack, &client).await?;
    let needs_lookup = |service: &&StackService| match args.resolve_image {
        ResolveImage::Always => true,
        ResolveImage::Changed => !has_image(&cluster, service),
        ResolveImage::Never => false,
    };
    let login = |service: &StackService| logins.get(&service.image).cloned().unwrap_or_default();
    let wanted =
        stack.services.iter().filter(needs_lookup).map(|service| (service.image.clone(), login(service)));
    let images = Images::look_up(&client, wanted.collect()).await?;
    stack.services.iter_mut().for_each(|service| images.pin(&mut service.spec.task));
    let lines = difference(&stack, &args.stack, &cluster, args.prune);
    lines.iter().try_for_each(|line| print(&format!("{line}\n")))?;
    if args.dry_run {
        return Ok(());
    }
    let deploy = Deploy { client: &client, stack: &stack, cluster: &cluster, logins };
    deploy.make_networks().await?;
    let files = deploy.make_files().await?;
    if args.prune {
        for service in surplus(&stack, &args.stack, &cluster) {
            let request =
                v1::RemoveServiceRequest { reference: service.id.clone(), request_id: request_id()? };
            call(client.control().remove_service(request)).await?;
        }
    }
    deploy.make_services(&files, args.detach).await
}

/// True if the service runs the image that the file names, whatever its digest.
fn has_image(cluster: &Cluster, service: &StackService) -> bool {
    let known = cluster.services.get(&service.name).and_then(|known| spec_of(known).ok());
    known.is_some_and(|known| image::with_tag(&known.task.container.image) == image::with_tag(&service.image))
}

/// Refuses a name that differs from another stack's only in case, because the names of their services and networks would collide.
fn check_name(name: &str, cluster: &Cluster) -> Result<(), CliError> {
    let mut stacks = cluster.services.values().filter_map(|service| stack_of(&service.document));
    match stacks.find(|other| other != name && other.eq_ignore_ascii_case(name)) {
        Some(other) => Err(CliError::Failed(format!(
            "there is a stack {other}: write its name like that to update it, or choose another name"
        ))),
        None => Ok(()),
    }
}

/// Reports all missing external networks, secrets and configs together, before anything is changed.
fn check_external(stack: &Stack, cluster: &Cluster) -> Result<(), CliError> {
    let networks = stack.networks.iter().filter(|network| network.spec.is_none());
    let missing = networks.filter(|network| !cluster.networks.contains_key(&network.name)).map(|network| {
        format!("network {0} does not exist: swarmctl network create --attachable=false {0}", network.name)
    });
    let key = |file: &StackFile| (v1::FileKind::from(file.kind).into(), file.name.clone());
    let files =
        stack.files.iter().filter(|file| file.contents.is_none() && !cluster.files.contains_key(&key(file)));
    let missing_files = files
        .map(|file| format!("{0} {1} does not exist: swarmctl {0} create {1} FILE", file.kind, file.name));
    let missing: Vec<String> = missing.chain(missing_files).collect();
    let Some((last, others)) = missing.split_last() else { return Ok(()) };
    others.iter().for_each(|one| say(&format!("error: {one}")));
    Err(CliError::Failed(last.clone()))
}

/// A manager of an older release accepts a port's address as an unknown field, and opens the port on all addresses.
async fn check_bound_ports(stack: &Stack, client: &Client) -> Result<(), CliError> {
    let binds =
        |service: &&StackService| service.spec.endpoint.ports.iter().any(|port| port.bound_ip().is_some());
    let Some(service) = stack.services.iter().find(binds) else { return Ok(()) };
    let response = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    match response.cluster.unwrap_or_default().feature_level {
        BOUND_PORTS_LEVEL.. => Ok(()),
        level => Err(CliError::Failed(format!(
            "service {} binds a port to one address, which needs feature level {BOUND_PORTS_LEVEL}, and the cluster is at {level}: \
             upgrade all managers first",
            service.name
        ))),
    }
}

/// The registry login for each image. The logins are read before anything is changed.
fn logins(stack: &Stack) -> Result<BTreeMap<String, String>, CliError> {
    let logins = Logins::read()?;
    stack.services.iter().map(|service| Ok((service.image.clone(), logins.of(&service.image)?))).collect()
}

struct Deploy<'d> {
    client: &'d Client,
    stack: &'d Stack,
    cluster: &'d Cluster,
    /// As in `X-Registry-Auth`, by image.
    logins: BTreeMap<String, String>,
}

/// The ids of secrets and configs, by kind (a `v1::FileKind` as its number) and name.
type FileIds = BTreeMap<(i32, String), String>;

impl Deploy<'_> {
    async fn make_networks(&self) -> Result<(), CliError> {
        for network in &self.stack.networks {
            // An external network has no spec.
            let Some(spec) = network.spec.as_ref() else { continue };
            if self.cluster.networks.contains_key(&network.name) {
                continue;
            }
            let (spec, request_id) = (Some(spec.into()), request_id()?);
            let request = v1::CreateNetworkRequest { spec, request_id, is_ingress: false };
            let answer = call(self.client.control().create_network(request)).await?;
            print_warnings(&answer.warnings);
        }
        Ok(())
    }

    async fn make_files(&self) -> Result<FileIds, CliError> {
        let mut ids: FileIds =
            self.cluster.files.iter().map(|(key, file)| (key.clone(), file.id.clone())).collect();
        for file in &self.stack.files {
            let Some(contents) = &file.contents else { continue };
            let kind = v1::FileKind::from(file.kind).into();
            let (document, data) = (file_document(&file.name, contents), contents.data.clone());
            let key = (kind, file.name.clone());
            match ids.get(&key).cloned() {
                Some(reference) => {
                    let (request_id, if_revision) = (request_id()?, None);
                    let request =
                        v1::UpdateFileRequest { kind, reference, document, data, if_revision, request_id };
                    call(self.client.control().update_file(request)).await?;
                    if file.kind == FileKind::Secret {
                        self.print_if_changed(&key).await?;
                    }
                }
                None => {
                    let request = v1::CreateFileRequest { kind, document, data, request_id: request_id()? };
                    ids.insert(key, call(self.client.control().create_file(request)).await?.id);
                }
            }
        }
        Ok(ids)
    }

    /// Only the managers can compare the contents of a secret, so its change is missing in the difference that was printed before.
    async fn print_if_changed(&self, secret: &(i32, String)) -> Result<(), CliError> {
        let Some(before) = self.cluster.files.get(secret) else { return Ok(()) };
        let request = v1::ListFilesRequest { kind: secret.0, reference: before.id.clone() };
        let now = call(self.client.control().list_files(request)).await?.files;
        match now.iter().any(|now| now.revision != before.revision) {
            true => print(&format!("~ secret {}: changed\n", before.name)),
            false => Ok(()),
        }
    }

    async fn make_services(&self, files: &FileIds, detach: bool) -> Result<(), CliError> {
        let mut watch = Watch::new(self.client, self.cluster.services.values());
        let mut outcomes: BTreeMap<&str, Outcome> = BTreeMap::new();
        let mut skipped: BTreeSet<&str> = BTreeSet::new();
        // Services without dependencies go first, so that they do not wait for the others.
        let (independent, dependent): (Vec<_>, Vec<_>) =
            self.stack.services.iter().partition(|service| service.depends_on.is_empty());
        for service in independent.into_iter().chain(dependent) {
            let mut failed = None;
            for dependency in &service.depends_on {
                let Some(other) = self.stack.services.iter().find(|other| other.key == dependency.service)
                else {
                    continue;
                };
                let is_skipped = skipped.contains(other.key.as_str());
                let only_until_started = dependency.condition == Condition::Started;
                if is_skipped || !matches!(watch.until(&other.name, only_until_started).await?, Outcome::Good)
                {
                    failed = Some(&other.name);
                }
            }
            if let Some(other) = failed {
                say(&format!("{} was not changed, because it depends on {other}", service.name));
                skipped.insert(&service.key);
                continue;
            }
            self.make_service(service, files).await?;
        }
        for service in self.stack.services.iter().filter(|service| !skipped.contains(service.key.as_str())) {
            if !detach {
                outcomes.insert(&service.name, watch.until(&service.name, false).await?);
            }
        }
        let is_good = |outcome: &Outcome| matches!(outcome, Outcome::Good);
        if !outcomes.values().all(is_good) || !skipped.is_empty() {
            // Each failure was printed when it happened.
            return Err(CliError::Reported(crate::error::exit::FAILED));
        }
        if detach { Ok(()) } else { self.check_unchanged().await }
    }

    /// Fails if another command has changed a service meanwhile. The version that became good is then not the one in the files.
    async fn check_unchanged(&self) -> Result<(), CliError> {
        let cluster = Cluster::read(self.client).await?;
        for service in &self.stack.services {
            let name = &service.name;
            let removed = || CliError::NotFound(format!("service {name} has been removed meanwhile"));
            let changes = changes(cluster.services.get(name).ok_or_else(removed)?, service, &cluster);
            if !changes.is_empty() {
                return Err(CliError::Failed(format!(
                    "another command has changed {name} meanwhile; deploying again would change: {}",
                    changes.join(", ")
                )));
            }
        }
        Ok(())
    }

    async fn make_service(&self, service: &StackService, files: &FileIds) -> Result<(), CliError> {
        let mut spec = service.spec.clone();
        set_ids(&mut spec.task.container, files);
        let registry_login = self.logins.get(&service.image).cloned().unwrap_or_default();
        let Some(known) = self.cluster.services.get(&service.name) else {
            let (document, request_id) = (spec.to_json().to_string(), request_id()?);
            let request = v1::CreateServiceRequest { document, registry_login, request_id };
            let answer = call(self.client.control().create_service(request)).await?;
            print_warnings(&answer.warnings);
            return Ok(());
        };
        let has_failed = known.update.as_ref().is_some_and(|update| {
            matches!(update.rollout_phase(), v1::RolloutPhase::Paused | v1::RolloutPhase::RollbackPaused)
        });
        if changes(known, service, self.cluster).is_empty() && !has_failed && registry_login.is_empty() {
            return Ok(());
        }
        copy_existing_values(&mut spec.task, spec_of(known)?.task, has_image(self.cluster, service));
        let request = v1::UpdateServiceRequest {
            reference: known.id.clone(),
            document: spec.to_json().to_string(),
            registry_login,
            request_id: request_id()?,
            // Updating the secrets and configs may have changed the service's revision.
            if_revision: None,
            rollback: false,
            knows_host_ip: true,
        };
        let answer = call(self.client.control().update_service(request)).await?;
        print_warnings(&answer.warnings);
        Ok(())
    }
}

fn file_document(name: &str, contents: &Contents) -> String {
    let mut document = json!({ "Name": name, "Labels": contents.labels });
    if contents.is_template
        && let Value::Object(fields) = &mut document
    {
        fields.insert("Templating".into(), json!({ "Name": "golang" }));
    }
    document.to_string()
}

fn set_ids(container: &mut ContainerSpec, files: &FileIds) {
    let id =
        |kind: v1::FileKind, name: &str| files.get(&(kind.into(), name.into())).cloned().unwrap_or_default();
    for secret in &mut container.secrets {
        secret.id = id(v1::FileKind::Secret, &secret.name);
    }
    for config in &mut container.configs {
        config.id = id(v1::FileKind::Config, &config.name);
    }
}

/// Copies values that a file does not have from the existing service, so that no container is replaced without need. The digest and
/// platforms are copied only if the image is the same and has not been resolved again.
fn copy_existing_values(task: &mut TaskTemplate, existing: TaskTemplate, has_image: bool) {
    task.force_update = existing.force_update;
    if has_image && image::digest(&task.container.image).is_none() {
        task.container.image = existing.container.image;
        task.placement.platforms = existing.placement.platforms;
    }
}
