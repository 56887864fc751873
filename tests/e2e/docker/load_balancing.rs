//! Tests how connections are load-balanced across Docker containers.

use super::{Ending, address, nothing_is_left, restart, serve, start_engines};
use anyhow::{Context, Result, bail, ensure};
use std::net::SocketAddr;
use std::time::Duration;
use swarm_tests::docker::IMAGE;
use swarm_tests::service::{Call, tally};
use swarm_tests::{Host, Setup, eventually, scenario, within};

mod slow {
    use super::*;

    /// Tests the routing mesh for containers: two with one alias share a port that every node publishes.
    #[test]
    fn publish_label_makes_containers_reachable_on_every_node() {
        scenario(Setup::hosts(3), |w| {
            w.form(&["worker", "worker"])?;
            let engines = start_engines(w, 2)?;
            let label = "--network my_net --network-alias web --label swarm.publish=8080:80";
            let mut services = Vec::new();
            for (engine, name) in engines.iter().zip(["web1", "web2"]) {
                engine.run(name, label)?;
                services.push(serve(engine, name)?);
            }
            let wire = w.wire.net();
            let both_answer = |host: &Host| {
                let told = tally(&wire, SocketAddr::new(host.ip.parse()?, 8080), 12)?;
                ensure!(told.keys().eq(["web1", "web2"]), "{}: {told:?}", host.name);
                Ok(())
            };
            for host in w.hosts() {
                eventually("every node passes connections on to both", || both_answer(host))?;
            }
            let taken = engines[0].docker(&format!(
                "run -d --name other --network my_net --label swarm.publish=8080:81 {IMAGE} sleep 1000"
            ));
            taken?.ok()?;
            eventually("the container that cannot have the port is named", || {
                let said = w.host(1).ctl("info")?.ok()?;
                ensure!(
                    said.contains("swarm.publish of container \"other\"") && said.contains("8080/tcp"),
                    "{said}"
                );
                Ok(())
            })?;
            restart(w.host(1), Ending::Kill)?;
            eventually("a restarted daemon goes on", || both_answer(w.host(1)))?;
            engines[1].docker("restart -t 0 web2")?.ok()?;
            services.push(serve(&engines[1], "web2")?);
            eventually("a restarted container is back", || both_answer(w.host(3)))?;
            engines[0].docker("rm -f web1 other")?.ok()?;
            engines[1].docker("rm -f web2")?.ok()?;
            nothing_is_left(w)
        });
    }

    /// By published port, virtual address and name, connections go to healthy containers while there are any.
    #[test]
    fn only_healthy_containers_get_new_connections() {
        scenario(Setup::hosts(3), |w| {
            w.form(&["worker", "worker"])?;
            w.host(1).ctl("network create --attachable --vip vip_net")?.ok()?;
            let engines = start_engines(w, 2)?;
            let [one, two] = engines.as_slice() else { bail!("two engines") };
            eventually("the engine has the other network", || two.docker("network inspect vip_net")?.ok())?;
            let client = w.host(3).run("client", "--network my_net --network vip_net")?;
            let label = "--network my_net --network-alias web --label swarm.publish=8080:80";
            let check =
                "--health-cmd cat</tmp/ok --health-interval 1s --health-retries 1 --health-timeout 5s";
            let mut services = Vec::new();
            for (engine, name, flags) in [(one, "web1", ""), (two, "web2", check)] {
                engine.docker(&format!("create --name {name} {label} {flags} {IMAGE} sleep 10000"))?.ok()?;
                engine.docker(&format!("network connect --alias db vip_net {name}"))?.ok()?;
                engine.docker(&format!("start {name}"))?.ok()?;
                services.push(serve(engine, name)?);
            }
            let wire = w.wire.net();
            let port = SocketAddr::new(w.host(3).ip.parse()?, 8080);
            // Checks that exactly these containers are reached by name, by published port and by virtual
            // address.
            let answer = |expected: &[&str]| {
                let named = client.resolve("web.my_net")?;
                let of = |name: &str| address(if name == "web1" { one } else { two }, name);
                let mut addresses = expected.iter().map(|name| of(name)).collect::<Result<Vec<_>>>()?;
                addresses.sort();
                ensure!(named == addresses, "web is {named:?}, not {addresses:?}");
                let db = client.resolve("db")?;
                let db = db.first().context("db has no address")?;
                for (from, to) in [(&wire, port), (&client.net(), SocketAddr::new(db.parse()?, 80))] {
                    let told = tally(from, to, 12)?;
                    ensure!(told.keys().eq(expected), "{to}: {told:?}");
                }
                Ok(())
            };
            let shown = |readiness: &str| {
                let network = w.host(1).ctl("network inspect -v my_net --format json")?.ok()?;
                ensure!(network.contains(readiness), "{network}");
                Ok(())
            };
            eventually("the container without a check answers", || answer(&["web1"]))?;
            // web2 must not answer before it is healthy, even for a moment. So these checks are not retried.
            (0..5).try_for_each(|_| answer(&["web1"]))?;
            // The first health check of web2 fails after a second.
            eventually("the managers know why", || shown("unhealthy"))?;
            let set_healthy = |is_healthy| {
                let script = if is_healthy { "echo >/tmp/ok" } else { "busybox rm /tmp/ok" };
                two.docker_args(&["exec", "web2", "sh", "-c", script])?.ok()
            };
            set_healthy(true)?;
            eventually("the healthy container answers too", || answer(&["web1", "web2"]))?;

            let mut standing = (0..8).map(|_| Call::begin(&wire, port)).collect::<Result<Vec<_>>>()?;
            ensure!(standing.iter().any(|call| call.reply.name == "web2"));
            set_healthy(false)?;
            eventually("the unhealthy container gets no new connections", || answer(&["web1"]))?;
            shown("unhealthy")?;
            standing.iter_mut().try_for_each(|call| call.echoes("open connections go on"))?;

            // web2 becomes healthy while the daemon on its host is down.
            w.host(2).kill()?;
            set_healthy(true)?;
            eventually("the engine notices", || {
                let health = two.docker("inspect --format {{.State.Health.Status}} web2")?.ok()?;
                ensure!(health == "healthy", "{health}");
                Ok(())
            })?;
            w.host(2).start()?;
            within(Duration::from_secs(30), "the restarted daemon has read its health", || {
                answer(&["web1", "web2"])
            })?;

            // `sleep` ignores SIGTERM, as a program does that finishes its work first.
            let stopping = std::thread::scope(|threads| {
                let stopping = threads.spawn(|| two.docker("stop -t 20 web2")?.ok().map(drop));
                within(Duration::from_secs(10), "a stopping container gets no new connections", || {
                    answer(&["web1"])
                })?;
                shown("stopping")?;
                standing.iter_mut().try_for_each(|call| call.echoes("while it stops, too"))?;
                ensure!(
                    two.docker("ps")?.ok()?.contains("web2"),
                    "the container has ended too early for this test"
                );
                two.docker("kill web2")?.ok()?;
                stopping.join().map_err(|_| anyhow::anyhow!("docker stop panicked"))?
            });
            stopping?;

            // An unhealthy container keeps its name and gets connections if it is the only one of its alias.
            two.docker("start web2")?.ok()?;
            services.push(serve(two, "web2")?);
            one.docker("rm -f web1")?.ok()?;
            set_healthy(false)?;
            eventually("it is unhealthy", || shown("unhealthy"))?;
            eventually("the only container answers", || answer(&["web2"]))?;
            two.docker("rm -f web2")?.ok()?;
            client.remove()?;
            nothing_is_left(w)
        });
    }
}
