//! `stack deploy`: reads the files, and builds or resolves their images. `apply` does the rest.

mod anonymous;
mod apply;
mod build_choice;
mod buildx;
mod built;
mod check;
mod commit;
mod data;
mod deployed;
mod destination;
mod drive;
mod identity_files;
mod invocation;
mod notices;
mod project_files;
mod record;
mod requests;
pub mod rollback;
mod step_images;
mod values;

pub use check::check_changes;

use super::cluster::Cluster;
use super::problems::notes;
use super::read::StackFiles;
use super::scope;
use crate::args::connection::Selection;
use crate::args::stack::{DeployArgs, ResolveImage};
use crate::client::{Client, Target};
use crate::error::{CliError, exit};
use crate::verbs::image::expand_short;
use crate::verbs::level;
use crate::verbs::service::images::{Images, Lookup, check_login};
use crate::verbs::service::logins::Logins;
use crate::verbs::service::spec_of;
use apply::{Deployment, Options, report_conflicts};
use buildx::Buildx;
use built::{BuiltImages, keep_current_images, plan_builds};
use identity_files::IdentitySearch;
use invocation::{Attempt, Invocation};
use project_files::Shipment;
use std::collections::BTreeMap;
use swarm_model::{BACKUPS_LEVEL, IMAGES_LEVEL, ImageRef, RELEASES_LEVEL};
use swarm_spec::{MountType, image};
use swarm_stack::plan::{Comparison, Deployed, object_conflicts};
use swarm_stack::running::{note_build_variables, note_file_choice};
use swarm_stack::{BuildOptions, ImageSource, Stack};

/// Registry logins as in `X-Registry-Auth`, by the name of the service. Empty without `--with-registry-auth`.
type ServiceLogins = BTreeMap<String, String>;

/// The state of one run of the command.
struct Deploy<'d> {
    invocation: &'d Invocation<'d>,
    args: &'d DeployArgs,
    /// As it was last read.
    cluster: Cluster,
    stack: Stack,
    logins: ServiceLogins,
    files: Shipment,
}

pub async fn run(selection: &Selection, target: &Target, args: DeployArgs) -> Result<(), CliError> {
    let mut stack_files = StackFiles::open(&args.files, target.is_remote())?;
    let mut stack = stack_files.read(&args.stack, build_choice::options(&args))?;
    let target_of_file = destination::of_file(selection, stack.context.as_deref())?;
    if let Some(target) = &target_of_file {
        stack_files.set_remote(target.is_remote());
        stack = stack_files.read(&args.stack, build_choice::options(&args))?;
    }
    let target = target_of_file.as_ref().unwrap_or(target);
    let client = Client::connect(target).await?;
    let invocation = Invocation::begin(&client, &args.stack).await?;
    let prepared =
        client.persist(|| Deploy::prepare(&invocation, target, &args, &stack_files, stack.clone()));
    let mut buildx = None;
    let result = invocation.interruptible(async { prepared.await?.build_and_apply(&mut buildx).await }).await;
    if let Some(buildx) = buildx {
        buildx.clean_up().await;
    }
    result
}

impl<'d> Deploy<'d> {
    async fn prepare(
        invocation: &'d Invocation<'d>,
        target: &Target,
        args: &'d DeployArgs,
        stack_files: &StackFiles,
        mut stack: Stack,
    ) -> Result<Self, CliError> {
        let client = invocation.client;
        destination::announce(invocation, args).await?;
        if args.message.is_some() {
            level::require(client, RELEASES_LEVEL, "`--message`").await?;
        }
        let cluster = Cluster::read(client).await?;
        let reasons = build_choice::reasons(client, &cluster, &stack, args).await?;
        if !reasons.is_empty() {
            stack = stack_files.read(&args.stack, BuildOptions { reasons, ..build_choice::options(args) })?;
        }
        let running = Deployed { services: deployed::services(&cluster)?, ..Deployed::default() };
        values::keep_quotes(client, &args.stack, &running, &mut stack).await?;
        notes(&stack).for_each(|note| invocation.say_once(&note));
        build_choice::warn_about_unused_flags(&stack, args);
        check_scope(client, &args.stack, &stack, &cluster).await?;
        let files = project_files::pack(client, &cluster, &args.stack, &mut stack, target).await?;
        // An older manager would store the labels, and update all tasks without running a step.
        if stack.has_gates() {
            level::require(client, RELEASES_LEVEL, "deploying with `pre_start` or `x-canary`").await?;
        }
        if stack.has_backups() {
            level::require(client, BACKUPS_LEVEL, "deploying with `x-backup`").await?;
        }
        anonymous::renew(client, args, &cluster, &mut stack).await?;
        expand_short_images(client, &mut stack).await?;
        let logins = if args.with_registry_auth { read_logins(&stack)? } else { ServiceLogins::new() };
        keep_current_images(&mut stack, &cluster)?;
        note_file_choice(&mut stack, stack_files.choice, &running.services);
        note_build_variables(&mut stack, &running.services);
        values::check_unset(client, args, &cluster, &mut stack).await?;
        let has_builds = !stack.builds.is_empty();
        if has_builds || stack.services.iter().any(|service| ImageRef::is_meant_by(&service.image)) {
            level::require(client, IMAGES_LEVEL, "deploying images without a registry").await?;
        }
        Ok(Self { invocation, args, cluster, stack, logins, files })
    }

