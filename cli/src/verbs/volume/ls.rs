//! `volume ls`: lists which node holds each local volume.

use crate::args::volume::VolumeLsArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, volume::VolumeRow};
use crate::stdio::print;
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn run(target: &Target, args: VolumeLsArgs) -> Result<(), CliError> {
    let printer = Printer::<VolumeRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    // A node notices that a volume is missing when it measures it.
    let with_sizes = !args.output.quiet || filter::has_key(&args.output.filters, &["status"]);
    let mut volumes = records(&client, with_sizes).await?;
    volumes.retain(|volume| filter::volume(volume, &args.output.filters));
    // A volume has one record for each node that holds a copy. `-q` prints its name once.
    if args.output.quiet {
        volumes.dedup_by(|a, b| a.name == b.name);
    }
    let rows: Vec<_> = volumes.into_iter().map(VolumeRow::new).collect();
    print(&printer.rows(&rows)?)
}

pub async fn records(client: &Client, with_sizes: bool) -> Result<Vec<v1::Volume>, CliError> {
    let request = allowing_stale(v1::ListVolumesRequest { with_sizes });
    Ok(call_allowing_stale(client.control().list_volumes(request)).await?.volumes)
}
