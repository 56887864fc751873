//! `ps`: lists the sandboxes of this host.

use crate::args::sandbox::PsArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::{Printer, sandbox::SandboxRow, sort::natural};
use crate::stdio::{print, print_warnings};
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn run(target: &Target, args: PsArgs) -> Result<(), CliError> {
    let printer = Printer::<SandboxRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let all = args.all || filter::has_key(&args.output.filters, &["status"]);
    let response = call(client.local()?.list_sandboxes(v1::ListSandboxesRequest { all })).await?;
    print_warnings(&response.warnings);
    let mut rows: Vec<_> = response.sandboxes.into_iter().map(SandboxRow::new).collect();
    rows.retain(|row| filter::sandbox(row, &args.output.filters));
    rows.sort_by(|a, b| natural(&a.name, &b.name).then_with(|| a.id.cmp(&b.id)));
    print(&printer.rows(&rows)?)
}
