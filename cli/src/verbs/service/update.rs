//! `service update`: changes a service with Docker's flags, and waits for the rollout.

use super::images::{Images, Lookup};
use super::logins::Logins;
use super::references::References;
use super::scale::{find, request, wait};
use super::wait::Watch;
use super::{flags, rollback, spec_of};
use crate::args::service::{RollbackArgs, UpdateArgs};
use crate::args::service_flags::{Additions, Removals, Settings};
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::stdio::{print_help, print_warnings};
use crate::verbs::image::expand_short;
use crate::verbs::level;
use crate::verbs::route::wait::{until_routes_and_logins_work, until_routes_work};
use crate::verbs::service::poll::through_outage;
use std::collections::BTreeMap;
use swarm_model::{BOUND_PORTS_LEVEL, ImageRef};
use swarm_proto::v1;
use swarm_spec::{MountType, ServiceSpec, TaskTemplate, image};
use swarm_stack::plan::{PublicPorts, has_stricter_login, newly_public_ports};

pub async fn run(target: &Target, args: UpdateArgs) -> Result<(), CliError> {
    check(&args)?;
    if args.rollback {
        let UpdateArgs { quiet, detach, service, .. } = args;
        return rollback::run(target, RollbackArgs { quiet, detach, service }).await;
    }
    let client = Client::connect(target).await?;
    let service = find(&client, &args.service).await?;
    let references = References::read(&client, &args.additions, &args.removals).await?;
    check_bound_ports(&client, &args.additions).await?;
    let before = spec_of(&service)?;
    let mut spec = before.clone();
    print_warnings(&change(&mut spec, &args, &references)?);
    expand_short_images(&client, &mut spec.task).await?;
    let login = match args.image {
        Some(_) => pin_new_image(&client, &service, &mut spec.task, &args).await?,
        None => None,
    };
    let (document, if_revision) = (spec.to_json().to_string(), Some(service.revision));
    let registry_login = login.unwrap_or_default();
    let update = v1::UpdateServiceRequest { document, registry_login, if_revision, ..request(&service)? };
    let watch = Watch::new(&client, [&service]).await?.with_quiet(args.quiet);
    print_warnings(&call(client.control().update_service(update)).await?.warnings);
    warn_of_public_ports(&service.name, Some(&before), &spec);
    if args.detach {
        return Ok(());
    }
    wait(watch, std::slice::from_ref(&service), false).await?;
    // Labels add and remove routes.
    let is_relabeled = spec.labels != before.labels;
    let service = if is_relabeled { through_outage(|| find(&client, &service.id)).await? } else { service };
    let routed = Vec::from_iter((!service.urls.is_empty()).then_some(service.name));
    if has_stricter_login(&before, &spec) {
        until_routes_and_logins_work(&client, routed, args.quiet).await
    } else {
        until_routes_work(&client, routed, args.quiet).await
    }
}

fn check(args: &UpdateArgs) -> Result<(), CliError> {
    let has_changes = args.image.is_some()
        || args.args.is_some()
        || args.force
        || !args.env.is_empty()
        || !args.env_rm.is_empty()
        || args.settings != Settings::default()
        || args.additions != Additions::default()
        || args.removals != Removals::default();
    if has_changes && args.rollback {
        return Err(CliError::Usage("`--rollback` cannot be combined with other changes".into()));
    }
    if !has_changes && !args.rollback {
        return Err(CliError::Usage("nothing to change".into())
            .with_help("use `--image`, `--replicas`, `--env`, `--force`, or another option from `--help`"));
    }
    match args.env_rm.iter().find(|name| name.contains('=')) {
        Some(pair) => Err(CliError::Usage(format!(
            "invalid value \"{pair}\" for `--env-rm`: expected only the name of the variable"
        ))),
        None => Ok(()),
    }
}

/// Removes first, so that one command can replace an item. Returns warnings.
fn change(
    spec: &mut ServiceSpec,
    args: &UpdateArgs,
    references: &References,
) -> Result<Vec<String>, CliError> {
    let name = spec.name.clone();
    flags::set(spec, &args.settings)
        .map_err(|reason| CliError::Failed(format!("service \"{name}\" {reason}")))?;
    let mut unmatched = flags::remove(spec, &args.removals);
    references.remove(spec, &args.removals, &mut unmatched);
    flags::add(spec, &args.additions)?;
    references.add(spec, &args.additions)?;
    if args.force {
        spec.task.force_update = spec.task.force_update.wrapping_add(1);
    }
    let container = &mut spec.task.container;
    if let Some(image) = &args.image {
        container.image.clone_from(image);
    }
    if let Some(words) = &args.args {
        container.args.clone_from(words);
    }
    flags::change_environment(&mut container.env, &args.env, &args.env_rm);
    Ok(unmatched.0.iter().map(|flag| format!("`{flag}` matches nothing in service \"{name}\"")).collect())
}

/// Returns the registry login to send.
async fn pin_new_image(
    client: &Client,
    service: &v1::Service,
    task: &mut TaskTemplate,
    args: &UpdateArgs,
) -> Result<Option<String>, CliError> {
    let image = task.container.image.clone();
    let old_image = spec_of(service)?.task.container.image;
    let login = if args.with_registry_auth { Some(Logins::read()?.of(&image)?) } else { None };
    let had_digest = image::digest(&old_image).is_some() && !ImageRef::is_meant_by(&old_image);
    // The platforms were resolved together with the old image's digest.
    if had_digest {
        task.placement.platforms.clear();
    }
    if !args.no_resolve_image {
        let is_pinned = had_digest && image::has_same_tag(&old_image, &image);
        let lookup = Lookup { login: login.clone(), service: service.id.clone(), is_pinned };
        Images::look_up(client, BTreeMap::from([(image, lookup)]), "--no-resolve-image").await?.pin(task);
    }
    Ok(login)
}

