//! The page of `swarmctl ui` gets the requests that real proxies have served, and the usage of real hosts.

mod slow {
    use crate::http_routes::request_log::slow::{LONG_BODY, PLAIN, request};
    use crate::http_routes::{Cluster, SHOP};
    use crate::ui::Page;
    use anyhow::ensure;
    use swarm_tests::{Setup, scenario};

    #[test]
    fn viewer_sees_the_requests_of_all_edge_nodes_and_which_node_is_missing() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            cluster.deploy(&PLAIN.yaml())?.ok()?;
            request(&cluster, 1, "/cart[1-7]")?;
            request(&cluster, 2, "/cart[1-4]")?;
            request(&cluster, 2, &format!("/pay[1-2] {LONG_BODY}"))?;
            cluster.ctl("user create guest --role viewer -o /run/guest")?.ok()?;
            let manager = format!("tcp://{}:2377", w.host(1).ip);
            let mut page = Page::open(w.host(1), &["-H", &manager, "--identity", "/run/guest"])?;

            let patch = page.waits_for(&["\"Recent\":{"])?;
            let recent = &patch["SiteTraffic"]["Routes"][SHOP]["Recent"];
            ensure!(recent["Requests"] == 13 && recent["Errors"] == 2 && recent["P95Us"].is_u64(), "{patch}");
            page.waits_for(&["\"CPUPercent\"", "\"Memory\":{\"TotalBytes\"", "\"Disks\":{\"/"])?;

            w.host(2).stop()?;
            let patch = page.waits_for(&["The requests of h2 are missing"])?;
            let recent = &patch["SiteTraffic"]["Routes"][SHOP]["Recent"];
            ensure!(recent["Requests"] == 7 && recent["IsPartial"] == true, "{patch}");
            Ok(())
        });
    }
}
