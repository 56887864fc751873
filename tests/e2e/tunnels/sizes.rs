//! Full-size packets pass the tunnels without fragments.

use super::{join, sandboxes, switch};
use crate::mtu::carries_exactly;
use anyhow::{Context, Result, ensure};
use swarm_tests::capture::Counter;
use swarm_tests::{Sandbox, Setup, World, eventually, scenario};

fn ensure_mtu(w: &World, all: &[Sandbox<'_>], mtu: u32, fragment: &str) -> Result<()> {
    for one in all {
        eventually("the MTU follows", || (one.mtu("eth0")? == mtu).then_some(()).context(one.mtu("eth0")?))?;
    }
    let fragments = Counter::on_bridge(&w.wire.net(), fragment)?;
    carries_exactly(&all[0], &all[1], mtu)?;
    carries_exactly(&all[1], &all[0], mtu)?;
    ensure!(fragments.packets()? == 0, "an MTU of {mtu} causes fragments");
    Ok(())
}

/// `mtus`: with encryption, then also with one link of 1400 bytes, and then without encryption.
fn check_sizes(prefix: &str, mtus: [u32; 3], fragment: &str) {
    scenario(Setup::hosts(2).ipv6(), |w| {
        let h1 = w.host(1);
        let flags =
            |number: u8| format!("--advertise-addr 10.88.0.{number} --data-path-addr {prefix}{number}");
        w.hosts().iter().try_for_each(|host| host.start())?;
        h1.ctl(&format!("init {}", flags(1)))?.ok()?;
        join(h1, w.host(2), &flags(2))?.ok()?;
        let all = sandboxes(w.hosts())?;
        h1.ctl(&format!("network create --attachable --opt mtu={} narrow", mtus[2]))?.ok()?;
        let narrow = h1.run("narrow", "--network narrow")?;
        switch(h1, "on")?.ok()?;
        ensure_mtu(w, &all, mtus[0], fragment)?;
        ensure!(narrow.mtu("eth0")? == mtus[1], "a network for a path of 1400 bytes sends larger packets");
        w.host(2).sh("ip link set eth0 mtu 1400")?.ok()?;
        ensure_mtu(w, &all, mtus[1], fragment)?;
        eventually("doctor finds nothing", || h1.ctl("doctor")?.ok())?;
        switch(h1, "off")?.ok()?;
        ensure_mtu(w, &all, mtus[2], fragment)
    });
}

mod slow {
    #[test]
    fn running_sandboxes_follow_the_mtu_over_ipv4() {
        super::check_sizes("10.88.0.", [1390, 1278, 1350], "ip frag-off & 0x3fff != 0");
    }

    #[test]
    fn running_sandboxes_follow_the_mtu_over_ipv6() {
        super::check_sizes("fd88::", [1338, 1242, 1330], "ip6 nexthdr 44");
    }
}
