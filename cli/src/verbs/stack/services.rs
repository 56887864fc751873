//! `stack services`: lists the services of a stack.

use super::cluster::stack_of;
use crate::args::stack::StackServicesArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::service::ServiceRow;
use crate::verbs::service::ls::{filtered, print_services};

pub async fn run(target: &Target, args: StackServicesArgs) -> Result<(), CliError> {
    let printer = Printer::<ServiceRow>::list(&args.output)?;
    let client = Client::connect_for_display(target).await?;
    super::scope::check_stack(&client, &args.stack).await?;
    let mut services = client.services("").await?;
    services.retain(|service| stack_of(&service.document).as_ref() == Some(&args.stack));
    if services.is_empty() {
        return Err(super::not_found(&args.stack));
    }
    print_services(&printer, filtered(services, &args.output.filters))
}
