//! Tests that handshakes compute in turn, and that nothing else waits for more than one of them.

use super::Turns;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_one_computes_at_a_time() {
    let (turns, computing) = (Arc::new(Turns::of(1)), Arc::new(AtomicUsize::new(0)));
    let mut running = JoinSet::new();
    for _ in 0..20 {
        let (turns, computing) = (turns.clone(), computing.clone());
        running.spawn(async move {
            let work = async {
                let others = computing.fetch_add(1, Ordering::SeqCst);
                let until = Instant::now() + Duration::from_millis(5);
                while Instant::now() < until {
                    std::hint::spin_loop();
                }
                computing.fetch_sub(1, Ordering::SeqCst);
                others
            };
            turns.run(&AtomicBool::default(), work).await
        });
    }
    assert_eq!(running.join_all().await, [0; 20], "others computed at the same time");
}

#[tokio::test]
async fn work_that_waits_for_its_caller_stops_nobody() {
    let (turns, waits_for_turn) = (Arc::new(Turns::of(1)), Arc::new(AtomicBool::default()));
    let (answer, answered) = oneshot::channel();
    let (own, waits) = (turns.clone(), waits_for_turn.clone());
    let first = tokio::spawn(async move { own.run(&waits, answered).await });
    for _ in 0..10 {
        yield_now().await;
    }
    assert!(!waits_for_turn.load(Ordering::Relaxed), "it waits for its caller");
    let second = AtomicBool::default();
    let sent = turns.run(&second, async { answer.send("done") });
    assert_eq!(timeout(Duration::from_secs(60), sent).await, Ok(Ok(())));
    assert_eq!(first.await.unwrap(), Ok("done"));
}

/// On a host with one CPU, all tasks share one thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn other_tasks_run_between_handshakes() {
    const COUNT: usize = 20;
    let (turns, done) = (Arc::new(Turns::of(1)), Arc::new(Mutex::new(Vec::new())));
    let beating = done.clone();
    let heart = tokio::spawn(async move {
        loop {
            beating.lock().push("heartbeat");
            yield_now().await;
        }
    });
    let mut handshakes = JoinSet::new();
    for _ in 0..COUNT {
        let (turns, done) = (turns.clone(), done.clone());
        handshakes.spawn(async move {
            turns.run(&AtomicBool::default(), async { done.lock().push("handshake") }).await;
        });
    }
    handshakes.join_all().await;
    heart.abort();
    let done = done.lock();
    assert_eq!(done.iter().filter(|what| **what == "handshake").count(), COUNT);
    assert!(done.windows(3).all(|three| three.contains(&"heartbeat")), "{done:?}");
}
