//! Tests the test harness itself.

use anyhow::ensure;
use swarm_tests::capture::Counter;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, scenario};

#[test]
fn hosts_reach_each_other_and_the_outside() {
    scenario(Setup::hosts(2).mtu(9000).ipv6(), |w| {
        let seen = Counter::on_bridge(&w.wire.net(), "ip saddr 10.88.0.1 icmp type echo-request")?;
        for target in ["10.88.0.2", OUTSIDE] {
            w.host(1).sh(&format!("ping -n -c 1 -W 2 -s 8000 {target}"))?.ok()?;
        }
        w.host(1).sh("ping -n -c 1 -W 2 fd88::2")?.ok()?;
        ensure!(seen.packets()? == 1, "not exactly the ping to the other host was forwarded");
        ensure!(w.host(2).sh("hostname; ls /sys/class/net")?.ok()? == "h2\neth0\nlo");
        let net = w.host(1).add_netns("x")?;
        ensure!(w.host(1).space.path(&net).exists() && !std::path::Path::new(&net).exists());
        Ok(())
    });
}

#[test]
fn processes_on_a_host_end_with_the_test() {
    scenario(Setup::hosts(1), |w| {
        w.host(1).sh("setsid sleep 1000 </dev/null >/dev/null 2>&1 &")?.ok()?;
        w.host(1).sh("pgrep -f 'sleep 1000'")?.ok().map(drop)
    });
}

#[test]
fn daemons_have_a_default_ca_on_loopback_also_under_systemd() {
    for setup in [Setup::hosts(1), Setup::hosts(1).booted()] {
        scenario(setup, |w| {
            w.host(1).start()?;
            let variables =
                w.host(1).sh("tr '\\0' '\\n' </proc/$(pgrep -ox swarmd)/environ | grep ^SWARMD_")?.ok()?;
            ensure!(variables.contains("SWARMD_DEFAULT_ACME_DIRECTORY=https://127.0.0.1:"), "{variables}");
            Ok(())
        });
    }
}

#[test]
#[should_panic(expected = "h1: thread 'main' panicked at main.rs:1:1: on purpose")]
fn panic_in_a_daemons_log_fails_a_test_that_passed() {
    scenario(Setup::hosts(1), |w| {
        let log = "started\nthread 'main' panicked at main.rs:1:1:\non purpose\n";
        Ok(std::fs::write(w.dir().join("h1/swarmd.log"), log)?)
    });
}
