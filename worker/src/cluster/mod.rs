//! Receives this node's assignment from the cluster, and reports the node's state to it.
//!
//! `session` talks to a manager. It fills `assignment`, and reports what `readiness` and `task_board` hold. `gossip` talks to other nodes.

pub mod assignment;
pub mod departure;
pub mod dial;
pub mod gossip;
pub mod readiness;
pub mod session;
pub mod task_board;
