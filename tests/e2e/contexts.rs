//! A user outside the cluster reaches it while managers fail.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use swarm_tests::docker::{Engine, IMAGE};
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
        eventually("the context finds the majority", || {
            let listed = laptop.ctl("service ls")?;
            ensure!(!listed.stderr.contains("out of date"), "{listed}");
            listed.ok()
        })?;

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

#[test]
fn last_admin_renews_her_identity_and_cannot_remove_herself_by_accident() {
    scenario(Setup::hosts(4), |w| {
        w.form_first(1, &[])?;
        let laptop = w.host(4);
        give_identity(w, "--role admin --expiry 1h")?;
        let with_file = format!("-H tcp://{} --identity {IDENTITY}", w.host(1).ip);
        laptop.ctl(&format!("context create prod {with_file}"))?.ok()?;
        laptop.ctl("node ls")?.refused_naming(&[code::UNAVAILABLE], &["context use prod"])?;
        laptop.ctl("context use prod")?.ok()?;
        let expiry = || laptop.ctl("context inspect --format {{.ExpiresAt}}")?.ok();
        let before = expiry()?;
        laptop.ctl("user renew")?.ok()?;
        ensure!(expiry()? > before, "the context has kept its identity");
        laptop.ctl(&format!("{with_file} node ls"))?.ok()?;
        let doctor = laptop.ctl("doctor")?;
        ensure!(doctor.stderr.contains("no node offers a Docker engine"), "{doctor}");
        laptop.ctl("user rm CI")?.refused_naming(&[code::FAILED], &["user renew", "--force"])?;
        laptop.ctl("user rm --force ci")?.ok()?;
        laptop.ctl("node ls")?.refused(&[code::REFUSED]).map(drop)
    });
}

#[test]
fn context_warns_of_a_manager_out_of_reach_until_it_gets_another_address() {
    scenario(Setup::hosts(4), |w| {
        w.form_first(2, &["manager"])?;
        let laptop = w.host(4);
        let private = &w.host(2).ip;
        give_identity(w, "--role viewer")?;
        laptop.sh(&format!("ip route add unreachable {private}"))?.ok()?;
        let create = format!("context create --force prod -H tcp://{} --identity {IDENTITY}", w.host(1).ip);
        eventually("the second manager is named", || {
            let created = laptop.ctl(&create)?;
            ensure!(
                created.code == 0 && created.stderr.contains(&format!("does not reach: {private}")),
                "{created}"
            );
            Ok(())
        })?;
        w.host(2).sh("ip address add 10.88.0.102/24 dev eth0")?.ok()?;
        eventually("the new address ends the warning", || {
            let updated =
                laptop.ctl(&format!("context update prod -H tcp://{},10.88.0.102", w.host(1).ip))?;
            ensure!(updated.code == 0 && updated.stderr.is_empty(), "{updated}");
            Ok(())
        })?;
        laptop
            .ctl("context update prod -H unix:///run/none")?
            .refused_naming(&[code::FAILED], &["identity"])?;
        w.host(1).kill()?;
        laptop.ctl("--context prod info")?.ok().map(drop)
    });
}

#[test]
fn deploy_keeps_waiting_when_its_manager_is_lost() {
    scenario(Setup::hosts(4), |w| {
        let (first, second, laptop) = (w.host(1), w.host(2), w.host(4));
        let _engine = Engine::start_on(w.host(3), w.dir())?;
        w.form_first(3, &["manager", "manager"])?;
        give_identity(w, "--role admin")?;
        laptop.ctl(&format!("context create prod -H tcp://{} --identity {IDENTITY}", first.ip))?.ok()?;
        let (gate, file) = (w.dir().join("gate"), w.dir().join("compose.yml"));
        fs::create_dir(&gate)?;
        let web = format!(
            "image: {IMAGE}, init: true, command: [sleep, '1000'], volumes: ['{}:/gate'], \
             healthcheck: {{test: [CMD, cat, /gate/open], interval: 200ms, retries: 10000}}",
            gate.display()
        );
        fs::write(&file, format!("services: {{web: {{{web}}}}}"))?;
        let line = format!("--context prod stack deploy --resolve-image never -c {} shop", file.display());
        let mut deploy =
            laptop.ctl_command(&line.split(' ').collect::<Vec<_>>())?.stdout(Stdio::piped()).spawn()?;
        let mut lines =
            BufReader::new(deploy.stdout.take().context("no stdout")?).lines().map_while(Result::ok);
        lines.find(|line| line.contains("0 of 1")).context("the deploy did not begin to wait")?;
        first.kill()?;
        wait_until_writable("the other managers have a leader", second, "majority")?;
        fs::write(gate.join("open"), "")?;
        let rest: Vec<String> = lines.collect();
        ensure!(deploy.wait()?.success(), "the deploy failed after {rest:?}");
        Ok(())
    });
}
