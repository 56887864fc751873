//! Reads and rewrites the labels `swarm.pre-start` and `swarm.canary`. An invalid label, which a manager rejects, stays as it is.

use swarm_model::{CANARY_LABEL, Labels, PRE_START_LABEL};
use swarm_spec::{HookStep, canaries, hook_label, hook_steps};

/// Removes the label of the hook, and returns its steps.
pub fn take_steps(labels: &mut Labels) -> Vec<HookStep> {
    let Ok(steps) = hook_steps(labels) else { return Vec::new() };
    labels.remove(PRE_START_LABEL);
    steps
}

/// Removes the label of the canaries, and returns their number.
pub fn take_canaries(labels: &mut Labels) -> u32 {
    let Ok(count) = canaries(labels) else { return 0 };
    labels.remove(CANARY_LABEL);
    count
}

/// The images that steps name instead of the service's image.
pub fn step_images(labels: &Labels) -> Vec<String> {
    let steps = hook_steps(labels).unwrap_or_default();
    steps.into_iter().map(|step| step.image).filter(|image| !image.is_empty()).collect()
}

/// Replaces each of the [`step_images`] for which `replacement` returns another one.
pub fn replace_step_images(labels: &mut Labels, replacement: impl Fn(&str) -> Option<String>) {
    let mut steps = hook_steps(labels).unwrap_or_default();
    for step in steps.iter_mut().filter(|step| !step.image.is_empty()) {
        if let Some(image) = replacement(&step.image) {
            step.image = image;
        }
    }
    if !steps.is_empty() {
        labels.insert(PRE_START_LABEL.to_owned(), hook_label(&steps));
    }
}
