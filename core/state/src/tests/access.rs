//! Join tokens made by `CreateToken`, and users.

use super::builders::*;
use crate::*;
use alloc::vec::Vec;
use proptest::prelude::*;
use swarm_model::{EVICTION_LEVEL, IssuedToken, Labels, Purpose, Role, UserId, UserRole};

const HOUR: u64 = 3_600_000;

pub fn token(n: u64, uses: Option<u32>, expires_ms: Option<u64>) -> Command {
    let labels = Labels::from([("rack".into(), "r1".into())]);
    let (digest, role) = ([n as u8; 32], Role::Worker);
    Command::CreateToken(CreateToken { token: id(n), role, digest, labels, uses, expires_ms })
}

pub fn join(n: u64, token: u64) -> Command {
    Command::AdmitByToken(AdmitByToken { token: id(token), admit: admission(n, Role::Worker) })
}

pub fn user(n: u64, name: &str) -> Command {
    Command::CreateUser(CreateUser {
        user: id(n),
        name: name.into(),
        role: UserRole::Operator,
        grants: None,
        expires_ms: u64::MAX,
    })
}

fn only_token(log: &Log) -> &IssuedToken {
    log.state.tokens().next().unwrap()
}

#[test]
fn a_token_admits_only_as_many_nodes_as_it_has_uses() {
    let mut log = Log::new();
    log.ask(token(1, Some(2), None));
    assert!(matches!(log.ask(join(10, 1)), Reply::Node(node) if node.labels["rack"] == "r1"));
    // The same request sent again is the same use.
    let again = Some(id(77));
    assert_eq!(log.ask_as(again, join(11, 1)), log.ask_as(again, join(11, 1)));
    assert_eq!(log.refused(join(12, 1)), Refusal::TokenUsedUp { uses: 2 });
    assert!(log.state.node(&id(12)).is_none());
    let names: Vec<&str> = only_token(&log).used_by.iter().map(|by| by.hostname.as_str()).collect();
    assert_eq!((only_token(&log).used, names), (2, ["h10", "h11"].into()));
}

#[test]
fn expired_revoked_and_unknown_tokens_are_rejected() {
    let mut log = Log::new();
    let end = log.now_ms + HOUR;
    log.ask(token(1, None, Some(end)));
    log.ask(token(2, None, None));
    log.ask(join(10, 1));
    log.now_ms = end;
    assert!(matches!(log.refused(join(11, 1)), Refusal::TokenExpired { .. }));
    assert_eq!(log.ask(Command::RevokeToken { token: id(2) }), Reply::Done);
    assert_eq!(log.ask(Command::RevokeToken { token: id(2) }), Reply::Done);
    assert_eq!(log.refused(join(11, 2)), Refusal::TokenRevoked);
    assert!(matches!(log.refused(join(11, 3)), Refusal::TokenNotFound(_)));
    for refusal in
        [Refusal::TokenRevoked, Refusal::TokenUsedUp { uses: 1 }, Refusal::TokenExpired { since_ms: 1 }]
    {
        assert_eq!(refusal.kind(), RefusalKind::Denied);
    }
}

#[test]
fn a_rejected_join_does_not_count_as_use() {
    let mut log = Log::new();
    log.ask(token(1, Some(1), None));
    assert!(matches!(log.refused(join(1, 1)), Refusal::NodeExists(_)));
    assert_eq!(only_token(&log).used, 0);
    log.ask(join(10, 1));
}

#[test]
fn the_token_decides_the_role() {
    let mut log = Log::new();
    log.ask(token(1, None, None));
    let admit = AdmitByToken { token: id(1), admit: admission(10, Role::Manager) };
    assert!(matches!(log.ask(Command::AdmitByToken(admit)), Reply::Node(node) if node.role == Role::Worker));
}

/// A state with the maximum number of tokens. Each token expires a millisecond after the previous one. Also returns when the
/// first one expires.
fn full_of_tokens() -> (Log, u64) {
    let mut log = Log::new();
    let end = log.now_ms + HOUR;
    for n in 0..MAX_TOKENS as u64 {
        log.ask_unchecked(None, token(n, None, Some(end + n)));
    }
    (log, end)
}

fn set_level(log: &mut Log, level: u32) {
    alloc::sync::Arc::make_mut(log.state.tables.cluster.as_mut().unwrap()).feature_level = level;
}

