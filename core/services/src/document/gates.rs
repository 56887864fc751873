//! Reads the `pre_start` steps and the number of canaries of a service from its labels.

use super::error::DocumentError;
use super::validate;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{CANARY_LABEL, PRE_START_LABEL, StoredSpec};
use swarm_spec::{HookStep, ServiceSpec, canaries, hook_steps};

/// Returns the steps and the number of canaries. `previous` is the spec that an update replaces.
pub fn accept(
    spec: &ServiceSpec,
    previous: Option<&StoredSpec>,
    warnings: &mut Vec<String>,
) -> Result<(Vec<HookStep>, u32), DocumentError> {
    let gates = read(spec);
    match (&gates, previous) {
        // An older release has accepted these labels, and the service must remain updatable.
        (Err(error), Some(previous)) if previous.has_ignored_gate_labels(&spec.labels) => {
            warnings.push(format!("{error}; the service has no hook and no canaries"));
            Ok((Vec::new(), 0))
        }
        _ => gates,
    }
}

fn read(spec: &ServiceSpec) -> Result<(Vec<HookStep>, u32), DocumentError> {
    let (steps, canaries) = (hook_steps(&spec.labels)?, canaries(&spec.labels)?);
    if spec.mode.is_job() && (!steps.is_empty() || canaries > 0) {
        let label = if steps.is_empty() { CANARY_LABEL } else { PRE_START_LABEL };
        return Err(DocumentError::Invalid(format!(
            "a job cannot have pre_start steps or canaries; remove the label \"{label}\""
        )));
    }
    for (step, number) in steps.iter().zip(1_usize..) {
        let mut as_step = spec.clone();
        step.apply_to(&mut as_step.task.container);
        validate::check(&as_step)
            .map_err(|e| DocumentError::Invalid(format!("pre_start step {number}: {e}")))?;
    }
    Ok((steps, canaries))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::is_same_container;
    use crate::document::tests::{accept, read};
    use crate::redact::SpecView;
    use alloc::string::ToString;
    use serde_json::{Value, json};

    fn labeled(key: &str, value: &str) -> Value {
        json!({ "Labels": { key: value }, "TaskTemplate": { "ContainerSpec": { "Image": "app" } } })
    }

    fn hooked(steps: &str) -> Value {
        labeled(PRE_START_LABEL, steps)
    }

    #[test]
    fn privileged_step_gives_its_service_host_rights() {
        let spec = read(&hooked(r#"[{}, {"privileged": true}]"#)).unwrap();
        assert!(spec.has_host_rights && spec.hook_steps == 2);
    }

    #[test]
    fn only_another_meaning_of_the_steps_is_another_container() {
        let is_same = |a: Value, b: Value| is_same_container(&read(&a).unwrap(), &read(&b).unwrap());
        assert!(is_same(
            hooked(r#"[{"image": "a"}]"#),
            hooked(r#"[{"x-timeout": "0.5h", "image": "a:latest"}]"#)
        ));
        assert!(!is_same(hooked(r#"[{"command": ["a"]}]"#), hooked(r#"[{"command": ["b"]}]"#)));
        assert!(is_same(labeled(CANARY_LABEL, "1"), labeled(CANARY_LABEL, "2")));
    }

    #[test]
    fn gate_that_cannot_work_is_rejected() {
        let (mut job, mut on_container) = (labeled(CANARY_LABEL, "1"), labeled("tier", "1"));
        job["Mode"] = json!({ "ReplicatedJob": {} });
        on_container["TaskTemplate"]["ContainerSpec"]["Labels"] = json!({ CANARY_LABEL: "1" });
        for (mut document, reason) in [
            (job, "a job cannot have"),
            (on_container, "must be a service label"),
            (labeled(CANARY_LABEL, "10%"), "number of canaries"),
            (labeled(swarm_model::REGRESSION_CHECK_LABEL, "never"), "expected true or false"),
            (labeled(swarm_model::RESCHEDULE_AFTER_LABEL, "30"), "expected a duration from 0s to 24h"),
            (hooked(r#"[{"image": "https://me:s3cr3t@a.test/b"}]"#), "step 1: ContainerSpec: the image"),
            (hooked(r#"[{"environment": ["PW={{s3cr3t}}"]}]"#), "step 1: invalid template"),
        ] {
            document["Name"] = json!("web");
            let message = read(&document).unwrap_err().to_string();
            assert!(message.contains(reason) && !message.contains("s3cr3t"), "{message}");
        }
    }

    #[test]
    fn misspelled_label_gets_a_warning() {
        let accepted = accept(&labeled("swarm.reschedule_after", "10s"), None).unwrap();
        assert!(accepted.warnings[0].contains("swarm.reschedule-after?"), "{:?}", accepted.warnings);
    }

    #[test]
    fn invalid_label_from_an_older_release_gets_a_warning() {
        let mut older = read(&labeled("tier", "1")).unwrap();
        older.labels = swarm_model::Labels::from([(CANARY_LABEL.into(), "yes".into())]).into();
        let accepted = accept(&labeled(CANARY_LABEL, "yes"), Some(&older)).unwrap();
        assert!(accepted.warnings[0].contains("no canaries"), "{:?}", accepted.warnings);
    }

    #[test]
    fn restricted_views_have_no_command_or_environment_of_a_step() {
        let spec = read(&hooked(r#"[{"command": ["s3cr3t"], "environment": ["PW=s3cr3t"]}]"#)).unwrap();
        let shows = |view: SpecView| view.document(&spec).contains("s3cr3t");
        assert_eq!([SpecView::Whole, SpecView::Catalog, SpecView::Viewer].map(shows), [true, false, false]);
    }
}
