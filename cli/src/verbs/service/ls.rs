//! `service ls`: lists the services.

use crate::args::service::ServiceLsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::service::ServiceRow;
use crate::render::{Printer, sort::natural};
use crate::stdio::print;

pub async fn run(target: &Target, args: ServiceLsArgs) -> Result<(), CliError> {
    let printer = Printer::<ServiceRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let services = client.services("").await?;
    let mut rows: Vec<ServiceRow> = services.into_iter().map(ServiceRow::new).collect();
    rows.sort_by(|a, b| natural(&a.name, &b.name));
    print(&printer.rows(&rows, false)?)
}
