//! Tests large numbers: ten thousand table entries, a hundred attaches, and the cost of one more.

use crate::net::{World, eventually, must};
use std::time::Instant;

#[test]
fn ten_thousand_remote_endpoints_are_added_fast() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.1.0.0/16"], |_| {});
    let (a, far) = (world.sandbox(0, 1), swarm_model::Id::from_random([9; 16]));
    world.attach(0, network, a, &["10.1.0.2/16"]);
    for number in 0..10_000u32 {
        let address = format!("10.1.{}.{}/16", 1 + number / 250, 1 + number % 250);
        world.endpoint(1, network, far, &[&address]);
    }
    let started = Instant::now();
    world.apply(0).unwrap();
    let took = started.elapsed();
    let overlay = world.hosts[0].overlay(network);
    assert_eq!(must(&overlay, "ip neigh show nud permanent").lines().count(), 10_000);
    assert_eq!(must(&overlay, "bridge fdb show dev vxlan0").matches("dst 192.0.2.2").count(), 10_000);
    eprintln!("10,000 remote endpoints: {took:?}");
    assert!(took.as_secs() < 5, "{took:?}");
    let counters = || world.hosts[0].reconciler.counters();
    // Filling the tables causes more notifications than the socket's buffer may hold, but they are all about our own operations.
    let audits = counters().audits;
    let (mut last, mut since) = (counters(), Instant::now());
    eventually("the reconciler is idle", || {
        let now = counters();
        if now != last {
            (last, since) = (now, Instant::now());
        }
        since.elapsed().as_secs() >= 3
    });
    let before = counters();
    assert_eq!((before.repairs, before.audits), (0, audits));
    world.endpoint(1, network, far, &["10.1.200.1/16"]);
    world.apply(0).unwrap();
    let after = world.hosts[0].reconciler.counters();
    assert_eq!(
        (after.steps - before.steps, after.audits - before.audits),
        (3, 0),
        "one more endpoint must take three operations and no read"
    );
}

#[test]
fn a_hundred_concurrent_attaches_all_succeed() {
    let mut world = World::new(1, 1500);
    let network = world.network(1, &["10.1.0.0/16"], |_| {});
    // Each sandbox is submitted as soon as it is added. The test waits for them only after the last submission.
    let mut waiting = Vec::new();
    let started = Instant::now();
    for number in 0..100u32 {
        let sandbox = world.sandbox(0, number);
        world.attach(0, network, sandbox, &[&format!("10.1.1.{}/16", number + 2)]);
        let desired = world.desired(0);
        waiting.push((sandbox, world.hosts[0].block_on(|r| async move { r.submit(desired) })));
    }
    for (sandbox, submitted) in waiting {
        world.hosts[0].block_on(|_| async move { submitted.wait_for(sandbox).await }).unwrap();
    }
    eprintln!("100 attaches: {:?}", started.elapsed());
    let first = world.hosts[0].sandboxes[0].id;
    let inside = world.in_sandbox(0, first);
    must(&inside, "ping -c 1 -W 60 10.1.1.101");
    let sandboxes = world.hosts[0].sandboxes.iter().map(|s| s.id).collect::<Vec<_>>();
    let addresses: std::collections::BTreeSet<String> =
        sandboxes.iter().map(|id| must(&world.in_sandbox(0, *id), "ip -4 -br address show gw0")).collect();
    assert_eq!(addresses.len(), 100, "each sandbox must have a gateway address of its own");
    // One more attach, when everything else is in place.
    let last = world.sandbox(0, 500);
    world.attach(0, network, last, &["10.1.2.1/16"]);
    let desired = world.desired(0);
    let started = Instant::now();
    world.hosts[0].block_on(|r| async move { r.submit(desired).wait_for(last).await }).unwrap();
    eprintln!("one warm attach: {:?}", started.elapsed());
}
