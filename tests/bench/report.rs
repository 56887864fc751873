//! Writes the measurements as a table, and the text of BENCHMARKS.md.

use crate::reasons;
use crate::stats::{Sample, short};
use std::fmt::Write;

/// One row of the table.
#[derive(Debug, Clone, Default)]
pub struct Row {
    pub what: String,
    pub ours: String,
    /// The name of the system for comparison, and its result.
    pub peer: Option<(String, String)>,
    pub ratio: Option<f64>,
    pub goal: String,
    /// `None` without a goal.
    pub met: Option<bool>,
}

impl Row {
    pub fn new(what: &str, ours: impl Into<String>) -> Self {
        Self { what: what.to_owned(), ours: ours.into(), ..Self::default() }
    }

    /// A row with a time in milliseconds, whose median must be at most `goal`.
    pub fn time(what: &str, ours: &Sample, goal: f64) -> Self {
        Self::new(what, ours.range("ms")).at_most(ours.median(), goal, "ms")
    }

    pub fn at_most(self, value: f64, goal: f64, unit: &str) -> Self {
        Self { goal: format!("≤ {goal} {unit}"), met: Some(value <= goal), ..self }
    }

    /// The ratio of swarmd's value to the other one must be at least this.
    pub fn ratio_at_least(self, goal: f64) -> Self {
        let met = self.ratio.map(|ratio| ratio >= goal);
        Self { goal: format!("ratio ≥ {goal}"), met, ..self }
    }

    pub fn ratio_at_most(self, goal: f64) -> Self {
        let met = self.ratio.map(|ratio| ratio <= goal);
        Self { goal: format!("ratio ≤ {goal}"), met, ..self }
    }

    pub fn beside(self, name: &str, shown: String, ratio: f64) -> Self {
        Self { peer: Some((name.to_owned(), shown)), ratio: Some(ratio).filter(|r| r.is_finite()), ..self }
    }

    /// Compares the medians of two times.
    pub fn beside_time(self, name: &str, ours: &Sample, peer: &Sample) -> Self {
        self.beside(name, peer.range("ms"), ours.median() / peer.median())
    }

    pub fn goal(self, words: &str, met: bool) -> Self {
        Self { goal: words.to_owned(), met: Some(met), ..self }
    }

    fn verdict(&self) -> &'static str {
        match self.met {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "",
        }
    }

    fn line(&self) -> String {
        let peer = self.peer.as_ref().map(|(name, shown)| format!("{name}: {shown}")).unwrap_or_default();
        let ratio = self.ratio.map(short).unwrap_or_default();
        let (what, ours, goal) = (&self.what, &self.ours, &self.goal);
        format!("| {what} | {ours} | {peer} | {ratio} | {goal} | {} |", self.verdict())
    }
}

pub const HEAD: &str =
    "| what | swarmd | compared with | ratio | goal | met |\n| --- | --- | --- | --- | --- | --- |";

/// The rows as a table.
pub fn table(rows: &[Row]) -> String {
    rows.iter().fold(HEAD.to_owned(), |mut text, row| {
        text.push('\n');
        text.push_str(&row.line());
        text
    })
}

/// The whole text of BENCHMARKS.md.
pub fn document(machine: &str, rows: &[Row]) -> String {
    let mut text = String::from(INTRODUCTION);
    let _ = write!(text, "\n## The machine\n\n{machine}\n\n## Results\n\n{}\n", table(rows));
    let missed: Vec<&Row> = rows.iter().filter(|row| row.met == Some(false)).collect();
    let met = rows.iter().filter(|row| row.met == Some(true)).count();
    let _ = write!(text, "\n{met} of {} goals met.\n", met + missed.len());
    [GOSSIP, ENCRYPTION, LONG_RUNS, BUILDS].iter().for_each(|section| text.push_str(section));
    if !missed.is_empty() {
        text.push_str("\n## What falls short, and why\n\n");
    }
    for row in missed {
        let _ = writeln!(text, "- **{}**: {}", row.what, reasons::for_row(&row.what));
    }
    text.push_str(METHOD);
    text
}