/// A program may make thousands of short-lived tokens, and must not be rejected when the limit is reached.
#[test]
fn the_token_that_ended_first_is_replaced_by_a_new_one() {
    let (mut log, end) = full_of_tokens();
    assert!(
        matches!(log.refused(token(5000, None, None)), Refusal::Limit { .. }),
        "all tokens are still valid"
    );
    log.now_ms = end + 1;
    assert!(matches!(log.ask(token(5000, None, None)), Reply::Token(_)));
    let is_known = |log: &Log, n| log.state.tokens().any(|token| token.id == id(n));
    assert_eq!([0, 1, 2].map(|n| is_known(&log, n)), [false, true, true]);
    log.ask(Command::RevokeToken { token: id(7) });
    assert!((5001..5003).all(|n| matches!(log.ask(token(n, None, None)), Reply::Token(_))));
    assert_eq!([1, 2, 7].map(|n| is_known(&log, n)), [false, true, false]);
    assert!(
        matches!(log.refused(token(5003, None, None)), Refusal::Limit { .. }),
        "all other tokens are still valid"
    );
    log.now_ms = end + 8 * 24 * HOUR;
    assert!(matches!(log.ask(token(5003, None, None)), Reply::Token(_)));
    assert_eq!(
        log.state.tokens().len(),
        4,
        "a week after their end, tokens are removed even if there is room"
    );
}

/// A manager that is not upgraded yet applies the same entry and must come to the same state.
#[test]
fn below_level_7_ended_tokens_are_not_replaced() {
    let (mut log, end) = full_of_tokens();
    log.now_ms = end + HOUR;
    set_level(&mut log, EVICTION_LEVEL - 1);
    assert!(matches!(log.refused(token(5000, None, None)), Refusal::Limit { .. }));
    set_level(&mut log, EVICTION_LEVEL);
    assert!(matches!(log.ask(token(5000, None, None)), Reply::Token(_)));
}

#[test]
fn an_expired_user_can_be_replaced() {
    let mut log = Log::new();
    let ends = |n: u64, name: &str, expires_ms| {
        let (name, role) = (name.into(), UserRole::Viewer);
        Command::CreateUser(CreateUser { user: id(n), name, role, expires_ms, grants: None })
    };
    let end = log.now_ms + HOUR;
    log.ask(ends(1, "anna", end));
    assert!(matches!(log.refused(ends(2, "anna", end)), Refusal::UserNameTaken(_)));
    log.now_ms = end;
    assert!(matches!(log.ask(ends(2, "anna", end + HOUR)), Reply::User(_)));
    assert!(log.state.user(&id(1)).is_none());
    for n in 1..MAX_USERS as u64 {
        log.ask_unchecked(None, ends(10 + n, &alloc::format!("u{n}"), u64::MAX));
    }
    assert!(matches!(log.refused(user(5000, "berta")), Refusal::Limit { .. }));
    log.now_ms = end + HOUR;
    assert!(matches!(log.ask(user(5000, "berta")), Reply::User(_)));
    assert!(log.state.user(&id(2)).is_none() && log.state.users().len() == MAX_USERS);
}

#[test]
fn renewed_user_lasts_as_long_as_its_latest_certificate() {
    let mut log = Log::new();
    let end = log.now_ms + HOUR;
    let name = "anna".into();
    log.ask(Command::CreateUser(CreateUser {
        user: id(1),
        name,
        role: UserRole::Admin,
        expires_ms: end,
        grants: None,
    }));
    for expires_ms in [end + HOUR, end] {
        log.ask(Command::RenewUser { user: id(1), expires_ms });
        assert_eq!(log.state.user(&id(1)).unwrap().expires_ms, end + HOUR);
    }
    let unknown = Command::RenewUser { user: id(2), expires_ms: end };
    assert!(matches!(log.refused(unknown), Refusal::UserNotFound(_)));
}

