//! The part of the cluster that a caller can see and change.

use crate::commands::CommandCheck;
use crate::violation::{Violation, excerpt};
use crate::{allow_list, backups, collisions};
use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use swarm_model::{
    Backup, ClusterImage, DnsName, Grants, ImageRef, Network, Purpose, Revision, SecretOrConfig,
    SecretOrConfigKind, Service, ServiceId, Task, User, UserId, UserRole, Volume, VolumeRestore, short_name,
};
use swarm_state::{Command, Confined, Refusal, State};

#[derive(Debug, Clone)]
pub enum StackScope {
    /// Only the caller's role limits it.
    Cluster,
    Deployer(UserId, Arc<Grants>),
}

impl StackScope {
    pub fn of(user: &User) -> Self {
        match user.role {
            // The default grants own nothing.
            UserRole::Deployer => Self::Deployer(user.id, user.grants.clone().unwrap_or_default()),
            UserRole::Viewer | UserRole::Operator | UserRole::Admin => Self::Cluster,
        }
    }

    /// `None` unless the caller is a deployer.
    pub fn grants(&self) -> Option<&Grants> {
        match self {
            Self::Cluster => None,
            Self::Deployer(_, grants) => Some(grants),
        }
    }

    /// `None` unless the caller is a deployer.
    pub fn stack(&self) -> Option<&str> {
        self.grants().map(|grants| grants.stack.as_str())
    }

    /// Checks a command, and returns the form in which it must be applied.
    pub fn admit(&self, state: &State, mut command: Command) -> Result<Command, Refusal> {
        let Self::Deployer(user, grants) = self else {
            return collisions::check(state, &command).map(|()| command);
        };
        CommandCheck { state, grants }.confine(&mut command)?;
        Ok(Command::Confined(Box::new(Confined { user: *user, checked_at: state.revision(), command })))
    }

    /// Removes from a rejection by `apply` what it says about other stacks.
    pub fn redact(&self, state: &State, refusal: Refusal) -> Refusal {
        let Some(grants) = self.grants() else { return refusal };
        let is_own =
            |name: &DnsName| state.service_named(name).is_some_and(|service| grants.owns(&service.stack));
        match &refusal {
            Refusal::NetworkOfService { network, service } if !is_own(service) => {
                Refusal::InUse(format!("network \"{network}\""))
            }
            Refusal::NetworkInUse { network, .. } => Refusal::InUse(format!("network \"{network}\"")),
            Refusal::FileInUse { kind, name, services } if !services.iter().all(is_own) => {
                Refusal::InUse(format!("{kind} {name:?}"))
            }
            Refusal::RouteConflict { route, service, .. } if !is_own(service) => {
                Refusal::InUse(format!("route {route:?}"))
            }
            Refusal::HostOfOtherStack { host, .. } => Refusal::InUse(format!("host \"{host}\"")),
            Refusal::ProxyPortTaken { port, user } if !is_own(user) => Refusal::InUse(format!("port {port}")),
            Refusal::TooManyReplicas { limit, .. } => {
                Refusal::Limit { what: "replicas".into(), limit: *limit }
            }
            Refusal::SpecsTooLarge { limit, .. } => {
                Refusal::Limit { what: "bytes of service specs".into(), limit: *limit }
            }
            // The sizes would show which layers other stacks have.
            Refusal::ImageStorageFull { stack: None, .. } => {
                let limit = state.image_usage(None).for_deployers().limit.try_into().unwrap_or(usize::MAX);
                Refusal::Limit { what: "bytes of images".into(), limit }
            }
            other => other.clone().without_other_stacks(is_own),
        }
    }

    /// Takes the `stack` field of a record.
    pub fn includes(&self, stack: &Option<Arc<str>>) -> bool {
        self.grants().is_none_or(|grants| grants.owns(stack))
    }

    /// Also true for a removed service whose tasks are still stopping.
    pub fn includes_service(&self, state: &State, id: &ServiceId) -> bool {
        let of_tasks = || state.tasks_of(id).map(|task| &task.stack).find(|stack| stack.is_some());
        self.includes(state.service(id).map(|service| &service.stack).or_else(of_tasks).unwrap_or(&None))
    }

    /// Also true for a shared network that the caller may join.
    pub fn includes_network(&self, network: &Network) -> bool {
        self.grants().is_none_or(|grants| allow_list::may_join(grants, network))
    }

    /// True for the records of the stack's volumes, and for those of other volumes that its services mount.
    pub fn includes_volume(&self, state: &State, volume: &Volume) -> bool {
        self.includes(&volume.stack)
            || state.service_named(&volume.service).is_some_and(|service| self.includes(&service.stack))
    }

