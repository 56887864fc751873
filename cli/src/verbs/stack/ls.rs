//! `stack ls`: lists the stacks.

use super::cluster::stack_of;
use crate::args::stack::StackLsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::service::StackRow;
use crate::stdio::print;
use crate::verbs::filter;
use std::collections::BTreeMap;

pub async fn run(target: &Target, args: StackLsArgs) -> Result<(), CliError> {
    let printer = Printer::<StackRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let mut stacks: BTreeMap<String, usize> = BTreeMap::new();
    for stack in client.services("").await?.iter().filter_map(|service| stack_of(&service.document)) {
        *stacks.entry(stack).or_default() += 1;
    }
    stacks.retain(|name, _| filter::name(name, &args.output.filters));
    let rows: Vec<StackRow> =
        stacks.into_iter().map(|(name, services)| StackRow { name, services }).collect();
    print(&printer.rows(&rows, true)?)
}
