//! Arguments of `policy …`.

use super::filter;
use super::output::ListOutput;
use super::values::trimmed;
use clap::{Args, Subcommand};
use swarm_model::{DnsName, HostPort};

#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// List network policies with their counts and recently denied callers
    #[command(visible_alias = "list")]
    Ls(PolicyLsArgs),
    /// Check whether the policies allow a connection, without making it
    Test(PolicyTestArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::POLICIES.define(arg)))]
pub struct PolicyLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Exits with 0 if the connection is possible on an overlay network, and with 1 if not.\n\nExample: swarmctl policy test shop_web shop_db:5432"
)]
pub struct PolicyTestArgs {
    /// Full name of the calling service, container or sandbox
    #[arg(value_parser = trimmed::<DnsName>)]
    pub from: DnsName,
    /// Full name of the receiver, and its port
    #[arg(value_name = "TO:PORT[/udp]", value_parser = destination)]
    pub to: (DnsName, HostPort),
}

fn destination(text: &str) -> Result<(DnsName, HostPort), String> {
    let (name, port) = text.trim().split_once(':').ok_or("expected a name and a port, as in shop_db:5432")?;
    let name = name.parse::<DnsName>().map_err(|e| e.to_string())?;
    Ok((name, port.parse().map_err(|expected| format!("expected {expected}"))?))
}
