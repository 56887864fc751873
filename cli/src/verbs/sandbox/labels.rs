//! Reads the `--label` flags of `run` and `attach`.

use crate::error::CliError;
use swarm_model::{NETWORK_LABELS, NetworkLabels};
use swarm_proto::v1;

/// Sandboxes store no other labels than the network labels, so others are rejected.
pub fn network_labels(given: &[(String, String)]) -> Result<Option<v1::NetworkLabels>, CliError> {
    if let Some((key, _)) = given.iter().find(|(key, _)| !NETWORK_LABELS.contains(&key.as_str())) {
        let error = CliError::Usage(format!("a sandbox cannot have the label {key:?}"));
        return Err(error.with_help(format!("the supported labels are {}", NETWORK_LABELS.join(", "))));
    }
    let labels =
        NetworkLabels::parse(&given.iter().cloned().collect()).map_err(|e| CliError::Usage(e.to_string()))?;
    Ok(labels.changes_traffic().then(|| (&labels).into()))
}
