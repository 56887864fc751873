//! Decides who may call which method, by the rules in `method.rs`.
//!
//! A call is carried out only with a value of type [`Authorized`], which only this module makes.

use super::method::{DeployerAccess, Proof, Roles};
use crate::access::{Caller, CallingNode, Method};
use swarm_deployer::StackScope;
use swarm_model::{ClusterId, Node, NodeId, NodeState, Role, User, UserId, UserRole};
use swarm_os::now_ms;
use swarm_proto::v1::question;
use swarm_services::SpecView;
use swarm_state::State;

/// The kind of a caller, from its certificate and the cluster's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerRole {
    /// Came over the local socket, whose file mode is the permission.
    LocalOperator,
    Manager,
    Worker,
    /// Without a certificate, or with the certificate of a node that is not on record.
    Anonymous,
    /// A user who is on record.
    User(UserRole),
}

impl CallerRole {
    pub const ALL: [Self; 7] = [
        Self::LocalOperator,
        Self::Manager,
        Self::Worker,
        Self::Anonymous,
        Self::User(UserRole::Viewer),
        Self::User(UserRole::Operator),
        Self::User(UserRole::Admin),
    ];

    fn advice(self) -> &'static str {
        match self {
            Self::User(_) => "ask a user whose role allows it, or run the command on a manager's host",
            Self::LocalOperator | Self::Manager | Self::Worker | Self::Anonymous => {
                "run the command on a manager"
            }
        }
    }

    fn phrase(self) -> &'static str {
        match self {
            Self::LocalOperator => "the local operator",
            Self::Manager => "a manager",
            Self::Worker => "a worker",
            Self::Anonymous => "a caller without a certificate",
            Self::User(UserRole::Viewer) => "a user with the viewer role",
            Self::User(UserRole::Operator) => "a user with the operator role",
            Self::User(UserRole::Admin) => "a user",
            Self::User(UserRole::Deployer) => "a user with the deployer role",
        }
    }
}

/// A request that may be carried out. `propose` accepts nothing else.
#[derive(Debug, Clone)]
pub struct Authorized<R> {
    caller: Caller,
    method: Method,
    caller_role: CallerRole,
    scope: StackScope,
    request: R,
}

impl<R> Authorized<R> {
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    pub fn method(&self) -> Method {
        self.method
    }

    pub fn caller_role(&self) -> CallerRole {
        self.caller_role
    }

    pub fn spec_view(&self) -> SpecView {
        match self.method {
            // The response goes to a container, even if a manager asks.
            Method::ReadCatalog => SpecView::Catalog,
            _ if permits_details(self.caller_role) => SpecView::Whole,
            _ => SpecView::Viewer,
        }
    }

    pub fn scope(&self) -> &StackScope {
        &self.scope
    }

    pub fn request(&self) -> &R {
        &self.request
    }

    /// The calling node. `None` for the local operator, users and callers without a certificate.
    pub fn node(&self) -> Option<NodeId> {
        self.caller.node()
    }

    /// Converts the request, for example into a command, and keeps the permission to carry it out.
    pub fn map<T>(self, f: impl FnOnce(R) -> T) -> Authorized<T> {
        Authorized {
            caller: self.caller,
            method: self.method,
            caller_role: self.caller_role,
            scope: self.scope,
            request: f(self.request),
        }
    }

    /// Separates the request from the permission to carry it out. [`Authorized::map`] joins them again.
    pub fn split(self) -> (Authorized<()>, R) {
        let Self { caller, method, caller_role, scope, request } = self;
        (Authorized { caller, method, caller_role, scope, request: () }, request)
    }

    pub fn try_map<T, E>(self, f: impl FnOnce(R) -> Result<T, E>) -> Result<Authorized<T>, E> {
        let (permit, request) = self.split();
        let request = f(request)?;
        Ok(permit.map(|()| request))
    }
}

impl<R> Authorized<R> {
    /// For this manager's own actions: the leader's loops, creating a cluster.
    pub fn of_this_manager(me: CallingNode, request: R) -> Self {
        Self {
            caller: Caller::Node(me),
            method: Method::Propose,
            caller_role: CallerRole::Manager,
            scope: StackScope::Cluster,
            request,
        }
    }
}

