//! Sends generated requests and responses through a route and through nginx, and compares what arrives at both ends.

mod differences;
mod generate;
mod nginx;
mod observe;

use crate::fixture::*;
use nginx::Nginx;
use observe::observe;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

const CASES: usize = 400;

/// `PROPTEST_RNG_SEED` selects the cases.
#[tokio::test]
async fn route_differs_from_nginx_only_as_listed() {
    let edge = Edge::with(Default::default(), &[PLAIN]).await;
    let nginx = Nginx::start(edge.task.address()).await;
    let mut runner = TestRunner::default();
    let cases = generate::cases();
    let mut unexplained = Vec::new();
    for _ in 0..CASES {
        let case = cases.new_tree(&mut runner).unwrap().current();
        let ours = observe(&case, &edge.task, ["--connect-to", &format!("::{}", edge.http)]).await;
        let theirs = observe(&case, &edge.task, ["--unix-socket", &nginx.socket(case.is_http2())]).await;
        assert_eq!(ours.get("status"), Some(&case.response.status.to_string()), "{case:?}\n{ours:?}");
        unexplained.extend(differences::unexplained(&case, &ours, &theirs));
    }
    assert!(unexplained.is_empty(), "{}", unexplained.join("\n"));
}
