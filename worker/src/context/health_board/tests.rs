use super::*;
use swarm_health::Severity;
use swarm_model::NodeId;

/// Longer than any test takes. Only an examination wakes a check before that.
const LONG: Duration = Duration::from_secs(3600);
const SOON: Duration = Duration::from_secs(60);

fn board() -> Arc<HealthBoard> {
    HealthBoard::new(NodeRef { id: NodeId::from_random([1; 16]), hostname: "h1".into() }, None)
}

fn finding(board: &HealthBoard, code: &str) -> Finding {
    Finding {
        what: "h1 is ill".into(),
        breaks: "Everything.".into(),
        fix: "Rest.".into(),
        ..Finding::on(&board.node, code, Severity::Broken)
    }
}

#[tokio::test]
async fn examination_runs_all_checks_and_returns_what_they_find() {
    let board = board();
    for (area, code) in [(Area::Host, "clock"), (Area::Engine, "engine")] {
        let (mut check, found) = (board.check(area), finding(&board, code));
        tokio::spawn(async move {
            loop {
                assert_eq!(check.due(LONG).await, Due::Examination);
                check.report(vec![found.clone()]);
            }
        });
    }
    let examined = board.examine(SOON).await;
    let codes: Vec<&str> = examined.findings.iter().map(|finding| finding.code.as_str()).collect();
    assert_eq!((codes.len(), examined.unfinished), (2, Vec::new()));
    assert!(codes.contains(&"clock") && codes.contains(&"engine"), "{codes:?}");
    assert!(examined.findings.iter().all(|finding| finding.since_ms > 0));
}

#[tokio::test]
async fn examination_names_checks_that_take_too_long() {
    let board = board();
    let _stuck = board.check(Area::DataPath);
    let examined = board.examine(Duration::from_millis(20)).await;
    assert_eq!(examined.unfinished, [Area::DataPath]);
}

#[tokio::test]
async fn check_that_began_before_the_examination_runs_again() {
    let board = board();
    let mut check = board.check(Area::Host);
    assert_eq!(check.due(Duration::ZERO).await, Due::Interval);
    let examining = tokio::spawn({
        let board = board.clone();
        async move { board.examine(SOON).await }
    });
    board.examination.subscribe().wait_for(|number| *number == 1).await.unwrap();
    check.report(vec![finding(&board, "before")]);
    assert_eq!(check.due(LONG).await, Due::Examination);
    check.report(vec![finding(&board, "after")]);
    assert_eq!(examining.await.unwrap().findings[0].code, "after");
}

#[tokio::test]
async fn findings_of_a_check_that_ended_are_gone() {
    let board = board();
    let changes = board.watch();
    let mut check = board.check(Area::Host);
    check.report(vec![finding(&board, "clock")]);
    assert_eq!(board.findings().len(), 1);
    drop(check);
    assert!(board.findings().is_empty() && changes.has_changed().unwrap());
    assert_eq!(board.examine(SOON).await, Examination::default());
}