/// Why a call is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("you need a certificate from this cluster to {}; join it first with `swarmctl join`", method.action())]
    NoCertificate { method: Method },
    #[error("{} may not {}; {}", caller_role.phrase(), method.action(), caller_role.advice())]
    NotPermitted { method: Method, caller_role: CallerRole },
    #[error("{} may not promote or demote nodes; {}", caller_role.phrase(), caller_role.advice())]
    RoleNotPermitted { caller_role: CallerRole },
    #[error("{} may not send this request to a node; {}", caller_role.phrase(), caller_role.advice())]
    QuestionNotPermitted { caller_role: CallerRole },
    #[error(
        "node {node} is not a member of this cluster (it left or was removed); run `swarmctl leave --force` on it, then join again"
    )]
    NotMember { node: NodeId },
    #[error("the certificate belongs to cluster {given}, not to this one ({ours})")]
    OtherCluster { given: ClusterId, ours: ClusterId },
    #[error(
        "the user of this identity ({user}) was removed from the cluster; ask an admin for a new identity (`swarmctl user create`)"
    )]
    NotAUser { user: UserId },
    #[error("this identity has expired; ask an admin for a new one")]
    Expired,
    #[error("this identity was issued by a root CA that has been replaced; ask an admin for a new one")]
    OldRoot,
}

/// Whether this kind of caller may call this method.
pub fn permits(method: Method, caller_role: CallerRole) -> bool {
    use Roles::{Admins, Hosts, Nodes, Operators, Remote, Viewers};
    let rule = method.rule();
    match caller_role {
        CallerRole::Manager => true,
        CallerRole::Worker => matches!(rule.roles, Nodes | Hosts | Remote),
        CallerRole::Anonymous => matches!(rule.roles, Hosts | Remote),
        CallerRole::LocalOperator => matches!(rule.roles, Admins | Operators | Viewers),
        CallerRole::User(UserRole::Admin) => matches!(rule.roles, Admins | Operators | Viewers | Remote),
        CallerRole::User(UserRole::Operator) => matches!(rule.roles, Operators | Viewers | Remote),
        CallerRole::User(UserRole::Viewer) => matches!(rule.roles, Viewers | Remote),
        CallerRole::User(UserRole::Deployer) => rule.deployer == DeployerAccess::Scoped,
    }
}

/// Whether this kind of caller may promote and demote nodes.
pub fn permits_role(caller_role: CallerRole) -> bool {
    permits(Method::UpdateNode, caller_role) && caller_role != CallerRole::User(UserRole::Operator)
}

/// Whether this kind of caller may see the parts of services that often contain passwords: whole specs, and the output of containers.
pub fn permits_details(caller_role: CallerRole) -> bool {
    permits(Method::ListFiles, caller_role)
}

/// Whether this kind of caller may send this request to a node.
pub fn permits_question(question: &question::Kind, caller_role: CallerRole) -> bool {
    match question {
        question::Kind::Examine(_)
        | question::Kind::ReadFirewalls(_)
        | question::Kind::ReadTraffic(_)
        | question::Kind::MeasureUsage(_)
        | question::Kind::MeasureHost(_)
        | question::Kind::ReadPolicyCounts(_) => permits(Method::Examine, caller_role),
        question::Kind::ReadLog(_) => permits_details(caller_role),
        // Only the leader asks, before tasks stop or fail over.
        question::Kind::ListBusyTasks(_) | question::Kind::FindCopies(_) => false,
        // Only a manager itself issues tickets.
        question::Kind::DialBack(_) => false,
        // Clients use `CheckRoutes`, `ReadRouteLogs` and `ReadRouteTraffic`, for which the manager sends these requests.
        question::Kind::CheckEdge(_)
        | question::Kind::ReadEdgeLog(_)
        | question::Kind::ReadEdgeTraffic(_) => false,
        question::Kind::FindVolumes(_) | question::Kind::FindPaths(_) => {
            permits(Method::AdoptVolumes, caller_role)
        }
        question::Kind::ResolveImage(_) => permits(Method::ResolveImage, caller_role),
        // The node's log may name everything that happens there, so only callers that may make a backup can read it.
        question::Kind::Describe(_) => permits(Method::Backup, caller_role),
        // A trace sends packets in the name of a sandbox.
        question::Kind::Trace(_)
        | question::Kind::WatchEntry(_)
        | question::Kind::TraceEntry(_)
        | question::Kind::WatchPackets(_)
        | question::Kind::ReportPackets(_) => permits(Method::UpdateNode, caller_role),
    }
}

fn needs_certificate_only(method: Method) -> bool {
    method.rule().proof == Proof::Certificate
}

/// The record of a node that has left is kept so that people can see it, but the node may do nothing more.
fn has_left(node: &Node) -> bool {
    node.status.state == NodeState::Disconnected
}

/// True if these records lack the node, or show that it has left.
pub fn is_former_node(state: &State, node: NodeId) -> bool {
    state.cluster().is_some() && state.node(&node).is_none_or(has_left)
}

/// The methods that a node may have to repeat while it leaves.
fn is_leave(method: Method) -> bool {
    matches!(method, Method::Leave | Method::LeaveRaft)
}

/// The records that are needed to check a caller.
pub trait CallerRecords {
    fn cluster(&self) -> Option<ClusterId>;
    fn node(&self, id: NodeId) -> Option<&Node>;
    fn user(&self, id: UserId) -> Option<&User>;
}

