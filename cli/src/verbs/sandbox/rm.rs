//! `rm`: removes sandboxes and their endpoints.

use super::task_lookup::with_service_hint;
use crate::args::sandbox::RmArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print};
use crate::verbs::service_hint;
use swarm_proto::v1;

pub async fn run(target: &Target, args: RmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::default();
    for reference in args.sandboxes {
        if errors.should_stop() {
            break;
        }
        let request = v1::RemoveSandboxRequest { reference: reference.clone(), force: args.force };
        let result = call(client.local()?.remove_sandbox(request)).await;
        if let Some(removed) =
            errors.ok(with_service_hint(result, target, &reference, service_hint::rm).await)
        {
            print(&format!("{}\n", changed(&removed.name, &removed.id, &reference)))?;
        }
    }
    errors.finish()
}
