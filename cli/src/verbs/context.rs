//! `context …`: creates, updates, selects, lists and removes the stored connections to clusters.

use crate::args::connection::{Destination, Host, Selection};
use crate::args::context::{
    ContextCommand, ContextCreateArgs, ContextInspectArgs, ContextLsArgs, ContextName, ContextRmArgs,
};
use crate::client::contexts::{Context, Contexts, not_found};
use crate::client::{Client, Identity, Target, call, warn_without_failover};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::context::ContextView;
use crate::render::time::Time;
use crate::stdio::{ErrorReport, print, say};
use crate::verbs::filter;
use swarm_hosts::SshDestination;
use swarm_proto::v1;

pub async fn dispatch(selection: Selection, command: ContextCommand) -> Result<(), CliError> {
    let contexts = Contexts::of_user();
    match command {
        ContextCommand::Create(args) => create(&contexts, selection, &args).await,
        ContextCommand::Update(args) => update(&contexts, selection, &args.name).await,
        ContextCommand::Use(args) => select(&contexts, &selection, &args.name),
        ContextCommand::Show => show(&contexts, &selection),
        ContextCommand::Ls(args) => list(&contexts, &selection, &args),
        ContextCommand::Inspect(args) => inspect(&contexts, &selection, args),
        ContextCommand::Rm(args) => remove_all(&contexts, &args),
    }
}

async fn create(contexts: &Contexts, selection: Selection, args: &ContextCreateArgs) -> Result<(), CliError> {
    let name = &args.name;
    check_not_default(name)?;
    if !matches!(selection.destination, Destination::Host(_)) {
        return Err(CliError::Usage("`context create` requires an address".into())
            .with_help("pass `-H ssh://USER@HOST`, or `-H tcp://HOST --identity FILE`"));
    }
    if contexts.is_stored(name) && !args.force {
        return Err(CliError::Failed(format!("context \"{name}\" already exists"))
            .with_help("choose another name, or use `--force` to replace it"));
    }
    store(contexts, name, &Target::resolve(selection)?, None).await?;
    if contexts.selected().ok().as_ref() != Some(name) {
        say(&format!("To select it, run: swarmctl context use {name}"));
    }
    Ok(())
}

async fn update(contexts: &Contexts, mut selection: Selection, name: &ContextName) -> Result<(), CliError> {
    check_not_default(name)?;
    let before = contexts.load(name)?;
    selection.identity = selection.identity.filter(|_| selection.has_identity_flag);
    if !matches!(selection.destination, Destination::Host(_)) {
        if !selection.has_identity_flag {
            return Err(CliError::Usage("nothing to change".into()).with_help("pass `-H` or `--identity`"));
        }
        selection.destination = Destination::Context(name.clone());
    }
    let mut target = Target::resolve(selection)?;
    if before.identity.is_some() && !target.uses_identity() {
        return Err(CliError::Failed(format!(
            "context \"{name}\" would lose its identity, of which it may have the only copy"
        ))
        .with_help("create another context for these addresses"));
    }
    target.identity = target.identity.or(before.identity.clone().map(Identity::Loaded));
    store(contexts, name, &target, Some(before)).await
}

/// Checks first that the target works. With `before`, it must still be the same cluster.
async fn store(
    contexts: &Contexts,
    name: &ContextName,
    target: &Target,
    before: Option<Context>,
) -> Result<(), CliError> {
    let not_stored =
        |error: CliError| error.with_help("the context was not stored; it needs one manager that responds");
    let client = Client::connect(&target.with_loaded_identity()?).await.map_err(not_stored)?;
    let mut context = Context { identity: client.identity(), ..Context::of_host(target.host.clone()) };
    let mut managers = Vec::from_iter(client.manager());
    if target.is_remote() {
        let overview =
            call(client.control().get_cluster(v1::GetClusterRequest {})).await.map_err(not_stored)?;
        let cluster = overview.cluster.unwrap_or_default().id;
        check_same_cluster(name, before.as_ref(), &cluster)?;
        warn_about_failover(name, &context, &overview.manager_addresses).await;
        match target.host {
            Host::Ssh(_) => context.cluster = Some(cluster),
            _ => managers.extend(overview.manager_addresses),
        }
    }
    context.node_names = before.map(|before| before.node_names).unwrap_or_default();
    contexts.save(name, &context)?;
    contexts.remember_managers(name, &managers)?;
    print(&format!("{name}\n"))
}

fn check_same_cluster(name: &ContextName, before: Option<&Context>, cluster: &str) -> Result<(), CliError> {
    let Some(before) = before else { return Ok(()) };
    let of_identity = before.identity.as_ref().map(|identity| identity.user().cluster.to_string());
    if of_identity.or(before.cluster.clone()).is_some_and(|known| known != cluster) {
        return Err(CliError::Failed(format!("context \"{name}\" belongs to another cluster"))
            .with_help("to replace it, use `swarmctl context create --force`"));
    }
    Ok(())
}

