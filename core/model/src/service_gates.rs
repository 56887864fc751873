//! Tells where the current version of a service stands at its gates.

use crate::{HookFailure, HookRun, HookState, Service, ServiceId, Task};

impl Service {
    /// True while no task of the current version may start.
    pub fn awaits_hook(&self) -> bool {
        self.gates.awaiting_hook.contains(&self.container())
    }

    /// True while only canaries may run the current version.
    pub fn awaits_promotion(&self) -> bool {
        self.gates.awaiting_promotion.contains(&self.container())
    }

    /// True while some slots may not get the current version.
    pub fn is_gated(&self) -> bool {
        !self.gates.has_passed(self.container())
    }

    /// True if the task may run, and has a container that has not been promoted.
    pub fn is_canary(&self, task: &Task) -> bool {
        task.is_live()
            && !task.is_held
            && self.gates.awaiting_promotion.contains(&self.container_of(task.version))
    }

    /// True for a canary that a promotion would keep. Canaries of a superseded version are replaced.
    pub fn is_current_canary(&self, task: &Task) -> bool {
        self.is_canary(task) && self.container_of(task.version) == self.container()
    }

    /// The hook of the current container. `None` before its first step.
    pub fn current_hook(&self) -> Option<&HookRun> {
        let hook = self.gates.hook.as_ref();
        hook.filter(|hook| hook.container == self.container() && hook.state != HookState::Superseded)
    }

    /// True if the current container has no steps, or all of them have succeeded in its last hook.
    pub fn has_run_steps(&self) -> bool {
        self.spec.hook_steps == 0
            || self.current_hook().is_some_and(|hook| hook.state == HookState::Succeeded)
    }

    /// True if only a deploy has yet to let the current container start.
    pub fn awaits_start(&self) -> bool {
        self.gates.is_start_held && self.has_run_steps()
    }

    /// Why the hook of the current container has failed.
    pub fn hook_failure(&self) -> Option<&HookFailure> {
        match &self.current_hook()?.state {
            HookState::Failed(failure) => Some(failure),
            _ => None,
        }
    }

    /// The jobs of its last hook.
    pub fn step_jobs(&self) -> &[ServiceId] {
        self.gates.hook.as_ref().map_or(&[], |hook| &hook.jobs)
    }

    /// Since when the rollout has been waiting for an operator to promote the canaries.
    pub fn promotable_since_ms(&self) -> Option<u64> {
        self.gates.canaries_stable_ms.filter(|_| self.awaits_promotion() && self.is_in_update())
    }
}
