//! `secret` and `config`: list, inspect, create and remove secrets and configs.

use crate::args::service::{
    SecretOrConfigCommand, SecretOrConfigCreateArgs, SecretOrConfigInspectArgs, SecretOrConfigLsArgs,
    SecretOrConfigRmArgs,
};
use crate::client::{Client, Target, allowing_stale, call, call_allowing_stale, request_id};
use crate::error::{CliError, list_help};
use crate::render::inspect::SecretOrConfigObject;
use crate::render::service::SecretOrConfigRow;
use crate::render::words::changed;
use crate::render::{Printer, sort::natural};
use crate::stdio::{ErrorReport, print};
use crate::verbs::filter;
use crate::verbs::input::read_argument;
use serde_json::json;
use std::collections::BTreeMap;
use swarm_proto::v1;
use tonic::{Code, Status};

pub async fn dispatch(
    target: &Target,
    kind: v1::SecretOrConfigKind,
    command: SecretOrConfigCommand,
) -> Result<(), CliError> {
    match command {
        SecretOrConfigCommand::Ls(args) => list(target, kind, args).await,
        SecretOrConfigCommand::Inspect(args) => inspect(target, kind, args).await,
        SecretOrConfigCommand::Create(args) => create(target, kind, args).await,
        SecretOrConfigCommand::Rm(args) => remove(target, kind, args).await,
    }
}

async fn list(
    target: &Target,
    kind: v1::SecretOrConfigKind,
    args: SecretOrConfigLsArgs,
) -> Result<(), CliError> {
    let printer = Printer::<SecretOrConfigRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let request = v1::ListFilesRequest { kind: kind.into(), reference: String::new() };
    let mut files = call_allowing_stale(client.control().list_files(allowing_stale(request))).await?.files;
    files.retain(|file| filter::secret_or_config(file, &args.output.filters));
    let mut rows: Vec<SecretOrConfigRow> = files.into_iter().map(SecretOrConfigRow::new).collect();
    rows.sort_by(|a, b| natural(&a.name, &b.name));
    print(&printer.rows(&rows)?)
}

async fn inspect(
    target: &Target,
    kind: v1::SecretOrConfigKind,
    args: SecretOrConfigInspectArgs,
) -> Result<(), CliError> {
    let printer = Printer::<SecretOrConfigObject>::inspect(&args.output.flags, args.output.pretty)?;
    let client = Client::connect(target).await?;
    let (mut found, mut errors) = (Vec::new(), error_report(kind));
    for reference in args.names {
        if errors.should_stop() {
            break;
        }
        let request = v1::ListFilesRequest { kind: kind.into(), reference };
        if let Some(response) =
            errors.ok(call_allowing_stale(client.control().list_files(allowing_stale(request))).await)
        {
            found.extend(response.files.into_iter().map(|file| SecretOrConfigObject::new(kind, file)));
        }
    }
    print(&printer.objects(&found)?)?;
    errors.finish()
}

fn error_report(kind: v1::SecretOrConfigKind) -> ErrorReport {
    let help = if kind == v1::SecretOrConfigKind::Secret { list_help::SECRETS } else { list_help::CONFIGS };
    ErrorReport::with_not_found_help(help)
}

async fn create(
    target: &Target,
    kind: v1::SecretOrConfigKind,
    args: SecretOrConfigCreateArgs,
) -> Result<(), CliError> {
    let data = read_contents(kind, &args)?;
    let labels: BTreeMap<String, String> = args.labels.into_iter().collect();
    let document = json!({ "Name": args.name, "Labels": labels }).to_string();
    let client = Client::connect(target).await?;
    let request = v1::CreateFileRequest {
        kind: kind.into(),
        document,
        data,
        request_id: request_id()?,
        released_data: None,
    };
    let help = "use a new name, or edit the file that a stack reads it from and deploy again";
    let created =
        call(with_next_step(client.control().create_file(request), Code::AlreadyExists, help)).await?;
    print(&format!("{}\n", created.id))
}

/// Appends a next step if the call fails with `code`. The daemon gives none there, because it repeats Docker's messages.
async fn with_next_step<T>(
    call: impl Future<Output = Result<T, Status>>,
    code: Code,
    help: &str,
) -> Result<T, Status> {
    match call.await {
        Err(status) if status.code() == code => {
            Err(Status::new(code, format!("{}; {help}", status.message())))
        }
        other => other,
    }
}

fn read_contents(kind: v1::SecretOrConfigKind, args: &SecretOrConfigCreateArgs) -> Result<Vec<u8>, CliError> {
    let kind =
        swarm_model::SecretOrConfigKind::try_from(kind).map_err(|e| CliError::Failed(e.to_string()))?;
    let data = read_argument(&args.file, kind.size_limit())
        .map_err(|e| CliError::Failed(format!("cannot read {}: {e}", args.file.display())))?;
    kind.check_size(&args.name, &data).map_err(|e| CliError::from_message(CliError::Failed, &e))?;
    Ok(data)
}

async fn remove(
    target: &Target,
    kind: v1::SecretOrConfigKind,
    args: SecretOrConfigRmArgs,
) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = error_report(kind);
    for reference in &args.names {
        if errors.should_stop() {
            break;
        }
        let (kind, request_id) = (kind.into(), request_id()?);
        let request = v1::RemoveFileRequest { kind, reference: reference.clone(), request_id };
        let in_use_help = "remove it from the services that use it, and deploy them again; `swarmctl service rm` removes the job \
                           of a finished pre_start step (SERVICE-hook-ID)";
        let result =
            call(with_next_step(client.control().remove_file(request), Code::InvalidArgument, in_use_help))
                .await;
        if let Some(removed) = errors.ok(result) {
            print(&format!("{}\n", changed(&removed.name, &removed.id, reference)))?;
        }
    }
    errors.finish()
}
