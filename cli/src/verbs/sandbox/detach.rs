//! `detach`: disconnects what `attach` has connected.

use super::task_lookup::with_service_hint;
use crate::args::sandbox::DetachArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::words::changed;
use crate::stdio::print;
use crate::verbs::service_hint;
use swarm_proto::v1;

pub async fn run(target: &Target, args: DetachArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::DetachRequest { reference: args.sandbox.clone(), network: String::new() };
    let result = call(client.local()?.detach(request)).await;
    let sandbox = with_service_hint(result, target, &args.sandbox, service_hint::detach).await?;
    print(&format!("{}\n", changed(&sandbox.name, &sandbox.id, &args.sandbox)))
}
