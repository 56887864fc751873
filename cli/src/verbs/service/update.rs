//! `service update`: changes the settings that scripts change most often. Stack files and `docker service update` cover the rest.

use super::images::{Images, Lookup};
use super::logins::Logins;
use super::scale::{find, request, set_replicas, wait};
use super::spec_of;
use super::wait::Watch;
use crate::args::service::UpdateArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::stdio::print_warnings;
use crate::verbs::image::expand_short;
use crate::verbs::route::wait::until_routes_work;
use std::collections::BTreeMap;
use swarm_model::ImageRef;
use swarm_proto::v1;
use swarm_spec::{ServiceSpec, image};

pub async fn run(target: &Target, mut args: UpdateArgs) -> Result<(), CliError> {
    let changes_env = !args.env.is_empty() || !args.env_rm.is_empty();
    let has_changes = args.image.is_some() || args.replicas.is_some() || args.force || changes_env;
    if !has_changes {
        return Err(CliError::Usage("nothing to change".into())
            .with_help("use `--image`, `--replicas`, `--env`, `--env-rm` or `--force`"));
    }
    if let Some(pair) = args.env_rm.iter().find(|name| name.contains('=')) {
        return Err(CliError::Usage(format!(
            "invalid value \"{pair}\" for `--env-rm`: expected only the name of the variable"
        )));
    }
    let client = Client::connect(target).await?;
    let service = find(&client, &args.service).await?;
    if let Some(image) = &mut args.image
        && let Some(full) = expand_short(&client, image).await?
    {
        *image = full;
    }
    let mut spec = spec_of(&service)?;
    let old_image = spec.task.container.image.clone();
    change(&mut spec, &args)
        .map_err(|reason| CliError::Failed(format!("service \"{}\" {reason}", service.name)))?;
    let mut login = None;
    if let Some(image) = &args.image {
        if args.with_registry_auth {
            login = Some(Logins::read()?.of(image)?);
        }
        let had_digest = image::digest(&old_image).is_some() && !ImageRef::is_meant_by(&old_image);
        // The platforms were resolved together with the old image's digest.
        if had_digest {
            spec.task.placement.platforms.clear();
        }
        if !args.no_resolve_image {
            let is_pinned = had_digest && image::has_same_tag(&old_image, image);
            let lookup = Lookup { login: login.clone(), service: service.id.clone(), is_pinned };
            let wanted = BTreeMap::from([(image.clone(), lookup)]);
            Images::look_up(&client, wanted, "--no-resolve-image").await?.pin(&mut spec.task);
        }
    }
    let (document, if_revision) = (spec.to_json().to_string(), Some(service.revision));
    let registry_login = login.unwrap_or_default();
    let update = v1::UpdateServiceRequest { document, registry_login, if_revision, ..request(&service)? };
    let watch = Watch::new(&client, [&service]).await?;
    print_warnings(&call(client.control().update_service(update)).await?.warnings);
    let routed = Vec::from_iter((!service.urls.is_empty() && !args.detach).then(|| service.id.clone()));
    wait(watch, &[service], args.detach).await?;
    until_routes_work(&client, routed).await
}

/// The error text is printed after "service NAME".
fn change(spec: &mut ServiceSpec, args: &UpdateArgs) -> Result<(), &'static str> {
    if let Some(number) = args.replicas {
        set_replicas(&mut spec.mode, number)?;
    }
    if args.force {
        spec.task.force_update = spec.task.force_update.wrapping_add(1);
    }
    if let Some(image) = &args.image {
        spec.task.container.image.clone_from(image);
    }
    change_environment(&mut spec.task.container.env, args);
    Ok(())
}

fn change_environment(env: &mut Vec<String>, args: &UpdateArgs) {
    if args.env.is_empty() && args.env_rm.is_empty() {
        return;
    }
    for name in args.env.iter().map(|(name, _)| name).chain(&args.env_rm) {
        env.retain(|line| line.split('=').next() != Some(name.as_str()));
    }
    env.extend(args.env.iter().map(|(name, value)| format!("{name}={value}")));
    // Stack files give them sorted too, so that `stack deploy` shows no difference for the same variables.
    env.sort();
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn changed(document: &Value, args: &UpdateArgs) -> Result<Value, &'static str> {
        let mut spec = ServiceSpec::parse(&document.to_string()).unwrap();
        change(&mut spec, args).map(|()| spec.to_json())
    }

    #[test]
    fn only_what_was_asked_for_changes() {
        let before = json!({
            "Mode": { "Replicated": { "Replicas": 2 } },
            "TaskTemplate": { "ContainerSpec": { "Image": "web:1", "Env": ["A=1", "B=2", "C"] } },
        });
        let args = UpdateArgs {
            image: Some("web:2".into()),
            replicas: None,
            env: vec![("B".into(), "3=4".into())],
            env_rm: vec!["C".into()],
            force: true,
            with_registry_auth: false,
            no_resolve_image: false,
            detach: false,
            service: "web".into(),
        };
        let container = json!({ "Image": "web:2", "Env": ["A=1", "B=3=4"] });
        let task = json!({ "ContainerSpec": container, "ForceUpdate": 1 });
        assert_eq!(changed(&before, &args).unwrap(), json!({ "Mode": before["Mode"], "TaskTemplate": task }));
        let global = UpdateArgs { replicas: Some(3), ..args };
        assert!(changed(&json!({ "Mode": { "Global": {} } }), &global).is_err());
        let job = json!({ "Mode": { "ReplicatedJob": { "TotalCompletions": 1 } }, "TaskTemplate": task });
        assert_eq!(changed(&job, &global).unwrap()["Mode"]["ReplicatedJob"]["TotalCompletions"], 3);
    }
}
