//! `service rm`: removes services.

use super::batch;
use crate::args::service::ServicesArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1::{self, planned_change::Request};
use tonic::Code;

pub async fn run(target: &Target, args: ServicesArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let removal =
        |reference: &String| v1::RemoveServiceRequest { reference: reference.clone(), ..Default::default() };
    // As with Docker's client, a service that is already gone does not keep the others.
    batch::check(
        &client,
        args.services.iter().map(removal).map(Request::RemoveService).collect(),
        &[Code::NotFound],
    )
    .await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::SERVICES);
    for reference in &args.services {
        if errors.should_stop() {
            break;
        }
        super::data::warn_of_anonymous_volumes(&client, reference).await;
        let request = v1::RemoveServiceRequest { request_id: request_id()?, ..removal(reference) };
        if let Some(removed) = errors.ok(call(client.control().remove_service(request)).await) {
            print(&format!("{}\n", changed(&removed.name, &removed.id, reference)))?;
        }
    }
    errors.finish()
}
