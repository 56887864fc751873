//! Tests network policies with services, standalone containers and sandboxes.

use crate::code;
use crate::services::{container_of, form, swarm};
use anyhow::{Result, ensure};
use serde_json::Value;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Host, Setup, eventually, scenario};

const SERVER: &str = "httpd -f -p 80 -h /etc";

fn fetches(host: &Host, container: &str, name: &str) -> Result<bool> {
    Ok(host
        .sh(&format!("docker exec {container} busybox timeout 2 wget -qO- http://{name}/hostname"))?
        .ok()
        .is_ok())
}

fn eventually_fetches(host: &Host, container: &str, name: &str) -> Result<()> {
    eventually("the connection is allowed", || {
        ensure!(fetches(host, container, name)?, "{container} to {name}");
        Ok(())
    })
}

#[test]
fn only_listed_services_reach_a_protected_service() {
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create shared")?.ok()?;
        let deploy = |stack: &str, services: &[(&str, &str, &str)]| {
            let service = |(name, node, labels): &(&str, &str, &str)| {
                format!(
                    "  {name}: {{image: \"{IMAGE}\", command: \"{SERVER}\", networks: [shared], stop_grace_period: 0s, \
                     deploy: {{labels: {{{labels}}}, placement: {{constraints: [node.hostname == {node}]}}}}}}\n"
                )
            };
            let services: String = services.iter().map(service).collect();
            let file = w.dir().join(format!("{stack}.yml"));
            std::fs::write(
                &file,
                format!("networks: {{shared: {{external: true}}}}\nservices:\n{services}"),
            )?;
            h1.ctl(&format!("stack deploy --resolve-image never -c {} {stack}", file.display()))
        };
        let shop = |labels: &str| deploy("shop", &[("db", "h2", labels), ("web", "h1", "")]);
        let deployed = shop("swarm.allow-from: \"web:80, wbe\"")?;
        ensure!(
            deployed.stderr.contains("rule \"wbe\"") && !deployed.stderr.contains("rule \"web"),
            "{}",
            deployed.stderr
        );
        deployed.ok()?;
        deploy("blog", &[("web", "h2", "")])?.ok()?;
        let (db, web, other) = (
            container_of(h2, "shop_db", "")?,
            container_of(h1, "shop_web", "")?,
            container_of(h2, "blog_web", "")?,
        );
        eventually_fetches(h1, &web, "db")?;
        eventually_fetches(h2, &db, "blog_web")?;
        ensure!(!fetches(h2, &other, "shop_db")? && !fetches(h2, &other, "tasks.shop_db")?);

        ensure!(h1.ctl("policy test shop_web shop_db:80")?.ok()?.contains("rule \"web:80\""));
        ensure!(h1.ctl("policy test blog_web shop_db:80")?.code == 1);
        let traced = h1.ctl(&format!(
            "trace {} shop_db:80",
            h2.sh(&format!("docker ps -f id={other} --format '{{{{.Names}}}}'"))?.ok()?
        ))?;
        ensure!(
            traced.stdout.contains("swarm.allow-from=\"web:80, wbe\""),
            "{}{}",
            traced.stdout,
            traced.stderr
        );
        let listed: Value = serde_json::from_str(&h1.ctl("policy ls --format json")?.ok()?)?;
        ensure!(
            listed["Rules"][0]["Allowed"].as_u64() > Some(0) && listed["Rules"][1]["MatchesNothing"] == true,
            "{listed}"
        );
        ensure!(
            listed["DeniedCallers"][0]["Name"].as_str().is_some_and(|name| name.starts_with("blog_web")),
            "{listed}"
        );

        let brief = h1.run("brief", "--network shared")?;
        brief.exec("busybox timeout 2 busybox wget -qO- http://shop_db/")?.fails()?;
        brief.remove()?;
        let listed = h1.ctl("policy ls")?.ok()?;
        ensure!(listed.contains("brief to 80/tcp"), "{listed}");

        h1.kill()?;
        h2.kill()?;
        let address = h2
            .sh(&format!("docker inspect -f '{{{{.NetworkSettings.Networks.shared.IPAddress}}}}' {db}"))?
            .ok()?;
        ensure!(fetches(h1, &web, &address)? && !fetches(h2, &other, &address)?);
        h1.start()?;
        h2.start()?;
        w.wait_until_ready(2)?;

        shop("swarm.allow-from: \"web:0\"")?
            .refused_naming(&[code::FAILED, code::USAGE], &["swarm.allow-from", "web:0"])?;
        shop("swarm.allow-from: \"stack=blog\"")?.ok()?;
        eventually_fetches(h2, &other, "shop_db")?;
        ensure!(!fetches(h1, &web, "db")?);
        swarm(h1, "docker service update -d --label-add swarm.allow-from.mode=audit shop_db")?.ok()?;
        eventually_fetches(h1, &web, "db")?;
        ensure!(container_of(h2, "shop_db", "")? == db, "the container was replaced");
        Ok(())
    });
}

