//! Reads a worker's registration and compares it with the node's record.

use crate::access::Claim;
use std::collections::BTreeSet;
use std::net::IpAddr;
use swarm_model::{
    Cluster, Endpoint, EndpointId, Lineage, LineageRelation, Node, NodeId, NodeState, Revision, SessionId,
};
use swarm_proto::{ConvertError, optional, parse_all, v1};
use swarm_state::{RegisterNode, Session, State};

/// From this feature level on, nodes list their endpoints when asked.
const REPORTS_LEVEL: u32 = 9;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    pub node: NodeId,
    pub hostname: String,
    pub addr: IpAddr,
    pub data_path_addr: IpAddr,
    pub is_translated: bool,
    /// The source address of the worker's connection.
    pub from: IpAddr,
    pub version: String,
    pub features: u32,
    /// The IDs of the endpoints that the node has.
    pub held: BTreeSet<EndpointId>,
    /// The revision that the node had when it listed its endpoints.
    pub listed_at: Revision,
    /// The last session of this process. `None` from an older release.
    pub last: Option<LastSession>,
    /// The revision of the node's current assignment, and the feature level of the manager that sent it. `None`: the node needs a
    /// complete assignment.
    pub assigned: Option<(Revision, u32)>,
    /// The epoch that the node follows. A node of an older release does not report it and counts as in the first
    /// epoch.
    pub lineage: Lineage,
    /// The node's endpoints with their addresses. `None`: it was not asked for them.
    pub endpoints: Option<Vec<Endpoint>>,
}

/// A worker's last session, as its process remembers it. Contains `None` if the process has had no session yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastSession(pub Option<SessionId>);

impl LastSession {
    /// `None` from an older release.
    pub fn read(field: &'static str, given: Option<&str>) -> Result<Option<Self>, ConvertError> {
        given.map(|id| optional(field, id, "an id").map(Self)).transpose()
    }

    /// See [`Registration::is_copy`].
    pub fn is_copy_of(self, node: &Node, session: Option<&Session>, here: ThisManager) -> bool {
        let Some(session) = session else { return false };
        // This manager knows whether its own session is open. It has to assume that a session with another manager is.
        let may_be_open = session.manager != here.id || here.has_open_session;
        let has_live_session = node.status.state == NodeState::Ready && may_be_open;
        let belongs_to_this_process = self.0 == Some(session.id);
        has_live_session && !belongs_to_this_process
    }
}

/// The manager that checks a node's request.
#[derive(Debug, Clone, Copy)]
pub struct ThisManager {
    pub id: NodeId,
    /// True if the node has an open session with this manager.
    pub has_open_session: bool,
}

impl Registration {
    /// `connection`: the source address. It is used for addresses that the worker did not give.
    pub fn read(node: NodeId, connection: IpAddr, given: v1::Register) -> Result<Self, ConvertError> {
        let addr =
            optional("register.addr", &given.addr, "an IP address")?.unwrap_or(connection).to_canonical();
        let data_path =
            optional::<IpAddr>("register.data_path_addr", &given.data_path_addr, "an IP address")?;
        let held: Vec<EndpointId> =
            parse_all("register.held", &given.held, "an id: 25 characters of 0-9a-z")?;
        Ok(Self {
            last: LastSession::read("register.last_session", given.last_session.as_deref())?,
            lineage: swarm_proto::lineage(given.epoch, &given.past),
            node,
            hostname: given.hostname,
            addr,
            data_path_addr: data_path.unwrap_or(addr).to_canonical(),
            is_translated: given.is_translated,
            from: connection,
            version: given.version,
            features: given.features,
            held: held.into_iter().collect(),
            endpoints: given.endpoints.map(|held| read_endpoints(node, held)).transpose()?,
            listed_at: given.revision,
            assigned: (given.assigned_at_level != 0).then_some((given.revision, given.assigned_at_level)),
        })
    }

    /// The recorded session, if it belongs to this manager and the record matches the registration. In that case
    /// nothing has to be written, so a restarted manager continues its sessions without a single Raft entry.
    pub fn recorded_session(&self, node: &Node, session: Option<&Session>, me: NodeId) -> Option<SessionId> {
        let matches_record = node.status.state == NodeState::Ready
            && node.hostname == self.hostname
            && node.addr == self.addr
            && node.data_path_addr == self.data_path_addr
            && node.version == self.version
            && node.features == self.features;
        session.filter(|session| matches_record && session.manager == me).map(|session| session.id)
    }

    /// Whether this process runs on a copy of another node's files: the node has a session that this process
    /// never had.
    ///
    /// A recorded session with this manager that is not open anymore does not count. A recorded session with another manager
    /// counts until the leader declares the node Unknown.
    pub fn is_copy(&self, node: &Node, session: Option<&Session>, here: ThisManager) -> bool {
        self.last.is_some_and(|last| last.is_copy_of(node, session, here))
    }

