//! Decides which commands a deployer may propose. A command that is not listed here is rejected.

use crate::violation::{Violation, excerpt};
use crate::{aliases, allow_list, backups, volumes};
use alloc::boxed::Box;
use alloc::sync::Arc;
use swarm_model::{
    ClusterImage, DEPLOYER_LEVEL, Grants, ImageRef, SAFE_DEFAULTS_LEVEL, SecretOrConfig, SecretOrConfigId,
    Service, ServiceId, StoredSpec, is_derived_job, short_name,
};
use swarm_state::{Command, CreateNetwork, CreateService, ServiceChange, State, UpdateFile, UpdateService};

pub struct CommandCheck<'s> {
    pub state: &'s State,
    pub grants: &'s Grants,
}

impl CommandCheck<'_> {
    /// Also sets the `checked_volumes` of a service spec.
    pub fn confine(&self, command: &mut Command) -> Result<(), Violation> {
        match command {
            Command::CreateService(create) => self.create_service(create),
            Command::UpdateService(update) => self.update_service(update),
            Command::RemoveService { service }
                if self.state.service(service).is_some_and(|job| self.is_plain_derived_job(job)) =>
            {
                Ok(())
            }
            Command::RemoveService { service } => self.controlled_service(service).map(drop),
            Command::ChangeRun(run) => {
                let owner = self.state.service(&run.service).and_then(|job| self.state.step_owner(job));
                self.controlled_service(&owner.map_or(run.service, |owner| owner.id)).map(drop)
            }
            Command::MoveTasks(moves) => self.controlled_service(&moves.service).map(drop),
            Command::CreateNetwork(create) => self.create_network(create),
            Command::RemoveNetwork { network } => match self.state.network(network) {
                Some(found) if self.grants.owns(&found.stack) && !found.predefined => Ok(()),
                _ => Err(Violation::outside("network", network)),
            },
            Command::CreateFile(create) => {
                let holder =
                    self.state.files().find(|file| file.kind == create.kind && file.name == create.name);
                self.check_new_name(&create.name, holder.map(|file| &file.stack))?;
                allow_list::check_secret_or_config(self.grants, &create.document)
            }
            Command::UpdateFile(update) => self.update_file(update),
            Command::RemoveFile { file } => self.own_file(file).map(drop),
            Command::AddImage(image) => self.add_image(image),
            Command::RemoveImage { reference, .. } => self.check_own_image(reference),
            Command::ChangeHistory(change) if change.stack == self.grants.stack => Ok(()),
            Command::ChangeHistory(change) => Err(Violation::OtherStack(excerpt(&change.stack))),
            Command::ChangeBackups(change) => backups::check(self.state, self.grants, change),
            Command::Promote(promote) => self.controlled_service(&promote.service).map(drop),
            _ => Err(Violation::Command),
        }
    }

    fn create_service(&self, create: &mut CreateService) -> Result<(), Violation> {
        let spec = &mut create.spec;
        self.check_new_name(
            spec.name.as_str(),
            self.state.service_named(&spec.name).map(|other| &other.stack),
        )?;
        self.check_next_spec(create.id, spec)?;
        spec.checked_volumes = volumes::checked_by_nodes(self.grants, spec, None);
        Ok(())
    }

    fn update_service(&self, update: &mut UpdateService) -> Result<(), Violation> {
        let service = self.controlled_service(&update.service)?;
        let before = Some(&*service.spec);
        let spec = match &mut update.change {
            ServiceChange::To(spec) => {
                spec.checked_volumes = volumes::checked_by_nodes(self.grants, spec, before);
                &**spec
            }
            ServiceChange::Back => match service.rollback_target() {
                Some(target) => &*target.spec,
                // `apply` rejects the command.
                None => return Ok(()),
            },
        };
        self.check_next_spec(service.id, spec)?;
        self.check_automatic_rollback(service, spec)
    }

    /// A deployer can make its update fail. That must not bring back rights that an admin has just removed from the service.
    fn check_automatic_rollback(&self, service: &Service, next: &StoredSpec) -> Result<(), Violation> {
        // An unchanged spec retries a paused rollout and keeps `previous`, even if the service has become stable since the pause.
        let may_keep_previous = !service.is_good || service.is_paused();
        let may_get_safe_defaults = service.had_stable_version
            || (service.is_good && self.state.feature_level() >= SAFE_DEFAULTS_LEVEL);
        match &service.previous {
            Some(stable) if may_keep_previous && next.may_roll_back(may_get_safe_defaults) => {
                allow_list::check_service(self.state, self.grants, &stable.spec)
                    .map_err(|cause| Violation::RollbackTarget(Box::new(cause)))
            }
            _ => Ok(()),
        }
    }

    pub fn check_next_spec(&self, id: ServiceId, spec: &StoredSpec) -> Result<(), Violation> {
        let Self { state, grants } = *self;
        allow_list::check_service(state, grants, spec)?;
        if let Some(missing) = spec.files.iter().find(|used| state.file(&used.file).is_none()) {
            return Err(Violation::outside(missing.kind.as_str(), missing.file));
        }
        let mut of_routes = spec.routes.iter().flat_map(|route| route.secrets());
        if let Some(missing) = of_routes.find(|name| state.secret_named(name).is_none()) {
            return Err(Violation::outside("secret", missing));
        }
        // A service keeps the images that an admin gave it.
        let stored = state.service(&id).map(Service::images).unwrap_or_default();
        for reference in spec.images.iter().filter(|reference| !stored.contains(reference)) {
            self.check_own_image(reference)?;
        }
        aliases::check(state, grants, id, spec)?;
        // An older node mounts any volume, and publishes the ports that an image's label names.
        match state.nodes().find(|node| node.engine.is_some() && node.features < DEPLOYER_LEVEL) {
            Some(node) => Err(Violation::OldNode(node.hostname.clone())),
            None => Ok(()),
        }
    }

    fn create_network(&self, create: &CreateNetwork) -> Result<(), Violation> {
        let CreateNetwork { spec, is_ingress, id: _, avoid: _ } = create;
        if *is_ingress {
            return Err(Violation::Command);
        }
        self.check_new_name(
            spec.name.as_str(),
            self.state.network_named(&spec.name).map(|other| &other.stack),
        )?;
        allow_list::check_network(self.grants, spec)
    }

    /// New data reaches every service that mounts the secret or config, and can be code for it.
    fn update_file(&self, update: &UpdateFile) -> Result<(), Violation> {
        let file = self.own_file(&update.file)?;
        allow_list::check_secret_or_config(self.grants, &update.document)?;
        let Some(data) = &update.data else { return Ok(()) };
        let is_new = *data != file.data;
        if is_new {
            self.check_routes_using(file)?;
        }
        let gets_data = |service: &&Service| {
            service
                .spec
                .files
                .iter()
                .any(|used| used.file == file.id && (is_new || used.version != file.version))
        };
        for service in
            self.state.services().filter(gets_data).filter(|service| !self.is_plain_derived_job(service))
        {
            if !self.grants.owns(&service.stack) {
                return Err(Violation::SharedFile(file.name.clone()));
            }
            self.controlled_service(&service.id)?;
            self.check_automatic_rollback(service, &service.spec)?;
        }
        Ok(())
    }

    /// A new certificate or htpasswd file takes effect at once for every route that names the secret.
    fn check_routes_using(&self, file: &SecretOrConfig) -> Result<(), Violation> {
        for (route, service) in self.state.routes() {
            if self.state.route_secrets(route).all(|secret| secret.id != file.id) {
                continue;
            }
            if !self.grants.owns(&service.stack) {
                return Err(Violation::SharedFile(file.name.clone()));
            }
            allow_list::check_route(self.state, self.grants, route)?;
        }
        Ok(())
    }

    /// Only a manager's handlers make this command, once a majority has the blobs.
    fn add_image(&self, image: &ClusterImage) -> Result<(), Violation> {
        let is_own = |image: &ClusterImage| self.grants.owns(&image.stack);
        let may_add = is_own(image)
            && image.reference.is_of_stack(Some(self.grants.stack.as_str()))
            && self.state.image(&image.reference).is_none_or(is_own);
        if may_add { Ok(()) } else { Err(Violation::outside("image", image.reference.path())) }
    }

    fn check_own_image(&self, reference: &ImageRef) -> Result<(), Violation> {
        match self.state.image(reference) {
            Some(image) if self.grants.owns(&image.stack) => Ok(()),
            _ => Err(Violation::UnknownImage(reference.clone())),
        }
    }

    /// `holder` is the owner of the object that already has the name.
    fn check_new_name(&self, name: &str, holder: Option<&Option<Arc<str>>>) -> Result<(), Violation> {
        if short_name(&self.grants.stack, name).is_none() {
            return Err(Violation::Prefix { name: excerpt(name), stack: self.grants.stack.clone() });
        }
        if holder.is_some_and(|stack| !self.grants.owns(stack)) {
            return Err(Violation::NameTaken(name.into()));
        }
        Ok(())
    }

    fn controlled_service(&self, id: &ServiceId) -> Result<&Service, Violation> {
        let service = self.state.service(id).ok_or_else(|| Violation::outside("service", id))?;
        allow_list::check_deployed(self.state, self.grants, service, &service.spec)?;
        Ok(service)
    }

    /// The job of a step or of `service run` has reserved labels, but must not hold up a deploy. It never gets a second container.
    fn is_plain_derived_job(&self, job: &Service) -> bool {
        self.grants.owns(&job.stack) && is_derived_job(&job.spec.labels) && !job.spec.has_host_rights
    }

    fn own_file(&self, id: &SecretOrConfigId) -> Result<&SecretOrConfig, Violation> {
        let file = self.state.file(id).filter(|file| self.grants.owns(&file.stack));
        file.ok_or_else(|| Violation::outside("secret or config", id))
    }
}