#[test]
fn standalone_container_is_protected_from_every_start() {
    scenario(Setup::hosts(1), |w| {
        let engines = form(w, 1)?;
        let (h1, engine) = (w.host(1), &engines[0]);
        h1.ctl("network create --subnet 10.9.0.0/24 shared")?.ok()?;
        eventually("the engine has the network", || engine.docker("network inspect shared")?.ok())?;
        let (friend, other) = (h1.run("friend", "--network shared")?, h1.run("other", "--network shared")?);
        let run = |label: &str| {
            engine.docker(&format!("run -d --restart always --stop-timeout 0 --network shared --ip 10.9.0.99 --label {label} {IMAGE} {SERVER}"))
        };
        let error = run("swarm.allow-from=10.0.0.0/8")?;
        ensure!(error.code != 0 && error.stderr.contains("swarm.allow-from"), "{error}");
        h1.sh("docker rm -f $(docker ps -aq)")?.ok()?;
        let replies = w.dir().join("replies");
        other.sh(&format!("ping -i 0.01 -w 120 10.9.0.99 > {} 2>&1 &", replies.display()))?.ok()?;
        run("swarm.allow-from=friend")?.ok()?;
        eventually("the friend is allowed", || friend.pings("10.9.0.99"))?;
        // This container has the same address on a network of the engine. Its label shows when swarmd has inspected it.
        engine.docker("network create --subnet 10.9.0.0/24 local")?.ok()?;
        let flags = "--stop-timeout 0 --network local --ip 10.9.0.99 --label swarm.publish=8080:80";
        engine.docker(&format!("run -d {flags} {IMAGE} {SERVER}"))?.ok()?;
        eventually("the other container is not mistaken for the protected one", || {
            let info = h1.ctl("info")?.ok()?;
            ensure!(info.contains("it is not on any cluster network"), "{info}");
            Ok(())
        })?;
        engine.stop()?;
        engine.start(&[])?;
        eventually("the friend is allowed again", || friend.pings("10.9.0.99"))?;
        h1.sh("pkill -INT -x ping")?.ok()?;
        eventually("no ping of the other sandbox was answered", || {
            let replies = std::fs::read_to_string(&replies)?;
            ensure!(replies.contains(" 0 received"), "{replies}");
            Ok(())
        })
    });
}

mod slow {
    use super::*;

    #[test]
    fn hand_made_gateway_bridge_passes_only_published_ports() {
        scenario(Setup::hosts(1), |w| {
            let engines = form(w, 1)?;
            let h1 = w.host(1);
            let engine = &engines[0];
            // The engine's proxy would keep hairpin connections off the forwarding path.
            engine.stop()?;
            engine.start(&["--userland-proxy=false"])?;
            engine.docker("network create --subnet 172.30.0.0/24 docker_gwbridge")?.ok()?;
            for (name, flags) in [("db", "-p 8080:80"), ("web", "")] {
                h1.ctl(&format!("network create {name}"))?.ok()?;
                let inspect = format!("network inspect {name}");
                eventually("the engine has the network", || engine.docker(&inspect)?.ok())?;
                let run = format!("run -d --stop-timeout 0 --cap-add NET_ADMIN --name {name}");
                engine.docker(&format!("{run} --network {name} {flags} {IMAGE} {SERVER}"))?.ok()?;
            }
            h1.sh("echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables || true")?.ok()?;
            eventually_fetches(h1, "db", "172.30.0.2")?;
            ensure!(!fetches(h1, "web", "172.30.0.2")?, "the bridge passes the connection");

            h1.sh("nft delete table inet swarmd-isolation")?.ok()?;
            eventually("the table is back", || h1.sh("nft list table inet swarmd-isolation")?.ok())?;
            eventually_fetches(h1, "web", "172.30.0.1:8080")?;
            for (name, peer) in [("db", "172.30.0.3"), ("web", "172.30.0.2")] {
                engine.docker(&format!("exec {name} busybox ip route add {peer} via 172.30.0.1"))?.ok()?;
            }
            ensure!(!fetches(h1, "web", "172.30.0.2")?, "the host routes the connection");
            Ok(())
        });
    }
}
