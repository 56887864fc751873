//! Reads a stack's history, for `stack history` and `stack rollback`.

use super::scope;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::verbs::level;
use std::collections::BTreeMap;
use swarm_model::{NetworkSpec, RELEASES_LEVEL, Rescale, SecretOrConfigKind, StepWait};
use swarm_proto::all_pages;
use swarm_proto::v1::{self, ReleaseState};
use swarm_spec::{SecretOrConfigDocument, ServiceSpec};
use swarm_stack::release::{RecordedFile, RecordedRelease};

pub struct History<'h> {
    client: &'h Client,
    stack: &'h str,
    /// The start of a command for the same cluster.
    swarmctl: &'h str,
    /// Oldest first, and never empty.
    pub releases: Vec<v1::Release>,
    /// 0 if there is none, and `None` from an older manager.
    rollback_target: Option<u32>,
}

impl<'h> History<'h> {
    pub async fn read(client: &'h Client, target: &'h Target, stack: &'h str) -> Result<Self, CliError> {
        scope::check_stack(client, stack).await?;
        level::require(client, RELEASES_LEVEL, "the history of a stack").await?;
        let list = |request| async move { client.control().list_releases(request).await };
        let v1::ListReleasesResponse { releases, rollback_target } =
            client.read(v1::ListReleasesRequest { stack: stack.to_owned() }, list).await?;
        if releases.is_empty() {
            return Err(CliError::NotFound(format!("stack \"{stack}\" has no history")).with_help(
                "only `swarmctl stack deploy` records releases; `swarmctl stack ls` lists the stacks",
            ));
        }
        Ok(Self { client, stack, swarmctl: &target.command, releases, rollback_target })
    }

    pub fn find(&self, number: u32) -> Result<&v1::Release, CliError> {
        let is_gone = self.releases.iter().any(|release| release.number > number);
        let cause = if is_gone { "is no longer kept" } else { "does not exist" };
        let found = self.releases.iter().find(|release| release.number == number);
        found.ok_or_else(|| {
            CliError::NotFound(format!("release {number} of stack \"{}\" {cause}", self.stack))
                .with_help(self.list_help())
        })
    }

    /// The kept releases before this one, newest first.
    pub fn before(&self, number: u32) -> impl Iterator<Item = &v1::Release> {
        self.releases.iter().rev().filter(move |release| release.number < number)
    }

    /// The release to which a rollback without `--to` returns.
    pub fn rollback_target(&self) -> Option<u32> {
        match self.rollback_target {
            Some(number) => (number != 0).then_some(number),
            None => self.last_success_before(self.releases.last()?.number),
        }
    }

    pub fn last_success_before(&self, number: u32) -> Option<u32> {
        self.before(number)
            .find(|release| release.state() == ReleaseState::Succeeded && release.undone_services.is_empty())
            .map(|found| found.number)
    }

    pub fn list_help(&self) -> String {
        format!("`{} stack history {}` lists the releases", self.swarmctl, self.stack)
    }

    pub async fn fetch(&self, number: u32) -> Result<v1::GetReleaseResponse, CliError> {
        let client = self.client;
        let request = v1::GetReleaseRequest { stack: self.stack.to_owned(), number, page: None };
        let fetch =
            |page| client.read(page, move |page| async move { client.control().get_release(page).await });
        all_pages(request, fetch).await
    }

    pub fn parse(&self, number: u32, response: v1::GetReleaseResponse) -> Result<RecordedRelease, CliError> {
        let unreadable = |error: String| CliError::Failed(format!("cannot read release {number}: {error}"));
        let mut release =
            RecordedRelease { stack: self.stack.to_owned(), number, ..RecordedRelease::default() };
        let mut network_names = BTreeMap::new();
        for network in response.networks {
            let spec = NetworkSpec::try_from(network.spec.unwrap_or_default());
            let spec = spec.map_err(|error| unreadable(error.to_string()))?;
            network_names.insert(network.id, spec.name.to_string());
            release.networks.insert(spec.name.to_string(), spec);
        }
        for service in response.services {
            let mut spec =
                ServiceSpec::parse(&service.document).map_err(|error| unreadable(error.to_string()))?;
            for attachment in spec.networks_mut() {
                if let Some(name) = network_names.get(&attachment.target) {
                    attachment.target.clone_from(name);
                }
            }
            let waits: Result<Vec<_>, _> = service.depends_on.into_iter().map(StepWait::try_from).collect();
            release
                .dependencies
                .insert(service.name.clone(), waits.map_err(|error| unreadable(error.to_string()))?);
            if let Some(v1::Rescale { from, to }) = service.rollback_rescale {
                release.rescales.insert(service.name.clone(), Rescale { from, to });
            }
            release.services.insert(service.name, spec);
        }
        for v1::ReleasedFile { name, version, is_config, document, is_current, .. } in response.files {
            let kind = if is_config { SecretOrConfigKind::Config } else { SecretOrConfigKind::Secret };
            let document = SecretOrConfigDocument::parse(&document).unwrap_or_default();
            release.files.entry((kind, name)).or_default().push(RecordedFile {
                version,
                document,
                is_current,
            });
        }
        Ok(release)
    }
}

/// True if the caller's role gets only a part of the specs.
pub fn is_redacted(release: &v1::GetReleaseResponse) -> bool {
    release.services.iter().any(|service| service.is_redacted)
}
