//! `service inspect`: shows services in full, as far as the manager sends them to the caller's role.

use super::scale::find;
use super::spec_of;
use crate::args::service::ServiceInspectArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::{Printer, inspect::ServiceObject};
use crate::stdio::{ErrorReport, print, say};

const HIDDEN: &str = "viewers do not see the values of variables and labels, commands, health checks or most container settings";

pub async fn run(target: &Target, args: ServiceInspectArgs) -> Result<(), CliError> {
    let printer = Printer::<ServiceObject>::inspect(&args.output.flags, args.output.pretty)?;
    let client = Client::connect_for_display(target).await?;
    let (mut found, mut errors) = (Vec::new(), ErrorReport::default());
    for reference in &args.services {
        if errors.should_stop() {
            break;
        }
        found.extend(errors.ok(get(&client, reference).await));
    }
    print(&printer.objects(&found)?)?;
    match found.first().filter(|_| !args.output.flags.quiet).map(|service| service.redacted) {
        Some(Some(true)) => say(&format!("warning: the spec is redacted: {HIDDEN}")),
        Some(None) if client.manager().is_some() => {
            say(&format!("warning: this manager's release does not report if a spec is redacted; {HIDDEN}"));
        }
        _ => {}
    }
    errors.finish()
}

async fn get(client: &Client, reference: &str) -> Result<ServiceObject, CliError> {
    let service = find(client, reference).await?;
    let spec = spec_of(&service)?;
    Ok(ServiceObject::new(service, &spec))
}
