//! `volume rm`: deletes the data and the records of volumes.

use super::{failure, open};
use crate::args::volume::VolumeRmArgs;
use crate::client::Target;
use crate::error::CliError;
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1::{self, volume_request::Action};

pub async fn run(target: &Target, args: VolumeRmArgs) -> Result<(), CliError> {
    let mut report = ErrorReport::default();
    for name in &args.names {
        report.ok(remove(target, &args, name).await);
    }
    report.finish()
}

async fn remove(target: &Target, args: &VolumeRmArgs, name: &str) -> Result<(), CliError> {
    let action = Action::Remove(v1::RemoveVolume { outdated: args.outdated, force: args.force });
    let mut stream = open(target, name, args.node.as_deref(), action).await?;
    while let Some(v1::ChangedVolume { hostname, .. }) = stream.rx.message().await.map_err(failure)? {
        print(&format!("Removed volume {name} from {hostname}.\n"))?;
    }
    Ok(())
}
