//! Compares the hooks of two specs, and says which updates will run a hook or wait at canaries.

use super::changes::{Change, has_other_container, is_pinned_tag};
use super::graph::required;
use super::{Action, Deployed, Part, Plan, Step};
use crate::gate_labels::{replace_step_images, step_images};
use swarm_model::{Labels, PRE_START_LABEL, Until};
use swarm_spec::{HookStep, canaries, hook_steps, image};

/// Names only the keys of a step, because their values may be secret.
pub fn step_changes(before: &[HookStep], now: &[HookStep]) -> Vec<Change> {
    let change = |index: usize| match (before.get(index), now.get(index), index + 1) {
        (None, _, number) => Some(Change::HookStepAdded(number)),
        (_, None, number) => Some(Change::HookStepRemoved(number)),
        (Some(old), Some(new), number) => changed_step(number, old, new),
    };
    (0..before.len().max(now.len())).filter_map(change).collect()
}

fn changed_step(number: usize, old: &HookStep, new: &HookStep) -> Option<Change> {
    let HookStep { command, image, user, working_dir, environment, privileged, timeout_ms } = old;
    let keys = [
        ("command", *command != new.command),
        ("image", image::canonical(image) != image::canonical(&new.image)),
        ("user", *user != new.user),
        ("working_dir", *working_dir != new.working_dir),
        ("environment", *environment != new.environment),
        ("privileged", *privileged != new.privileged),
        ("x-timeout", *timeout_ms != new.timeout_ms),
    ];
    let keys = Vec::from_iter(keys.into_iter().filter_map(|(key, has_changed)| has_changed.then_some(key)));
    (!keys.is_empty()).then_some(Change::HookStepChanged { number, keys })
}

/// A tag that was not resolved again keeps its digest. Unchanged steps keep the text of their label, since another text would run them again.
pub fn keep_existing_steps(labels: &mut Labels, existing: &Labels) {
    let running = step_images(existing);
    replace_step_images(labels, |wanted| running.iter().find(|image| is_pinned_tag(wanted, image)).cloned());
    if let (Ok(before), Ok(now), Some(text)) =
        (hook_steps(existing), hook_steps(labels), existing.get(PRE_START_LABEL))
        && step_changes(&before, &now).is_empty()
    {
        labels.insert(PRE_START_LABEL.to_owned(), text.clone());
    }
}

impl Plan {
    /// Says which services will run a hook or wait at canaries, and whom they hold back. A rollback does none of this.
    pub fn gate_notes(&self, deployed: &Deployed) -> Vec<String> {
        let stays = |step: &&Step| !matches!(step.action, Action::RemoveService { .. });
        let of_services = self.steps.iter().filter(|step| !step.is_release() && step.part != Part::Prepare);
        let steps = Vec::from_iter(of_services.filter(stays));
        let mut notes = Vec::from_iter(steps.iter().filter_map(|step| gate_note(step, deployed)));
        for Step { name, .. } in steps.iter().filter(|step| step.group.is_some()) {
            if let Some(held) = held_back(&steps, name, Until::Migrated) {
                notes.push(format!(
                    "the pre_start steps of service \"{name}\" hold back the services with the same image: {held}; if the steps \
                     need such a service, add it to `depends_on`"
                ));
            }
            if let Some(held) = held_back(&steps, name, Until::Promoted) {
                notes.push(format!("until it is promoted, service \"{name}\" holds back {held}"));
            }
        }
        notes
    }
}

fn held_back(steps: &[&Step], service: &str, until: Until) -> Option<String> {
    let wait = required(service, until);
    let held = steps.iter().filter(|step| step.after.contains(&wait));
    let names = Vec::from_iter(held.map(|step| format!("\"{}\"", step.name)));
    (!names.is_empty()).then(|| names.join(", "))
}

fn gate_note(step: &Step, deployed: &Deployed) -> Option<String> {
    let (spec, has_canaries) = match &step.action {
        Action::CreateService(spec) | Action::UpdateService { spec, .. } if step.is_of_new_service() => {
            (spec, false)
        }
        Action::UpdateService { spec, changes, .. }
            if changes.contains(&Change::RetryHook)
                || has_other_container(&deployed.services.get(&step.name)?.spec, spec, changes) =>
        {
            (spec, canaries(&spec.labels).is_ok_and(|count| count > 0))
        }
        _ => return None,
    };
    let gates = match (spec.labels.contains_key(PRE_START_LABEL), has_canaries) {
        (true, true) => "runs its pre_start steps first, then updates its canaries and waits for promotion",
        (true, false) => "runs its pre_start steps first",
        (false, true) => "updates its canaries and waits for promotion",
        (false, false) => return None,
    };
    Some(format!("service \"{}\" {gates}", step.name))
}

#[cfg(test)]
mod tests {
    use crate::plan::Action;
    use crate::plan::tests::{cluster_with, plan_for};

    fn file(steps: &str, canaries: u32, keys: &str) -> String {
        let deploy = format!("deploy: {{replicas: 3, update_config: {{x-canary: {canaries}}}}}");
        format!("services: {{web: {{image: w, pre_start: [{steps}], {deploy}, {keys}}}}}")
    }

    #[test]
    fn plan_names_the_keys_of_steps_and_none_of_their_values() {
        let deployed = cluster_with(&file("{command: a}", 1, ""));
        let steps = "{command: s3cr3t, environment: [PW=s3cr3t]}, {command: s3cr3t}";
        let plan = plan_for(&file(steps, 2, "environment: [forgotten]"), &deployed);
        let hook = "pre_start step 1 command environment, add pre_start step 2";
        assert_eq!(
            plan.lines(),
            [format!("~ service shop_web: environment forgotten, {hook}, canaries 1 → 2")]
        );
        assert_eq!(plan.public_lines(), [format!("~ service shop_web: environment, {hook}, canaries")]);
    }

    #[test]
    fn only_a_new_container_is_announced_to_run_the_hook() {
        let deployed = cluster_with(&file("{command: a}", 1, ""));
        let notes = |text: String| plan_for(&text, &deployed).gate_notes(&deployed);
        assert!(notes(file("{command: a}", 2, "")).is_empty());
        assert!(
            notes(file("{command: a}", 1, "user: u"))[0].contains("steps first, then updates its canaries")
        );
    }

    #[test]
    fn unresolved_tag_of_a_step_keeps_its_digest() {
        let with = |image: &str| file(&format!("{{command: a, image: '{image}'}}"), 0, "");
        let deployed = cluster_with(&with("tool:1@sha256:aa"));
        assert!(plan_for(&with("docker.io/library/tool:1"), &deployed).lines().is_empty());
        for image in ["tool:1@sha256:bb", "tool:2"] {
            assert_eq!(
                plan_for(&with(image), &deployed).lines(),
                ["~ service shop_web: pre_start step 1 image"]
            );
        }
    }

    #[test]
    fn same_files_retry_a_failed_hook_without_a_new_container() {
        let text = file("{command: a}", 1, "");
        let mut deployed = cluster_with(&text);
        assert!(plan_for(&text, &deployed).lines().is_empty());
        let known = deployed.services.get_mut("shop_web").unwrap();
        (known.has_failed_hook, known.is_rollout_paused, known.is_backing_off) = (true, true, true);
        let plan = plan_for(&text, &deployed);
        assert_eq!(plan.lines(), ["~ service shop_web: retry pre_start"]);
        let Action::UpdateService { spec, is_redeploy: true, .. } = &plan.steps[0].action else {
            panic!("{plan:?}")
        };
        assert_eq!(spec.task.force_update, 0);
    }
}