const INTRODUCTION: &str = "# Benchmarks

`make bench` writes this file (as root, on Debian). `target/dist/bench attach` measures only attaches again; `bench --help` lists what
can be measured alone. Absolute figures differ between machines and between runs. Compared systems are measured in the same run,
alternately (A B A B …), most of them at least five times. A row shows the median and the range, or p50 and p99, and the number of
measurements. The *ratio* is swarmd's value divided by the other one.
";

/// The simulation of gossip is deterministic. `make bench` does not run it; these results stay valid until gossip changes.
const GOSSIP: &str = "
## Gossip, simulated

`make sim` runs these scenarios (a release build). Alone: `SIM_SEEDS=200 GOSSIP_MEMBERS=1000 cargo test --release -p swarm-gossip --test members -- --nocapture`.
The simulation (`core/gossip/tests/members`) is deterministic, so it gives the same figures on every machine.

| what | swarmd | compared with | ratio | goal | met |
| --- | --- | --- | --- | --- | --- |
| 1 % of 1,000 members die at once: all know | 16.9 s | memberlist's rules: 17.3 s | 0.98 | ratio ≤ 1.1 | yes |
| … packets until then, probes, streams and all | 153,417 | memberlist's rules: 194,935 | 0.79 | ratio ≤ 1.1 | yes |
| 1 % of 2,000 members | 18.7 s | memberlist's rules: 20.4 s | 0.92 | ratio ≤ 1.1 | yes |
| … packets until then | 350,638 | memberlist's rules: 433,541 | 0.81 | ratio ≤ 1.1 | yes |
| 1 % of 10,000 members | 21.1 s | memberlist's rules: 21.6 s | 0.98 | ratio ≤ 1.1 | yes |
| … packets until then | 2,257,805 | memberlist's rules: 2,466,216 | 0.92 | ratio ≤ 1.1 | yes |
| false deaths, 10 of 100 members starved of processor for five minutes, five seeds | 0 | plain SWIM: 1790 | 0 | ≥ 50 × fewer | yes |
| traffic of each member at rest, with 3 / 50 / 1,000 members | 182 / 182 / 182 B/s |  |  | ≤ 200 B/s | yes |
| 1,000 members that join within 5 s know each other | 6.7 s after the last, 137 KB each |  |  | seconds | yes |

*memberlist's rules* are memberlist's probes, suspicions, confirmations, awareness and broadcast queue with the settings of its
`DefaultLANConfig`, as a member of the same simulation (`memberlist.rs` there). Two things are in its favour: its TCP traffic is not
counted, and its news take half the space. *Plain SWIM* is this project's member without local health and without streams. Starved members
run for up to 20 ms every few seconds, and their timers are due before they have read what has arrived. Bytes are those of IP packets. Ten
thousand members (`GOSSIP_MEMBERS=10000`) take ten minutes of processor time and 3 GB.
";

/// `make bench-vm` measures this, with emulated processors.
const ENCRYPTION: &str = "
## Encryption, in virtual machines

`make bench-vm` measures this between two virtual machines, each with one processor emulated by QEMU (TCG) and Debian's kernel 6.1. The
daemons are debug builds. **A real host has other speeds and another ratio**, which have not been measured: emulation makes AES slower
than everything else.

| what | encrypted | plain beside it | encrypted / plain |
| --- | --- | --- | --- |
| `network create`, two `run` and the first answered ping | 24.4 s (23.3–25.9, n=3) | 17.6 s (15.6–28.0, n=3) | |
| pings lost by 100 rotations of the secrets | 0 of 11,600 | | |
| TCP, 1 stream, with AES instructions, emulated | 1.7 Mbit/s (1.1–3.7, n=5) | 11.6 Mbit/s (4.7–29.1, n=5) | 0.15 (0.05–0.47) |
| TCP, 1 stream, with generic AES | 5.9 Mbit/s (0.7–9.1, n=5) | 72.8 Mbit/s (54.5–90.8, n=5) | 0.07 (0.01–0.17) |

