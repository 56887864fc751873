//! Tests services that need one node, while they leave it.

mod slow {
    use crate::services::{all_run, form};
    use crate::volume_data::deploy;
    use anyhow::ensure;
    use swarm_tests::docker::IMAGE;
    use swarm_tests::{Setup, eventually, scenario};

    /// Like Traefik with the Docker socket, the proxy reaches only the application on its own node. That takes a while to start.
    const SHOP: &str = r#"
services:
  proxy:
    image: IMAGE
    init: true
    command: [sh, -c, 'exec nc -ll -p 80 -e nc app-$$NODE.shop 8000']
    environment: {NODE: '{{.Node.Hostname}}'}
    ports: ['80:80']
    volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']
    healthcheck: {test: 'netstat -ltn | grep -q :80', interval: 1s}
  app:
    image: IMAGE
    init: true
    hostname: 'app-{{.Node.Hostname}}.shop'
    command: [sh, -c, 'mkdir /www; hostname >/www/node; sleep 8; exec httpd -f -p 8000 -h /www']
    healthcheck: {test: 'netstat -ltn | grep -q :8000', interval: 1s, start_period: 5m}
"#;

    const VISIT: &str = "timeout 10 wget -qO- http://127.0.0.1/node";

    #[test]
    fn drain_of_a_proxy_and_its_application_loses_no_request() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            let _engines = form(w, 2)?;
            let h1 = w.host(1);
            h1.ctl("node update --availability pause h1")?.ok()?;
            deploy(w, &SHOP.replace("IMAGE", IMAGE))?;
            h1.ctl("node update --availability active h1")?.ok()?;
            eventually("the site responds", || h1.sh(VISIT)?.ok())?;
            let in_dir = |script: &str| h1.sh(&format!("cd {} || exit; {script}", w.dir().display()))?.ok();
            in_dir(&format!(
                "touch visiting; while [ -e visiting ]; do {VISIT} || echo LOST; sleep 0.05; done >responses 2>&1 & echo"
            ))?;
            h1.ctl("node update --availability drain --wait h2")?.ok()?;
            let responses = in_dir("rm visiting; cat responses")?;
            let mut nodes = Vec::from_iter(responses.lines());
            nodes.sort_unstable();
            nodes.dedup();
            ensure!(nodes == ["app-h1.shop", "app-h2.shop"], "{responses}");
            ensure!(all_run(h1, "shop_proxy", 1)?[0].starts_with("shop_proxy.1 h1 "));
            Ok(())
        });
    }
}