#[test]
fn user_names_are_unique() {
    let mut log = Log::new();
    assert!(matches!(log.ask(user(1, "anna")), Reply::User(_)));
    assert_eq!(log.refused(user(2, "anna")), Refusal::UserNameTaken("anna".into()));
    assert_eq!(log.refused(user(1, "berta")), Refusal::UserExists(id(1)));
    for bad in ["", "a b", "-a", "a\n", "ü", &"a".repeat(64)] {
        assert!(matches!(log.refused(user(3, bad)), Refusal::Invalid(_)), "{bad:?}");
    }
    let full_id: UserId = id(1);
    for reference in ["anna", "ANNA", full_id.as_str()] {
        assert_eq!(log.state.resolve_user(reference).map(|user| user.id), Ok(id(1)), "{reference}");
    }
    log.ask(user(4, "Anna"));
    assert_eq!(log.state.resolve_user("anna").map(|user| user.id), Ok(id(1)));
    assert!(matches!(log.state.resolve_user("ANNA"), Err(Refusal::Ambiguous { .. })));
    assert_eq!(log.ask(Command::RemoveUser { user: id(1) }), Reply::Done);
    assert!(matches!(log.refused(Command::RemoveUser { user: id(1) }), Refusal::UserNotFound(_)));
    assert!(log.state.user(&id(1)).is_none());
}

/// Random steps that create, use and revoke tokens, or create and remove users, while the clock jumps.
fn steps() -> impl Strategy<Value = Vec<(u64, Command)>> {
    let step = prop_oneof![
        2 => (0u64..3, proptest::option::of(0u32..3), proptest::option::of(0u64..100))
            .prop_map(|(n, uses, end)| token(n, uses, end)),
        8 => (10u64..60, 0u64..3).prop_map(|(n, by)| join(n, by)),
        1 => (0u64..3).prop_map(|n| Command::RevokeToken { token: id(n) }),
        1 => (0u64..3, 0u8..3).prop_map(|(n, name)| user(n, &alloc::format!("u{name}"))),
        1 => (0u64..3).prop_map(|n| Command::RemoveUser { user: id(n) }),
    ];
    proptest::collection::vec((0u64..120, step), 1..60)
}

proptest! {
    /// In any order of steps: a token admits at most as many nodes as it has uses, and none after its end or revocation.
    #[test]
    fn no_token_admits_more_nodes_than_allowed(steps in steps()) {
        let mut log = Log::new();
        for (now_ms, command) in steps {
            log.now_ms = now_ms;
            let before = log.state.clone();
            let reply = log.ask(command.clone());
            let Command::AdmitByToken(by) = &command else { continue };
            let Ok(token) = before.resolve_token(by.token.as_str(), Purpose::Change) else {
                prop_assert!(matches!(reply, Reply::Refused(_)));
                continue;
            };
            let used = log.state.resolve_token(by.token.as_str(), Purpose::Change).map(|token| token.used);
            match reply {
                Reply::Node(_) => {
                    prop_assert!(token.revoked_ms.is_none() && token.expires_ms.is_none_or(|end| now_ms < end));
                    prop_assert!(token.uses.is_none_or(|uses| token.used < uses));
                    prop_assert_eq!(used, Ok(token.used + 1));
                }
                _ => prop_assert_eq!(used, Ok(token.used)),
            }
        }
    }
}

#[test]
fn grants_of_a_deployer_change_and_void_earlier_checks() {
    use crate::{Confined, UpdateGrants};
    let mut log = Log::new();
    let hosts = |names: &[&str]| swarm_model::Grants {
        stack: "shop".into(),
        hosts: names.iter().map(|name| name.parse().unwrap()).collect(),
        ..Default::default()
    };
    let grants = Some(hosts(&["a.test"]).into());
    let expires_ms = log.now_ms + HOUR;
    log.ask(Command::CreateUser(CreateUser {
        user: id(1),
        name: "ci".into(),
        role: UserRole::Deployer,
        expires_ms,
        grants,
    }));
    let checked_at = log.state.revision();
    let update = |added, revoked| Command::UpdateGrants(UpdateGrants { user: id(1), added, revoked }.into());
    log.ask(update(hosts(&["b.test"]), hosts(&["a.test"])));
    assert_eq!(log.state.user(&id(1)).unwrap().grants.as_deref(), Some(&hosts(&["b.test"])));
    assert!(matches!(log.refused(update(hosts(&[]), hosts(&["a.test"]))), Refusal::Invalid(_)));
    let earlier = Confined { user: id(1), checked_at, command: Command::NoOp };
    assert_eq!(log.refused(Command::Confined(earlier.into())), Refusal::CheckOutdated);
}
