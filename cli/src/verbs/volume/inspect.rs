//! `volume inspect`: shows every node that holds a volume, and the services that use it there.

use super::ls::records;
use crate::args::volume::VolumeInspectArgs;
use crate::client::{Client, Target};
use crate::error::{CliError, list_help};
use crate::render::{Printer, volume::VolumeObject};
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1;

pub async fn run(target: &Target, args: VolumeInspectArgs) -> Result<(), CliError> {
    let printer = Printer::<VolumeObject>::inspect(&args.output.flags, args.output.pretty)?;
    let client = Client::connect(target).await?;
    let with_sizes = !args.output.flags.quiet;
    let volumes = records(&client, with_sizes).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::VOLUMES);
    let found: Vec<VolumeObject> =
        args.names.iter().filter_map(|name| errors.ok(find(&volumes, name))).collect();
    print(&printer.objects(&found)?)?;
    errors.finish()
}

fn find(volumes: &[v1::Volume], name: &str) -> Result<VolumeObject, CliError> {
    let named: Vec<v1::Volume> = volumes.iter().filter(|volume| volume.name == name).cloned().collect();
    if named.is_empty() {
        return Err(CliError::NotFound(format!("volume \"{name}\" not found")));
    }
    Ok(VolumeObject::new(name, named))
}
