//! Arguments of `job …`.

use super::service::ServiceLsArgs;
use super::values::reference;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// List jobs with their last result and next run
    #[command(visible_alias = "list")]
    Ls(ServiceLsArgs),
    /// Run a job now and wait for its result
    Run(JobArgs),
    /// Stop a scheduled job's run or a service's pre_start step, and wait for it to exit
    Stop(JobArgs),
}

#[derive(Debug, Args)]
pub struct JobArgs {
    /// Exit immediately instead of waiting
    #[arg(short, long)]
    pub detach: bool,
    /// Name or ID of the job's service
    #[arg(value_name = "SERVICE", value_parser = reference)]
    pub service: String,
}
