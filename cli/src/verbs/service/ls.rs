//! `service ls`: lists the services.

use crate::args::service::ServiceLsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::service::ServiceRow;
use crate::render::{Printer, sort::natural};
use crate::stdio::{print, say};
use crate::verbs::filter::{self, Filters};
use swarm_proto::v1;

pub async fn run(target: &Target, args: ServiceLsArgs) -> Result<(), CliError> {
    let printer = Printer::<ServiceRow>::list(&args.output)?;
    let client = Client::connect_for_display(target).await?;
    print_services(&printer, filtered(client.services("").await?, &args.output.filters))
}

pub fn print_services(printer: &Printer<ServiceRow>, services: Vec<v1::Service>) -> Result<(), CliError> {
    let mut rows: Vec<ServiceRow> = services.into_iter().map(ServiceRow::new).collect();
    rows.sort_by(|a, b| natural(&a.name, &b.name));
    print(&printer.rows(&rows)?)
}

/// The services that match the filters. Warns if a filter needs a label value that the caller may not read.
pub fn filtered(mut services: Vec<v1::Service>, filters: &Filters) -> Vec<v1::Service> {
    let needs_hidden_value = filters
        .iter()
        .any(|(key, label)| key == "label" && label.contains('=') && !label.starts_with("com.docker.stack."));
    if needs_hidden_value && services.iter().any(|service| service.is_redacted == Some(true)) {
        say("warning: viewers do not see the values of labels; use `--filter label=KEY` without a value");
    }
    services.retain(|service| filter::service(service, filters));
    services
}
