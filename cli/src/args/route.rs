//! Arguments of `route …` and `certificate …`.

use super::filter;
use super::output::{Format, ListOutput, format};
use super::values::{past_time_ns, trimmed, whole_number};
use clap::{Args, Subcommand};
use swarm_model::SiteName;

#[derive(Debug, Subcommand)]
pub enum RouteCommand {
    /// List HTTP routes, which stack files declare under `x-ports`
    #[command(visible_alias = "list")]
    Ls(RouteLsArgs),
    /// Show the recent HTTP requests of all edge nodes
    Logs(RouteLogsArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "Each line has the time, edge node, client, method, host and path, status, duration, response size, task, and the \
                  cause of an error.\n\nExample: swarmctl route logs --failed shop.example.com"
)]
pub struct RouteLogsArgs {
    /// Follow log output
    #[arg(short, long)]
    pub follow: bool,
    /// Number of requests to show from the end of the log [default: all]
    #[arg(short = 'n', long, value_name = "LINES", value_parser = whole_number::<u32>)]
    pub tail: Option<u32>,
    /// Show requests since a time (2026-01-02T13:23:37Z; UTC unless it has an offset) or for a duration (42m)
    #[arg(long, value_name = "TIME", value_parser = past_time_ns)]
    pub since: Option<u64>,
    /// Only show requests that got a 5xx status or a broken response, or whose client gave up waiting for a task
    #[arg(long)]
    pub failed: bool,
    /// Output format: json (one object per line) or a template such as '{{.Client}}'
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    pub format: Option<Format>,
    /// Host name of a route [default: all hosts]
    #[arg(value_name = "HOST", value_parser = trimmed::<SiteName>)]
    pub site: Option<SiteName>,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::ROUTES.define(arg)))]
#[command(mut_arg("quiet", |arg| arg.help("Only display URLs")))]
pub struct RouteLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Subcommand)]
pub enum CertificateCommand {
    /// List the TLS certificates of HTTP routes
    #[command(visible_alias = "list")]
    Ls(CertificateLsArgs),
    /// Order a new TLS certificate for a host now, and wait for the result
    Renew(RenewArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::CERTIFICATES.define(arg)))]
#[command(mut_arg("quiet", |arg| arg.help("Only display hosts")))]
pub struct CertificateLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
#[command(
    after_help = "The cluster renews certificates automatically, and public CAs limit how often you can order one. To replace the \
                  certificates of nodes, use `swarmctl ca --rotate`.\n\nExample: swarmctl certificate renew shop.example.com"
)]
pub struct RenewArgs {
    /// Exit immediately instead of waiting for the certificate
    #[arg(short, long)]
    pub detach: bool,
    /// Host name of a route, as shown by `certificate ls`
    #[arg(value_name = "HOST", value_parser = trimmed::<SiteName>)]
    pub site: SiteName,
}
