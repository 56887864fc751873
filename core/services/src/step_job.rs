//! Derives the job that runs one step of a service's `pre_start` hook.

use crate::anonymous::STARTS_FIRST_LABEL;
use crate::derived_job::{job_document, stored_job};
use crate::document::DocumentError;
use crate::login::login_for;
use crate::placeholders::INHERITED_SLOT_LABEL;
use crate::stored_data::updates_start_first;
use alloc::string::ToString;
use alloc::{format, vec};
use swarm_model::{JobOrigin, JobSchedule, NodeId, STEP_JOB_LABEL, Service, ServiceId, StoredSpec};
use swarm_spec::{Placement, hook_steps};

/// A step, and the held task that it runs next to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StepPlace {
    /// From 0.
    pub index: usize,
    /// 0 in a global service.
    pub slot: u32,
    pub node: NodeId,
}

/// `id` is the job's.
pub fn step_job(service: &Service, place: StepPlace, id: ServiceId) -> Result<StoredSpec, DocumentError> {
    job_of_spec(&service.spec, service.stack.as_deref(), service.id, place, id)
}

fn job_of_spec(
    service: &StoredSpec,
    stack: Option<&str>,
    service_id: ServiceId,
    place: StepPlace,
    id: ServiceId,
) -> Result<StoredSpec, DocumentError> {
    let steps = hook_steps(&service.labels)?;
    let step = steps.get(place.index).ok_or_else(|| DocumentError::Invalid("no such step".into()))?;
    let origin = JobOrigin { service_name: service.name.clone(), service: service_id };
    let mut job = job_document(service, stack, &format!("hook-{}", id.short()));
    job.labels.insert(STEP_JOB_LABEL.into(), origin.to_string());
    // The tasks of a global service have their node's ID in place of a slot.
    let slot = if place.slot == 0 { place.node.to_string() } else { place.slot.to_string() };
    job.labels.insert(INHERITED_SLOT_LABEL.into(), slot.clone());
    if updates_start_first(service) {
        job.labels.insert(STARTS_FIRST_LABEL.into(), "true".into());
    }
    job.task.placement =
        Placement { constraints: vec![format!("node.id=={}", place.node)], ..Placement::default() };
    // The step must also run on a full node. Generic resources stay, because they give the container its GPUs.
    let reservations = &mut job.task.resources.reservations;
    (reservations.nano_cpus, reservations.memory_bytes) = (0, 0);
    step.apply_to(&mut job.task.container);

    let has_login = step.image.is_empty() || login_for(service, &step.image).is_some();
    let timeout_ms = Some(step.timeout_or_default_ms());
    Ok(StoredSpec {
        login: service.login.clone().filter(|_| has_login),
        // The step gets the same versions of the secrets and configs as the tasks after it.
        files: service.files.clone(),
        // The constraint alone decides the node.
        leaves_volumes: true,
        schedule: Some(JobSchedule { cron: None, timezone: "UTC".into(), timeout_ms, max_attempts: 1 }),
        ..stored_job(job, service, &origin, &slot)?
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{parse_stored, tests::read};
    use crate::placeholders::{Placeholders, TaskValues};
    use serde_json::{Value, json};
    use swarm_model::{
        CANARY_LABEL, Id, PRE_START_LABEL, RegistryLogin, STACK_LABEL, SecretOrConfigId, SecretOrConfigRef,
    };
    use swarm_spec::ContainerSpec;

    fn job(step: Value) -> StoredSpec {
        let steps = Value::Array(vec![json!({ "environment": ["PW=other-step"] }), step]).to_string();
        let secret: SecretOrConfigId = Id::from_random([5; 16]);
        let file = json!({ "Name": "key", "UID": "0", "GID": "0" });
        let document = json!({
            "Name": "shop_db",
            "Labels": { PRE_START_LABEL: steps, CANARY_LABEL: "1", "traefik.enable": "true", "swarm.route.0": "a.test:80" },
            "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] },
            "TaskTemplate": {
                "Networks": [{ "Target": "front", "Aliases": ["db"] }],
                "Placement": { "Constraints": ["node.role==worker"], "MaxReplicas": 1 },
                "Resources": { "Reservations": { "NanoCPUs": 1_000_000_000 } },
                "ContainerSpec": {
                    "Image": "a.example/db", "Command": ["entry"], "Args": ["serve"], "Env": ["A=1"], "User": "db",
                    "Labels": { "traefik.enable": "true" },
                    "Mounts": [{ "Type": "volume", "Source": "{{.Service.Name}}-{{.Task.Slot}}", "Target": "/data" }],
                    "Secrets": [{ "SecretID": secret.as_str(), "SecretName": "key", "File": file }],
                },
            },
        });
        let mut service = read(&document).unwrap();
        service.login = Some(RegistryLogin("login".into()).into());
        service.checked_volumes.clone_from(&service.local_volumes);
        service.files = [SecretOrConfigRef { version: 7, ..service.files[0].clone() }].into();
        let place = StepPlace { index: 1, slot: 3, node: Id::from_random([2; 16]) };
        job_of_spec(&service, Some("shop"), Id::from_random([1; 16]), place, Id::from_random([4; 16]))
            .unwrap()
    }

    #[test]
    fn step_gets_the_data_of_its_slot_but_no_traffic() {
        let spec = job(json!({ "command": ["migrate"] }));
        assert_eq!(spec.local_volumes, ["shop_db-3"]);
        assert_eq!((&spec.checked_volumes, spec.files[0].version), (&spec.local_volumes, 7));
        assert!(spec.ports.is_empty() && spec.routes.is_empty() && spec.networks[0].aliases.is_empty());
        assert!(!spec.labels.contains_key("traefik.enable") && !spec.template.contains("traefik"));
        assert!(
            !spec.has_gates() && !spec.document.contains("other-step") && !spec.document.contains("canary")
        );
        assert!(spec.reserved.is_none() && spec.placement.most_on_node.is_none());
        assert_eq!((spec.placement.constraints.len(), spec.labels[STACK_LABEL].as_str()), (1, "shop"));
        let placeholders = Placeholders::of_task(TaskValues::default(), &spec.labels);
        assert_eq!(placeholders.expand("{{.Service.Name}} {{.Task.Slot}}").unwrap(), "shop_db 3");
        assert_eq!(spec.schedule.unwrap().timeout_ms, Some(1_800_000));
    }

    #[test]
    fn step_with_an_image_inherits_neither_entrypoint_nor_user() {
        let line = |step| {
            let ContainerSpec { env, user, command, args, .. } = parse_stored(&job(step)).task.container;
            [env, vec![user], command, args].concat().join(" ")
        };
        assert_eq!(line(json!({ "command": ["migrate"], "environment": ["A=2"] })), "A=2 db entry migrate");
        assert_eq!(line(json!({ "image": "busybox", "command": ["chown"] })), "A=1  chown");
        assert_eq!(line(json!({ "image": "flyway", "user": "0" })), "A=1 0");
    }

    #[test]
    fn step_gets_the_login_only_for_the_same_registry() {
        let has_login = |image: &str| job(json!({ "image": image })).login.is_some();
        assert_eq!(["", "a.example/tool", "b.example/tool"].map(has_login), [true, true, false]);
    }
}