TCP was measured on the encrypted and on the plain network in turn, five times each, for 4 s. The machine had 2 cores (AMD EPYC) and also
did other work (load 7 to 17). Two causes of the ratio are likely, from the code and not from a profile: every byte goes through the
emulated cipher, and IPsec handles each packet on its own, while plain VXLAN hands segments of 64 KiB to the device.
";

/// Results of tests that run for too long to be repeated with every benchmark.
const LONG_RUNS: &str = "
## Long runs

| what | command | result |
| --- | --- | --- |
| 30 minutes without a change of leader, with busy processors and each flush 20 ms slower | `starved 1800 0` of `manager/raft/examples` (debug build) under the strace command in its header; load 2 to 15 on 2 cores | 48,864 writes, the slowest 1.2 s |
| 10,000 simulation seeds | `make sim SEEDS=10000` | no failure, 96 seeds/s on 2 cores with other work |
| 400 power cuts while a log is written | `CRASH_ROUNDS=400 cargo test --locked -p swarm-raft --test crash -- nothing_acknowledged_is_lost_by_a_power_cut` | 34,688 acknowledged entries, none lost |
| a host loses its connection for 10 to 30 s and returns, 68 rounds | `make chaos SEED=2`, test `b1_…` | all pairs ping and resolve after 0.5 s (median), at most 1.7 s |
| the same, 32 rounds beside compilers (load up to 30) | `make chaos SEED=1`, test `b1_…` | 2.5 s (median), at most 6.2 s |
| a stack with traffic on three hosts for an hour: 42 updates, 71 daemons killed or restarted, 46 engines and 51 hosts killed, 42 hosts cut off | `make chaos SEED=1 SECONDS=3600`, test `stack_…`, with the programs of the packages; load up to 15 on 2 cores | every task ran once after each fault; updates and daemons lost no request. With debug builds and a load of 38, one request was lost after 23 minutes |
| fuzzing, 10 minutes for each target | `make fuzz MINUTES=10` | inputs without a failure: token 55 M, csr 9 M, assignment_chain 9.8 M, log_record 1.06 M, snapshot 0.5 M, state_file 8.6 M, dns_query 11.7 M, gossip_frame 43.8 M; no failure in netlink_reply either |
";

/// `tests/build-times.sh` measures this in half an hour.
const BUILDS: &str = "
## Building

`tests/build-times.sh` measures these in a fresh clone with an empty cargo home, on 2 cores without other work.

| what | result | goal | met |
| --- | --- | --- | --- |
| `make demo`, to its last line | 6 min 32 s | ≤ 8 min | yes |
| `make build` | 9 min 58 s, and 4 s for downloads | ≤ 12 min | yes |
| `make check` | 6 min 44 s | ≤ 8 min | yes |
| `make test`, beside other work, with its lints built before | 37 min 29 s | ≤ 40 min | yes |
| one line of `manager` changed: its own tests built and run | 39 s | ≤ 60 s | yes |
| size of `swarmd` as packaged (profile `dist`, stripped) | 30.7 MB | ≤ 34 MB | yes |
| size of `swarmctl`, the same | 9.9 MB | ≤ 10 MB | yes |
| size of `swarm-cni`, the same | 2.3 MB | ≤ 3 MB | yes |
";

const METHOD: &str = "
## How it was measured

- Every host is a set of namespaces (network, mount, UTS, process ids) with one daemon, and all hosts are on one bridge. `swarmd` and
  `dockerd` each have three hosts: a manager and two workers. All of them share one machine, so the figures show processor time well
  and network delays not at all.