impl CallerRecords for State {
    fn cluster(&self) -> Option<ClusterId> {
        State::cluster(self).map(|cluster| cluster.id)
    }

    fn node(&self, id: NodeId) -> Option<&Node> {
        State::node(self, &id)
    }

    fn user(&self, id: UserId) -> Option<&User> {
        Self::user(self, &id)
    }
}

/// Checks a call against this manager's records. `NotMember` can also mean that these records are out of date.
pub fn authorize<R>(
    caller: Caller,
    method: Method,
    request: R,
    records: &impl CallerRecords,
) -> Result<Authorized<R>, Denied> {
    let (caller_role, scope) = role_and_scope(&caller, method, records)?;
    if permits(method, caller_role) {
        Ok(Authorized { caller, method, caller_role, scope, request })
    } else if caller_role == CallerRole::Anonymous {
        Err(Denied::NoCertificate { method })
    } else {
        Err(Denied::NotPermitted { method, caller_role })
    }
}

fn role_and_scope(
    caller: &Caller,
    method: Method,
    records: &impl CallerRecords,
) -> Result<(CallerRole, StackScope), Denied> {
    match caller {
        Caller::LocalOperator => Ok((CallerRole::LocalOperator, StackScope::Cluster)),
        Caller::Anonymous => Ok((CallerRole::Anonymous, StackScope::Cluster)),
        Caller::Node(identity) => Ok((node_role(identity, method, records)?, StackScope::Cluster)),
        Caller::User(identity) => {
            check_cluster(identity.cluster, records)?;
            let user = records.user(identity.user).ok_or(Denied::NotAUser { user: identity.user })?;
            // TLS checks the certificate only when a connection is opened.
            if user.outdated_ms.is_some_and(|outdated_ms| !reports_rotation(method, outdated_ms)) {
                return Err(Denied::OldRoot);
            }
            if user.expires_ms <= now_ms() {
                return Err(Denied::Expired);
            }
            Ok((CallerRole::User(user.role), StackScope::of(user)))
        }
    }
}

/// Whether this can be one of the calls with which `ca --rotate` reports the rotation that has just outdated its own identity.
fn reports_rotation(method: Method, outdated_ms: u64) -> bool {
    const GRACE_MS: u64 = 30_000;
    matches!(method, Method::GetCluster | Method::ListJoinTokens | Method::ListUsers)
        && now_ms() < outdated_ms.saturating_add(GRACE_MS)
}

fn node_role(
    identity: &CallingNode,
    method: Method,
    records: &impl CallerRecords,
) -> Result<CallerRole, Denied> {
    check_cluster(identity.cluster, records)?;
    let recorded_role = match records.node(identity.node) {
        Some(node) if has_left(node) && !is_leave(method) => {
            return Err(Denied::NotMember { node: identity.node });
        }
        // A manager that is being demoted counts as a manager until Raft has removed it, because it may be the leader.
        Some(node) if node.manager.is_some() => Role::Manager,
        // A leaving manager may have to repeat this call. The record may already say worker then, because the first
        // step of leaving changes the role.
        Some(_) if method == Method::LeaveRaft => Role::Manager,
        Some(node) => node.role,
        // This manager has no records yet, so the certificate alone decides.
        None if needs_certificate_only(method) && records.cluster().is_none() => identity.role,
        // These calls need a join token, not a certificate.
        None if permits(method, CallerRole::Anonymous) => return Ok(CallerRole::Anonymous),
        // The node was removed, or it is newer than these records: see `access_control` and `raft_access`.
        None => return Err(Denied::NotMember { node: identity.node }),
    };
    // A node counts as a manager only if its certificate and its record both say so.
    Ok(match (identity.role, recorded_role) {
        (Role::Manager, Role::Manager) => CallerRole::Manager,
        (Role::Worker, _) | (_, Role::Worker) => CallerRole::Worker,
    })
}

/// Checks a caller by its certificate alone. Used if the caller is not on record, and there is no leader to ask whether
/// this manager's records are out of date. Do not trust what such a caller says.
pub fn authorize_by_certificate(caller: &CallingNode, method: Method) -> Result<(), Denied> {
    let caller_role = match caller.role {
        Role::Manager => CallerRole::Manager,
        Role::Worker => CallerRole::Worker,
    };
    if needs_certificate_only(method) && permits(method, caller_role) {
        Ok(())
    } else {
        Err(Denied::NotPermitted { method, caller_role })
    }
}

fn check_cluster(given: ClusterId, records: &impl CallerRecords) -> Result<(), Denied> {
    match records.cluster() {
        Some(ours) if ours != given => Err(Denied::OtherCluster { given, ours }),
        Some(_) | None => Ok(()),
    }
}
