//! Tests which calls are completed, and which end, when their caller disconnects or the daemon stops.

use super::*;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc};
use tonic::Code;

const SOON: Duration = Duration::from_secs(60);
const NOT_YET: Duration = Duration::from_millis(20);
/// Each call reports two events: that it has begun, and how it ended.
const EVENTS: usize = 2;

/// A fake service. It reports when a call begins, and ends the call when `go_on` is notified. `Unlock` panics.
#[derive(Clone)]
struct Handler {
    go_on: Arc<Notify>,
    events: mpsc::Sender<&'static str>,
}

impl tonic::server::NamedService for Handler {
    const NAME: &'static str = "swarm.v1.Local";
}

impl Service<http::Request<Body>> for Handler {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = HttpResult> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { go_on, events } = self.clone();
        Box::pin(async move {
            assert!(!request.uri().path().ends_with("Unlock"), "a handler that fails");
            let mut ended = Ended { events, how: "cut off" };
            ended.events.try_send("begun").unwrap();
            go_on.notified().await;
            ended.how = "done";
            Ok(Status::ok("").into_http())
        })
    }
}

struct Ended {
    events: mpsc::Sender<&'static str>,
    how: &'static str,
}

impl Drop for Ended {
    fn drop(&mut self) {
        let _ = self.events.try_send(self.how);
    }
}

struct Calls {
    tasks: CallTasks,
    go_on: Arc<Notify>,
    events: mpsc::Receiver<&'static str>,
}

impl Calls {
    fn new() -> Self {
        let (go_on, (sender, events)) = (Arc::new(Notify::new()), mpsc::channel(EVENTS));
        let handler = Handler { go_on: go_on.clone(), events: sender };
        Self { tasks: CallTasks::new(Routes::new(handler)), go_on, events }
    }

    async fn ask(&self, method: &str) -> Code {
        let request = http::Request::post(format!("/swarm.v1.Local/{method}")).body(Body::empty()).unwrap();
        let response = self.tasks.clone().oneshot(request).await.unwrap();
        Status::from_header_map(response.headers()).unwrap().code()
    }

    /// Calls `method`, and disconnects once the call has begun.
    async fn ask_and_leave(&mut self, method: &str) {
        assert!(tokio::time::timeout(NOT_YET, self.ask(method)).await.is_err());
        assert_eq!(self.next().await, "begun");
    }

    async fn next(&mut self) -> &'static str {
        tokio::time::timeout(SOON, self.events.recv()).await.unwrap().unwrap()
    }
}

#[tokio::test]
async fn change_is_completed_after_its_caller_disconnects() {
    for method in ["Init", "Leave", "Rejoin", "Restore", "SetLock"] {
        let mut calls = Calls::new();
        calls.ask_and_leave(method).await;
        assert!(!calls.tasks.finish(NOT_YET).await, "`finish` did not wait for the running change");
        calls.go_on.notify_one();
        assert!(calls.tasks.finish(SOON).await);
        assert_eq!(calls.next().await, "done");
    }
}

#[tokio::test]
async fn call_that_reads_or_waits_ends_with_its_caller() {
    for method in ["Info", "Join", "GetNode", "ListSandboxes", "WatchEvents", "Backup"] {
        let mut calls = Calls::new();
        calls.ask_and_leave(method).await;
        assert_eq!(calls.next().await, "cut off");
    }
}

#[tokio::test]
async fn new_change_is_rejected_while_the_daemon_stops() {
    let calls = Calls::new();
    assert!(calls.tasks.finish(SOON).await);
    assert_eq!(calls.ask("Leave").await, Code::Unavailable);
    calls.go_on.notify_one();
    assert_eq!(calls.ask("Info").await, Code::Ok);
}

#[tokio::test]
async fn panicking_handler_is_reported_as_an_error() {
    assert_eq!(Calls::new().ask("Unlock").await, Code::Internal);
}
