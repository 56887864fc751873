//! Finds the services that run the code for which a hook migrates. They form a group with the hook's service.

use super::graph::{Graph, StepId};
use super::rollout::Rollout;
use crate::gate_labels::step_images;
use crate::{ImageSource, Problem, Stack};
use std::collections::BTreeSet;
use swarm_model::{ImageRef, join_overlapping};
use swarm_spec::image;

/// The hook of a version that is being rolled out. It may have run already.
pub struct Hook<'r> {
    pub owner: &'r Rollout<'r>,
    /// The other services that roll out its code.
    pub followers: Vec<&'r Rollout<'r>>,
}

pub fn hooks<'r>(rollouts: &'r [Rollout<'r>], stack: &Stack, graph: &Graph) -> Vec<Hook<'r>> {
    let under_way = Vec::from_iter(rollouts.iter().filter(|rollout| rollout.is_under_way()));
    let mut hooks = Vec::new();
    for owner in rollouts.iter().filter(|rollout| rollout.has_hook() && rollout.is_under_way()) {
        let needed = graph.needed_by(owner.id);
        let mut followers = under_way.clone();
        followers.retain(|other| other.id != owner.id && shares_code(owner, other, stack));
        // A service that the hook needs must work without it. It only has to return with the group if it gets new code too.
        followers.retain(|other| !needed.contains(&other.id) || gets_new_code(owner, other));
        hooks.extend((!followers.is_empty()).then_some(Hook { owner, followers }));
    }
    hooks
}

/// Hooks that have a service in common form one group.
pub fn merge(hooks: &[Hook<'_>]) -> Vec<BTreeSet<StepId>> {
    let members =
        |hook: &Hook<'_>| hook.followers.iter().chain([&hook.owner]).map(|member| member.id).collect();
    join_overlapping(hooks.iter().map(members))
}

fn gets_new_code(owner: &Rollout<'_>, other: &Rollout<'_>) -> bool {
    other.changes_image() || (other.known.is_none() && owner.changes_image())
}

fn shares_code(owner: &Rollout<'_>, other: &Rollout<'_>, stack: &Stack) -> bool {
    let image = &other.spec.task.container.image;
    // A step often takes its client program from the image of the database that it migrates.
    let may_be_database = other.spec.task.has_writable_data() && !ImageRef::is_meant_by(image);
    is_same_image(&owner.spec.task.container.image, image)
        || is_same_build(&owner.service.source, &other.service.source, stack)
        || (!may_be_database && step_images(&owner.spec.labels).iter().any(|step| is_same_image(step, image)))
}

/// The cluster names a built image after each service that runs it, so only the digests are equal.
fn is_same_image(one: &str, other: &str) -> bool {
    match image::digest(one).zip(image::digest(other)) {
        Some((one, other)) => one == other,
        None => !one.is_empty() && image::has_same_tag(one, other),
    }
}

/// One build has a digest for each platform.
fn is_same_build(one: &ImageSource, other: &ImageSource, stack: &Stack) -> bool {
    match (one, other) {
        (ImageSource::Build(one), ImageSource::Build(other)) => {
            stack.builds.get(one) == stack.builds.get(other)
        }
        (ImageSource::SkippedBuild(one), ImageSource::SkippedBuild(other)) => one == other,
        _ => false,
    }
}

impl Hook<'_> {
    /// For a follower that cannot wait for the hook. `None` if it runs no new code.
    pub fn warn_of_early_start(&self, follower: &Rollout<'_>) -> Option<Problem> {
        let owner = &self.owner.service.name;
        let name = &follower.service.name;
        let reason = if self.owner.has_replicas() {
            format!("which waits for it; if it needs them, check `depends_on`, or move them to \"{name}\"")
        } else {
            format!("which has 0 replicas and cannot run them; if it needs them, move them to \"{name}\"")
        };
        let text = format!(
            "service \"{name}\" starts its new image before the pre_start steps of service \"{owner}\", {reason}"
        );
        let is_new =
            gets_new_code(self.owner, follower) || (follower.known.is_none() && !self.owner.has_replicas());
        (is_new && follower.has_replicas()).then(|| Problem::new(follower.service.at, text))
    }
}
