//! The table covers all methods on the wire, and callers are checked against the record.

use super::authorize::{
    CallerRecords, CallerRole, Denied, authorize, authorize_by_certificate, permits, permits_question,
    permits_role,
};
use super::caller::{Caller, CallingNode, CallingUser};
use super::method::Method;
use std::collections::BTreeSet;
use swarm_model::{ClusterId, Node, NodeId, NodeState, Role, User, UserId, UserRole};
use swarm_proto::v1::{self, question};

#[test]
fn table_has_exactly_the_methods_served_on_2377() {
    let on_wire: BTreeSet<String> = swarm_proto::methods_on_2377().map(str::to_owned).collect();
    let in_table: BTreeSet<String> = Method::ALL.iter().map(|method| method.name().to_owned()).collect();
    assert_eq!(on_wire, in_table);
    assert!(on_wire.len() > 20, "the list of methods is short: {on_wire:?}");
}

/// The services of which the caller may use at least one method.
fn allowed(caller_role: CallerRole) -> BTreeSet<&'static str> {
    let methods = Method::ALL.iter().filter(|method| permits(**method, caller_role));
    methods.map(|method| method.name().split('/').next().unwrap_or_default()).collect()
}

#[test]
fn each_kind_of_caller_reaches_only_its_services() {
    assert_eq!(allowed(CallerRole::LocalOperator), BTreeSet::from(["Control", "Streams"]));
    assert_eq!(allowed(CallerRole::Anonymous), BTreeSet::from(["Ca"]));
    assert_eq!(
        allowed(CallerRole::Worker),
        BTreeSet::from(["Attachments", "Blobs", "Ca", "Dispatcher", "Recovery", "Streams"])
    );
    assert_eq!(allowed(CallerRole::Manager).len(), 9);
    assert!(!permits(Method::Backup, CallerRole::Worker), "a backup contains the root CA's key");
    assert!(!permits(Method::Renew, CallerRole::Anonymous), "renewing needs the certificate that is renewed");
}

#[test]
fn every_method_is_found_by_its_name() {
    for method in Method::ALL {
        assert_eq!(Method::from_name(method.name()), Some(*method));
    }
    assert_eq!(Method::from_name("Control/DropEverything"), None);
}

struct Record(Option<Node>, Option<User>);

fn cluster(number: u8) -> ClusterId {
    ClusterId::from_random([number; 16])
}

impl CallerRecords for Record {
    fn cluster(&self) -> Option<ClusterId> {
        self.0.as_ref().map(|_| cluster(1))
    }

    fn node(&self, id: NodeId) -> Option<&Node> {
        self.0.as_ref().filter(|node| node.id == id)
    }

    fn user(&self, id: UserId) -> Option<&User> {
        self.1.as_ref().filter(|user| user.id == id)
    }
}

fn on_record(role: Role, state: NodeState) -> Record {
    let node = Node { hostname: "n1".to_owned(), role, ..crate::testing::worker(1, state) };
    Record(Some(node), None)
}

/// A caller with the certificate of a node in cluster `cluster_number`. The cluster on record has number 1.
fn holder(node: u8, role: Role, cluster_number: u8) -> Caller {
    Caller::Node(CallingNode {
        node: NodeId::from_random([node; 16]),
        role,
        cluster: cluster(cluster_number),
    })
}

fn ask(caller: Caller, method: Method, record: &Record) -> Result<(), Denied> {
    authorize(caller, method, (), record).map(drop)
}

#[test]
fn neither_certificate_nor_record_grants_more_than_the_other() {
    let (worker, manager) =
        (on_record(Role::Worker, NodeState::Ready), on_record(Role::Manager, NodeState::Ready));
    let demoted = ask(holder(1, Role::Manager, 1), Method::CreateNetwork, &worker);
    assert!(
        matches!(demoted, Err(Denied::NotPermitted { caller_role: CallerRole::Worker, .. })),
        "{demoted:?}"
    );
    let promoted = ask(holder(1, Role::Worker, 1), Method::CreateNetwork, &manager);
    assert!(
        matches!(promoted, Err(Denied::NotPermitted { caller_role: CallerRole::Worker, .. })),
        "{promoted:?}"
    );
    assert_eq!(ask(holder(1, Role::Worker, 1), Method::Session, &manager), Ok(()));
    assert_eq!(ask(holder(1, Role::Manager, 1), Method::CreateNetwork, &manager), Ok(()));
}

#[test]
fn leaving_manager_may_ask_to_leave_again() {
    let leaving = on_record(Role::Worker, NodeState::Ready);
    assert_eq!(ask(holder(1, Role::Manager, 1), Method::LeaveRaft, &leaving), Ok(()));
    let worker = ask(holder(1, Role::Worker, 1), Method::LeaveRaft, &leaving);
    assert!(matches!(worker, Err(Denied::NotPermitted { .. })), "{worker:?}");
}

