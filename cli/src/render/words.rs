//! Turns enum values of the protocol into words. Unknown values are shown as `unknown`.

use swarm_model::{Availability, Driver, EncryptionPhase, MemberState, NodeState, Readiness, Role, UserRole};
use swarm_model::{Publication, PublishedPort};
use swarm_proto::v1;

pub use swarm_model::{binary_size, some_of};

const UNKNOWN: &str = "unknown";
pub const READY: &str = Readiness::Ready.as_str();

pub fn role(number: i32) -> &'static str {
    swarm_proto::enum_field::<Role>("role", number).map_or(UNKNOWN, Role::as_str)
}

pub fn availability(number: i32) -> &'static str {
    swarm_proto::enum_field::<Availability>("availability", number).map_or(UNKNOWN, Availability::as_str)
}

pub fn node_state(number: i32) -> &'static str {
    swarm_proto::enum_field::<NodeState>("state", number).map_or(UNKNOWN, NodeState::as_str)
}

pub fn member(number: i32) -> &'static str {
    swarm_proto::enum_field::<MemberState>("member", number).map_or(UNKNOWN, MemberState::as_str)
}

/// Empty if the responding manager does not know.
pub fn reachability(number: i32) -> &'static str {
    match v1::Reachability::try_from(number) {
        Ok(v1::Reachability::Leader) => "leader",
        Ok(v1::Reachability::Reachable) => "reachable",
        Ok(v1::Reachability::Unreachable) => "unreachable",
        Ok(v1::Reachability::Unspecified) | Err(_) => "",
    }
}

/// Docker's words. Empty for a node that has left, and if the manager's release is too old to report it.
pub fn tls_status(number: i32) -> &'static str {
    match v1::TlsStatus::try_from(number) {
        Ok(v1::TlsStatus::Ready) => "Ready",
        Ok(v1::TlsStatus::NeedsRotation) => "Needs Rotation",
        Ok(v1::TlsStatus::Unspecified) | Err(_) => "",
    }
}

/// The state of encryption with one peer, with the reason.
pub fn encryption(state: &str, reason: &str) -> String {
    match (state, reason) {
        ("verified", _) => "encrypted and verified".to_owned(),
        ("moving", reason) => format!("encrypted, {reason}"),
        (state, "") => state.to_owned(),
        (state, reason) => format!("{state}: {reason}"),
    }
}

pub fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

pub fn encryption_progress(phase: EncryptionPhase, turns_on: bool) -> &'static str {
    match phase {
        EncryptionPhase::Prepare if turns_on => "creating the tunnels",
        EncryptionPhase::Probe => "checking the tunnels",
        EncryptionPhase::Send => "sending traffic through the tunnels",
        EncryptionPhase::Require => "blocking clear text",
        EncryptionPhase::ProbeClear => "checking the paths without tunnels",
        EncryptionPhase::Prepare => "sending traffic outside the tunnels",
        EncryptionPhase::Off => "removing the tunnels",
    }
}

pub fn gossip_state(number: i32) -> &'static str {
    match v1::Hearing::try_from(number) {
        Ok(v1::Hearing::Alive) => "alive",
        Ok(v1::Hearing::Suspect) => "suspect",
        Ok(v1::Hearing::Down) => "down",
        Ok(v1::Hearing::Itself) => "self",
        Ok(v1::Hearing::Unspecified) | Err(_) => UNKNOWN,
    }
}

pub fn session(number: i32) -> &'static str {
    match v1::SessionStanding::try_from(number) {
        Ok(v1::SessionStanding::Held) => "held",
        Ok(v1::SessionStanding::None) => "none",
        Ok(v1::SessionStanding::Unspecified) | Err(_) => UNKNOWN,
    }
}

/// A round-trip time in milliseconds; empty if there is none.
pub fn round_trip(micros: u64) -> String {
    match micros {
        0 => String::new(),
        known => format!("{}.{:03}ms", known / 1000, known % 1000),
    }
}

