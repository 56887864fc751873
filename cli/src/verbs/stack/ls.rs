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
use swarm_proto::v1::SiteState;

pub async fn run(target: &Target, args: StackLsArgs) -> Result<(), CliError> {
    let printer = Printer::<StackRow>::list(&args.output)?;
    let client = Client::connect_for_display(target).await?;
    let mut stacks: BTreeMap<String, StackRow> = BTreeMap::new();
    let services = client.services("").await?;
    let has_routes = services.iter().any(|service| !service.urls.is_empty());
    let sites = if has_routes { client.overview().await?.sites } else { Vec::new() };
    for service in &services {
        let Some(name) = stack_of(&service.document) else { continue };
        let row = stacks.entry(name.clone()).or_insert(StackRow { name, ..StackRow::default() });
        let own = sites.iter().filter(|site| site.service == service.name);
        row.services += 1;
        row.sites += own.clone().count();
        row.down_sites
            .extend(own.filter(|site| site.state() == SiteState::Down).map(|site| site.route.clone()));
    }
    stacks.retain(|name, _| filter::name(name, &args.output.filters));
    let is_listed = |document: &str| stack_of(document).is_some_and(|stack| stacks.contains_key(&stack));
    services.iter().filter(|service| is_listed(&service.document)).for_each(note_gate);
    print(&printer.rows(&Vec::from_iter(stacks.into_values()))?)
}
