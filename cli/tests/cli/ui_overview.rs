//! Tests the first view of `swarmctl ui` in a real browser. Also has the fake daemon's responses about traffic and hosts.

use crate::browser::Browser;
use crate::daemon::Daemon;
use crate::data::Cluster;
use crate::ui::{HOSTILE, Page};
use serde_json::json;
use swarm_model::{BACKUPS_LEVEL, Digest, ImageRef};
use swarm_os::now_ms;
use swarm_proto::v1::{self, BackupHealth, SiteState};

const SHOP: &str = "shop.example.com";
const INTERVAL_MS: u64 = 30_000;
const HOUR_MS: u64 = 3_600_000;

/// Only [`SHOP`] has counts. Its first ten intervals lack a node, and the next two had no requests.
pub fn traffic(request: &v1::ReadRouteTrafficRequest) -> v1::ReadRouteTrafficResponse {
    let first_ms = now_ms() - 60 * INTERVAL_MS;
    let interval = |number: u64| {
        let is_idle = (10..12).contains(&number);
        v1::RequestSummary {
            start_ms: first_ms + number * INTERVAL_MS,
            duration_ms: INTERVAL_MS,
            requests: if is_idle { 0 } else { 600 },
            errors: if is_idle { 0 } else { 15 },
            median_us: (!is_idle).then_some(9_000),
            p95_us: (!is_idle).then_some(48_000),
            is_partial: number < 10,
        }
    };
    let shop = v1::RouteTraffic { intervals: (0..60).map(interval).collect(), recent: Some(interval(59)) };
    v1::ReadRouteTrafficResponse {
        routes: request
            .routes
            .iter()
            .filter(|route| *route == SHOP)
            .map(|route| (route.clone(), shop.clone()))
            .collect(),
        warnings: vec!["The requests of n2 are missing: no response.".into()],
    }
}

pub fn host_usage() -> v1::HostUsage {
    let capacity = |total: u64, available: u64| {
        Some(v1::Capacity { total_bytes: total << 30, available_bytes: available << 30 })
    };
    let disk = |directory: &str, available| v1::HostDisk {
        directory: directory.into(),
        capacity: capacity(100, available),
    };
    v1::HostUsage {
        busy_permille: Some(120),
        cpus: 4,
        memory: capacity(8, 6),
        disks: vec![disk("/var/lib/docker", 5), disk("/var/lib/swarmd", 50)],
    }
}

fn add_shop(cluster: &mut Cluster) {
    let image = ImageRef::new(Some("shop"), "web", Digest([1; 32])).to_string();
    let labels = json!({ "com.docker.stack.namespace": "shop", "swarm.route.0": SHOP, "team": "sales" });
    let spec = json!({ "Name": "shop_web", "Labels": labels, "TaskTemplate": { "ContainerSpec": { "Image": image } } });
    cluster.services = vec![v1::Service {
        id: "web-id".into(),
        name: "shop_web".into(),
        document: spec.to_string(),
        urls: vec![format!("https://{SHOP}")],
        ..Default::default()
    }];
    let site = |route: &str| v1::SiteHealth {
        url: format!("https://{route}"),
        route: route.into(),
        service: "shop_web".into(),
        state: SiteState::Up.into(),
        reason: String::new(),
        certificate_expires_ms: now_ms() + 60 * 24 * HOUR_MS,
    };
    cluster.cluster.sites = vec![site(SHOP), site("www.example.com")];
    cluster.cluster.findings.clear();
    cluster.cluster.cluster.as_mut().unwrap().feature_level = BACKUPS_LEVEL;
    let state = v1::BackupStanding {
        verified_ms: None,
        is_damaged: false,
        health: BackupHealth::Overdue.into(),
        last_ms: Some(now_ms() - 5 * HOUR_MS),
        error: String::new(),
    };
    cluster.cluster.backups =
        Some(v1::BackupOverview { location: "/srv".into(), has_ping: false, state: Some(state) });
}

/// Waits until the first element that matches is visible with all of these texts. Any whitespace counts as one space.
async fn shows(browser: &mut Browser, selector: &str, texts: &[&str]) {
    let element = format!("document.querySelector({selector:?})");
    let has_texts =
        format!(r"{texts:?}.every(text => {element}.innerText.replace(/\s+/g, ' ').includes(text))");
    browser.until(&format!("{element}.offsetParent && {has_texts}")).await;
}

async fn count(browser: &mut Browser, selector: &str) -> serde_json::Value {
    browser.value(&format!("document.querySelectorAll({selector:?}).length")).await
}

