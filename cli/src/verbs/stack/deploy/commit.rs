//! Hands a whole plan to the cluster, whose leader carries it out.

use super::apply::Deployment;
use super::record::bounded_changes;
use crate::client::{request_id, within};
use crate::error::{CliError, exit};
use crate::render::service::labels;
use crate::verbs::stack::follow::{elapsed_ms, wait_help};
use swarm_model::is_derived_job;
use swarm_proto::{ErrorReason, v1};
use swarm_stack::plan::Plan;
use tonic::{Code, Status};

impl Deployment<'_> {
    /// Returns `None` if the plan is outdated.
    pub(super) async fn commit(&self, plan: &Plan) -> Result<Option<v1::CommitReleaseResponse>, CliError> {
        let mut requests = self.requests(plan);
        let mut steps = Vec::new();
        for planned in plan.release_steps() {
            steps.push(v1::CommitReleaseRequest {
                header: None,
                step: Some((&planned.outline).into()),
                change: requests.planned_change(planned.step)?,
                depends_on: planned.depends_on.iter().map(Into::into).collect(),
            });
        }
        let header = self.header(plan, steps.len())?;
        match self.client.persist(|| within(super::check::DEADLINE, self.send(&header, &steps))).await {
            Err(error) if error.exit_code() == exit::UNAVAILABLE => Err(error
                .without_help()
                .with_context("the cluster has either the whole release or none of it")
                .with_help(wait_help(self.client.command(), &plan.stack))),
            result => result,
        }
    }

    fn header(&self, plan: &Plan, steps: usize) -> Result<v1::ReleaseHeader, CliError> {
        let services = self
            .cluster
            .services_of(&plan.stack)
            .filter(|service| !is_derived_job(&labels(&service.document)));
        let compared = self.stack.files.iter().filter(|file| file.contents.is_some());
        let files = compared.filter_map(|file| self.cluster.files.get(&(file.kind, file.name.clone())));
        Ok(v1::ReleaseHeader {
            stack: plan.stack.clone(),
            message: self.options.message.unwrap_or_default().to_owned(),
            restores: plan.restores.unwrap_or_default(),
            changes: bounded_changes(plan.public_lines()),
            orphaned_services: plan.orphans.clone(),
            steps: u32::try_from(steps).unwrap_or(u32::MAX),
            services: services.map(|service| (service.id.clone(), service.revision)).collect(),
            files: files.map(|file| (file.id.clone(), file.revision)).collect(),
            known_release: self.invocation.known_release,
            request_id: request_id()?,
            ..Default::default()
        })
    }

    async fn send(
        &self,
        header: &v1::ReleaseHeader,
        steps: &[v1::CommitReleaseRequest],
    ) -> Result<Option<v1::CommitReleaseResponse>, Status> {
        let header = v1::ReleaseHeader { elapsed_ms: elapsed_ms(self.invocation.began), ..header.clone() };
        let mut messages = vec![v1::CommitReleaseRequest { header: Some(header), ..Default::default() }];
        messages.extend_from_slice(steps);
        match self.client.control().commit_release(tokio_stream::iter(messages)).await {
            Ok(response) => Ok(Some(response.into_inner())),
            Err(status) if is_outdated(&status) => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// The plan has passed its validation, so an object that exists already was created since.
fn is_outdated(status: &Status) -> bool {
    ErrorReason::of(status) == Some(ErrorReason::OutOfSequence) || status.code() == Code::AlreadyExists
}
