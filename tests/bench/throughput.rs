//! Measures TCP throughput and round trips between two hosts, against a manual overlay.

use crate::echo::Echo;
use crate::interrupt;
use crate::overlay_end::{OverlayEnd, Started};
use crate::peers::handmade;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, in_turn, short};
use anyhow::{Context, Result, bail};
use std::net::Ipv4Addr;
use std::path::Path;
use swarm_tests::{Host, eventually};

const PAIRS: usize = 7;
const SECONDS: u32 = 2;
const ECHOES: usize = 4000;
const BY_HAND: &str = "manual VXLAN";

/// Two overlays on hosts with Docker's masquerade rule. Each has two ends, and an iperf3 server at the second one.
pub struct Overlays<'r> {
    hosts: [&'r Host; 2],
    /// The hosts of the overlay made by hand.
    plain_hosts: [&'r Host; 2],
    ours: [OverlayEnd<'r>; 2],
    hand: [OverlayEnd<'r>; 2],
    servers: Vec<Started>,
}

impl<'r> Overlays<'r> {
    pub fn build(rig: &'r Rig) -> Result<Self> {
        let [manager, worker, ..] = rig.cluster()? else { bail!("two hosts are needed") };
        let ours = attach_ends([manager, worker])?;
        let mtu = manager.sh("ip -n end-h1 -o link show dev eth0")?.ok()?;
        let mtu = mtu.split_whitespace().skip_while(|w| *w != "mtu").nth(1).context("no mtu")?.parse()?;
        let plain_hosts = rig.hosts_without_daemon();
        let hand = handmade::build(plain_hosts, mtu)?;
        handmade::add_docker_rule(&[[manager, worker], plain_hosts].concat())?;
        let servers = vec![listen(&ours)?, listen(&hand)?];
        Ok(Self { hosts: [manager, worker], plain_hosts, ours, hand, servers })
    }

    fn end(mut self) -> Result<()> {
        for server in &mut self.servers {
            server.end()?;
        }
        handmade::remove_docker_rule(&[self.hosts, self.plain_hosts].concat())?;
        detach_ends(self.hosts)?;
        for end in &self.hand {
            end.space.sh("ip netns del overlay; ip netns del end")?.ok()?;
        }
        Ok(())
    }
}

/// Creates a network with one endpoint on each host. The first host is a manager.
fn attach_ends(hosts: [&Host; 2]) -> Result<[OverlayEnd<'_>; 2]> {
    hosts[0].ctl("network create --attachable wire")?.ok()?;
    Ok([attach_end(hosts[0])?, attach_end(hosts[1])?])
}

fn attach_end(host: &Host) -> Result<OverlayEnd<'_>> {
    let name = format!("end-{}", host.name);
    let ip = host.attach(&name, "--network wire")?.ip()?.to_string();
    Ok(OverlayEnd { space: &host.space, netns: format!("/run/netns/{name}"), ip })
}

fn detach_ends(hosts: [&Host; 2]) -> Result<()> {
    for host in hosts {
        host.ctl(&format!("detach end-{}", host.name))?.ok()?;
        host.sh(&format!("ip netns del end-{}", host.name))?.ok()?;
    }
    hosts[0].ctl("network rm wire")?.ok().map(drop)
}

/// Turns segmentation offload off, so that each packet is processed by itself.
fn disable_offload(ends: &[OverlayEnd<'_>; 2]) -> Result<()> {
    ends.iter().try_for_each(|end| end.sh("ethtool -K eth0 tso off gso off gro off")?.ok().map(drop))
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let overlays = Overlays::build(rig)?;
    let manual = (BY_HAND, &overlays.hand);
    let mut rows = round_trip(&overlays)?;
    rows.push(tcp("TCP between sandboxes, 1 stream", &overlays.ours, manual, 1)?);
    rows.push(tcp("TCP between sandboxes, 4 streams", &overlays.ours, manual, 4)?);
    disable_offload(&overlays.ours)?;
    disable_offload(&overlays.hand)?;
    rows.push(tcp("TCP between sandboxes, 1 stream, no segmentation offload", &overlays.ours, manual, 1)?);
    overlays.end()?;
    Ok(rows)
}

pub fn tcp(
    what: &str,
    ours: &[OverlayEnd<'_>; 2],
    (peer, theirs): (&str, &[OverlayEnd<'_>; 2]),
    streams: u32,
) -> Result<Row> {
    let (mut our, mut their) = (Sample::default(), Sample::default());
    in_turn(
        PAIRS,
        |_| gigabits(ours, streams).map(|speed| our.push(speed)),
        |_| gigabits(theirs, streams).map(|speed| their.push(speed)),
    )?;
    let ratio = our.median() / their.median();
    Ok(Row::new(what, our.range("Gbit/s")).beside(peer, their.range("Gbit/s"), ratio))
}

/// Starts an iperf3 server at the far end and waits until the near one reaches it.
pub fn listen(ends: &[OverlayEnd<'_>; 2]) -> Result<Started> {
    let [from, to] = ends;
    let server = to.start("iperf3", &["-s"])?;
    eventually("iperf3 listens", || to.sh("ss -Hltn sport = :5201 | grep -q .")?.ok())?;
    eventually("the far end answers", || from.sh(&format!("ping -n -c 1 -W 1 {}", to.ip))?.ok())?;
    Ok(server)
}

/// The throughput in Gbit/s, as received at the far end.
pub fn gigabits(ends: &[OverlayEnd<'_>; 2], streams: u32) -> Result<f64> {
    let [from, to] = ends;
    let said = from.sh(&format!("iperf3 -c {} -t {SECONDS} -O 0.3 -P {streams} -J", to.ip))?.ok()?;
    let report: serde_json::Value = serde_json::from_str(&said)?;
    let bits = report.pointer("/end/sum_received/bits_per_second").and_then(serde_json::Value::as_f64);
    Ok(bits.context("iperf3 reported no speed")? / 1e9)
}

/// Round trips through both overlays, and between the hosts themselves.
fn round_trip(overlays: &Overlays<'_>) -> Result<Vec<Row>> {
    let (mut ours, mut hand, mut hosts) =
        (RoundTrips::default(), RoundTrips::default(), RoundTrips::default());
    let [near, far] = overlays.plain_hosts;
    in_turn(
        PAIRS,
        |_| ours.measure(&overlays.ours[0].net(), overlays.ours[1].address()?),
        |_| {
            hand.measure(&overlays.hand[0].net(), overlays.hand[1].address()?)?;
            hosts.measure(&near.space.net(), far.ip.parse()?)
        },
    )?;
    let [own, other, base] = [&ours, &hand, &hosts].map(|trips| trips.medians.median());
    let tails = ours.all.quantile(0.99) / hand.all.quantile(0.99);
    let beside = format!("{}; ratio of p99: {}", hand.all.tail("µs"), short(tails));
    let (added, added_by_hand) = (own - base, other - base);
    Ok(vec![
        Row::new("Round-trip time between sandboxes (ping)", ours.all.tail("µs")).beside(
            BY_HAND,
            beside,
            own / other,
        ),
        Row::new("Round-trip time added by the overlay", format!("{} µs", short(added))).beside(
            BY_HAND,
            format!("{} µs", short(added_by_hand)),
            added / added_by_hand,
        ),
    ])
}

#[derive(Default)]
struct RoundTrips {
    all: Sample,
    /// The median of each series.
    medians: Sample,
}

impl RoundTrips {
    fn measure(&mut self, from: &Path, to: Ipv4Addr) -> Result<()> {
        let mut echo = Echo::from(from)?;
        let mut series = Sample::default();
        for _ in 0..ECHOES {
            if let Some(time) = echo.once(to)? {
                let micros = time.as_secs_f64() * 1e6;
                self.all.push(micros);
                series.push(micros);
            }
        }
        self.medians.push(series.median());
        interrupt::check()
    }
}