mod slow {
    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Chromium")]
    async fn page_opens_on_sites_releases_hosts_and_backups() {
        let daemon = Daemon::manager();
        daemon.change(add_shop, None);
        let page = Page::start(&daemon).await;
        let mut browser = Browser::start().await;
        browser.open(&page.address).await;
        browser.wait_for_navigation("/").await;
        healthy_sites(&mut browser).await;
        shows(&mut browser, "#releases", &["shop, release 4 Failed", "~ service shop_web: image 1.4 → 1.5"])
            .await;
        shows(&mut browser, "#backups li.down", &["Cluster state", "5 hours ago", "Overdue"]).await;
        shows(&mut browser, "#hosts", &["CPU 12%", "Memory 25%", "Disk 95% 5 GiB free"]).await;
        shows(&mut browser, "#hosts li.down", &["n2", "No data"]).await;
        browser.picture("overview").await;
        service_details(&mut browser).await;
        broken_site(&mut browser, &daemon).await;
        unknown_states(&mut browser, &daemon).await;
        assert_eq!(browser.complaints(), Vec::<String>::new());
        browser.close().await;
    }
}

async fn healthy_sites(browser: &mut Browser) {
    shows(browser, "#all-clear .up", &["No problems found."]).await;
    shows(browser, ".site.up", &[SHOP, "valid for 60 days", "20/s", "2.5%", "48 ms", "median 9 ms"]).await;
    shows(browser, "#sites .warning", &["The requests of n2 are missing"]).await;
    // A missing node makes the line dashed. Without requests the rate is zero, and the latency has a gap.
    assert_eq!(count(browser, ".requests .line.partial").await, 1);
    assert_eq!(count(browser, ".requests rect").await, 60);
    assert_eq!(count(browser, ".latency rect").await, 58);
    shows(browser, ".site:last-child", &["Requests – No data"]).await;
}

/// The image is short, and only the user's label is listed.
async fn service_details(browser: &mut Browser) {
    browser.value("document.querySelector('.site .about p a').click()").await;
    shows(browser, "#details", &["Image shop/web@010101010101 ", "Labels team=sales ID"]).await;
    browser.press("Escape").await;
}

async fn broken_site(browser: &mut Browser, daemon: &Daemon) {
    let finding = v1::Finding {
        severity: v1::Severity::Broken.into(),
        what: "No task responds.".into(),
        ..Default::default()
    };
    let attributes = [("what".to_owned(), finding.what.clone()), ("severity".into(), "broken".into())].into();
    let event = v1::ClusterEvent {
        r#type: "finding".into(),
        action: "begin".into(),
        attributes,
        ..Default::default()
    };
    let break_site = |now: &mut Cluster| {
        now.cluster.findings = vec![finding];
        now.cluster.sites[1].set_state(SiteState::Down);
        now.cluster.sites[1].reason = HOSTILE.into();
    };
    daemon.change(break_site, Some(event));
    shows(browser, ".site.down:first-child", &["www.example.com", "Down", HOSTILE]).await;
    shows(browser, "#problems", &["Broken No task responds."]).await;
    shows(browser, "#events ol", &["Problem: No task responds."]).await;
    assert_eq!(count(browser, "#all-clear *, img").await, 0);
    browser.picture("overview-broken").await;

    browser.resize(390, 900).await;
    let fits = "[document.documentElement, ...document.querySelectorAll('.card, .card figure, .gauge')]\
                .every(box => box.scrollWidth <= box.clientWidth + 1)";
    assert_eq!(browser.value(fits).await, true, "something is too wide for a phone");
    browser.picture("overview-narrow").await;
    browser.resize(1440, 900).await;
}

/// Nothing is called healthy without a connection, or on the word of a manager that checks no sites.
async fn unknown_states(browser: &mut Browser, daemon: &Daemon) {
    daemon.change(add_shop, None);
    shows(browser, "#all-clear .up", &["No problems found."]).await;
    daemon.fail("this manager is stopping");
    shows(browser, "#all-clear", &["not known"]).await;
    shows(browser, ".site", &["Was up"]).await;
    assert_eq!(count(browser, ".up:not(.release)").await, 0);

    let downgrade = |now: &mut Cluster| {
        now.cluster.sites.clear();
        now.cluster.lists_all_problems = false;
    };
    daemon.change(downgrade, None);
    shows(browser, "#all-clear", &["Not checked: sites"]).await;
    shows(browser, ".site", &[SHOP, "Not checked", "No data"]).await;
    assert_eq!(count(browser, ".up:not(.release)").await, 0);
}