    /// The reason why a manager in epoch `own` cannot serve this node, if there is one. Without this check, the
    /// node would be recorded as Ready and would then reject its assignment.
    pub fn epoch_conflict(&self, own: &Lineage) -> Option<String> {
        match own.relation_to(&self.lineage) {
            LineageRelation::Same | LineageRelation::Past => None,
            LineageRelation::Later | LineageRelation::OtherBranch => self.lineage.refusal(own),
        }
    }

    /// Whether the node's assignment may have endpoints that this state has lost, and the node has not listed them yet. The state
    /// must be the cluster's newest one. `last_sure` is set while later revisions may also belong to a lost history.
    pub fn must_report_endpoints(&self, state: &State, last_sure: Option<Revision>) -> bool {
        let own = state.cluster().map(Cluster::lineage).unwrap_or_default();
        let may_have_lost_changes = match self.lineage.relation_to(&own) {
            LineageRelation::Same => self.listed_at > last_sure.unwrap_or(state.revision()),
            // The cluster's epoch is later than the node's: the cluster was restored, or recovered by force.
            LineageRelation::Later => true,
            LineageRelation::Past | LineageRelation::OtherBranch => false,
        };
        let has_unlisted_endpoints = self.endpoints.is_none() && !self.held.is_empty();
        may_have_lost_changes && has_unlisted_endpoints && self.features >= REPORTS_LEVEL
    }

    /// The worker's statements about itself, to be checked before others rely on them.
    pub fn claim(&self) -> Claim<'_> {
        let Self { node, addr, data_path_addr, is_translated, from, .. } = *self;
        Claim { node, hostname: &self.hostname, addr, data_path_addr, is_translated, from }
    }

    /// Another Ready node with the same data-path address. Packets for one of them arrive at the other.
    pub fn node_with_same_data_path<'a>(
        &self,
        mut nodes: impl Iterator<Item = &'a Node>,
    ) -> Option<&'a Node> {
        nodes.find(|node| {
            node.id != self.node
                && node.data_path_addr == self.data_path_addr
                && node.status.state == NodeState::Ready
        })
    }

    pub fn to_command(&self, session: SessionId, manager: NodeId) -> RegisterNode {
        RegisterNode {
            node: self.node,
            session,
            manager,
            hostname: self.hostname.clone(),
            addr: self.addr,
            data_path_addr: self.data_path_addr,
            version: self.version.clone(),
            features: self.features,
        }
    }
}

/// Reads the list of a node's own endpoints.
fn read_endpoints(node: NodeId, held: v1::HeldEndpoints) -> Result<Vec<Endpoint>, ConvertError> {
    let endpoints: Vec<Endpoint> =
        held.endpoints.into_iter().map(Endpoint::try_from).collect::<Result<_, _>>()?;
    match endpoints.iter().find(|endpoint| endpoint.node != node) {
        None => Ok(endpoints),
        Some(other) => Err(ConvertError::new("register.endpoints", &other.id, "an endpoint of this node")),
    }
}

/// Whether a session is still valid after its node's record has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionValidity {
    Valid,
    /// The node was declared lost, or the record lacks fields that a manager of an older release has dropped.
    /// Register the node again.
    RegisterAgain,
    /// The node has a newer session with this or another manager.
    Superseded,
    /// The node left or was removed.
    NodeGone,
}

