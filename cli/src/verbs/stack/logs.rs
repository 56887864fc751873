//! `stack logs`: prints the logs of all services of a stack.

use crate::args::stack::StackLogsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::logs::Selection;
use crate::verbs::service::logs::print_logs;

pub async fn run(target: &Target, args: StackLogsArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    super::scope::check_stack(&client, &args.stack).await?;
    match print_logs(client, Selection::Stack(args.stack.clone()), &args.flags).await {
        Err(CliError::NotFound(_)) => Err(super::not_found(&args.stack)),
        result => result,
    }
}
