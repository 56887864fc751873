//! The service label that gives containers the read-only Docker API socket.

use alloc::collections::BTreeMap;
use alloc::string::String;

pub const SOCKET_LABEL: &str = "swarm.socket";

pub fn has_read_socket(service_labels: &BTreeMap<String, String>) -> bool {
    service_labels.get(SOCKET_LABEL).is_some_and(|value| value == "read")
}
