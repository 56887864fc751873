//! All views show the problems of sites, although nobody has run `doctor`.

mod slow {
    use super::super::{Cluster, WEB};
    use crate::events::Watch;
    use crate::fixes::firewalls::load_filter;
    use anyhow::{Context, Result, ensure};
    use serde_json::Value;
    use swarm_tests::fix::{only_finding, text};
    use swarm_tests::metrics::read_metric;
    use swarm_tests::{Host, Setup, eventually, scenario, view};

    const CODE: &str = "route-port-closed";

    fn problems_in_top(host: &Host) -> Result<Vec<Value>> {
        let overview = view::object(&host.ctl("top --once --format json")?.ok()?)?;
        overview["Problems"].as_array().cloned().context("top lists no problems")
    }

    #[test]
    fn blocked_site_is_in_top_events_and_metrics() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            let h1 = w.host(1);
            let h2 = w.host(2);
            cluster.deploy(&WEB.yaml())?.ok()?;
            let events = Watch::start(w, h1, "")?;

            load_filter(h2, "tcp dport 443 drop;", "")?;
            events.waits_for(&[" finding begin ", CODE])?;
            let counted = read_metric(h1, "swarmd_cluster_findings")?;
            ensure!(counted.iter().any(|line| line.contains(CODE) && line.contains("broken")), "{counted:?}");
            let shown = eventually("top has only the command for nftables", || {
                let problems = problems_in_top(h1)?;
                ensure!(problems.len() == 1 && !text(&problems[0], "Cure").contains("ufw"), "{problems:?}");
                Ok(problems)
            })?;
            ensure!(text(&shown[0], "Cure").contains("(nftables)"), "{shown:?}");
            let examined = only_finding(h1, CODE)?;
            ensure!(examined == shown[0], "doctor has {examined}, and top {shown:?}");

            load_filter(h2, "", "")?;
            events.waits_for(&[" finding end ", CODE])?;
            ensure!(problems_in_top(h1)?.is_empty());
            let notes = h1.ctl("doctor")?.stderr;
            ensure!(notes.contains("could not start on another node: shop_web (on h1)"), "{notes}");
            Ok(())
        });
    }
}