/// Replaces the short references that lists show with the full ones.
pub async fn expand_short_images(client: &Client, task: &mut TaskTemplate) -> Result<(), CliError> {
    let container = &mut task.container;
    let mounts = container.mounts.iter_mut().filter(|mount| mount.kind == Some(MountType::Image));
    for image in mounts.map(|mount| &mut mount.source).chain([&mut container.image]) {
        if let Some(full) = expand_short(client, image).await? {
            *image = full;
        }
    }
    Ok(())
}

/// An older manager would ignore the address, and open the port on all addresses.
pub async fn check_bound_ports(client: &Client, additions: &Additions) -> Result<(), CliError> {
    if additions.ports.iter().flatten().any(|port| port.bound_ip().is_some()) {
        level::require(client, BOUND_PORTS_LEVEL, "binding a port to a host IP").await?;
    }
    Ok(())
}

pub fn warn_of_public_ports(name: &str, before: Option<&ServiceSpec>, after: &ServiceSpec) {
    for PublicPorts { warning, help } in newly_public_ports(name, before, after) {
        print_warnings(&[warning]);
        print_help(&help);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::service::ServiceCommand;
    use crate::args::{Cli, Command};
    use clap::Parser;
    use serde_json::{Value, json};

    fn changed(document: &Value, flags: &str) -> Result<(Value, Vec<String>), CliError> {
        let line = format!("swarmctl service update {flags} web");
        let Command::Service(ServiceCommand::Update(args)) = Cli::parse_from(line.split_whitespace()).command
        else {
            panic!("{line}")
        };
        check(&args)?;
        let mut spec = ServiceSpec::parse(&document.to_string()).unwrap();
        let warnings = change(&mut spec, &args, &References::default())?;
        Ok((spec.to_json(), warnings))
    }

    #[test]
    fn only_what_was_asked_for_changes() {
        let before = json!({
            "Mode": { "Replicated": { "Replicas": 2 } },
            "TaskTemplate": { "ContainerSpec": { "Image": "web:1", "Env": ["A=1", "B=2", "C"] } },
        });
        let container = json!({ "Image": "web:2", "Env": ["A=1", "B=3=4"] });
        let task = json!({ "ContainerSpec": container, "ForceUpdate": 1 });
        let (after, _) = changed(&before, "--image web:2 -e B=3=4 --env-rm C --force").unwrap();
        assert_eq!(after, json!({ "Mode": before["Mode"], "TaskTemplate": task }));
        assert!(changed(&json!({ "Mode": { "Global": {} } }), "--replicas 3").is_err());
        let job = json!({ "Mode": { "ReplicatedJob": { "TotalCompletions": 1 } }, "TaskTemplate": task });
        assert_eq!(changed(&job, "--replicas 3").unwrap().0["Mode"]["ReplicatedJob"]["TotalCompletions"], 3);
        assert!(changed(&before, "--rollback --limit-cpu 1").is_err());
    }

    #[test]
    fn capability_flag_first_undoes_the_opposite_one() {
        let container = json!({ "CapabilityAdd": ["CAP_NET_ADMIN"], "CapabilityDrop": ["CAP_CHOWN"] });
        let before = json!({ "TaskTemplate": { "ContainerSpec": container } });
        for (flags, added, dropped) in [
            ("--cap-drop net_admin --cap-add chown", json!([]), json!([])),
            ("--cap-add RESET --cap-add kill --cap-drop kill", json!(["CAP_KILL"]), json!(["CAP_CHOWN"])),
        ] {
            let expected = json!({ "CapabilityAdd": added, "CapabilityDrop": dropped });
            assert_eq!(changed(&before, flags).unwrap().0["TaskTemplate"]["ContainerSpec"], expected);
        }
    }

    #[test]
    fn network_that_is_added_again_keeps_its_aliases() {
        let before = json!({ "TaskTemplate": { "Networks": [{ "Target": "bridge", "Aliases": ["db"] }] } });
        let (after, _) = changed(&before, "--network-add bridge --network-add name=bridge,alias=pg").unwrap();
        assert_eq!(
            after["TaskTemplate"]["Networks"],
            json!([{ "Target": "bridge", "Aliases": ["db", "pg"] }])
        );
    }

    #[test]
    fn lists_lose_and_gain_items_and_a_removal_without_a_match_warns() {
        let port = |published, target| json!({ "Protocol": "tcp", "PublishedPort": published, "TargetPort": target, "PublishMode": "ingress" });
        let container =
            json!({ "Hosts": ["10.0.0.5 a b"], "ReadOnly": true, "Secrets": [{ "SecretName": "key" }] });
        let before = json!({
            "Name": "web",
            "TaskTemplate": { "ContainerSpec": container, "Placement": { "Constraints": ["node.role == manager"] } },
            "EndpointSpec": { "Ports": [port(81, 80), port(82, 90)] },
        });
        let flags = "--publish-rm 80 --publish-rm 82 --publish-add 82:91 --host-rm a --secret-rm key --read-only=false \
                     --constraint-rm node.role==manager";
        let (after, warnings) = changed(&before, flags).unwrap();
        let container = json!({ "Hosts": ["10.0.0.5 b"], "ReadOnly": false, "Secrets": [] });
        assert_eq!(
            after["TaskTemplate"],
            json!({ "ContainerSpec": container, "Placement": { "Constraints": [] } })
        );
        assert_eq!(after["EndpointSpec"]["Ports"], json!([port(82, 91)]));
        assert_eq!(warnings, ["`--publish-rm 82/tcp` matches nothing in service \"web\""]);
    }
}