    /// The caller must clean up `buildx`, however the deploy ends.
    async fn build_and_apply(mut self, buildx: &mut Option<Buildx>) -> Result<(), CliError> {
        let invocation = self.invocation;
        let client = invocation.client;
        let mut built = BuiltImages::default();
        if !self.stack.builds.is_empty() {
            self.check_before_build().await?;
            let (mut bake, builds) = plan_builds(&self.stack, &client.persist(|| client.nodes()).await?)?;
            if let Some(repository) = &self.args.build_cache {
                // The dry run of another commit must not replace the cache of the deployed one.
                bake.add_caches(&format!("{repository}:{}", self.args.stack), !self.args.dry_run);
            }
            let buildx = buildx.insert(Buildx::new(bake)?);
            let identities = IdentitySearch::start(&self.stack);
            built = BuiltImages::build(buildx, &builds, &self.args.stack, &mut self.stack).await?;
            identities.warn().await;
            // The cluster may have changed during the build.
            self.cluster = client.persist(|| Cluster::read(client)).await?;
        }
        let images = self.pin_images().await?;
        invocation.until_current(async || self.attempt(&images, &mut built).await).await
    }

    /// A build can take minutes, so a missing secret is reported first.
    async fn check_before_build(&self) -> Result<(), CliError> {
        let client = self.invocation.client;
        let deployed = client.persist(|| deployed::outline(client, &self.cluster)).await?;
        match object_conflicts(&self.args.stack, &self.stack, &deployed).as_slice() {
            [] => Ok(()),
            conflicts => Err(report_conflicts(&self.stack, conflicts)),
        }
    }

    async fn attempt(&mut self, images: &Images, built: &mut BuiltImages<'_>) -> Result<Attempt, CliError> {
        let client = self.invocation.client;
        self.cluster = client.persist(|| Cluster::read(client)).await?;
        keep_current_images(&mut self.stack, &self.cluster)?;
        let deployed = &client.persist(|| self.read_deployed(images)).await?;
        let Self { invocation, args, cluster, stack, logins, files } = &*self;
        let DeployArgs { dry_run, prune, detach, .. } = **args;
        let options = Options { name: &args.stack, dry_run, prune, detach, message: args.message.as_deref() };
        let deployment = Deployment { invocation, client, cluster, stack, deployed, logins, files, options };
        deployment.apply(&deployment.plan()?, built).await
    }

    async fn pin_images(&mut self) -> Result<Images, CliError> {
        let client = self.invocation.client;
        let Self { args, cluster, stack, logins, .. } = self;
        for service in stack.services.iter().filter(|service| service.source != ImageSource::Named) {
            logins.remove(&service.name);
        }
        let mut lookups = image_lookups(stack, cluster, logins, args.resolve_image);
        step_images::add_lookups(&mut lookups, stack, cluster, logins, args.resolve_image);
        let images =
            client.persist(|| Images::look_up(client, lookups.clone(), "--resolve-image never")).await?;
        stack.services.iter_mut().for_each(|service| images.pin(&mut service.spec.task));
        stack.services.iter_mut().for_each(|service| images.pin_steps(&mut service.spec.labels));
        Ok(images)
    }

