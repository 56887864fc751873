//! `service stats`: prints the CPU and memory usage of tasks.

use crate::args::service::StatsArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::{CliError, list_help};
use crate::render::usage::StatsRow;
use crate::render::{Printer, sort::natural};
use crate::stdio::print;
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn run(target: &Target, args: StatsArgs) -> Result<(), CliError> {
    let printer = Printer::<StatsRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let request = allowing_stale(v1::ReadStatsRequest { services: args.services });
    let response = call_allowing_stale(client.control().read_stats(request)).await;
    let mut tasks = response.map_err(|error| error.with_help_if_not_found(list_help::SERVICES))?.tasks;
    tasks.retain(|task| filter::stats(task, &args.output.filters));
    let mut rows: Vec<StatsRow> = tasks.into_iter().map(StatsRow::new).collect();
    rows.sort_by(|a, b| natural(&a.name, &b.name));
    print(&printer.rows(&rows)?)
}
