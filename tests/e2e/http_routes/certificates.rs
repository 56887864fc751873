//! Orders and renewals at the CA, the user's own certificates, and the quality of TLS.

use super::{Cluster, Echo, SHOP, WEB};
use crate::code;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::fs;
use std::time::Duration;
use swarm_tests::http::Site;
use swarm_tests::http_load::Load;
use swarm_tests::pebble::KeyPair;
use swarm_tests::run::run;
use swarm_tests::{Setup, eventually, scenario, view, within};

/// The renewal is due after 40 seconds, and has 20 seconds to succeed.
const SHORT_LIFETIME: Duration = Duration::from_secs(60);
const TESTSSL_LIMIT: Duration = Duration::from_secs(400);
/// Pebble's connection attempts wait until the table is deleted.
const HOLD_VALIDATIONS: &str =
    "nft 'table ip hold { chain output { type filter hook output priority 0; tcp dport 80 drop; }; }'";

#[test]
fn new_leader_finishes_the_order_and_renews_without_a_lost_request() {
    scenario(Setup::hosts(3), |w| {
        let cluster = Cluster::form_with(w, 1, "manager", SHORT_LIFETIME)?;
        let ca = &cluster.ca;
        w.wire.sh(HOLD_VALIDATIONS)?.ok()?;
        cluster.ctl(&(cluster.write_stack("shop", &WEB.yaml())? + " --detach"))?.ok()?;
        eventually("the validation begins", || {
            (ca.validations() > 0).then_some(()).with_context(|| ca.log())
        })?;
        let leader = w.leader()?;
        leader.kill()?;
        w.wire.sh("nft delete table ip hold")?.ok()?;
        eventually("the new leader finishes the order", || {
            (ca.issued() > 0).then_some(()).with_context(|| ca.log())
        })?;
        leader.start()?;
        w.hosts().iter().try_for_each(|host| cluster.wait_until_served(host))?;
        ensure!((ca.orders(), ca.issued()) == (1, 1), "{}", ca.log());

        let sites = cluster.sites()?;
        let (first, load) = (sites[0].certificate()?, Load::start(&sites)?);
        let mut socket = sites[0].open_websocket("/")?;
        for site in &sites {
            within(2 * SHORT_LIFETIME, "the certificate is renewed", || {
                ensure!(site.certificate()? != first, "{} serves the first one", site.address);
                Ok(())
            })?;
        }
        load.ensure_no_loss("the renewal")?;
        ensure!(ca.issued() == 2, "{}", ca.log());
        socket.echoes()
    });
}

#[test]
fn own_wildcard_certificate_is_replaced_without_replacing_tasks() {
    scenario(Setup::hosts(1), |w| {
        let cluster = Cluster::form(w, 1)?;
        let web = Echo { routes: "{host: '*.example.test', target: 8000, certificate: tls}", ..WEB };
        let deploy = |certificate: &KeyPair, key: &KeyPair| {
            fs::write(w.dir().join("tls.pem"), format!("{}{}", certificate.certificate, key.key))?;
            cluster.deploy(&(web.yaml() + "secrets: {tls: {file: ./tls.pem}}\n"))
        };
        let first = cluster.ca.sign("first", "DNS:*.example.test")?;
        let second = cluster.ca.sign("second", "DNS:*.example.test")?;
        deploy(&first, &first)?.ok()?;
        let site = Site { root: cluster.ca.private_root(), ..cluster.site(w.host(1))? };
        Site { name: "blog.example.test".to_owned(), ..site.clone() }.version()?;
        let containers = || cluster.engines[0].docker("ps -q")?.ok();
        let (served, tasks) = (site.certificate()?, containers()?);
        let (load, mut socket) = (Load::start(std::slice::from_ref(&site))?, site.open_websocket("/")?);

        deploy(&second, &first)?.refused_naming(&code::BAD_INPUT, &["key", "match"])?;
        ensure!(site.certificate()? == served, "the rejected certificate is served");
        deploy(&second, &second)?.ok()?;
        eventually("the second certificate is served", || {
            ensure!(site.certificate()? != served, "the first one is served");
            Ok(())
        })?;
        load.ensure_no_loss("the new certificate")?;
        ensure!(containers()? == tasks, "the task was replaced");
        ensure!(cluster.ca.orders() == 0, "{}", cluster.ca.log());
        socket.echoes()
    });
}

#[test]
fn testssl_finds_nothing_of_medium_severity_or_above() {
    scenario(Setup::hosts(1), |w| {
        let cluster = Cluster::form(w, 1)?;
        cluster.deploy(&WEB.yaml())?.ok()?;
        let report = w.dir().join("testssl.json");
        let mut testssl = w.wire.limited(TESTSSL_LIMIT, "testssl");
        testssl.args([
            "--protocols",
            "--std",
            "--vulnerable",
            "--quiet",
            "--color",
            "0",
            "--warnings",
            "off",
        ]);
        testssl.args(["--nodns", "none", "--ip", &w.host(1).ip, "--add-ca"]).arg(cluster.ca.root());
        testssl.arg("--jsonfile").arg(&report).arg(SHOP);
        let output = run(testssl, TESTSSL_LIMIT)?;
        let results: Vec<Value> =
            serde_json::from_slice(&fs::read(report).with_context(|| output.to_string())?)?;
        let field = |result: &Value, key: &str| view::text(result, key).unwrap_or_default();
        for id in ["TLS1_2", "TLS1_3", "RC4"] {
            let is_ok = |result: &Value| field(result, "id") == id && field(result, "severity") == "OK";
            ensure!(results.iter().any(is_ok), "{id} is not OK: {output}");
        }
        let severe = ["MEDIUM", "HIGH", "CRITICAL", "FATAL"];
        let found: Vec<&Value> =
            results.iter().filter(|result| severe.contains(&field(result, "severity").as_str())).collect();
        ensure!(found.is_empty(), "{found:#?}");
        Ok(())
    });
}