/// Checks a session against the record. `features`: the feature level that the node registered with.
pub fn session_validity(
    node: Option<&Node>,
    current: Option<&Session>,
    session: SessionId,
    features: u32,
) -> SessionValidity {
    let Some(node) = node else {
        return SessionValidity::NodeGone;
    };
    match node.status.state {
        NodeState::Disconnected => SessionValidity::NodeGone,
        _ if current.is_some_and(|current| current.id != session) => SessionValidity::Superseded,
        NodeState::Ready if node.features < features => SessionValidity::RegisterAgain,
        // The leader may grant a grace just as the node returns. Deploys would wait for its daemon forever.
        NodeState::Ready if node.announced_stop => SessionValidity::RegisterAgain,
        NodeState::Ready => SessionValidity::Valid,
        NodeState::Pending | NodeState::Unknown | NodeState::Down => SessionValidity::RegisterAgain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node_id as id, worker};
    use std::net::Ipv4Addr;

    const ADDR: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn session(number: u8, manager: u8) -> Session {
        Session { id: SessionId::from_random([number; 16]), manager: id(manager) }
    }

    fn registration() -> Registration {
        let given =
            v1::Register { hostname: "w1".to_owned(), version: "1".to_owned(), ..v1::Register::default() };
        Registration::read(id(1), ADDR, given).unwrap()
    }

    fn record(state: NodeState) -> Node {
        Node { hostname: "w1".to_owned(), ..worker(1, state) }
    }

    #[test]
    fn recorded_session_is_reused_only_if_nothing_changed() {
        let (mine, theirs) = (session(7, 9), session(7, 8));
        let known = |node: &Node, session| registration().recorded_session(node, session, id(9));
        let ready = record(NodeState::Ready);
        assert_eq!(known(&ready, Some(&mine)), Some(mine.id));
        assert_eq!(known(&ready, Some(&theirs)), None);
        assert_eq!(known(&ready, None), None);
        assert_eq!(known(&record(NodeState::Unknown), Some(&mine)), None);
        let moved = Node { data_path_addr: IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2)), ..ready };
        assert_eq!(known(&moved, Some(&mine)), None);
    }

    #[test]
    fn copy_does_not_know_the_open_session() {
        let (mine, theirs) = (session(7, 9), session(7, 8));
        let copy = |last, node: &Node, session, open| {
            let registration = Registration { last, ..registration() };
            registration.is_copy(node, Some(session), ThisManager { id: id(9), has_open_session: open })
        };
        let ready = record(NodeState::Ready);
        let (fresh, same) = (Some(LastSession(None)), Some(LastSession(Some(mine.id))));
        let other = Some(LastSession(Some(session(6, 9).id)));
        for unknown in [fresh, other] {
            assert!(copy(unknown, &ready, &theirs, false));
            assert!(copy(unknown, &ready, &mine, true));
            // The recorded session with this manager is closed: the node was killed and is back.
            assert!(!copy(unknown, &ready, &mine, false));
            assert!(!copy(unknown, &record(NodeState::Unknown), &theirs, false));
        }
        assert!(!copy(same, &ready, &theirs, false) && !copy(same, &ready, &mine, true));
        assert!(!copy(None, &ready, &theirs, true), "an older release does not report its last session");
    }

    #[test]
    fn ready_node_with_the_same_data_path_is_found() {
        let other = |state| Node { id: id(2), ..record(state) };
        let found =
            |node: &Node| registration().node_with_same_data_path([node].into_iter()).map(|other| other.id);
        assert_eq!(found(&other(NodeState::Ready)), Some(id(2)));
        // A host that was wiped and joins again is still on record under its old ID.
        for gone in [NodeState::Unknown, NodeState::Down, NodeState::Disconnected] {
            assert_eq!(found(&other(gone)), None);
        }
        assert_eq!(found(&record(NodeState::Ready)), None);
        let elsewhere = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));
        assert_eq!(found(&Node { data_path_addr: elsewhere, ..other(NodeState::Ready) }), None);
    }

    /// Regression: after the only manager's disk was restored from a snapshot, a new sandbox got the address of a running one.
    #[test]
    fn node_with_a_newer_assignment_must_report_its_endpoints() {
        let state = crate::testing::with_managers(&[1]);
        let held = BTreeSet::from([EndpointId::from_random([5; 16])]);
        let node = |listed_at| Registration {
            listed_at,
            features: REPORTS_LEVEL,
            held: held.clone(),
            ..registration()
        };
        let newer: Registration = node(state.revision() + 1);
        assert!(newer.must_report_endpoints(&state, None));
        assert!(!node(state.revision()).must_report_endpoints(&state, None));
        assert!(
            node(state.revision()).must_report_endpoints(&state, Some(state.revision() - 1)),
            "the log has caught up"
        );
        assert!(
            !Registration { features: REPORTS_LEVEL - 1, ..newer.clone() }
                .must_report_endpoints(&state, None),
            "an older release"
        );
        assert!(
            !Registration { endpoints: Some(Vec::new()), ..newer.clone() }
                .must_report_endpoints(&state, None)
        );
        assert!(!Registration { held: BTreeSet::new(), ..newer }.must_report_endpoints(&state, None));
    }

    #[test]
    fn missing_addresses_are_taken_from_the_connection() {
        let registration = registration();
        assert_eq!((registration.addr, registration.data_path_addr), (ADDR, ADDR));
        let odd = v1::Register { addr: "here".to_owned(), ..v1::Register::default() };
        assert_eq!(Registration::read(id(1), ADDR, odd).unwrap_err().field, "register.addr");
    }

    #[test]
    fn record_decides_whether_a_session_is_valid() {
        let (own, newer) = (session(7, 9), session(8, 8));
        let validity = |node: Option<&Node>, current| session_validity(node, Some(current), own.id, 0);
        assert_eq!(validity(Some(&record(NodeState::Ready)), &own), SessionValidity::Valid);
        assert_eq!(validity(Some(&record(NodeState::Unknown)), &own), SessionValidity::RegisterAgain);
        assert_eq!(validity(Some(&record(NodeState::Down)), &own), SessionValidity::RegisterAgain);
        assert_eq!(validity(Some(&record(NodeState::Ready)), &newer), SessionValidity::Superseded);
        assert_eq!(validity(Some(&record(NodeState::Disconnected)), &own), SessionValidity::NodeGone);
        assert_eq!(validity(None, &own), SessionValidity::NodeGone);
        let in_grace = Node { announced_stop: true, ..record(NodeState::Ready) };
        assert_eq!(validity(Some(&in_grace), &own), SessionValidity::RegisterAgain);
        let newer_than_the_record = session_validity(Some(&record(NodeState::Ready)), Some(&own), own.id, 1);
        assert_eq!(newer_than_the_record, SessionValidity::RegisterAgain);
    }
}