pub fn driver(number: i32) -> &'static str {
    swarm_proto::enum_field::<Driver>("driver", number).map_or(UNKNOWN, Driver::as_str)
}

pub fn user_role(number: i32) -> &'static str {
    swarm_proto::enum_field::<UserRole>("role", number).map_or(UNKNOWN, UserRole::as_str)
}

pub fn token_state(number: i32) -> &'static str {
    match v1::TokenState::try_from(number) {
        Ok(v1::TokenState::Valid) => "valid",
        Ok(v1::TokenState::UsedUp) => "used up",
        Ok(v1::TokenState::Expired) => "expired",
        Ok(v1::TokenState::Revoked) => "revoked",
        Ok(v1::TokenState::OldRoot) => "old root",
        Ok(v1::TokenState::Unspecified) | Err(_) => UNKNOWN,
    }
}

pub fn membership(number: i32) -> &'static str {
    match v1::MembershipState::try_from(number) {
        Ok(v1::MembershipState::Inactive) => "inactive",
        Ok(v1::MembershipState::Pending) => "pending",
        Ok(v1::MembershipState::Active) => "active",
        Ok(v1::MembershipState::Error) => "error",
        Ok(v1::MembershipState::Locked) => "locked",
        Err(_) => UNKNOWN,
    }
}

pub fn sandbox_kind(number: i32) -> &'static str {
    match v1::SandboxKind::try_from(number) {
        Ok(v1::SandboxKind::Run) => "run",
        Ok(v1::SandboxKind::Attached) => "attached",
        Ok(v1::SandboxKind::Tap) => "tap",
        Ok(v1::SandboxKind::Container) => "container",
        Ok(v1::SandboxKind::Unspecified) | Err(_) => UNKNOWN,
    }
}

/// Whether an endpoint should get new connections.
pub fn readiness(number: i32) -> &'static str {
    Readiness::from(v1::Readiness::try_from(number).unwrap_or_default()).as_str()
}

pub fn sandbox_state(number: i32) -> &'static str {
    match v1::SandboxState::try_from(number) {
        Ok(v1::SandboxState::Created) => "created",
        Ok(v1::SandboxState::Running) => "running",
        Ok(v1::SandboxState::Exited) => "exited",
        Ok(v1::SandboxState::Unspecified) | Err(_) => UNKNOWN,
    }
}

/// `ready` → `Ready`.
pub fn capital(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default()
}

/// The first 12 characters of an id, as Docker shows them.
pub fn short(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// The object that a command has changed: its name and id. Daemons of earlier releases do not send both. In that case this returns what the user typed.
pub fn changed(name: &str, id: &str, typed: &str) -> String {
    match (name, id) {
        ("", _) | (_, "") => typed.to_owned(),
        (name, id) => format!("{name} ({id})"),
    }
}

/// The progress of a root CA rotation, with the nodes that are missing.
pub fn rotation_progress(rotation: &v1::RootRotation) -> String {
    let missing: Vec<String> = rotation
        .waiting
        .iter()
        .cloned()
        .chain(rotation.away.iter().map(|host| format!("{host} (not connected)")))
        .collect();
    let missing = match missing.as_slice() {
        [] => String::new(),
        missing => format!(", missing: {}", some_of(missing)),
    };
    format!("in progress: {} of {} nodes{missing}", rotation.renewed, rotation.nodes)
}

/// A published port as `ps` shows it; empty if this release does not understand the daemon's response.
pub fn publication(given: v1::Publication) -> String {
    Publication::try_from(given).map(|publication| publication.to_string()).unwrap_or_default()
}

/// A published port as in `8080->80/tcp`; empty if it cannot be read.
pub fn port(given: &v1::PublishedPort) -> String {
    let port = PublishedPort::try_from(*given);
    port.map(|port| format!("{}->{}/{}", port.published, port.target, port.protocol)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_list_of_names_is_shortened() {
        let many: Vec<String> = (0..1_000).map(|n| format!("h{n}")).collect();
        assert!(some_of(&many).ends_with("h7 and 992 more"));
    }
}
