//! `service scale`, and what it shares with other commands that change services.

use super::wait::{Watch, has_paused_update};
use super::{batch, spec_of};
use crate::args::service::ScaleArgs;
use crate::client::{Client, Target, request_id};
use crate::error::{CliError, exit, list_help};
use swarm_model::Escaped;
use swarm_proto::v1;
use swarm_spec::Mode;

pub async fn scale(target: &Target, args: ScaleArgs) -> Result<(), CliError> {
    let mut numbers = Vec::new();
    for (name, number) in &args.services {
        numbers.push((name, replica_count(name, number)?));
    }
    let client = Client::connect(target).await?;
    // All services are checked before the first one is changed.
    let (mut services, mut updates) = (Vec::new(), Vec::new());
    for (reference, number) in numbers {
        let service = find(&client, reference).await?;
        if services.iter().any(|other: &v1::Service| other.id == service.id) {
            return Err(CliError::Usage(format!("service \"{}\" is given twice", service.name)));
        }
        let mut spec = spec_of(&service)?;
        set_replicas(&mut spec.mode, number)
            .map_err(|reason| CliError::Failed(format!("service \"{}\" {reason}", service.name)))?;
        let (document, if_revision) = (spec.to_json().to_string(), Some(service.revision));
        let update = v1::UpdateServiceRequest { document, if_revision, ..request(&service)? };
        // An unchanged spec would retry a paused update.
        if number != service.wanted || !has_paused_update(&service) {
            updates.push(update);
        }
        services.push(service);
    }
    let watch = Watch::new(&client, &services).await?.for_scaling();
    batch::update(&client, updates).await?;
    wait(watch, &services, args.detach).await
}

fn replica_count(service: &str, text: &str) -> Result<u32, CliError> {
    if text.trim().is_empty() {
        return Err(CliError::Usage(format!("no replica count for service \"{service}\""))
            .with_help(format!("join the name and the number with `=`, as in `{}=3`", Escaped(service))));
    }
    text.trim().parse().map_err(|_| {
        CliError::Usage(format!("invalid replica count \"{text}\" for service \"{service}\""))
            .with_help(format!("use a whole number, as in `{}=3`", Escaped(service)))
    })
}

/// Sets the number of replicas, or of a job's completions. The error text is printed after "service NAME".
pub fn set_replicas(mode: &mut Mode, number: u32) -> Result<(), &'static str> {
    match (&mut mode.replicated, &mut mode.replicated_job) {
        (Some(replicated), _) => replicated.replicas = Some(number),
        (_, Some(job)) => job.total_completions = Some(number),
        (None, None) => return Err("cannot be scaled: it runs in global mode"),
    }
    Ok(())
}

pub fn request(service: &v1::Service) -> Result<v1::UpdateServiceRequest, CliError> {
    Ok(v1::UpdateServiceRequest {
        reference: service.id.clone(),
        request_id: request_id()?,
        knows_host_ip: true,
        wants_safe_defaults: true,
        ..Default::default()
    })
}

pub async fn find(client: &Client, reference: &str) -> Result<v1::Service, CliError> {
    let found = client.services(reference).await?;
    found.into_iter().next().ok_or_else(|| {
        CliError::NotFound(format!("service \"{reference}\" not found")).with_help(list_help::SERVICES)
    })
}

/// Returns each service once, even if several references name it.
pub async fn find_each(client: &Client, references: &[String]) -> Result<Vec<v1::Service>, CliError> {
    let mut services: Vec<v1::Service> = Vec::new();
    for reference in references {
        let service = find(client, reference).await?;
        if services.iter().all(|other| other.id != service.id) {
            services.push(service);
        }
    }
    Ok(services)
}

/// Waits until the services have converged, unless `detach` is set.
pub async fn wait(mut watch: Watch<'_>, services: &[v1::Service], detach: bool) -> Result<(), CliError> {
    if detach {
        return Ok(());
    }
    services.iter().for_each(|service| watch.expect_hook(&service.name));
    for service in services {
        watch.until_converged(&service.name).await?;
    }
    // Each failure was printed when it happened.
    if watch.has_failed() { Err(CliError::Reported(exit::FAILED)) } else { Ok(()) }
}
