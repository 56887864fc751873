//! Arguments of `route …` and `certificate …`.

use super::filter;
use super::output::ListOutput;
use super::values::trimmed;
use clap::{Args, Subcommand};
use swarm_model::SiteName;

#[derive(Debug, Subcommand)]
pub enum RouteCommand {
    /// List HTTP routes, which stack files declare under `x-ports`
    #[command(visible_alias = "list")]
    Ls(RouteLsArgs),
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
