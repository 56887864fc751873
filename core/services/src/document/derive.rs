//! Derives from a spec the values that managers base their decisions on.

use super::error::DocumentError;
use crate::data_guard::LEAVES_VOLUMES;
use crate::project_volume::ProjectVolumeMount;
use crate::secrets_and_configs::read_uses;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::typed::yes_or_no;
use swarm_model::{
    Constraint, Discovery, DnsName, ImageRef, ImageRefError, PlacementRules, Platform, Protocol, PublishMode,
    Resources, ServiceNetwork, ServicePort, StoredSpec, UpdateRules,
};
use swarm_spec::{HookStep, Placement, Port, PortProtocol, ServiceSpec, UpdateConfig};

const NS_PER_MS: u64 = 1_000_000;

/// The stored form, without a registry login, schedules and routes.
pub fn stored_spec(
    spec: &ServiceSpec,
    networks: Vec<ServiceNetwork>,
    steps: &[HookStep],
    canaries: u32,
) -> Result<StoredSpec, DocumentError> {
    let (document, task) = spec.clone().split();
    let reservations = &task.resources.reservations;
    Ok(StoredSpec {
        name: service_name(&spec.name)?,
        labels: spec.labels.clone().into(),
        mode: spec
            .mode
            .resolve()
            .ok_or_else(|| DocumentError::invalid("a service must have exactly one mode"))?,
        networks,
        ports: spec.endpoint.ports.iter().map(port).collect::<Result<_, _>>()?,
        discovery: spec.endpoint.mode.unwrap_or(Discovery::VirtualAddress),
        files: read_uses(&task.container)?.into(),
        placement: placement(&task.placement)?,
        reserved: Resources { nano_cpus: reservations.nano_cpus, memory_bytes: reservations.memory_bytes },
        update: update_rules(&spec.update)?,
        rollback: update_rules(&spec.rollback)?,
        local_volumes: task.local_volumes(),
        leaves_volumes: spec.labels.get(LEAVES_VOLUMES).is_some_and(|value| yes_or_no(value) == Some(true)),
        has_host_rights: !task.host_access().is_empty()
            || steps.iter().any(|step| step.host_access().is_some()),
        document: document.to_json().to_string().into(),
        template: task.to_json().to_string().into(),
        login: None,
        schedule: None,
        backups: BTreeMap::new(),
        routes: Vec::new(),
        images: cluster_images(spec, steps)?,
        has_project_files: task.project_files().next().is_some(),
        has_project_volumes: !ProjectVolumeMount::of_task(&task).is_empty(),
        checked_volumes: Vec::new(),
        hook_steps: steps.len().try_into().unwrap_or(u32::MAX),
        canaries,
    })
}

pub fn service_name(name: &str) -> Result<DnsName, DocumentError> {
    name.parse().map_err(|_| if name.len() > 63 { DocumentError::LongName } else { DocumentError::Name })
}

fn cluster_images(spec: &ServiceSpec, steps: &[HookStep]) -> Result<Vec<ImageRef>, ImageRefError> {
    let task = &spec.task;
    let of_steps = steps.iter().map(|step| step.image.as_str());
    let names = task.images().chain(of_steps).map(str::trim).filter(|name| ImageRef::is_meant_by(name));
    let copies = spec.bind_copies().into_iter().map(|copy| copy.files);
    let of_files = task.project_files().map(|(_, files)| files).chain(copies).map(|files| Ok(files.image));
    names.map(str::parse).chain(of_files).collect::<Result<BTreeSet<ImageRef>, _>>().map(Vec::from_iter)
}

fn placement(given: &Placement) -> Result<PlacementRules, DocumentError> {
    let constraint = |text: &String| text.parse::<Constraint>().map_err(Box::new);
    let platform = |wanted: &swarm_spec::Platform| Platform {
        os: wanted.os.clone(),
        architecture: wanted.architecture.clone(),
    };
    Ok(PlacementRules {
        constraints: given.constraints.iter().map(constraint).collect::<Result<_, _>>()?,
        spread_over: given
            .preferences
            .iter()
            .filter_map(|preference| preference.spread.descriptor.parse().ok())
            .collect(),
        most_on_node: Some(given.max_replicas).filter(|max| *max > 0),
        platforms: given.platforms.iter().map(platform).collect(),
    })
}

fn update_rules(config: &UpdateConfig) -> Result<UpdateRules, DocumentError> {
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        return Err(DocumentError::invalid("MaxFailureRatio must be between 0 and 1"));
    }
    let defaults = UpdateRules::default();
    Ok(UpdateRules {
        parallelism: config.parallelism.unwrap_or(defaults.parallelism),
        delay_ms: config.delay.div_ceil(NS_PER_MS),
        monitor_ms: match config.monitor {
            0 => defaults.monitor_ms,
            given => given.div_ceil(NS_PER_MS),
        },
        on_failure: config.failure_action.unwrap_or(defaults.on_failure),
        accepted_failures: in_millionths(config.max_failure_ratio),
        order: config.order.unwrap_or(defaults.order),
    })
}

/// `ratio` is between 0 and 1.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the result is at most a million"
)]
fn in_millionths(ratio: f64) -> u32 {
    (ratio * 1_000_000.0 + 0.5) as u32
}

fn port(port: &Port) -> Result<ServicePort, DocumentError> {
    let protocol = match port.protocol {
        PortProtocol::Tcp => Protocol::Tcp,
        PortProtocol::Udp => Protocol::Udp,
        PortProtocol::Sctp => {
            return Err(DocumentError::NotSupported("sctp ports cannot be published; use tcp or udp"));
        }
    };
    if port.target == 0 {
        return Err(DocumentError::invalid("a published port needs a TargetPort from 1 to 65535"));
    }
    Ok(ServicePort {
        protocol,
        target: port.target,
        published: Some(port.published).filter(|port| *port > 0),
        mode: port.mode.unwrap_or(PublishMode::Ingress),
        ip: port.bound_ip(),
    })
}
