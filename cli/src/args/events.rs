//! Arguments of `events`.

use super::filter;
use super::output::{Format, format};
use super::values::{self, past_time_ns};
use clap::Args;

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::EVENTS.define(arg)))]
pub struct EventsArgs {
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = values::filter)]
    pub filters: Vec<(String, String)>,
    /// First show past events since a time (2026-01-02T13:23:37Z; UTC unless it has an offset) or for a duration (42m). Events of endpoints, findings and leaders are not kept
    #[arg(long, value_name = "TIME", value_parser = past_time_ns)]
    pub since: Option<u64>,
    /// Show events up to this time, including past ones, and then exit; `0s` is now
    #[arg(long, value_name = "TIME", value_parser = past_time_ns)]
    pub until: Option<u64>,
    /// Output format: json (one object per line) or a template such as '{{.Action}}'
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    pub format: Option<Format>,
}
