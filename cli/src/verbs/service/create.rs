//! `service create`: creates a service from Docker's flags, and waits for it.

use super::flags;
use super::images::{Images, Lookup};
use super::logins::Logins;
use super::references::References;
use super::scale::{find, wait};
use super::update::{check_bound_ports, expand_short_images, warn_of_public_ports};
use super::wait::Watch;
use crate::args::service::{CreateArgs, ModeArg};
use crate::args::service_flags::Removals;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit};
use crate::stdio::{print, print_help, print_warnings};
use crate::verbs::input::read_file;
use crate::verbs::route::wait::until_routes_work;
use crate::verbs::service::poll::through_outage;
use std::collections::BTreeMap;
use std::path::Path;
use swarm_model::ServiceMode;
use swarm_proto::v1;
use swarm_spec::ServiceSpec;
use swarm_stack::{MAX_FILE_BYTES, read_docker_env};

pub async fn run(target: &Target, args: CreateArgs) -> Result<(), CliError> {
    let mut spec = spec_from(&args)?;
    let client = Client::connect(target).await?;
    References::read(&client, &args.additions, &Removals::default())
        .await?
        .add(&mut spec, &args.additions)?;
    check_bound_ports(&client, &args.additions).await?;
    expand_short_images(&client, &mut spec.task).await?;
    let image = spec.task.container.image.clone();
    let login = if args.with_registry_auth { Some(Logins::read()?.of(&image)?) } else { None };
    if !args.no_resolve_image {
        let wanted = BTreeMap::from([(image, Lookup { login: login.clone(), ..Lookup::default() })]);
        Images::look_up(&client, wanted, "--no-resolve-image").await?.pin(&mut spec.task);
    }
    let request = v1::CreateServiceRequest {
        document: spec.to_json().to_string(),
        registry_login: login.unwrap_or_default(),
        request_id: request_id()?,
        ..Default::default()
    };
    let watch = Watch::new(&client, []).await?.with_quiet(args.quiet);
    let created = call(client.control().create_service(request)).await?;
    print_warnings(&created.warnings);
    warn_of_public_ports(args.name.as_ref().unwrap_or(&created.id), None, &spec);
    print(&format!("{}\n", created.id))?;
    if args.detach {
        return Ok(());
    }
    let service = through_outage(|| find(&client, &created.id)).await?;
    let result = until_it_works(&client, watch, &service, args.quiet).await;
    if result == Err(CliError::Reported(exit::FAILED)) {
        let (command, name) = (client.command(), &service.name);
        print_help(&format!(
            "the service was created; fix it with `{command} service update`, or remove it with `{command} service rm {name}`"
        ));
    }
    result
}

async fn until_it_works(
    client: &Client,
    watch: Watch<'_>,
    service: &v1::Service,
    is_quiet: bool,
) -> Result<(), CliError> {
    wait(watch, std::slice::from_ref(service), false).await?;
    let routed = Vec::from_iter((!service.urls.is_empty()).then(|| service.id.clone()));
    until_routes_work(client, routed, is_quiet).await
}

/// The spec without what only the cluster can resolve: networks, secrets, configs and the image's digest.
fn spec_from(args: &CreateArgs) -> Result<ServiceSpec, CliError> {
    let mut spec = ServiceSpec::showing(&["EndpointSpec"]);
    spec.name = args.name.clone().unwrap_or_default();
    spec.mode = mode(args)?.into();
    flags::set(&mut spec, &args.settings)
        .map_err(|reason| CliError::Usage(format!("the service {reason}")))?;
    flags::add(&mut spec, &args.additions)?;
    let container = &mut spec.task.container;
    (container.image, container.args) = match args.image_and_command.as_slice() {
        [image, dashes, command @ ..] if dashes == "--" => (image.trim().to_owned(), command.to_vec()),
        [image, command @ ..] => (image.trim().to_owned(), command.to_vec()),
        [] => return Err(CliError::Usage("an image is required".into())),
    };
    for file in &args.env_files {
        flags::change_environment(&mut container.env, &read_env_file(file)?, &[]);
    }
    flags::change_environment(&mut container.env, &args.env, &[]);
    Ok(spec)
}

fn mode(args: &CreateArgs) -> Result<ServiceMode, CliError> {
    let replicas = args.settings.replicas.unwrap_or(1);
    Ok(match args.mode {
        ModeArg::Global | ModeArg::GlobalJob if args.settings.replicas.is_some() => {
            return Err(CliError::Usage(
                "`--replicas` cannot be used with a global mode, which runs one task on each node".into(),
            ));
        }
        ModeArg::Global => ServiceMode::Global,
        ModeArg::GlobalJob => ServiceMode::GlobalJob,
        ModeArg::Replicated => ServiceMode::Replicated { replicas },
        ModeArg::ReplicatedJob => {
            let completions = args.settings.replicas.or(args.settings.max_concurrent).unwrap_or(1);
            ServiceMode::ReplicatedJob { concurrent: replicas, completions }
        }
    })
}

