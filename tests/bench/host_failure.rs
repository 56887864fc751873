//! Measures how long new connections to a published port still go to a host that has lost its network.

use crate::interrupt;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::Sample;
use anyhow::{Result, bail, ensure};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use swarm_tests::poll::as_soon_as;
use swarm_tests::service::{Call, Service, tally};
use swarm_tests::within;

const TIMES: usize = 10;
const PORT: u16 = 8081;
/// Calls alternate between the endpoints, so half of these would go to the lost host.
const CALLS: usize = 4;
/// Both hosts must answer for this long before the next round. Heartbeats to a host that has just returned may not
/// have begun yet.
const IN_SERVICE: Duration = Duration::from_secs(2);
const ANSWER: Duration = Duration::from_millis(100);

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let [called, stays, goes, ..] = rig.cluster()? else { bail!("three hosts are needed") };
    called.ctl("network create --attachable lost")?.ok()?;
    let flags = format!("--network lost --alias web -p {PORT}:80");
    let both = [stays.attach("stays", &flags)?, goes.attach("goes", &flags)?];
    let _services =
        [Service::begin(&both[0].net(), 80, "stays")?, Service::begin(&both[1].net(), 80, "goes")?];
    let (wire, to) = (rig.world.wire.net(), SocketAddr::new(called.ip.parse()?, PORT));
    let mut took = Sample::default();
    for _ in 0..TIMES {
        interrupt::check()?;
        within(Duration::from_secs(60), "both containers answer for some time", || {
            let begun = Instant::now();
            while begun.elapsed() < IN_SERVICE {
                let answers = tally(&wire, to, CALLS)?;
                ensure!(answers.len() == 2, "{answers:?}");
            }
            Ok(())
        })?;
        let cut = Instant::now();
        goes.sh("ip link set eth0 down")?.ok()?;
        let begun = as_soon_as(Duration::from_secs(30), "no new connection goes to the lost host", || {
            let begun = Instant::now();
            (0..CALLS).try_for_each(|_| Call::begin_within(&wire, to, ANSWER).map(drop))?;
            Ok(begun)
        })?;
        took.push_time(begun - cut);
        goes.sh("ip link set eth0 up && ip route add default via 10.88.0.253")?.ok()?;
    }
    both.into_iter().try_for_each(|one| one.remove())?;
    within(Duration::from_secs(30), "the network is free", || called.ctl("network rm lost")?.ok())?;
    Ok(vec![Row::new(
        "Published port: host lost, until all new connections go to other hosts",
        took.range("ms"),
    )])
}
