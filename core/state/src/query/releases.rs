//! Reads the histories of stacks.

use crate::{PlanBasis, Refusal, Stage, State};
use swarm_model::{
    ImageRef, Release, ReleaseRun, ReleaseWait, RequestId, Service, StackHistory, StoredSpec, is_derived_job,
    stack_name,
};

impl State {
    pub fn history(&self, stack: &str) -> Option<&StackHistory> {
        self.tables.histories.get(stack).map(|history| &**history)
    }

    /// Sorted by stack.
    pub fn histories(&self) -> impl ExactSizeIterator<Item = &StackHistory> {
        self.tables.histories.values().map(|history| &**history)
    }

    pub fn stage(&self, id: &RequestId) -> Option<&Stage> {
        self.tables.stages.get(id).map(|stage| &**stage)
    }

    pub fn stages(&self) -> impl Iterator<Item = &Stage> {
        self.tables.stages.values().map(|stage| &**stage)
    }

    /// Finds a service that the stack owns, or to which an admin has given its label.
    pub fn service_of_stack(&self, stack: &str, name: &str) -> Option<&Service> {
        let service = self.service_named(&name.parse().ok()?)?;
        [service.stack.as_deref(), stack_name(&service.spec.labels)].contains(&Some(stack)).then_some(service)
    }

    /// The open release that changes this service, or waits for it.
    pub fn release_involving(&self, service: &Service) -> Option<(&Release, &ReleaseRun)> {
        let running = self.history(service.stack.as_deref()?)?.running();
        running.filter(|(_, run)| run.involves(service.spec.name.as_str()))
    }

    /// The specs that the stack's open release has yet to give to services, in the order of its steps.
    pub fn pending_specs<'s>(&'s self, stack: &str) -> impl Iterator<Item = &'s StoredSpec> + use<'s> {
        let run = self.history(stack).and_then(StackHistory::running).map(|(_, run)| run);
        let steps = run.and_then(|run| Some(run.steps.iter().zip(&self.stage(&run.stage)?.steps)));
        steps
            .into_iter()
            .flatten()
            .filter(|(step, _)| step.is_pending())
            .filter_map(|(_, staged)| staged.spec())
    }

    /// The release that this request has committed.
    pub fn committed_by(&self, stack: &str, request: RequestId) -> Option<u32> {
        let mut releases = self.history(stack)?.releases.iter();
        Some(releases.find(|release| release.run.as_ref().is_some_and(|run| run.request == request))?.number)
    }

    /// Rejects a plan that would undo a change which its client has not seen, or a deploy that began later.
    pub fn check_basis(&self, stack: &str, basis: &PlanBasis, requested_ms: u64) -> Result<(), Refusal> {
        let releases = self.history(stack).into_iter().flat_map(|history| &history.releases);
        let mut unknown = releases.filter(|release| release.number > basis.known_release);
        let began_ms =
            |release: &Release| release.run.as_ref().map_or(release.started_ms, |run| run.requested_ms);
        if let Some(newer) = unknown.rfind(|release| began_ms(release) > requested_ms) {
            return Err(Refusal::NewerRelease { stack: stack.into(), number: newer.number });
        }
        let owned = self.services().filter(|service| service.stack.as_deref() == Some(stack));
        let mut planned = owned.filter(|service| {
            stack_name(&service.spec.labels) == Some(stack) && !is_derived_job(&service.spec.labels)
        });
        let is_current = planned.all(|service| basis.services.iter().any(|(id, _)| *id == service.id))
            && basis
                .services
                .iter()
                .all(|(id, seen)| self.service(id).is_some_and(|service| service.is_unchanged_since(*seen)))
            && basis.files.iter().all(|(id, seen)| self.file(id).is_some_and(|file| file.revision == *seen));
        if is_current { Ok(()) } else { Err(Refusal::PlanOutdated(stack.into())) }
    }

    /// True if the release has no result yet, and the canaries of one of its services are stable.
    pub fn awaits_promotion(&self, release: &Release) -> bool {
        if let Some(run) = &release.run {
            return release.result.is_none() && run.wait == Some(ReleaseWait::Promotion);
        }
        let mut services = release.awaited.values().flatten().filter_map(|awaited| self.service(&awaited.id));
        !release.awaits_change() && services.any(|service| service.promotable_since_ms().is_some())
    }

    /// The releases that need an image, each with its stack.
    pub fn releases_using<'s>(&'s self, image: &'s ImageRef) -> impl Iterator<Item = (&'s str, &'s Release)> {
        let releases = self
            .histories()
            .flat_map(|history| history.releases.iter().map(move |release| (&*history.stack, &**release)));
        releases.filter(move |(_, release)| release.images().any(|used| used == image))
    }
}
