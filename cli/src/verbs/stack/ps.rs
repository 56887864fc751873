//! `stack ps`: lists the tasks of a stack.

use super::cluster::stack_of;
use crate::args::stack::StackPsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::verbs::service::ps::{IfMissing, print_tasks};

pub async fn run(target: &Target, args: StackPsArgs) -> Result<(), CliError> {
    let client = Client::connect_for_display(target).await?;
    super::scope::check_stack(&client, &args.stack).await?;
    let services = client.services("").await?;
    let of_stack =
        services.iter().filter(|service| stack_of(&service.document).as_ref() == Some(&args.stack));
    let ids: Vec<String> = of_stack.map(|service| service.id.clone()).collect();
    if ids.is_empty() {
        return Err(super::not_found(&args.stack));
    }
    print_tasks(&client, &ids, IfMissing::Skip, args.all, &args.output).await
}