- *Docker* is Debian's docker.io in swarm mode, with an attachable overlay and containers of busybox. Newer releases may be faster.
- Docker's containers on our networks: the same engine, not in swarm mode, on two of our hosts. swarmd on the same host provides the
  network. Both sides have a container on the network on both hosts all the time, so that no start is the first on its node. *What the
  network adds* is the time of a start, less the time of a start with `--network none` right before it. Most of that is work that the
  engine does for any network with names: it starts itself again in the container's namespace to redirect DNS to its server, and runs
  iptables eleven times from there (strace). So each start is also compared with one on a bridge network of the engine's own.
- *By hand* is VXLAN, a bridge and veth pairs, made with `ip` between two namespaces on the same bridge of hosts, with the same MTU.
- `request` is one request over the daemon's local socket until its answer. The interface must then be up and have its address.
  `command` is the whole command, from its start to its end.
- *first on a node*: the host has no endpoint on that network yet. *warm*: it has one.
- A join is measured from the start of the command until the manager's list of nodes shows the member ready (worker) or a voter (manager;
  Docker: Reachable).
- The handshake alone: both sides run in one thread, in memory, with certificates as managers issue them. The figure is the thread's
  processor time while the manager's side works, until it knows who the caller is. The next row has everything that a manager's process does
  for such a connection. By perf, on a machine with other work: the kernel 23 % (TCP, the bridge, waking), P-256 19 %, X25519 9 %, other
  cryptography 6 %, malloc 9 %, tokio 8 %, rustls 4 %, HTTP/2 4 %, reading the certificate 2 %.
- Failover: three managers each. A write creates a network through a manager that was not the leader, and is tried again every 2 ms. The
  time begins with the signal. Docker's leader is killed less often, because Docker needs so long to recover. etcd has three members on
  hosts of their own, with default settings and TLS between members. An attempt to write to etcd ends after 250 ms.
- Committed writes: the clients share eight connections to the leader, and each writes again as soon as it has an answer. swarmd's clients
  set one of four labels of a node, over the leader's local socket. etcd's clients put one of four keys, over TCP without encryption.
  Managers of swarmd and members of etcd use TLS among each other, and managers also encrypt their logs. *2 ms more per flush*: both run
  under strace, which delays every fsync and fdatasync.
- Thousands of workers: one process speaks for all of them, from two hosts, with a certificate and a connection for each. They join, keep
  sessions and create endpoints like other workers, but have no kernel objects and no gossip. They share the machine's processors with
  the three managers, so the times include their work. A hundred workers share ten networks, and the first thousand are also on one network
  together. There a change is measured: from the request for a new endpoint until each of them has received it.
- Processor time of a write: user and system time from `/proc/PID/stat`, of the daemons and of the client. The client is one process for both.
- Idle daemons: the same two times, over 30 s, and over 88 s for three managers and for the checks. The checks' share is the difference to
  the same worker before it had an endpoint.
- Idle services: the same managers before and after the services were created. A second cluster without services is measured at the same
  times, and the earlier figures are scaled by its change. Runs differ by some hundredths of a percent. In the first row the services have
  no network. In the second, the first host also renews the DNS rule of each container and checks its tables, as any worker does.
- Rolling update: from the start of `docker service update` until it has returned and the update's status is `completed`. The service has
  no network.
- Scaling down: all tasks are on one worker and wait for a registry that does not respond. A client creates or removes a config every
  50 ms. The measurement ends when the manager has used less than a tenth of a CPU for 2 s, or after 120 s. The CPU time includes that
  client's writes.
- `doctor`: all hosts have a sandbox on the same network, and three of them are managers. A host is cut off by its interface going down.
  The next command is measured, before the cluster knows about it.
- Table entries: the worker's reconciler brings a kernel to a desired state. It is compared with the same messages, made beforehand and sent
  as fast as the kernel takes them. strace counts the messages of one change.
- Round trips: ICMP echo from a raw socket, measured by the sender.
- `make bench-vm` measures what encryption costs: see *Encryption, in virtual machines* above.
- Names: a sandbox on each of the two other hosts asks every half millisecond. The time ends when the last one has its first answer.
";
