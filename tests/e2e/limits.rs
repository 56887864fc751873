//! Tests resources that run out and requests that compete for the same thing.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, create_network, eventually, run, scenario, view, wait_until_writable};

fn open_descriptors(host: &Host) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{}/fd", host.daemon_pid()?))?.count())
}

/// CPU time so far, in clock ticks.
fn cpu_ticks(host: &Host) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", host.daemon_pid()?))?;
    let after_name = stat.rsplit(") ").next().context("no fields")?;
    // `utime` and `stime`: see proc_pid_stat(5).
    let times: Vec<u64> = after_name.split(' ').skip(11).take(2).filter_map(|t| t.parse().ok()).collect();
    Ok(times.iter().sum())
}

#[test]
fn manager_without_free_descriptors_keeps_working() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        // The test counts log lines, so repeated ones must be written too.
        h1.stop()?;
        h1.start_with(&["--log-level", "info,openraft=error"])?;
        w.wait_until_ready(3)?;
        create_network(h1, "my_net")?;
        let limit = open_descriptors(h1)? + 3;
        let pid = h1.daemon_pid()?;
        let mut prlimit = std::process::Command::new("prlimit");
        prlimit.args(["--pid", &pid.to_string(), &format!("--nofile={limit}")]);
        run::run(prlimit, Duration::from_secs(10))?.ok()?;
        let (ticks_before, term_before) = (cpu_ticks(h1)?, view::number(&h2.info()?, "raft_term"));
        // Opens idle connections until the manager has no descriptor left to accept another one.
        let address = "10.88.0.1:2377".parse()?;
        let outsider: Vec<TcpStream> = Space::in_net(&w.wire.net(), || {
            (0..20).map(|_| Ok(TcpStream::connect_timeout(&address, Duration::from_secs(5))?)).collect()
        })?;
        eventually("h1 logs that it cannot accept connections", || {
            ensure!(h1.log().contains("could not accept a connection"), "{}", h1.log_end(3));
            Ok(())
        })?;
        for round in 0..10 {
            create_network(h2, &format!("during{round}"))?;
        }
        let rows = h2.nodes()?;
        ensure!(rows.iter().all(|n| n.status == "Ready" && n.manager != "Unreachable"), "{rows:?}");
        ensure!(view::number(&h2.info()?, "raft_term") == term_before, "there was an election");
        let tries = h1.log().lines().filter(|line| line.contains("could not accept")).count();
        println!("{} ticks, {tries} tries to accept", cpu_ticks(h1)? - ticks_before);
        ensure!(tries < 200, "the accept loop does not rest: {tries} tries");
        drop(outsider);
        wait_until_writable("h1 accepts connections again", h1, "after")?;
        w.wait_until_ready(3)
    });
}

#[test]
fn one_of_several_competing_requests_succeeds() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        for round in 0..4 {
            let name = format!("same{round}");
            let vni = (6000 + round).to_string();
            let by_name: Vec<Vec<String>> = vec![vec![name.clone()]; 3];
            let by_vni: Vec<Vec<String>> = (1..=3)
                .map(|n| vec!["--opt".into(), format!("vni={vni}"), format!("v{round}by{n}")])
                .collect();
            for words in [by_name, by_vni] {
                let mut asked = Vec::new();
                for (host, words) in w.hosts().iter().zip(&words) {
                    let args: Vec<&str> =
                        ["network", "create"].into_iter().chain(words.iter().map(String::as_str)).collect();
                    let mut command = host.ctl_command(&args)?;
                    asked.push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
                }
                let codes: Result<Vec<i32>> =
                    asked.iter_mut().map(|child| run::wait(child, DEFAULT_LIMIT)).collect();
                let mut codes = codes?;
                codes.sort_unstable();
                ensure!(codes == [0, code::FAILED, code::FAILED], "{words:?}: {codes:?}");
            }
        }
        Ok(())
    });
}