/// Messages must not contain method names.
#[test]
fn rejections_describe_the_request_in_words() {
    for method in Method::ALL.iter().copied() {
        let caller_role = CallerRole::User(UserRole::Viewer);
        for denied in [Denied::NotPermitted { method, caller_role }, Denied::NoCertificate { method }] {
            let message = denied.to_string();
            assert!(!message.contains('/') && message.contains(method.action()), "{message}");
        }
    }
    let denied = Denied::RoleNotPermitted { caller_role: CallerRole::User(UserRole::Operator) };
    assert!(denied.to_string().starts_with("a user with the operator role may not promote or demote nodes"));
}

#[test]
fn unauthenticated_clients_removed_nodes_and_other_clusters_are_refused() {
    let record = on_record(Role::Manager, NodeState::Ready);
    let unauthenticated = ask(Caller::Anonymous, Method::ListNodes, &record);
    assert!(matches!(unauthenticated, Err(Denied::NoCertificate { .. })));
    let removed = ask(holder(2, Role::Manager, 1), Method::ListNodes, &record);
    assert!(matches!(removed, Err(Denied::NotMember { .. })));
    let foreign = ask(holder(1, Role::Manager, 2), Method::ListNodes, &record);
    assert!(matches!(foreign, Err(Denied::OtherCluster { .. })));
    let gone = on_record(Role::Manager, NodeState::Disconnected);
    assert!(matches!(
        ask(holder(1, Role::Manager, 1), Method::Session, &gone),
        Err(Denied::NotMember { .. })
    ));
    assert_eq!(ask(holder(1, Role::Manager, 1), Method::LeaveRaft, &gone), Ok(()));
}

#[test]
fn manager_without_state_accepts_raft_from_managers_only() {
    let nothing = Record(None, None);
    assert_eq!(ask(holder(1, Role::Manager, 1), Method::Append, &nothing), Ok(()));
    let worker = ask(holder(1, Role::Worker, 1), Method::Append, &nothing);
    assert!(matches!(worker, Err(Denied::NotPermitted { .. })));
    assert!(matches!(ask(Caller::Anonymous, Method::Append, &nothing), Err(Denied::NoCertificate { .. })));
}

const VIEWER: CallerRole = CallerRole::User(UserRole::Viewer);
const OPERATOR: CallerRole = CallerRole::User(UserRole::Operator);
const ADMIN: CallerRole = CallerRole::User(UserRole::Admin);

#[test]
fn user_roles_include_lower_ones_but_never_node_methods() {
    let of = |caller_role| -> BTreeSet<Method> {
        Method::ALL.iter().copied().filter(|method| permits(*method, caller_role)).collect()
    };
    let (viewer, operator, admin) = (of(VIEWER), of(OPERATOR), of(ADMIN));
    assert!(viewer.is_subset(&operator) && operator.is_subset(&admin));
    assert_eq!((viewer.len(), operator.len(), admin.len()), (28, 36, 74));
    assert_eq!(allowed(ADMIN), BTreeSet::from(["Ca", "Control", "Streams"]));
    assert!(
        !permits(Method::Issue, ADMIN) && !permits(Method::Renew, ADMIN) && !permits(Method::Propose, ADMIN)
    );
    let shows_a_secret = [
        Method::GetJoinToken,
        Method::CreateJoinToken,
        Method::CreateUser,
        Method::RenewUser,
        Method::Backup,
    ];
    assert!(shows_a_secret.iter().all(|method| !operator.contains(method) && admin.contains(method)));
    let asks = |question| CallerRole::ALL.map(|caller_role| permits_question(&question, caller_role));
    // In the order of `CallerRole::ALL`: local operator, manager, worker, anonymous, viewer, operator, admin.
    let log = asks(question::Kind::Describe(v1::Describe {}));
    assert_eq!(log, [true, true, false, false, false, false, true], "the log is for admins");
    assert_eq!(
        asks(question::Kind::FindVolumes(v1::FindVolumes::default())),
        log,
        "only admins adopt volumes"
    );
    assert_eq!(asks(question::Kind::FindPaths(v1::FindPaths::default())), log, "only admins bind paths");
    for for_all_users in
        [question::Kind::Examine(v1::Examine {}), question::Kind::ReadTraffic(v1::ReadTraffic {})]
    {
        assert_eq!(asks(for_all_users), [true, true, false, false, true, true, true]);
    }
    let trace = asks(question::Kind::Trace(v1::Trace::default()));
    assert_eq!(trace, [true, true, false, false, false, true, true], "a trace sends packets");
    assert_eq!(asks(question::Kind::ReadLog(v1::ReadLog::default())), trace, "viewers read no logs");
    assert_eq!(asks(question::Kind::ReadEdgeLog(v1::ReadEdgeLog::default())), [false; 7]);
    assert_eq!(asks(question::Kind::ReadEdgeTraffic(v1::ReadEdgeTraffic::default())), [false; 7]);
    let roles = CallerRole::ALL.map(permits_role);
    assert_eq!(roles, [true, true, false, false, false, false, true]);
    let deployer = CallerRole::User(UserRole::Deployer);
    assert!(!permits_role(deployer) && !permits(Method::AskNode, deployer));
}

