//! Stores a table as a list of its rows. The key is part of the row, so it is not stored twice.

use super::{EndpointRow, GlobalVolume, VolumeKey};
use crate::stage::Stage;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use swarm_model::{
    BackupStatus, BackupSubject, ClusterImage, EndpointId, ImageRef, IssuedToken, Network, NetworkId, Node,
    NodeId, OutdatedCopy, RequestId, SecretOrConfig, SecretOrConfigId, Service, ServiceId, SiteCertificate,
    SiteName, Slot, SlotId, StackHistory, Task, TaskId, TokenId, User, UserId, Volume, VolumeMove,
    VolumeRestore,
};

/// A row that contains its key.
pub trait Row {
    type Key: Ord;
    fn key(&self) -> Self::Key;
}

impl Row for Node {
    type Key = NodeId;
    fn key(&self) -> NodeId {
        self.id
    }
}
impl Row for Network {
    type Key = NetworkId;
    fn key(&self) -> NetworkId {
        self.id
    }
}
impl Row for EndpointRow {
    type Key = EndpointId;
    fn key(&self) -> EndpointId {
        self.endpoint.id
    }
}

impl Row for BackupStatus {
    type Key = BackupSubject;
    fn key(&self) -> BackupSubject {
        self.subject.clone()
    }
}
impl Row for VolumeRestore {
    type Key = RequestId;
    fn key(&self) -> RequestId {
        self.id
    }
}

impl Row for IssuedToken {
    type Key = TokenId;
    fn key(&self) -> TokenId {
        self.id
    }
}
impl Row for User {
    type Key = UserId;
    fn key(&self) -> UserId {
        self.id
    }
}

impl Row for Service {
    type Key = ServiceId;
    fn key(&self) -> ServiceId {
        self.id
    }
}
impl Row for SiteCertificate {
    type Key = SiteName;
    fn key(&self) -> SiteName {
        self.host.clone()
    }
}
impl Row for ClusterImage {
    type Key = ImageRef;
    fn key(&self) -> ImageRef {
        self.reference.clone()
    }
}
impl Row for StackHistory {
    type Key = Arc<str>;
    fn key(&self) -> Arc<str> {
        Arc::clone(&self.stack)
    }
}
impl Row for Stage {
    type Key = RequestId;
    fn key(&self) -> RequestId {
        self.id
    }
}

impl Row for Task {
    type Key = TaskId;
    fn key(&self) -> TaskId {
        self.id
    }
}
impl Row for SecretOrConfig {
    type Key = SecretOrConfigId;
    fn key(&self) -> SecretOrConfigId {
        self.id
    }
}
impl Row for Slot {
    type Key = (ServiceId, SlotId);
    fn key(&self) -> Self::Key {
        (self.service, self.id)
    }
}
impl Row for Volume {
    type Key = VolumeKey;
    fn key(&self) -> VolumeKey {
        (self.service.clone(), self.slot, self.name.clone())
    }
}
impl Row for GlobalVolume {
    type Key = (String, NodeId);
    fn key(&self) -> Self::Key {
        (self.0.name.clone(), self.0.node)
    }
}
impl Row for VolumeMove {
    type Key = RequestId;
    fn key(&self) -> RequestId {
        self.id
    }
}
impl Row for OutdatedCopy {
    type Key = (String, NodeId);
    fn key(&self) -> Self::Key {
        (self.name.clone(), self.node)
    }
}

pub fn serialize<R: Row + Serialize, S: Serializer>(
    table: &BTreeMap<R::Key, Arc<R>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(table.values())
}

pub fn deserialize<'de, R: Row + Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<R::Key, Arc<R>>, D::Error> {
    let rows = Vec::<Arc<R>>::deserialize(deserializer)?;
    let count = rows.len();
    let table: BTreeMap<_, _> = rows.into_iter().map(|row| (row.key(), row)).collect();
    if table.len() == count {
        Ok(table)
    } else {
        Err(de::Error::custom("two rows of a table have the same key"))
    }
}
