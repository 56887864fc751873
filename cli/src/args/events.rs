//! Arguments of `events`.

use super::output::{Format, format};
use super::values::filter;
use clap::Args;

#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Filter by type, event, id, name, node, network or service (repeatable). Types: node, network, endpoint, service, task, secret, config, cluster, finding
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = filter)]
    pub filters: Vec<(String, String)>,
    /// Output format: json (one object per line) or a template such as '{{.Action}}'
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    pub format: Option<Format>,
}
