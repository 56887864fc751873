//! Tests Docker containers when their node is paused or leaves, or their network is created again.

use super::{Ending, no_endpoint_is_left, no_interface_is_left, nothing_is_left, serve, start_engines_on};
use anyhow::{bail, ensure};
use std::net::SocketAddr;
use swarm_tests::docker::IMAGE;
use swarm_tests::service::tally;
use swarm_tests::{Setup, eventually, scenario};

mod slow {
    use super::*;

    /// The engine's requests do not name the container, so swarmd has to find out which one starts.
    #[test]
    fn only_containers_that_ran_before_start_on_a_paused_node() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            let engine = start_engines_on(w, &[2])?.remove(0);
            let (h1, far) = (w.host(1), w.host(1).run("far", "--network my_net")?);
            let label = "--label swarm.publish=8080:80";
            engine.run("db", &format!("--network my_net --network-alias web --restart always {label}"))?;
            engine.run("plain", "")?;
            let refused = |words: &str, availability: &str| {
                let Err(said) = engine.docker(words)?.ok() else {
                    bail!("`docker {words}` should be refused")
                };
                ensure!(format!("{said:#}").contains(&format!("availability is {availability}")), "{said:#}");
                Ok(())
            };
            for availability in ["pause", "drain"] {
                h1.ctl(&format!("node update --availability {availability} h2"))?.ok()?;
                let new = format!("run -d --name {availability} --network my_net {IMAGE} sleep 1000");
                refused(&new, availability)?;
                engine.docker("restart -t 0 db")?.ok()?;
                eventually("db is reached by name", || far.pings_name("db"))?;
                // While db is stopped, any request for an address could be for db. Other containers must be
                // refused nevertheless.
                engine.docker("stop -t 0 db")?.ok()?;
                refused(&format!("start {availability}"), availability)?;
                refused("network connect my_net plain", availability)?;
                engine.docker("start db")?.ok()?;
                eventually("db is reached by its alias", || far.pings_name("web"))?;
            }
            // As after a reboot, the engine starts its containers before it answers any request.
            for ending in [Ending::Stop, Ending::Kill] {
                match ending {
                    Ending::Stop => engine.stop()?,
                    Ending::Kill => engine.kill()?,
                }
                engine.start(&[])?;
                eventually("db is back", || far.pings_name("db"))?;
            }
            let _service = serve(&engine, "db")?;
            eventually("the published port leads to db", || {
                let told = tally(&w.wire.net(), SocketAddr::new(h1.ip.parse()?, 8080), 1)?;
                ensure!(told.keys().eq(["db"]), "{told:?}");
                Ok(())
            })?;
            engine.docker("rm -f db plain pause drain")?.ok()?;
            far.remove()?;
            nothing_is_left(w)
        });
    }

    /// An engine knows a container's network by its id, and a network that is created again has another id.
    #[test]
    fn stopped_container_starts_on_a_network_created_again() {
        scenario(Setup::hosts(1), |w| {
            w.form(&[])?;
            let engine = start_engines_on(w, &[1])?.remove(0);
            engine.run("db", "--network my_net --network-alias web --mac-address 02:00:00:00:00:07")?;
            // This is how swarmd passes on the MAC address if the engine would forget it.
            engine.run("other", "")?;
            engine
                .docker("network connect --driver-opt swarm.mac-address=02:00:00:00:00:08 my_net other")?
                .ok()?;
            engine.docker("stop -t 0 db other")?.ok()?;
            w.host(1).ctl("network rm my_net")?.ok()?;
            w.host(1).ctl("network create --attachable --internal my_net")?.ok()?;
            eventually("db starts", || engine.docker("start db")?.ok())?;
            eventually("db has kept its alias", || engine.docker("exec db ping -c 1 -W 1 web")?.ok())?;
            let routes = engine.docker("exec db ip route")?.ok()?;
            ensure!(!routes.contains("default"), "an internal network has a way out: {routes}");
            eventually("the other one starts", || engine.docker("start other")?.ok())?;
            for (name, mac) in [("db", "02:00:00:00:00:07"), ("other", "02:00:00:00:00:08")] {
                let links = engine.docker(&format!("exec {name} ip link"))?.ok()?;
                ensure!(links.contains(mac), "{name} has lost its MAC address: {links}");
            }
            engine.docker("rm -f db other")?.ok()?;
            nothing_is_left(w)
        });
    }

    /// Stopped containers are taken off the cluster's networks, too: otherwise they could not start any more.
    #[test]
    fn containers_keep_running_when_their_host_leaves() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            let engine = start_engines_on(w, &[2])?.remove(0);
            engine.run("up", "--network my_net --network-alias web")?;
            engine.run("down", "--network my_net")?;
            engine.docker("stop -t 0 down")?.ok()?;
            w.host(1).kill()?;
            eventually("the host shows its own endpoints without managers", || {
                let shown = w.host(2).ctl("network inspect my_net")?.ok()?;
                ensure!(shown.contains(r#""Node": "h2""#) && shown.contains(r#""web""#), "{shown}");
                Ok(())
            })?;
            w.host(1).start()?;
            w.wait_until_ready(2)?;
            let left = w.host(2).ctl("leave")?.ok()?;
            ensure!(
                left.contains("Disconnected 2 Docker containers from the cluster's networks: down, up"),
                "{left}"
            );
            engine.docker("start down")?.ok()?;
            engine.docker("exec up true")?.ok()?;
            no_interface_is_left(w.host(2))?;
            no_endpoint_is_left(w)
        });
    }
}
