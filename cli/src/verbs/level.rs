//! Checks the cluster's feature level before a request that an older manager would ignore or misread.

use crate::client::{Client, call};
use crate::error::CliError;
use swarm_proto::v1;

/// `feature` is the subject of the error message.
pub async fn require(client: &Client, required: u32, feature: &str) -> Result<(), CliError> {
    let level = current(client).await?;
    if level >= required {
        return Ok(());
    }
    let cause = format!("{feature} requires feature level {required}, but the cluster is at level {level}");
    Err(CliError::Failed(cause).with_help("upgrade all managers first"))
}

pub async fn current(client: &Client) -> Result<u32, CliError> {
    let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    Ok(overview.cluster.unwrap_or_default().feature_level)
}
