//! `stack export`: writes what runs in a Docker Swarm as stack files.

use crate::args::stack::ExportArgs;
use crate::client::DEADLINE;
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::new_file::NewFile;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::Method;
use serde_json::Value;
use std::path::Path;
use swarm_engine::transport::{DockerError, Target, Transport};
use swarm_spec::{Field, ServiceSpec};
use swarm_stack::{Running, export};

pub async fn run(args: &ExportArgs) -> Result<(), CliError> {
    let socket = args.from.strip_prefix("unix://").unwrap_or(&args.from);
    let transport = Transport { target: Target::Socket(Path::new(socket).into()), deadline: DEADLINE };
    let running = Running {
        services: list(&transport, "/services").await?.iter().map(service_spec).collect::<Result<_, _>>()?,
        networks: list(&transport, "/networks").await?,
        configs: list(&transport, "/configs").await?,
    };
    let stacks = export(&running);
    if stacks.is_empty() {
        return Err(CliError::NotFound(format!("the swarm at {} has no services", args.from)));
    }
    let created = std::fs::create_dir_all(&args.directory);
    created.map_err(|e| {
        CliError::Failed(format!("cannot create directory {}: {e}", args.directory.display()))
    })?;
    for stack in stacks {
        for (name, data) in &stack.files {
            let data = BASE64_STANDARD.decode(data);
            let data = data.map_err(|e| CliError::Failed(format!("cannot decode config \"{name}\": {e}")))?;
            write(&args.directory.join(name), &data, args.force)?;
        }
        write(&args.directory.join(format!("{}.yml", stack.stack)), stack.text.as_bytes(), args.force)?;
        stack.notes.iter().for_each(|note| say(&format!("{}: {note}", stack.stack)));
    }
    Ok(())
}

async fn list(transport: &Transport, path: &str) -> Result<Vec<Value>, CliError> {
    let response = transport.request(Method::GET, path, String::new()).await.map_err(|e| match e {
        DockerError::Refused { message, .. } => CliError::Failed(message),
        DockerError::Connect(e) => CliError::Unavailable(format!("cannot reach Docker: {e}")),
        other => CliError::Unavailable(other.to_string()),
    })?;
    serde_json::from_slice(&response)
        .map_err(|e| CliError::Failed(format!("invalid JSON in the response to {path}: {e}")))
}

fn service_spec(service: &Value) -> Result<ServiceSpec, CliError> {
    let spec = service.get("Spec").and_then(|spec| ServiceSpec::read(spec).ok());
    spec.ok_or_else(|| CliError::Failed("the response to /services has a service without a Spec".into()))
}

fn write(path: &Path, data: &[u8], replace: bool) -> Result<(), CliError> {
    let mut file = NewFile::create(path, replace)?;
    file.write(data)?;
    let written = file.finish()?;
    print(&format!("{}\n", written.display()))
}
