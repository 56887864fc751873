//! The part of each limit that deployers can use.

use super::builders::*;
use super::services::*;
use crate::*;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use swarm_model::*;

fn labels(stack: u64) -> Labels {
    Labels::from([(STACK_LABEL.into(), format!("stack{stack}"))])
}

/// The service `s{n}` of the stack `stack{stack}`.
pub fn in_stack(stack: u64, n: u64, replicas: u32) -> StoredSpec {
    let mode = ServiceMode::Replicated { replicas };
    StoredSpec { labels: labels(stack).into(), mode, ..service_spec(&format!("s{n}"), &[]) }
}

impl Log {
    /// Gives each of the stacks 0 to 3 a deployer with the same number.
    pub fn with_deployers(mut self) -> Self {
        for n in 0..4 {
            let grants = Some(Arc::new(Grants { stack: format!("stack{n}"), ..Grants::default() }));
            let (user, name, role) = (id(n), format!("ci{n}"), UserRole::Deployer);
            self.ask(Command::CreateUser(CreateUser { user, name, role, expires_ms: u64::MAX, grants }));
        }
        self
    }

    pub fn ask_as_deployer(&mut self, user: u64, command: Command) -> Result<(), Refusal> {
        let confined = Confined { user: id(user), checked_at: self.state.revision(), command };
        match self.ask_unchecked(None, Command::Confined(Box::new(confined))) {
            Reply::Refused(refusal) => Err(refusal),
            _ => Ok(()),
        }
    }
}

#[test]
fn deployer_past_its_quota_is_told_the_limit_and_can_scale_down() {
    let mut log = Log::new().with_deployers();
    assert_eq!(
        log.ask_as_deployer(0, service(1, in_stack(0, 1, 20_000))).unwrap_err().to_string(),
        "stack \"stack0\" would have 20000 replicas, and the limit for a deployer is 5000; remove what the stack does \
         not need, or ask an admin to make this change"
    );
    assert!(matches!(log.ask(service(1, in_stack(0, 1, 9_000))), Reply::Service { .. }));
    let updated = |replicas| change(1, StoredSpec { template: "new".into(), ..in_stack(0, 1, replicas) });
    log.ask_as_deployer(0, updated(9_000)).unwrap();
    log.end_rollout(1, Verdict::Good);
    log.ask_as_deployer(0, updated(8_000)).unwrap();
    for command in [updated(8_001), back(1)] {
        assert!(matches!(log.ask_as_deployer(0, command), Err(Refusal::StackQuota { .. })));
    }
}

#[test]
fn deployers_together_leave_room_for_an_admin() {
    let mut log = Log::new().with_deployers();
    (0..3).for_each(|n| log.ask_as_deployer(n, service(n, in_stack(n, n, 5_000))).unwrap());
    let refusal = log.ask_as_deployer(3, service(3, in_stack(3, 3, 1_001))).unwrap_err();
    assert_eq!(refusal, Refusal::AdminReserve { what: "replicas".into(), limit: 16_000 });
    log.ask_as_deployer(3, service(3, in_stack(3, 3, 1_000))).unwrap();
    assert!(matches!(log.ask(service(4, in_stack(4, 4, 4_000))), Reply::Service { .. }));
}

#[test]
fn target_of_an_automatic_rollback_counts_against_the_quota() {
    let mut log = Log::new().with_deployers();
    log.ask_as_deployer(0, service(1, in_stack(0, 1, 5_000))).unwrap();
    let update = UpdateRules { on_failure: FailureAction::Rollback, ..UpdateRules::default() };
    let failing = StoredSpec { update, template: "new".into(), ..in_stack(0, 1, 1) };
    log.ask_as_deployer(0, change(1, failing)).unwrap();
    assert!(log.ask_as_deployer(0, service(2, in_stack(0, 2, 1))).is_err());
}

#[test]
fn deployer_has_no_quota_below_the_level() {
    let mut log = Log::new().with_deployers();
    log.set_level(TENANT_LEVEL - 1);
    log.ask_as_deployer(0, service(1, in_stack(0, 1, 20_000))).unwrap();
}

fn config(n: u64, bytes: usize) -> Command {
    Command::CreateFile(CreateFile {
        id: id(n),
        kind: SecretOrConfigKind::Config,
        name: format!("c{n}"),
        document: format!(r#"{{"Labels":{{"{STACK_LABEL}":"stack0"}}}}"#).into(),
        data: Arc::new(SecretOrConfigData("x".repeat(bytes).into_bytes())),
        is_template: false,
    })
}

/// Sends the commands of a deployer until one is rejected, and checks which quota that was.
#[track_caller]
fn assert_stopped_by(expected: &str, command: impl Fn(u64) -> Command) {
    let mut log = Log::with(settings("10.0.0.0/16", 24)).with_deployers();
    log.network(10, spec("one"));
    (11..16).for_each(|n| drop(log.network(n, spec(&format!("shared{n}")))));
    let refusal = (100..900).find_map(|n| log.ask_as_deployer(0, command(n)).err());
    assert!(matches!(&refusal, Some(Refusal::StackQuota { what, .. }) if what == expected), "{refusal:?}");
}

#[test]
fn each_limit_of_the_cluster_has_a_quota() {
    let small = |n| in_stack(0, n, 0);
    assert_stopped_by("services", |n| service(n, small(n)));
    let mode = ServiceMode::ReplicatedJob { concurrent: 1, completions: 20_000 };
    assert_stopped_by("replicas and job completions", |n| service(n, StoredSpec { mode, ..small(n) }));
    let networks = service_spec("a", &[10, 11, 12, 13, 14, 15]).networks;
    assert_stopped_by("endpoints", |n| {
        service(n, StoredSpec { networks: networks.clone(), ..in_stack(0, n, 5_000) })
    });
    assert_stopped_by("DNS names", |n| {
        let aliases = (0..2_600).map(|alias| name(&format!("a{alias}"))).collect();
        let networks = vec![ServiceNetwork { network: id(10), aliases, macvlan: None }];
        service(n, StoredSpec { networks, ..small(n) })
    });
    assert_stopped_by("volume records", |n| {
        let local_volumes = (0..30).map(|volume| format!("v{volume}")).collect();
        service(n, StoredSpec { local_volumes, ..in_stack(0, n, 500) })
    });
    let template: Arc<str> = "x".repeat(200_000).into();
    assert_stopped_by("bytes of service specs", |n| {
        service(n, StoredSpec { template: Arc::clone(&template), ..small(n) })
    });
    assert_stopped_by("ports from 30000 to 32767", |n| {
        let port = ServicePort { mode: PublishMode::Host, ..on_every_node(Some(30_000)) };
        service(n, StoredSpec { ports: vec![port; 64], ..small(n) })
    });
    assert_stopped_by("subnets of the address pools", |n| {
        network(n, NetworkSpec { labels: labels(0), ..spec(&format!("n{n}")) })
    });
    assert_stopped_by("secrets and configs", |n| config(n, 1));
    assert_stopped_by("bytes of secrets and configs", |n| config(n, 1_000_000));
}