fn read_env_file(path: &Path) -> Result<Vec<(String, String)>, CliError> {
    let name = path.display();
    let data =
        read_file(path, MAX_FILE_BYTES).map_err(|e| CliError::Failed(format!("cannot read {name}: {e}")))?;
    read_docker_env(&data, &|key| std::env::var(key).ok())
        .map_err(|problem| CliError::Failed(format!("{name}:{}: {}", problem.line, problem.text)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::service::ServiceCommand;
    use crate::args::{Cli, Command, corrections};
    use clap::FromArgMatches;
    use serde_json::{Value, json};

    fn spec(line: &str) -> Result<Value, CliError> {
        let words = ["swarmctl", "service", "create"].into_iter().chain(line.split_whitespace());
        let matches = corrections::parse(words.map(Into::into).collect()).unwrap();
        let Command::Service(ServiceCommand::Create(args)) = Cli::from_arg_matches(&matches).unwrap().command
        else {
            panic!("{line}")
        };
        spec_from(&args).map(|spec| spec.to_json())
    }

    #[test]
    fn everything_after_the_image_is_the_command() {
        for line in ["-u app redis --user x -d", "-u app redis -- --user x -d"] {
            let expected = json!({ "Image": "redis", "User": "app", "Args": ["--user", "x", "-d"] });
            assert_eq!(spec(line).unwrap()["TaskTemplate"]["ContainerSpec"], expected);
        }
    }

    #[test]
    fn flags_become_dockers_fields() {
        let found = spec(
            "--name web -p 8080:80 -l a=b --host db:10.0.0.5 --init -td --limit-memory 64M --reserve-cpu 0.5 \
             --health-cmd true --restart-condition none --update-order start-first --rollback-delay 1s web:1",
        );
        let container = json!({
            "Image": "web:1", "Hosts": ["10.0.0.5 db"], "Init": true, "TTY": true, "Healthcheck": { "Test": ["CMD-SHELL", "true"] },
        });
        let resources =
            json!({ "Limits": { "MemoryBytes": 64 << 20 }, "Reservations": { "NanoCPUs": 500_000_000 } });
        let port =
            json!({ "Protocol": "tcp", "PublishedPort": 8080, "TargetPort": 80, "PublishMode": "ingress" });
        let expected = json!({
            "Name": "web", "Labels": { "a": "b" }, "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": { "ContainerSpec": container, "Resources": resources, "RestartPolicy": { "Condition": "none" } },
            "UpdateConfig": { "Order": "start-first" }, "RollbackConfig": { "Delay": 1_000_000_000 },
            "EndpointSpec": { "Ports": [port] },
        });
        assert_eq!(found.unwrap(), expected);
    }

    #[test]
    fn env_flag_overrides_an_env_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "# note\nA=\"1\"\nB=2\n").unwrap();
        let line = format!("-e B=3 --env-file {} app", file.path().display());
        assert_eq!(spec(&line).unwrap()["TaskTemplate"]["ContainerSpec"]["Env"], json!(["A=\"1\"", "B=3"]));
        std::fs::write(&file, "A=1\nmy password\n").unwrap();
        assert!(spec(&line).unwrap_err().to_string().ends_with(":2: expected NAME=VALUE"));
    }

    #[test]
    fn port_or_mount_target_cannot_be_given_twice() {
        for (flags, key) in [
            ("-p 80:1 -p 80:2", "port 80/tcp"),
            ("--mount source=a,target=/d --mount source=b,target=/d/", "mount target /d"),
        ] {
            assert_eq!(
                spec(&format!("{flags} app")).unwrap_err().to_string(),
                format!("{key} is given more than once")
            );
        }
        assert!(spec("-p 80:1 -p 80:1/udp app").is_ok());
    }

    #[test]
    fn numbers_must_fit_the_mode() {
        let job = |flags| {
            spec(&format!("--mode replicated-job {flags} a")).unwrap()["Mode"]["ReplicatedJob"].clone()
        };
        assert_eq!(job("--replicas 4"), json!({ "MaxConcurrent": 4, "TotalCompletions": 4 }));
        assert_eq!(
            job("--replicas 4 --max-concurrent 2"),
            json!({ "MaxConcurrent": 2, "TotalCompletions": 4 })
        );
        for line in ["--mode global --replicas 2 a", "--max-concurrent 2 a"] {
            assert_eq!(spec(line).unwrap_err().exit_code(), exit::USAGE, "{line}");
        }
    }
}
