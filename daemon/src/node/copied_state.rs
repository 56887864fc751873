//! Refuses to start a manager from a copied state directory while the original still runs.
//!
//! Two daemons with the same files would give one manager two votes, so only the daemon that is already running keeps running.
//! Before a manager starts, it looks for another daemon with its own identity: at the address in its files, and at the newest
//! address that the other managers know for this node. If no daemon responds at either address, this one starts as the manager. If
//! the other managers know another address, this manager reports its own with a higher count of moves, so that they use it instead.
//!
//! If the other daemon ran as the manager after the files were copied, it may have voted and acknowledged log entries, and these
//! files do not contain that. A voter must not forget its votes or entries: openraft stops a leader that sees a follower's log
//! become shorter. So Raft's files are removed here, and this manager joins Raft as a new member.
//!
//! A copy may start anyway, for example while it cannot reach the original. Other nodes protect themselves from it:
//! - Managers refuse to use the copy's address while another process with the same identity answers at the original's address.
//! - While a worker is recorded as present, it gets a new session, or is removed when it leaves, only if it names its last
//!   session. A copy cannot do that, because the last session is not stored in any file.
//! - Gossip has no such record, and believes the run with the highest number, which may be the copy's. But gossip messages go to
//!   the address on record. From them the original learns the copy's number, and begins a run with a higher one.

use crate::state_dir::node_json::Membership;
use anyhow::bail;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_identity::{Credentials, Dialler};
use swarm_manager::{Timing, last_known_address};
use swarm_worker::CopyMark;

/// Timeout for another daemon with this node's identity to answer.
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);

/// The membership that this manager may start with.
pub struct StartingMember {
    pub member: Membership,
    /// Another daemon with this identity ran as the manager after these files were written, so Raft must not vote with them.
    pub raft_is_outdated: bool,
}

/// # Errors
/// A daemon on another host answers with this node's certificate.
pub async fn check_not_a_copy(
    member: Membership,
    credentials: &Credentials,
    timing: Timing,
    mark: &CopyMark,
) -> anyhow::Result<StartingMember> {
    let dialler = Dialler::new(credentials.clone());
    if let Err(duplicate) = check_no_duplicate_at(member.advertise, &member, &dialler).await {
        // The other daemon has the address in these files, so it is the original.
        mark.set(&format!(
            "node {} runs at {}, so this host runs on a copy of its files",
            member.node, member.advertise
        ))?;
        return Err(duplicate);
    }
    let own = member.advertise.to_string();
    let others: Vec<String> = member.seeds().into_iter().filter(|addr| *addr != own).collect();
    match last_known_address(&dialler, &others, &member.listed, timing).await {
        Some(found) if found.addr != member.advertise => {
            check_no_duplicate_at(found.addr, &member, &dialler).await?;
            // A daemon writes each move (change of its address) to disk before it reports it. So a count above the one on disk
            // comes from another daemon.
            let raft_is_outdated = found.moves > member.moves;
            // The other managers believe the report with the higher count.
            let moves = member.moves.max(found.moves.saturating_add(1));
            Ok(StartingMember { member: Membership { moves, ..member }, raft_is_outdated })
        }
        Some(_) | None => Ok(StartingMember { member, raft_is_outdated: false }),
    }
}

/// Fails if a daemon with this node's certificate responds at `addr`. An address of this host is not tried.
async fn check_no_duplicate_at(
    addr: SocketAddr,
    member: &Membership,
    dialler: &Dialler,
) -> anyhow::Result<()> {
    let ip = addr.ip();
    if ip.is_loopback() || crate::host::addresses().iter().any(|address| address.ip == ip) {
        return Ok(());
    }
    match tokio::time::timeout(ANSWER_DEADLINE, dialler.to_node(addr, member.node)).await {
        Ok(Ok(_)) => bail!(
            "another swarmd with the identity of this node ({}) is running at {addr}, so one of the two state \
             directories is a copy of the other; stop that swarmd, or remove this state directory and join as a new node",
            member.node
        ),
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}
