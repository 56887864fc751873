//! Audit lines: their contents, their limits, and secrets that must not be in them.

use super::record::{CallerInfo, Outcome, Record};
use super::*;
use futures::FutureExt;
use proptest::prelude::*;
use std::path::Path;
use swarm_proto::v1;
use tonic::{Code, Response, Status};

fn read(dir: &Path) -> Vec<serde_json::Value> {
    lines(dir, OPERATORS)
}

fn lines(dir: &Path, name: &str) -> Vec<serde_json::Value> {
    let text = std::fs::read_to_string(dir.join(name)).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn record(outcome: Outcome, kind: CallerKind) -> Record {
    let who = CallerInfo { who: "nobody".into(), from: "192.0.2.1".into(), person: None, via: None, kind };
    Record {
        at_ms: 1,
        who,
        method: Method::Issue.name(),
        what: "node \"x\"\n{}".into(),
        object: None,
        outcome,
        error: Some("no".into()),
        took_ms: 2,
        stream_kind: None,
    }
}

#[tokio::test]
async fn every_call_is_recorded_even_if_the_caller_disconnects() {
    let dir = tempfile::tempdir().unwrap();
    let audit = Audit::start(dir.path().join("audit"), Arc::default());
    let open = |reference: &str| {
        let request = v1::RemoveNetworkRequest { reference: reference.into(), ..Default::default() };
        audit.open(ApiListener::Local, Method::RemoveNetwork, &Request::new(request))
    };
    open("a").close(async { Ok(Response::new(())) }).await.unwrap();
    open("b").close(async { Err::<(), _>(Status::permission_denied("not you")) }).await.unwrap_err();
    open("c").close(async { Err::<(), _>(Status::unavailable("no leader")) }).await.unwrap_err();
    drop(open("d").close(std::future::pending::<Result<(), Status>>()));
    audit.flush().await;
    let lines = read(&dir.path().join("audit"));
    let told: Vec<_> =
        lines.iter().map(|line| (line["what"].as_str().unwrap(), line["result"].as_str().unwrap())).collect();
    assert_eq!(
        told,
        [("network a", "done"), ("network b", "refused"), ("network c", "failed"), ("network d", "given_up")]
    );
    assert_eq!(
        (&lines[1]["said"], &lines[0]["method"]),
        (&"not you".into(), &"Control/RemoveNetwork".into())
    );
}

#[tokio::test]
async fn reads_and_checks_are_recorded_only_if_they_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let audit = Audit::start(dir.path().join("audit"), Arc::default());
    let request = Request::new(v1::ResolveImageRequest::default());
    let open = |rule| audit.open_with(ApiListener::Local, Method::ResolveImage, &request, rule);
    let rules: [fn(&v1::ResolveImageRequest) -> AuditRule; 2] = [AuditRule::denials, AuditRule::rejections];
    for (name, rule) in ["read", "check"].into_iter().zip(rules) {
        open(rule(request.get_ref())).close(async { Ok(()) }).await.unwrap();
        drop(open(rule(request.get_ref())));
        for code in [Code::Unavailable, Code::NotFound, Code::PermissionDenied] {
            let error = Err::<(), _>(Status::new(code, format!("{name} {code:?}")));
            open(rule(request.get_ref())).close(std::future::ready(error)).await.unwrap_err();
        }
    }
    audit.flush().await;
    let lines = read(&dir.path().join("audit"));
    let said: Vec<_> = lines.iter().map(|line| line["said"].as_str().unwrap()).collect();
    assert_eq!(said, ["read PermissionDenied", "check NotFound", "check PermissionDenied"]);
}

#[tokio::test]
async fn record_has_the_name_and_id_of_what_was_changed() {
    let dir = tempfile::tempdir().unwrap();
    let audit = Audit::start(dir.path().join("audit"), Arc::default());
    let request = v1::RemoveNetworkRequest { reference: "5network0000".into(), ..Default::default() };
    let opened = audit.open(ApiListener::Local, Method::RemoveNetwork, &Request::new(request));
    let object = opened.object();
    // The change may be made although the caller does not wait for the response.
    drop(
        opened
            .close(async {
                object.set("my_net", "5network00000000000000001");
                std::future::pending::<Result<(), Status>>().await
            })
            .now_or_never(),
    );
    audit.flush().await;
    let line = read(&dir.path().join("audit")).remove(0);
    assert_eq!(line["object"], "my_net 5network00000000000000001");
    assert_eq!(line["what"], "network 5network0000");
}

#[test]
fn requests_have_distinct_summaries() {
    let lock =
        |lock: v1::Lock| v1::SetLockRequest { lock: lock.into(), ..Default::default() }.audit_summary();
    assert_eq!(lock(v1::Lock::On), "lock the managers' files");
    assert_eq!(lock(v1::Lock::Off), "unlock the managers' files");
    assert_eq!(lock(v1::Lock::Rotate), "another unlock key");
    let token = v1::CreateJoinTokenRequest { role: v1::Role::Worker.into(), ..Default::default() };
    assert_eq!(token.audit_summary(), "worker token, any number of uses, no end");
    let token = v1::CreateJoinTokenRequest { uses: 2, ttl_ms: 60_000, ..token };
    assert_eq!(token.audit_summary(), "worker token, uses 2, ttl 60000 ms");
    let endpoint = v1::NewEndpoint { name: "a".into(), network: "my_net".into(), ..Default::default() };
    let endpoints = v1::CreateEndpointsRequest { endpoints: vec![endpoint], ..Default::default() };
    assert_eq!(endpoints.audit_summary(), "endpoints a on network my_net");
}