    /// Collects what the plan needs to know about the cluster.
    async fn read_deployed(&self, images: &Images) -> Result<Deployed, CliError> {
        let client = self.invocation.client;
        let Self { args, cluster, stack, logins, .. } = self;
        let mut deployed = deployed::read(client, cluster, stack, logins).await?;
        data::read(client, &args.stack, stack, &mut deployed).await?;
        if args.resolve_image != ResolveImage::Never {
            for (image, login) in untried_logins(stack, &deployed, logins, images) {
                check_login(client, image, login).await?;
            }
        }
        if args.prune {
            deployed::read_rollback_targets(client, cluster, stack, &mut deployed).await?;
        }
        Ok(deployed)
    }
}

/// The images whose stored login the deploy replaces without having resolved their tag. A wrong login would otherwise fail only when a task
/// moves to another node. An image without a digest may exist only on the nodes.
fn untried_logins<'d>(
    stack: &'d Stack,
    deployed: &Deployed,
    logins: &'d ServiceLogins,
    images: &Images,
) -> BTreeMap<&'d str, &'d str> {
    let mut untried = BTreeMap::new();
    for service in stack.services.iter().filter(|service| !images.is_resolved(&service.image)) {
        if let (Some(known), Some(login)) = (deployed.services.get(&service.name), logins.get(&service.name))
            && known.registry_login == Comparison::Different
            && image::digest(&known.spec.task.container.image).is_some()
        {
            untried.insert(image::without_digest(&service.image), login.as_str());
        }
    }
    untried
}

async fn check_scope(client: &Client, name: &str, stack: &Stack, cluster: &Cluster) -> Result<(), CliError> {
    let (error, external) = match scope::check_stack(client, name).await {
        Ok(is_deployer) => match scope::HiddenExternal::find(stack, cluster).filter(|_| is_deployer) {
            Some(external) => (external.error(name), Some(external)),
            None => return Ok(()),
        },
        Err(error) => (error, None),
    };
    if error.exit_code() == exit::NOT_PERMITTED {
        check::submit_for_audit(client, stack, cluster, external).await;
    }
    Err(error)
}

async fn expand_short_images(client: &Client, stack: &mut Stack) -> Result<(), CliError> {
    for service in &mut stack.services {
        if service.source == ImageSource::Named
            && let Some(full) = expand_short(client, &service.image).await?
        {
            service.set_image(full);
        }
        step_images::expand(client, &mut service.spec.labels).await?;
        for mount in &mut service.spec.task.container.mounts {
            if mount.kind == Some(MountType::Image)
                && let Some(full) = expand_short(client, &mount.source).await?
            {
                mount.source = full;
            }
        }
    }
    Ok(())
}

fn read_logins(stack: &Stack) -> Result<ServiceLogins, CliError> {
    let logins = Logins::read()?;
    // A credential helper is a separate process, so it is run only once per image.
    let mut by_image: BTreeMap<&str, String> = BTreeMap::new();
    let mut by_service = ServiceLogins::new();
    let is_built = |source: &ImageSource| matches!(source, ImageSource::Build(_));
    for service in
        stack.services.iter().filter(|service| !service.image.is_empty() && !is_built(&service.source))
    {
        let login = match by_image.get(service.image.as_str()) {
            Some(cached) => cached.clone(),
            None => logins.of(&service.image)?,
        };
        by_service.insert(service.name.clone(), login.clone());
        by_image.insert(&service.image, login);
    }
    Ok(by_service)
}

fn image_lookups(
    stack: &Stack,
    cluster: &Cluster,
    logins: &ServiceLogins,
    when: ResolveImage,
) -> BTreeMap<String, Lookup> {
    let mut lookups: BTreeMap<String, Lookup> = BTreeMap::new();
    for service in stack.services.iter().filter(|service| service.source == ImageSource::Named) {
        let known = cluster.services.get(&service.name);
        let running = known.and_then(|known| spec_of(known).ok()).map(|spec| spec.task.container.image);
        let running_with_same_tag = running.filter(|running| image::has_same_tag(running, &service.image));
        if !when.applies(running_with_same_tag.is_some()) {
            continue;
        }
        // Services with the same image share one lookup. The first of them that exists provides the fallback login.
        let lookup = lookups.entry(service.image.clone()).or_default();
        lookup.login = logins.get(&service.name).cloned();
        lookup.is_pinned |= running_with_same_tag.is_some_and(|running| image::digest(&running).is_some());
        if lookup.service.is_empty()
            && let Some(known) = known
        {
            lookup.service.clone_from(&known.id);
        }
    }
    lookups
}
