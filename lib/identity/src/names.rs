//! The DNS names in the certificates of nodes.

/// This name is in the certificate of every manager and of no worker.
pub const MANAGER_NAME: &str = "manager.swarm";

/// The DNS name in one node's certificate.
pub fn node_name(node: swarm_model::NodeId) -> String {
    format!("{node}.node.swarm")
}