async fn warn_about_failover(name: &ContextName, context: &Context, advertised: &[String]) {
    match (&context.host, &context.identity) {
        (Host::Ssh(given), _) if given.len() < advertised.len() => {
            say(&format!(
                "warning: the cluster has {} managers; to fail over, pass all of them to `-H`",
                advertised.len()
            ));
        }
        (Host::Managers(_), _) if advertised.is_empty() => {
            say(
                "warning: this manager is too old to name the others; to fail over, pass all managers to `-H`",
            );
        }
        (Host::Managers(given), Some(identity)) => {
            warn_without_failover(identity, name, given, advertised).await
        }
        _ => {}
    }
}

fn select(contexts: &Contexts, selection: &Selection, name: &ContextName) -> Result<(), CliError> {
    contexts.load(name)?;
    contexts.select(name)?;
    print(&format!("{name}\n"))?;
    match &selection.destination {
        Destination::Host(_) => say("warning: `-H` and SWARM_HOST override the selected context"),
        Destination::Context(other) if other != name => {
            say("warning: `--context` and SWARM_CONTEXT override the selected context");
        }
        Destination::Context(_) | Destination::Selected => {}
    }
    Ok(())
}

fn show(contexts: &Contexts, selection: &Selection) -> Result<(), CliError> {
    let name = current(contexts, selection)?.ok_or_else(none_in_use)?;
    print(&format!("{name}\n"))
}

fn none_in_use() -> CliError {
    CliError::Usage("no context is in use, because `-H` or SWARM_HOST is set".into())
}

fn list(contexts: &Contexts, selection: &Selection, args: &ContextLsArgs) -> Result<(), CliError> {
    let printer = Printer::<ContextView>::list(&args.output)?;
    let current = current(contexts, selection)?;
    let mut rows = Vec::new();
    for name in
        contexts.names()?.into_iter().filter(|name| filter::name(&name.to_string(), &args.output.filters))
    {
        rows.push(match contexts.load(&name) {
            Ok(context) => view(contexts, &name, &context, current.as_ref()),
            Err(error) => ContextView { error: error.to_string(), ..bare_view(&name, current.as_ref()) },
        });
    }
    print(&printer.rows(&rows)?)
}

fn inspect(contexts: &Contexts, selection: &Selection, args: ContextInspectArgs) -> Result<(), CliError> {
    let printer = Printer::<ContextView>::inspect(&args.output, false)?;
    let current = current(contexts, selection)?;
    let names = if args.names.is_empty() { Vec::from_iter(current.clone()) } else { args.names };
    if names.is_empty() {
        return Err(none_in_use().with_help("name a context"));
    }
    let (mut found, mut errors) = (Vec::new(), ErrorReport::default());
    for name in &names {
        found.extend(
            errors.ok(contexts.load(name)).map(|context| view(contexts, name, &context, current.as_ref())),
        );
    }
    print(&printer.objects(&found)?)?;
    errors.finish()
}

fn remove_all(contexts: &Contexts, args: &ContextRmArgs) -> Result<(), CliError> {
    let mut errors = ErrorReport::default();
    for name in &args.names {
        if errors.ok(remove(contexts, name, args.force)).is_some() {
            print(&format!("{name}\n"))?;
        }
    }
    errors.finish()
}

fn remove(contexts: &Contexts, name: &ContextName, force: bool) -> Result<(), CliError> {
    check_not_default(name)?;
    if !contexts.is_stored(name) {
        return Err(not_found(name));
    }
    if contexts.selected().is_ok_and(|selected| selected == *name) {
        if !force {
            return Err(CliError::Failed(format!("context \"{name}\" is selected"))
                .with_help("select another with `swarmctl context use`, or use `--force`"));
        }
        contexts.select(&ContextName::default())?;
    }
    contexts.remove(name)
}

fn check_not_default(name: &ContextName) -> Result<(), CliError> {
    if name.is_default() {
        return Err(CliError::Usage(format!(
            "context \"{name}\" is the local daemon, and cannot be changed"
        )));
    }
    Ok(())
}

/// `None` if an address is given instead of a context.
fn current(contexts: &Contexts, selection: &Selection) -> Result<Option<ContextName>, CliError> {
    match &selection.destination {
        Destination::Host(_) => Ok(None),
        Destination::Context(name) => Ok(Some(name.clone())),
        Destination::Selected => contexts.selected().map(Some),
    }
}

fn bare_view(name: &ContextName, current: Option<&ContextName>) -> ContextView {
    ContextView { name: name.to_string(), current: current == Some(name), ..Default::default() }
}

fn view(
    contexts: &Contexts,
    name: &ContextName,
    context: &Context,
    current: Option<&ContextName>,
) -> ContextView {
    let user = context.identity.as_ref().map(|identity| identity.user());
    ContextView {
        host: context.host.to_string(),
        managers: match &context.host {
            Host::Socket(_) => Vec::new(),
            Host::Managers(given) => contexts.managers(name, given),
            Host::Ssh(given) => contexts.ssh_hosts(name, given).iter().map(SshDestination::url).collect(),
        },
        user_id: user.map(|user| user.user.to_string()).unwrap_or_default(),
        expires_at: user.map(|user| Time(user.expires_ms)).unwrap_or_default(),
        ..bare_view(name, current)
    }
}
