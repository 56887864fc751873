//! Measures `run` and `rm` on a host that has few and many sandboxes, and how long the host with the most takes to
//! leave.

use crate::client::Client;
use crate::report::Row;
use crate::rig::{Rig, swarmctl};
use crate::stats::Sample;
use anyhow::{Result, bail};

/// The sandboxes on the host, from one measurement to the next. A host can have 1,000 on one network.
const SIZES: [usize; 3] = [10, 300, 990];
const ROUNDS: usize = 11;
/// This many sandboxes are attached at a time, to get to the next size.
const AT_ONCE: usize = 50;
/// `run` and `rm` may take this many times longer on the fullest host than on the emptiest.
const MAX_GROWTH: f64 = 1.5;

struct Measured {
    sandboxes: usize,
    run: Sample,
    rm: Sample,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    rig.world.form_first(2, &["worker"])?;
    let [manager, worker, ..] = rig.ours() else { bail!("two hosts are needed") };
    manager.ctl("network create --attachable --subnet 172.20.0.0/20 many")?.ok()?;
    let client = Client::of(worker)?;
    let mut all: Vec<Measured> = Vec::new();
    for sandboxes in SIZES {
        let held = all.last().map_or(0, |last| last.sandboxes);
        let names: Vec<String> = (held..sandboxes).map(|number| format!("m{number}")).collect();
        for some in names.chunks(AT_ONCE) {
            worker.sh(&format!("for name in {}; do ip netns add $name; done", some.join(" ")))?.ok()?;
            client.attach_all("many", some)?;
        }
        let mut measured = Measured { sandboxes, run: Sample::default(), rm: Sample::default() };
        for _ in 0..ROUNDS {
            measured.run.push_time(swarmctl(worker, "run -d --name one --network many -- sleep 1000")?.0);
            measured.rm.push_time(swarmctl(worker, "rm -f one")?.0);
        }
        all.push(measured);
    }
    let mut leave = Sample::default();
    leave.push_time(swarmctl(worker, "leave")?.0);
    worker.stop()?;
    Rig::dissolve(&rig.ours()[..1])?;
    let last = SIZES[SIZES.len() - 1];
    worker.sh(&format!("for i in $(seq 0 {}); do ip netns del m$i; done", last - 1))?.ok()?;
    let mut rows = [row("run", &all, |one| &one.run), row("rm", &all, |one| &one.rm)].concat();
    rows.push(Row::new(&format!("`swarmctl leave` on a host with {last} sandboxes"), leave.range("ms")));
    Ok(rows)
}

/// A row for each size. The last one has the goal that the time does not grow with the size.
fn row(command: &str, all: &[Measured], of: fn(&Measured) -> &Sample) -> Vec<Row> {
    let fewest = all.first().map_or(0.0, |one| of(one).median());
    let named = |one: &Measured| {
        let what = format!("`swarmctl {command}` on a host with {} sandboxes", one.sandboxes);
        let row = Row::new(&what, of(one).range("ms"));
        let growth = of(one).median() / fewest;
        if one.sandboxes == SIZES[SIZES.len() - 1] {
            row.goal(&format!("≤ {MAX_GROWTH} times the result with {}", SIZES[0]), growth <= MAX_GROWTH)
        } else {
            row
        }
    };
    all.iter().map(named).collect()
}
