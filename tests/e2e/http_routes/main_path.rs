//! One line in a stack file gives HTTPS on every node. Conflicting or forbidden routes are rejected.

use super::{Cluster, Echo, SHOP, WEB};
use crate::code;
use anyhow::{Result, ensure};
use swarm_tests::metrics::read_metric;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, eventually, scenario};

#[test]
fn one_line_gives_https_on_every_node_with_one_certificate() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let cluster = Cluster::form(w, 2)?;
        let keys = count_keys_on_disk(w.host(3))?;
        let deployed = cluster.deploy(&Echo { replicas: 2, ..WEB }.yaml())?;
        ensure!(deployed.code == 0 && deployed.stdout.contains(&format!("https://{SHOP}")), "{deployed}");
        // The deploy has returned, so the first request must succeed.
        for host in w.hosts() {
            check_requests(&cluster, host)?;
            check_proxy_is_unprivileged(host)?;
        }
        ensure!(cluster.ca.issued() == 1, "{}", cluster.ca.log());
        ensure!(count_keys_on_disk(w.host(3))? == keys, "the worker wrote the site's key to its disk");
        check_lists(&cluster)?;
        check_metrics(w.host(1), w.host(3))?;

        cluster.ctl("stack rm shop")?.ok()?;
        w.hosts().iter().try_for_each(|host| cluster.wait_until_closed(host))?;
        let state = cluster.listed("certificate", "State")?;
        ensure!(state == "unused", "{state}");
        Ok(())
    });
}

fn count_keys_on_disk(host: &Host) -> Result<String> {
    host.sh(&format!("grep -rao 'BEGIN [A-Z ]*PRIVATE KEY' {} | wc -l", host.state_dir().display()))?.ok()
}

fn check_requests(cluster: &Cluster<'_>, host: &Host) -> Result<()> {
    let curl = format!(
        "curl -sSi --noproxy '*' --connect-to ::{}: --cacert {}",
        host.ip,
        cluster.ca.root().display()
    );
    let fetch = |words: &str| {
        Ok::<_, anyhow::Error>(cluster.world.wire.sh(&format!("{curl} {words}"))?.ok()?.to_lowercase())
    };
    for (flag, status) in [("--http1.1", "http/1.1 200"), ("--http2", "http/2 200")] {
        let page = fetch(&format!("{flag} -H 'X-Forwarded-For: 192.0.2.1' https://{SHOP}/cart"))?;
        ensure!(page.starts_with(status) && page.contains("get /cart "), "{page}");
        let client = format!("x-forwarded-for: {OUTSIDE}");
        for field in [client.as_str(), "x-forwarded-proto: https"] {
            ensure!(page.lines().any(|line| line == field), "no {field:?} in {page}");
        }
    }
    let page = fetch(&format!("'http://{SHOP}/cart?id=1'"))?;
    let location = format!("location: https://{SHOP}/cart?id=1");
    ensure!(page.starts_with("http/1.1 308") && page.contains(&location), "{page}");
    let page = fetch("http://unknown.example.test/")?;
    ensure!(page.starts_with("http/1.1 404"), "{page}");
    Ok(())
}

fn check_proxy_is_unprivileged(host: &Host) -> Result<()> {
    let proxies = host.proxies()?;
    ensure!(proxies.len() == 1, "{proxies:?}");
    let process = format!("/proc/{}", proxies[0]);
    let status = host.sh(&format!("cat {process}/status"))?.ok()?;
    for line in status.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_safe = match words.as_slice() {
            ["Uid:" | "Gid:", ids @ ..] => !ids.contains(&"0"),
            ["Groups:", groups @ ..] => groups.is_empty(),
            ["CapInh:" | "CapPrm:" | "CapEff:" | "CapAmb:", set] => set.bytes().all(|digit| digit == b'0'),
            ["NoNewPrivs:", flag] => *flag == "1",
            _ => true,
        };
        ensure!(is_safe, "the proxy on {} has {line:?}", host.name);
    }
    // The memory of a process belongs to root if the process is not dumpable.
    let owners = host.sh(&format!("stat -c '%u %a' {process}/mem /run/swarmd/proxy"))?.ok()?;
    ensure!(owners == "0 600\n0 700", "others can open the proxy's memory or socket: {owners}");
    Ok(())
}

fn check_lists(cluster: &Cluster<'_>) -> Result<()> {
    let url = format!("https://{SHOP}");
    let columns = [
        ("route", "URL", url.as_str()),
        ("route", "Service", "shop_web"),
        ("route", "ReadyTasks", "2"),
        ("certificate", "Host", SHOP),
        ("certificate", "State", "valid"),
    ];
    for (noun, key, expected) in columns {
        let listed = cluster.listed(noun, key)?;
        ensure!(listed == expected, "{key} of the {noun} is {listed:?}");
    }
    Ok(())
}

fn check_metrics(manager: &Host, worker: &Host) -> Result<()> {
    eventually("the metrics show the responses and the expiry", || {
        let responses = read_metric(worker, "swarmd_http_responses_total")?;
        let is_expected = |line: &String| line.contains(SHOP) && line.contains("status=\"200\"");
        ensure!(responses.iter().any(is_expected), "{responses:?}");
        let expiry = read_metric(manager, "swarmd_site_certificate_expiry_timestamp_seconds")?;
        ensure!(expiry.iter().any(|line| line.contains(SHOP)), "{expiry:?}");
        Ok(())
    })
}

#[test]
fn port_conflicts_and_hosts_without_a_grant_are_rejected() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let cluster = Cluster::form(w, 1)?;
        let routed = Echo { routes: "shop.example.test:8000/http", replicas: 0, ..WEB }.yaml();
        let published = Echo { routes: "", replicas: 0, ..WEB }.yaml() + "    ports: ['80:8000']\n";
        let shop = cluster.write_stack("shop", &routed)? + " --detach";
        let other = cluster.write_stack("other", &published)? + " --detach";
        let rejected = [code::FAILED, code::USAGE, code::REFUSED];

        cluster.ctl(&other)?.ok()?;
        cluster.ctl(&shop)?.refused_naming(&rejected, &["80", "other_web"])?;
        cluster.ctl("stack rm other")?.ok()?;

        let deploy_as = |user: &str, grant: &str| {
            cluster
                .ctl(&format!("user create {user} --role deployer --stack shop {grant} -o /run/{user}"))?
                .ok()?;
            cluster.ctl(&format!("-H tcp://{}:2377 --identity /run/{user} {shop}", w.host(1).ip))
        };
        deploy_as("none", "")?.refused_naming(&rejected, &[SHOP, "--allow-host"])?;
        deploy_as("blog", "--allow-host blog.example.test")?.refused_naming(&rejected, &[SHOP])?;
        ensure!(cluster.ctl("route ls -q")?.ok()?.is_empty(), "a rejected deploy left a route");
        deploy_as("all", "--allow-host *.example.test")?.ok()?;

        cluster.ctl(&other)?.refused_naming(&rejected, &["80", "route"])?;
        let same_host = cluster.write_stack("other", &routed)? + " --detach";
        cluster.ctl(&same_host)?.refused_naming(&rejected, &[SHOP]).map(drop)
    });
}
