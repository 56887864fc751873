//! Local volumes: which node holds the data of each replica.

use crate::{Alias, AnonymousVolume, DnsName, Node, NodeId, Revision, ServiceId};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The node that holds the current data of a volume for one slot. The record names the service instead of referring to its id, so it
/// outlives the service and applies to the next one of that name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub service: DnsName,
    pub slot: u32,
    /// As returned by [`volume_name`].
    pub name: String,
    /// The node may have left the cluster.
    pub node: NodeId,
    /// The node's hostname when the record was written.
    pub hostname: String,
    /// False while the record only reserves the node for a task that has not had a container yet.
    pub has_data: bool,
    /// The revision at which the slot was removed by scaling down. The remaining slots have newer data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaled_down: Option<Revision>,
    /// The stack that owns it. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
    /// Has files that only seem to be in this volume. Kept here, because scaling to 0 removes the task that has reported it. Since
    /// `ANONYMOUS_VOLUMES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_by: Option<AnonymousVolume>,
}

/// Takes the place of the service in the record of an imported volume. No service has a dot in its name.
const NO_SERVICE: &str = "no.service";

impl Volume {
    /// The record of a volume that was imported before any service mounted it. The first task to mount it takes the record over.
    pub fn unclaimed(name: &str, node: &Node, stack: Option<Arc<str>>) -> Option<Self> {
        let Alias(service) = NO_SERVICE.parse().ok()?;
        let (name, hostname) = (name.to_string(), node.hostname.clone());
        Some(Self {
            service,
            slot: 0,
            name,
            node: node.id,
            hostname,
            has_data: true,
            hidden_by: None,
            scaled_down: None,
            stack,
        })
    }

    pub fn is_unclaimed(&self) -> bool {
        self.service.as_str() == NO_SERVICE
    }
}

/// The name under which a volume is recorded: `source` with the placeholders for the service and the slot filled in. Others stay as
/// they are. `None` if each task gets a new volume.
///
/// `apply` depends on the result, so it must never change.
pub fn volume_name(
    source: &str,
    service: &DnsName,
    id: ServiceId,
    slot: impl core::fmt::Display,
) -> Option<String> {
    let (mut name, mut rest) = (String::new(), source);
    while let Some((before, begun)) = rest.split_once("{{") {
        let Some((expression, after)) = begun.split_once("}}") else { break };
        name.push_str(before);
        match expression.trim_matches('-').trim() {
            ".Task.ID" | ".Task.Name" => return None,
            ".Task.Slot" => name.push_str(&slot.to_string()),
            ".Service.Name" => name.push_str(service.as_str()),
            ".Service.ID" => name.push_str(id.as_str()),
            // The value of a label differs between services, so their volumes must not be taken for the same one.
            other if other.contains(".Service.Labels") => {
                name.extend(["{{", service.as_str(), ": ", other, "}}"])
            }
            other => name.extend(["{{", other, "}}"]),
        }
        rest = after;
    }
    name.push_str(rest);
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Id;

    #[test]
    fn name_has_service_and_slot_filled_in() {
        let name = |source| volume_name(source, &"db".parse().unwrap(), Id::from_random([1; 16]), 3);
        assert_eq!(name("data").unwrap(), "data");
        assert_eq!(name("{{.Service.Name}}-{{ .Task.Slot }}").unwrap(), "db-3");
        assert_eq!(name("v{{ .Node.Hostname }}").unwrap(), "v{{.Node.Hostname}}");
        assert_eq!(name("{{.Service.Labels.v}}").unwrap(), "{{db: .Service.Labels.v}}");
        assert_eq!(name("scratch-{{.Task.ID}}"), None);
    }
}
