//! A user outside the cluster reaches it while managers fail.

use crate::code;
use anyhow::{Result, ensure};
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{Setup, World, eventually, scenario, wait_until_writable};

const IDENTITY: &str = "/run/identity";

/// Creates a user on `h1`, and copies its identity to `h4`.
fn give_identity(w: &World, flags: &str) -> Result<()> {
    let pem = w.host(1).ctl(&format!("user create ci {flags} --output -"))?.ok()?;
    w.host(4).sh(&format!("umask 077 && cat >{IDENTITY} <<'END'\n{pem}\nEND"))?.ok().map(drop)
}

#[test]
fn context_and_list_work_while_the_first_manager_is_lost() {
    scenario(Setup::hosts(4), |w| {
        w.form_first(3, &["manager", "manager"])?;
        let (first, second, laptop) = (w.host(1), w.host(2), w.host(4));
        give_identity(w, "--role deployer --stack shop")?;
        laptop.ctl(&format!("context create prod -H tcp://{} --identity {IDENTITY}", first.ip))?.ok()?;
        laptop.ctl("context use prod")?.ok()?;
        laptop.ctl("leave")?.refused_naming(&[code::USAGE], &["--context default"])?;
        let shown = laptop.ctl("context inspect")?.ok()?;
        ensure!(shown.contains(&w.host(3).ip) && !shown.contains("PRIVATE"), "{shown}");

        // The first manager still accepts the user's connections, but has no quorum.
        let others = [second, w.host(3)];
        let filter = TcpFilter::new(w.wire.net());
        filter.block(&others.map(|other| wire::one_way(&first.ip, &other.ip)))?;
        filter.block(&others.map(|other| wire::one_way(&other.ip, &first.ip)))?;
        wait_until_writable("the other managers have a leader", second, "majority")?;
        eventually("the context finds the majority", || laptop.ctl("service ls")?.ok())?;

        first.kill()?;
        for hosts in [format!("{},{}", first.ip, second.ip), format!("{} -H {}", second.ip, first.ip)] {
            laptop.ctl(&format!("-H {hosts} --identity {IDENTITY} service ls"))?.ok()?;
        }
        laptop.sh(&format!("rm {IDENTITY}"))?.ok()?;
        laptop.ctl("service ls")?.ok()?;

        others.iter().try_for_each(|other| other.kill())?;
        let addresses = [first.ip.as_str(), &second.ip, &w.host(3).ip];
        laptop.ctl("service ls")?.refused_naming(&[code::UNAVAILABLE], &addresses).map(drop)
    });
}
