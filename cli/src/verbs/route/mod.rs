//! Commands about HTTP routes.

mod logs;
pub mod outside;
mod progress;
pub mod wait;

use crate::args::route::{RouteCommand, RouteLsArgs};
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, route::RouteRow};
use crate::stdio::print;
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn dispatch(target: &Target, command: RouteCommand) -> Result<(), CliError> {
    match command {
        RouteCommand::Ls(args) => ls(target, args).await,
        RouteCommand::Logs(args) => logs::run(target, args).await,
    }
}

async fn ls(target: &Target, args: RouteLsArgs) -> Result<(), CliError> {
    let printer = Printer::<RouteRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let request = allowing_stale(v1::ListRoutesRequest {});
    let routes = call_allowing_stale(client.control().list_routes(request)).await?.routes;
    let rows = routes.into_iter().map(RouteRow::new);
    let rows: Vec<_> = rows.filter(|row| filter::route(row, &args.output.filters)).collect();
    print(&printer.rows(&rows)?)
}
