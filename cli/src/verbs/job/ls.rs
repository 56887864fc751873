//! `job ls`: lists the jobs.

use crate::args::service::ServiceLsArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::{Printer, job::JobRow, sort::natural};
use crate::stdio::print;
use crate::verbs::service::{ls::filtered, spec_of};

pub async fn run(target: &Target, args: ServiceLsArgs) -> Result<(), CliError> {
    let printer = Printer::<JobRow>::list(&args.output)?;
    let client = Client::connect_for_display(target).await?;
    let services = filtered(client.services("").await?, &args.output.filters);
    let now_ms = swarm_os::now_ms();
    let mut rows = Vec::new();
    for service in &services {
        if service.job.is_some() {
            rows.push(JobRow::new(service, now_ms));
        } else if spec_of(service)?.mode.is_job() {
            return Err(CliError::Failed("this manager's release does not report the runs of jobs".into())
                .with_help("upgrade it, or use `swarmctl service ls`"));
        }
    }
    rows.sort_by(|a, b| natural(&a.name, &b.name));
    print(&printer.rows(&rows)?)
}