#[tokio::test]
async fn lost_lines_are_counted_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let audit = Audit::start(dir.path().join("audit"), Arc::default());
    audit.counters.lost.store(7, Ordering::Relaxed);
    (0..1_000).for_each(|_| audit.note(record(Outcome::Refused, CallerKind::Unauthenticated)));
    audit.note(record(Outcome::Done, CallerKind::User));
    audit.flush().await;
    audit.flush().await;
    let place = dir.path().join("audit");
    let (own, others) = (read(&place), lines(&place, OTHERS));
    let unwritten: u64 = own.iter().chain(&others).filter_map(|line| line["count"].as_u64()).sum();
    // The lost lines, and the rejections beyond the burst of `UNAUTHENTICATED`.
    assert_eq!(unwritten, 7 + 1_000 - 200);
    assert!(others.len() < 220 && own.iter().any(|line| line["result"] == "done"));
    assert_eq!(own.len(), 2);
}

/// An attacker with a node's key makes any number of forbidden requests.
#[tokio::test]
async fn refusals_of_a_member_never_displace_operator_records() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("audit");
    let audit = Audit::start(place.clone(), Arc::default());
    audit.note(record(Outcome::Done, CallerKind::Local));
    for _ in 0..100 {
        (0..1_000).for_each(|_| audit.note(record(Outcome::Refused, CallerKind::Node)));
        (0..10).for_each(|_| audit.note(record(Outcome::Done, CallerKind::Node)));
        audit.flush().await;
    }
    audit.flush().await;
    assert_eq!(read(&place).len(), 1);
    let others = lines(&place, OTHERS);
    let is = |result: &'static str| others.iter().filter(move |line| line["result"] == result);
    let counted: u64 = is("not_recorded").filter_map(|line| line["count"].as_u64()).sum();
    assert_eq!(is("refused").count() as u64 + counted, 100_000);
    assert_eq!(is("done").count(), 1_000);
    assert!(is("refused").count() < 300 && is("not_recorded").all(|line| line["who"] == "nobody"));
}

/// A file in place of the directory acts like a disk that cannot be written.
#[tokio::test]
async fn lines_lost_on_a_full_disk_are_counted_exactly() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("audit");
    std::fs::write(&place, "in the way").unwrap();
    let audit = Audit::start(place.clone(), Arc::default());
    for _ in 0..175 {
        audit.note(record(Outcome::Done, CallerKind::Local));
        audit.flush().await;
    }
    std::fs::remove_file(&place).unwrap();
    audit.note(record(Outcome::Done, CallerKind::Local));
    audit.flush().await;
    let lines = read(&place);
    assert_eq!(lines.len(), 2);
    assert_eq!((&lines[0]["result"], &lines[0]["count"]), (&"not_recorded".into(), &175.into()));
    assert_eq!(audit.counts(), (1, 175));
}

#[tokio::test]
async fn full_queue_blocks_no_caller() {
    let (queue, _held) = mpsc::channel(1);
    let audit = Audit { queue, counters: Arc::default(), replica: Arc::default() };
    (0..10).for_each(|_| audit.note(record(Outcome::Done, CallerKind::User)));
    assert_eq!(audit.counters.lost.load(Ordering::Relaxed), 9);
}

proptest! {
    /// Secrets are planted in every field that may hold one.
    #[test]
    fn secrets_are_in_no_line(canary in "[0-9a-z]{25}", hostname in "[a-z]{1,8}") {
        let bytes = canary.clone().into_bytes();
        let said = [
            v1::IssueRequest { token: canary.clone(), csr_der: bytes.clone(), hostname, request_id: canary.clone(), ..Default::default() }.audit_summary(),
            v1::RenewRequest { csr_der: bytes.clone() }.audit_summary(),
            v1::BackupRequest { passphrase: canary.clone() }.audit_summary(),
            v1::CreateUserRequest { csr_der: bytes, request_id: canary.clone(), ..Default::default() }.audit_summary(),
            v1::RotateJoinTokenRequest { request_id: canary.clone(), ..Default::default() }.audit_summary(),
            v1::CreateJoinTokenRequest { request_id: canary.clone(), ..Default::default() }.audit_summary(),
        ];
        prop_assert!(said.iter().all(|said| !said.contains(&canary)), "{said:?}");
    }

    #[test]
    fn record_is_one_bounded_line_of_json(
        what in "(?s)[\\x00-\\x1f\"a\u{9b}\u{202e}\u{1f600}]{0,2000}",
        said in ".{0,2000}",
    ) {
        let mut record = record(Outcome::Failed, CallerKind::Node);
        (record.what, record.error) = (what.clone(), Some(said));
        let line = record.line();
        prop_assert!(!line.contains(swarm_model::is_control_character) && line.len() < 2_500);
        let parsed: serde_json::Value = serde_json::from_str(&line).unwrap();
        prop_assert_eq!(&parsed["result"], "failed");
        prop_assert!(what.starts_with(parsed["what"].as_str().unwrap_or_default()));
    }
}