#[test]
fn expired_user_and_user_of_old_root_are_rejected_with_the_reason() {
    let (id, mut record) = (UserId::from_random([7; 16]), on_record(Role::Manager, NodeState::Ready));
    for (expires_ms, outdated_ms, rotation, expected) in [
        (u64::MAX, None, Some(9), Ok(())),
        (u64::MAX, Some(1), None, Err(Denied::OldRoot)),
        (1, None, None, Err(Denied::Expired)),
    ] {
        let (name, role) = ("anna".to_owned(), UserRole::Admin);
        record.1 = Some(User {
            id,
            name,
            role,
            created_ms: 0,
            expires_ms,
            outdated_ms,
            rotation,
            grants: None,
            grants_changed: None,
        });
        for method in [Method::ListNodes, Method::WatchEvents, Method::OpenStream] {
            assert_eq!(
                ask(Caller::User(CallingUser { user: id, cluster: cluster(1) }), method, &record),
                expected
            );
        }
    }
}

#[test]
fn user_of_old_root_briefly_reads_only_the_rotations_result() {
    let (id, mut record) = (UserId::from_random([7; 16]), on_record(Role::Manager, NodeState::Ready));
    for (at_ms, expected) in
        [(u64::MAX, &[Method::GetCluster, Method::ListJoinTokens, Method::ListUsers][..]), (1, &[])]
    {
        let (name, role, outdated_ms) = ("anna".to_owned(), UserRole::Admin, Some(at_ms));
        record.1 = Some(User {
            grants_changed: None,
            id,
            name,
            role,
            created_ms: 0,
            expires_ms: u64::MAX,
            outdated_ms,
            rotation: None,
            grants: None,
        });
        for &method in Method::ALL {
            let caller = Caller::User(CallingUser { user: id, cluster: cluster(1) });
            assert_eq!(ask(caller, method, &record).is_ok(), expected.contains(&method), "{method}");
        }
    }
}

#[test]
fn user_without_a_record_may_do_nothing() {
    let id = UserId::from_random([7; 16]);
    let mut record = on_record(Role::Manager, NodeState::Ready);
    let caller = |of: u8| Caller::User(CallingUser { user: id, cluster: cluster(of) });
    let removed = ask(caller(1), Method::ListNodes, &record);
    assert_eq!(removed, Err(Denied::NotAUser { user: id }));
    let role = UserRole::Viewer;
    record.1 = Some(User {
        grants_changed: None,
        id,
        name: "anna".to_owned(),
        role,
        created_ms: 0,
        expires_ms: u64::MAX,
        outdated_ms: None,
        rotation: None,
        grants: None,
    });
    assert_eq!(ask(caller(1), Method::ListNodes, &record), Ok(()));
    let denied = ask(caller(1), Method::CreateNetwork, &record);
    assert_eq!(denied, Err(Denied::NotPermitted { method: Method::CreateNetwork, caller_role: VIEWER }));
    assert!(matches!(ask(caller(2), Method::ListNodes, &record), Err(Denied::OtherCluster { .. })));
    // A user's ID is never taken for a node's ID, even if both are equal.
    let same = Caller::User(CallingUser { user: UserId::from_random([1; 16]), cluster: cluster(1) });
    assert!(matches!(ask(same, Method::Session, &record), Err(Denied::NotAUser { .. })));
}

#[test]
fn manager_messages_from_removed_nodes_are_refused() {
    let (known, gone) =
        (on_record(Role::Manager, NodeState::Ready), on_record(Role::Manager, NodeState::Disconnected));
    for method in [
        Method::Append,
        Method::Vote,
        Method::PreVote,
        Method::InstallSnapshot,
        Method::TransferLeader,
        Method::Greet,
        Method::Survey,
    ] {
        assert!(matches!(ask(holder(2, Role::Manager, 1), method, &known), Err(Denied::NotMember { .. })));
        assert!(matches!(ask(holder(1, Role::Manager, 1), method, &gone), Err(Denied::NotMember { .. })));
    }
    let by_certificate = |role, method| {
        let Caller::Node(identity) = holder(2, role, 1) else { return Ok(()) };
        authorize_by_certificate(&identity, method)
    };
    assert_eq!(by_certificate(Role::Manager, Method::Greet), Ok(()));
    assert!(by_certificate(Role::Worker, Method::Greet).is_err());
    assert!(by_certificate(Role::Manager, Method::Propose).is_err());
}
