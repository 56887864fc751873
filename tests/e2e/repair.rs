//! Tests that kernel objects changed by hand are repaired within two seconds, and that repairs are counted and logged.

use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, Setup, eventually, scenario, view, within};

const LIMIT: Duration = Duration::from_secs(2);

/// Runs a shell script in the namespace of this host's only overlay network. `$vx` is its VXLAN device, `$br` its bridge.
fn in_overlay(host: &Host, script: &str) -> Result<String> {
    // swarmd checks the data path on a network of its own.
    let find = "for n in $(ls -d /run/swarmd/netns/* | grep -v datapathtest); do nsenter --net=$n ip -o link show type vxlan | grep -q . && echo $n; done; true";
    let net = host.sh(find)?.ok()?;
    let net = net.lines().next().context("no overlay namespace")?;
    let prologue = "vx=$(ip -o link show type vxlan | sed 's/^[0-9]*: \\([^:@]*\\).*/\\1/'); \
                    br=$(ip -o link show type bridge | sed 's/^[0-9]*: \\([^:@]*\\).*/\\1/')";
    let quoted = format!("{prologue}; {script}").replace('\'', r"'\''");
    host.sh(&format!("nsenter --net={net} sh -c '{quoted}'"))?.ok()
}

fn repairs(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "repairs").context("`info` shows no count of repairs")
}

struct TwoSandboxes<'w> {
    host: &'w Host,
    a: Sandbox<'w>,
    b: Sandbox<'w>,
}

impl TwoSandboxes<'_> {
    /// Does the damage, and checks that `is_intact` succeeds again in time and that the repair is counted and logged.
    fn check_repair(
        &self,
        what: &str,
        damage: impl Fn() -> Result<()>,
        is_intact: impl Fn() -> Result<()>,
    ) -> Result<()> {
        is_intact().with_context(|| format!("before: {what}"))?;
        let (before, logged) = (repairs(self.host)?, self.host.log().len());
        damage().with_context(|| format!("damaging: {what}"))?;
        for one in [&self.a, &self.b] {
            one.sh("ip neigh flush all")?.ok()?;
        }
        within(LIMIT, what, &is_intact)?;
        eventually(&format!("{what}: counted"), || {
            ensure!(repairs(self.host)? > before, "{} repairs as before", before);
            Ok(())
        })?;
        let log = self.host.log().get(logged..).unwrap_or_default().to_lowercase();
        ensure!(log.contains("repair"), "{what}: no log line says so: {log}");
        Ok(())
    }

    fn reaches(&self) -> Result<()> {
        self.a.pings(&self.b.ip()?.to_string())
    }
}

/// The rules of a network namespace without their counters, sorted.
fn rules(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text
        .split(['\n', ','])
        .map(|l| {
            l.split(" packets ").next().unwrap_or_default().trim_matches([' ', '\t', '{', '}']).to_owned()
        })
        .filter(|l| !l.is_empty())
        .collect();
    lines.sort();
    lines
}

fn with_two_sandboxes(test: impl Fn(&TwoSandboxes<'_>) -> Result<()>) {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        test(&TwoSandboxes { host: w.host(1), a, b })
    });
}

#[test]
fn forwarding_and_neighbour_entries_come_back() {
    with_two_sandboxes(|pair| {
        let (ip, mac) = (pair.b.ip()?, pair.b.mac()?);
        let by_hand = |script: String| move || in_overlay(pair.host, &script).map(drop);
        let has =
            |script: String| move || in_overlay(pair.host, &script).map(drop).and_then(|()| pair.reaches());
        pair.check_repair(
            "forwarding entry of the vxlan",
            by_hand(format!("bridge fdb del {mac} dev $vx dst 10.88.0.2 self")),
            has(format!("bridge fdb show dev $vx | grep -i {mac} | grep 'dst 10.88.0.2'")),
        )?;
        pair.check_repair(
            "forwarding entry of the bridge",
            by_hand(format!("bridge fdb del {mac} dev $vx master")),
            has(format!("bridge fdb show dev $vx | grep -i {mac} | grep master")),
        )?;
        pair.check_repair(
            "a wrong destination",
            by_hand(format!("bridge fdb replace {mac} dev $vx dst 10.88.0.77 self")),
            has(format!("bridge fdb show dev $vx | grep -i {mac} | grep 'dst 10.88.0.2'")),
        )?;
        pair.check_repair(
            "neighbour entry",
            by_hand(format!("ip neigh del {ip} dev $br")),
            has(format!("ip neigh show {ip} dev $br | grep -i {mac}")),
        )
    });
}

#[test]
fn ports_addresses_and_devices_come_back() {
    with_two_sandboxes(|pair| {
        let overlay = |script: &'static str| move || in_overlay(pair.host, script).map(drop);
        let reaches = || pair.reaches();
        let port = "ip -o link show type veth | sed 's/^[0-9]*: \\([^:@]*\\).*/\\1/' | head -n 1";
        pair.check_repair(
            "the port is off the bridge",
            || in_overlay(pair.host, &format!("ip link set $({port}) nomaster")).map(drop),
            reaches,
        )?;
        pair.check_repair(
            "the port is down",
            || in_overlay(pair.host, &format!("ip link set $({port}) down")).map(drop),
            reaches,
        )?;
        pair.check_repair("the vxlan is down", overlay("ip link set $vx down"), reaches)?;
        pair.check_repair("the vxlan is gone", overlay("ip link del $vx"), reaches)?;
        pair.check_repair("the bridge is down", overlay("ip link set $br down"), reaches)?;
        pair.check_repair(
            "the address is gone",
            || pair.a.sh("ip addr flush dev eth0")?.ok().map(drop),
            reaches,
        )?;
        pair.check_repair("eth0 is down", || pair.a.sh("ip link set eth0 down")?.ok().map(drop), reaches)?;
        pair.check_repair("eth0 is gone", || pair.a.sh("ip link del eth0")?.ok().map(drop), reaches)?;
        pair.check_repair(
            "the way out is gone",
            || pair.a.sh("ip route del default")?.ok().map(drop),
            || pair.a.pings(OUTSIDE),
        )
    });
}

#[test]
fn nft_rules_come_back() {
    with_two_sandboxes(|pair| {
        let overlay_rules = || Ok::<_, anyhow::Error>(rules(&in_overlay(pair.host, "nft list ruleset")?));
        let host_rules = || Ok::<_, anyhow::Error>(rules(&pair.host.sh("nft list ruleset")?.ok()?));
        let (overlay, host) = (overlay_rules()?, host_rules()?);
        ensure!(!overlay.is_empty() && !host.is_empty(), "no rules to damage");
        let back = || {
            ensure!(overlay_rules()? == overlay, "{:?} instead of {overlay:?}", overlay_rules()?);
            ensure!(host_rules()? == host, "{:?} instead of {host:?}", host_rules()?);
            pair.reaches()?;
            pair.a.pings(OUTSIDE)
        };
        pair.check_repair(
            "all rules of the network",
            || in_overlay(pair.host, "nft flush ruleset").map(drop),
            back,
        )?;
        pair.check_repair(
            "all rules of the host",
            || pair.host.sh("nft flush ruleset")?.ok().map(drop),
            back,
        )?;
        let flush_sets = "nft list sets | awk '/^table/{t=$2\" \"$3} /set /{print t\" \"$2}' | \
                          while read f t s; do nft flush set $f $t $s; done";
        pair.check_repair("the permitted addresses", || in_overlay(pair.host, flush_sets).map(drop), back)
    });
}