#[test]
fn foreign_vxlan_device_is_named_and_left_alone() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        let foreign = "ip -d link show foreign";
        h2.sh("ip link add foreign type vxlan id 7000 dstport 4789 local 10.88.0.2 dev eth0")?.ok()?;
        h2.sh("ip link set foreign up")?.ok()?;
        let before = h2.sh(foreign)?.ok()?;
        create_network(h1, "--opt vni=7000 my_net")?;
        let a = h1.run("a", "--network my_net")?;
        let refused = h2.ctl("run -d --name b --network my_net -- sleep 1000")?;
        if refused.code != 0 {
            ensure!(refused.stderr.contains("7000"), "the refusal should name the VNI: {refused}");
        }
        eventually("info says what is wrong", || {
            let said = view::text(&h2.info()?, "reconcile_error").unwrap_or_default();
            ensure!(refused.code != 0 || said.contains("7000"), "{said:?}");
            Ok(())
        })?;
        ensure!(h2.sh(foreign)?.ok()? == before, "the foreign device was touched");
        h2.sh("ip link del foreign")?.ok()?;
        if refused.code == 0 {
            h2.ctl("rm -f b")?.ok()?;
        }
        let b =
            eventually("the network works without the foreign device", || h2.run("c", "--network my_net"))?;
        swarm_tests::sandbox::all_ping(&[&a, &b])
    });
}

#[test]
fn released_address_is_given_out_again_only_once() {
    scenario(Setup::hosts(2).quick_elections().never_retried(), |w| {
        w.form(&["manager"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        // Of the eight addresses five are for endpoints. The others are the network's, the gateway's and the broadcast address.
        create_network(h1, "--subnet 10.99.0.0/29 small")?;
        let mut nets = Vec::new();
        for n in 0..6 {
            nets.push(h1.add_netns(&format!("ns{n}"))?);
        }
        // The names have a dash, because `e0` could also be the beginning of an id.
        for (n, net) in nets.iter().take(5).enumerate() {
            h1.ctl(&format!("attach --network small --name e-{n} --netns {net}"))?.ok()?;
        }
        let sixth = |host: &Host| host.ctl(&format!("attach --network small --name e-5 --netns {}", nets[5]));
        sixth(h1)?.refused_naming(&[code::FAILED], &["no free address", "small"])?;
        h2.ctl("run -d --name far --network small -- sleep 1000")?.refused(&[code::RUN_FAILED])?;
        let listed = |name: &str| {
            h1.network("small").map(|network| network.to_string().contains(&format!("\"{name}\"")))
        };
        h1.ctl("detach e-0")?.ok()?;
        h1.ctl("detach e-0")?.refused(&[code::NOT_FOUND])?;
        ensure!(!listed("e-0")?, "the detached endpoint is still listed");
        // A released address is not given out again at once. Then exactly one endpoint gets it, even if the leader has changed.
        h1.kill()?;
        h1.start()?;
        eventually("the released address is given out again", || sixth(h1)?.ok())?;
        h2.ctl("run -d --name far --network small -- sleep 1000")?.refused(&[code::RUN_FAILED])?;
        let shown = view::texts(&h2.network("small")?);
        let held: Vec<&String> = shown.iter().filter(|text| text.starts_with("10.99.0.")).collect();
        let different: BTreeSet<&&String> = held.iter().collect();
        ensure!(held.iter().filter(|text| text.ends_with("/29")).count() >= 5, "{held:?}");
        let twice = held.len() - different.len();
        ensure!(twice == 0, "{twice} addresses are held twice: {held:?}");
        Ok(())
    });
}

/// Managers create at most 32 endpoints in one request, and a published port needs one more on `ingress`.
#[test]
fn sandbox_has_up_to_64_networks() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        (0..=64).try_for_each(|n| h1.ctl(&format!("network create net{n}"))?.ok().map(drop))?;
        let flags: Vec<String> = (0..64).map(|n| format!("--network net{n}")).collect();
        let flags = flags.join(" ");
        // If the second request is refused, the endpoints of the first one must be released.
        let refused =
            format!("run -d --name wide {} --network missing -- true", flags.replace("--network net63", ""));
        h1.ctl(&refused)?.refused_naming(&[code::RUN_FAILED], &["missing"])?;
        eventually("the endpoints are released", || {
            ensure!(!view::has_word(&h1.network("net0")?.to_string(), "wide"));
            Ok(())
        })?;
        let wide = h1.run("wide", &format!("{flags} -p 8080:80"))?;
        wide.ip_on("eth63")?;
        h1.ctl("network connect net64 wide")?
            .refused_naming(&[code::FAILED, code::USAGE], &["64 networks"])?;
        h1.ctl("network disconnect net0 wide")?.ok()?;
        h1.ctl("network connect net64 wide")?.ok().map(drop)
    });
}