    /// The part of a backup that the caller may see.
    pub fn narrow_backup(&self, state: &State, mut backup: Backup) -> Option<Backup> {
        let Some(grants) = self.grants() else { return Some(backup) };
        backup.volumes.retain(|volume| grants.owns(&volume.stack));
        (state.cluster()?.id == backup.cluster && !backup.volumes.is_empty()).then_some(backup)
    }

    pub fn check_restore(&self, state: &State, restore: &VolumeRestore) -> Result<(), Refusal> {
        Ok(self.grants().map_or(Ok(()), |grants| backups::check_restore(state, grants, restore))?)
    }

    /// False if a record names a service of another stack. Only its name tells the stack of a removed service.
    pub fn includes_user_of(&self, state: &State, volume: &Volume) -> bool {
        let Some(grants) = self.grants() else { return true };
        match state.service_named(&volume.service) {
            Some(service) => grants.owns(&service.stack),
            None => short_name(&grants.stack, volume.service.as_str()).is_some(),
        }
    }

    /// Checks that the caller may run a command in a container of this version, or connect to it.
    pub fn check_exec(&self, state: &State, service: &ServiceId, version: Revision) -> Result<(), Refusal> {
        let Some(grants) = self.grants() else { return Ok(()) };
        if !grants.exec {
            return Err(Violation::Exec.into());
        }
        let found = state.service(service).and_then(|service| Some((service, service.spec_of(version)?)));
        let (service, spec) = found.ok_or_else(|| Violation::outside("service", service))?;
        Ok(allow_list::check_deployed(state, grants, service, spec)?)
    }

    pub fn service<'s>(
        &self,
        state: &'s State,
        reference: &str,
        purpose: Purpose,
    ) -> Result<&'s Service, Refusal> {
        self.narrow(state.resolve_service(reference, purpose), |service| self.includes(&service.stack))
            .unwrap_or_else(|| {
                Err(self.missing("service", reference, Refusal::ServiceNotFound(reference.into())))
            })
    }

    pub fn task<'s>(&self, state: &'s State, reference: &str, purpose: Purpose) -> Result<&'s Task, Refusal> {
        self.narrow(state.resolve_task(reference, purpose), |task| {
            self.includes_service(state, &task.service)
        })
        .unwrap_or_else(|| Err(Refusal::TaskNotFound(reference.into())))
    }

    pub fn network<'s>(
        &self,
        state: &'s State,
        reference: &str,
        purpose: Purpose,
    ) -> Result<&'s Network, Refusal> {
        self.narrow(state.resolve_network(reference, purpose), |network| self.includes_network(network))
            .unwrap_or_else(|| Err(network_outside_stack(reference)))
    }

    pub fn file<'s>(
        &self,
        state: &'s State,
        kind: SecretOrConfigKind,
        reference: &str,
        purpose: Purpose,
    ) -> Result<&'s SecretOrConfig, Refusal> {
        self.narrow(state.resolve_secret_or_config(kind, reference, purpose), |file| {
            self.includes(&file.stack)
        })
        .unwrap_or_else(|| {
            Err(self.missing(
                kind.as_str(),
                reference,
                Refusal::FileNotFound { kind, reference: reference.into() },
            ))
        })
    }

    pub fn image<'s>(&self, state: &'s State, reference: &ImageRef) -> Result<&'s ClusterImage, Refusal> {
        let image = state.image(reference).filter(|image| self.includes(&image.stack));
        image.ok_or_else(|| Violation::UnknownImage(reference.clone()).into())
    }

    /// `None` if the caller must not learn the result of a lookup. Even an ambiguous prefix says that other objects exist.
    fn narrow<'s, T>(
        &self,
        found: Result<&'s T, Refusal>,
        is_included: impl Fn(&T) -> bool,
    ) -> Option<Result<&'s T, Refusal>> {
        (self.grants().is_none() || found.as_ref().is_ok_and(|object| is_included(object))).then_some(found)
    }

    /// The error depends only on the reference: a name or ID that could be the stack's own is not found, and any other is not permitted.
    fn missing(&self, kind: &'static str, reference: &str, not_found: Refusal) -> Refusal {
        let has_prefix = self.grants().is_some_and(|grants| short_name(&grants.stack, reference).is_some());
        if has_prefix || reference.parse::<ServiceId>().is_ok() {
            not_found
        } else {
            Violation::outside(kind, reference).into()
        }
    }
}

/// The rejection for a network that a deployer cannot see.
pub fn network_outside_stack(reference: &str) -> Refusal {
    Violation::Network(excerpt(reference)).into()
}
