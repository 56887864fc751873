//! `stack ls`: lists the stacks.

use super::cluster::stack_of;
use crate::args::stack::StackLsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::service::StackRow;
use crate::stdio::print;
use crate::verbs::filter;
use crate::verbs::service::ps::note_gate;
use std::collections::BTreeMap;

pub async fn run(target: &Target, args: StackLsArgs) -> Result<(), CliError> {
    let printer = Printer::<StackRow>::list(&args.output)?;
    let client = Client::connect_for_display(target).await?;
    let mut stacks: BTreeMap<String, usize> = BTreeMap::new();
    let services = client.services("").await?;
    for stack in services.iter().filter_map(|service| stack_of(&service.document)) {
        *stacks.entry(stack).or_default() += 1;
    }
    stacks.retain(|name, _| filter::name(name, &args.output.filters));
    let is_listed = |document: &str| stack_of(document).is_some_and(|stack| stacks.contains_key(&stack));
    services.iter().filter(|service| is_listed(&service.document)).for_each(note_gate);
    let rows: Vec<StackRow> =
        stacks.into_iter().map(|(name, services)| StackRow { name, services }).collect();
    print(&printer.rows(&rows)?)
}
