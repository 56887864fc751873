//! Checks the data plane after the faults: kernel tables, their repair after damage, connectivity, and that networks
//! are separate.

use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Sandbox, World, within};

/// I11: a kernel must be correct within this time after the last change.
const WITHIN: Duration = Duration::from_secs(2);
/// Damaged entries point to this address, which no host has.
const NOWHERE: &str = "10.88.0.77";
/// A second network. The first one must not reach it.
const SECOND_NETWORK: &str = "second";

/// Checks kernel tables, their repair, pings and the separation of networks. Only the endpoints in `talkers` may exist.
pub fn check_data_plane(world: &World, talkers: &[Sandbox<'_>]) -> Result<()> {
    let all: Vec<&Sandbox<'_>> = talkers.iter().collect();
    check_tables(&all).context("after the faults")?;
    all_ping(&all)?;
    misdirect(&all)?;
    check_tables(&all).context("after entries were changed by hand")?;
    all_ping(&all)?;
    check_separation(world, &all)
}

/// Checks that each host has entries for exactly the endpoints on other hosts.
pub fn check_tables(all: &[&Sandbox<'_>]) -> Result<()> {
    for here in all {
        let others: Vec<_> = all.iter().filter(|other| other.host.number != here.host.number).collect();
        let entry = |other: &&&Sandbox<'_>| Ok((other.mac()?.to_lowercase(), other.host.ip.clone()));
        let forwards = others.iter().map(entry).collect::<Result<BTreeMap<_, _>>>()?;
        let answers = others.iter().map(|o| Ok(o.ip()?.to_string())).collect::<Result<BTreeSet<_>>>()?;
        within(WITHIN, &format!("{}'s kernel has the right entries (I11)", here.host.name), || {
            let shown = in_overlay(here.host, "bridge fdb show dev $vx")?;
            let found: BTreeMap<_, _> = shown.lines().filter_map(forwarded).collect();
            ensure!(found == forwards, "the forwarding entries are {found:?}, expected {forwards:?}");
            let shown = in_overlay(here.host, "ip -4 neigh show dev $br nud permanent")?;
            let found: BTreeSet<_> =
                shown.lines().filter_map(|l| Some(l.split(' ').next()?.to_owned())).collect();
            ensure!(found == answers, "the neighbour entries are {found:?}, expected {answers:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Parses `MAC dst ADDRESS …`. Entries without an address belong to the device itself.
fn forwarded(line: &str) -> Option<(String, String)> {
    let (mac, rest) = line.split_once(" dst ")?;
    Some((mac.split(' ').next()?.to_lowercase(), rest.split(' ').next()?.to_owned()))
}

/// Points every forwarding entry to a wrong address, as a faulty tool might.
fn misdirect(all: &[&Sandbox<'_>]) -> Result<()> {
    for here in all {
        for other in all.iter().filter(|other| other.host.number != here.host.number) {
            let mac = other.mac()?;
            in_overlay(here.host, &format!("bridge fdb replace {mac} dev $vx dst {NOWHERE} self"))?;
        }
    }
    Ok(())
}

/// Creates a second network. Its endpoints must reach each other, but not those of the first one.
fn check_separation(world: &World, all: &[&Sandbox<'_>]) -> Result<()> {
    world.host(1).ctl(&format!("network create --attachable {SECOND_NETWORK}"))?.ok()?;
    let hosts: BTreeSet<usize> = all.iter().map(|one| one.host.number).collect();
    let second_sandboxes = hosts
        .iter()
        .map(|n| world.host(*n).attach(&format!("second-{n}"), &format!("--network {SECOND_NETWORK}")));
    let second_sandboxes = second_sandboxes.collect::<Result<Vec<_>>>()?;
    all_ping(&second_sandboxes.iter().collect::<Vec<_>>())?;
    // Pairs each sandbox of the first network with one of the second, shifted by one so that their hosts differ.
    for (one, second) in all.iter().zip(second_sandboxes.iter().cycle().skip(1)) {
        for (from, to) in [(*one, second), (second, *one)] {
            let target = to.ip()?.to_string();
            if from.pings(&target).is_ok() {
                bail!("{} reaches {} on another network (I12)", from.name, to.name);
            }
        }
    }
    second_sandboxes.into_iter().try_for_each(Sandbox::remove)
}

/// Removes the last endpoints. Then only the namespace of the data path check may be left.
pub fn check_nothing_left(world: &World, talkers: Vec<Sandbox<'_>>) -> Result<()> {
    talkers.into_iter().try_for_each(Sandbox::remove)?;
    for host in world.hosts() {
        within(WITHIN, &format!("nothing is left on {} (I11)", host.name), || {
            let found = host.sh("ls -I '*datapathtest' /run/swarmd/netns")?.ok()?;
            ensure!(found.is_empty(), "{found}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Runs a script in the namespace of the host's only overlay network. `$vx` and `$br` are its VXLAN device and its
/// bridge.
fn in_overlay(host: &Host, script: &str) -> Result<String> {
    let find = "for n in $(ls -d /run/swarmd/netns/* | grep -v datapathtest); do \
                nsenter --net=$n ip -o link show type vxlan | grep -q . && echo $n; done; true";
    let found = host.sh(find)?.ok()?;
    let net = found.lines().next().with_context(|| format!("no overlay network on {}", host.name))?;
    let name = |kind: &str| format!("$(ip -o link show type {kind} | sed 's/^[0-9]*: \\([^:@]*\\).*/\\1/')");
    let script = format!("vx={}; br={}; {script}", name("vxlan"), name("bridge")).replace('\'', r"'\''");
    host.sh(&format!("nsenter --net={net} sh -c '{script}'"))?.ok()
}
