//! `route logs` shows the requests of all edge nodes, and `doctor` finds a site that fails.

pub(super) mod slow {
    use crate::code;
    use crate::http_routes::{Cluster, Echo, SHOP, WEB};
    use anyhow::{Result, ensure};
    use serde_json::Value;
    use swarm_health::commands;
    use swarm_tests::fix::{Fix, findings, run_as_operator};
    use swarm_tests::world::OUTSIDE;
    use swarm_tests::{Output, Setup, eventually, scenario, view};

    pub(in crate::http_routes) const PLAIN: Echo<'static> =
        Echo { routes: "shop.example.test:8000/http", ..WEB };
    /// `http-echo` closes the connection instead of reading such a long body.
    pub(in crate::http_routes) const LONG_BODY: &str = "-d \"$(seq 3000)\"";

    /// `rest`: the path, and further arguments of curl.
    pub(in crate::http_routes) fn request(cluster: &Cluster<'_>, host: usize, rest: &str) -> Result<()> {
        let ip = &cluster.world.host(host).ip;
        let curl = format!("curl -sS --noproxy '*' --connect-to ::{ip}: http://{SHOP}{rest}");
        cluster.world.wire.sh(&curl)?.ok().map(drop)
    }

    fn logged(cluster: &Cluster<'_>, flags: &str) -> Result<Vec<Value>> {
        view::lines(&cluster.ctl(&format!("route logs --format json {flags}"))?.ok()?)
    }

    fn read_as(cluster: &Cluster<'_>, user: &str, host: &str) -> Result<Output> {
        let manager = &cluster.world.host(1).ip;
        cluster.ctl(&format!("-H tcp://{manager}:2377 --identity /run/{user} route logs {host}"))
    }

    #[test]
    fn failures_are_logged_and_are_a_finding_until_the_next_deploy() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            let h1 = w.host(1);
            cluster.deploy(&PLAIN.yaml())?.ok()?;
            request(&cluster, 1, "/cart?token=secret -u me:secret")?;
            request(&cluster, 1, &format!("/pay[1-6] {LONG_BODY}"))?;
            request(&cluster, 2, &format!("/pay[1-6] {LONG_BODY}"))?;
            Fix::new("route-server-errors", commands::show_failed_requests(SHOP)).run(h1, h1)?;

            cluster.deploy(&Echo { version: "v2", ..PLAIN }.yaml())?.ok()?;
            let found = findings(h1)?;
            ensure!(found.iter().all(|finding| finding["Code"] != "route-server-errors"), "{found:?}");
            let all = cluster.ctl("route logs")?.ok()?;
            ensure!(
                all.contains(&format!(" h1 {OUTSIDE} GET {SHOP}/cart 200 ")) && !all.contains("secret"),
                "{all}"
            );
            let failed = logged(&cluster, &format!("--failed --tail 7 {SHOP}"))?;
            ensure!(
                failed.len() == 7 && failed[0]["Node"] == "h1" && failed[1]["Node"] == "h2",
                "{failed:?}"
            );
            for one in &failed {
                ensure!(one["Status"] == 502 && one["Task"] == "shop_web.1" && one["Cause"] != "", "{one}");
            }
            cluster
                .ctl("route logs nope.test")?
                .refused_naming(&[code::NOT_FOUND], &["nope.test", "route ls"])
                .map(drop)
        });
    }

    #[test]
    fn deployer_reads_only_the_requests_of_its_stack_and_a_viewer_none() {
        scenario(Setup::hosts(1), |w| {
            let cluster = Cluster::form(w, 1)?;
            cluster.ctl("user create ci --role deployer --stack blog -o /run/ci")?.ok()?;
            cluster.ctl("user create guest --role viewer -o /run/guest")?.ok()?;
            let kept = Echo { routes: "kept.example.test:8000/http", ..WEB }.yaml();
            cluster.ctl(&cluster.write_stack("blog", &kept)?)?.ok()?;
            cluster.deploy(&PLAIN.yaml())?.ok()?;
            request(&cluster, 1, "/of-shop")?;
            request(&cluster, 1, "/of-nobody -H 'Host: nope.test'")?;
            read_as(&cluster, "guest", "")?.refused(&[code::REFUSED])?;
            read_as(&cluster, "ci", SHOP)?.refused(&[code::NOT_FOUND])?;
            let seen = read_as(&cluster, "ci", "")?.ok()?;
            ensure!(seen.is_empty(), "{seen}");

            cluster.ctl("stack rm shop")?.ok()?;
            cluster.ctl(&cluster.write_stack("blog", &PLAIN.yaml())?)?.ok()?;
            request(&cluster, 1, "/of-blog")?;
            let seen = read_as(&cluster, "ci", SHOP)?.ok()?;
            ensure!(seen.lines().count() == 1 && seen.contains("/of-blog 200 "), "{seen}");
            Ok(())
        });
    }

    #[test]
    fn follower_outlasts_a_proxy_and_both_daemons_and_repeats_nothing() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            let h2 = w.host(2);
            cluster.deploy(&PLAIN.yaml())?.ok()?;
            request(&cluster, 2, "/step1")?;
            run_as_operator(w.host(1), "timeout 300 swarmctl route logs -f >/run/followed 2>&1 &")?.ok()?;
            wait_for_output(&cluster, "/step1")?;

            h2.kill_proxies()?;
            eventually("a new proxy serves", || request(&cluster, 2, "/step2"))?;
            wait_for_output(&cluster, "/step2")?;
            wait_for_output(&cluster, "warning: a proxy on edge node h2 has exited")?;

            h2.stop()?;
            request(&cluster, 2, "/step3")?;
            wait_for_output(&cluster, "warning: edge node h2 did not respond")?;
            w.host(1).restart()?;
            h2.start()?;
            let output = wait_for_output(&cluster, "/step3")?;
            ensure!(output.matches("/step").count() == 3, "{output}");

            h2.stop()?;
            h2.start_with(&["--feature-level", "11"])?;
            wait_for_output(&cluster, "warning: swarmd on edge node h2 is too old").map(drop)
        });
    }

    fn wait_for_output(cluster: &Cluster<'_>, text: &str) -> Result<String> {
        eventually(&format!("the follower prints {text:?}"), || {
            let output = cluster.world.host(1).sh("cat /run/followed")?.ok()?;
            ensure!(output.contains(text), "{output}");
            Ok(output)
        })
    }
}
