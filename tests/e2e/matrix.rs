//! Tests all kinds of endpoints on one network of three hosts: containers of Docker and of Podman, a sandbox of `swarmctl run`,
//! and attached namespaces.

use anyhow::{Result, ensure};
use swarm_tests::docker::Engine;
use swarm_tests::host::Host;
use swarm_tests::podman::Podman;
use swarm_tests::run::Output;
use swarm_tests::{Setup, eventually, scenario};

/// The command line that reaches an endpoint.
enum Client<'a> {
    Docker(&'a Engine<'a>),
    Podman(&'a Podman<'a>),
    Swarm(&'a Host),
}

struct Endpoint<'a> {
    name: &'a str,
    client: Client<'a>,
    /// The command that removes the endpoint.
    remove_command: &'a str,
}

impl Endpoint<'_> {
    /// Pings another endpoint once by name, from inside this one.
    fn ping(&self, to: &str) -> Result<Output> {
        let (name, ping) = (self.name, "ping -c 1 -W 1");
        match self.client {
            Client::Docker(engine) => engine.docker(&format!("exec {name} {ping} {to}")),
            Client::Podman(podman) => podman.call(&format!("exec {name} {ping} {to}")),
            Client::Swarm(host) => host.ctl(&format!("exec {name} -- {ping} {to}")),
        }
    }

    fn remove(&self) -> Result<()> {
        let words = format!("{} {}", self.remove_command, self.name);
        let said = match self.client {
            Client::Docker(engine) => engine.docker(&words),
            Client::Podman(podman) => podman.call(&words),
            Client::Swarm(host) => host.ctl(&words),
        };
        said?.ok().map(drop)
    }
}

/// Each kind of endpoint pings each other kind across hosts, and some pairs are also on the same host.
#[test]
fn every_kind_of_endpoint_pings_every_other_by_name() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let engine = Engine::start_on(h1, w.dir())?;
        let podman = h2.podman()?;
        podman.add_cluster_network("my_net")?;
        eventually("the engine has the network", || engine.docker("network inspect my_net")?.ok())?;

        let flags = "--network my_net";
        engine.run("docker1", flags)?;
        podman.run("podman2", flags)?;
        h3.run("run3", flags)?;
        h1.attach("bare1", flags)?;
        h2.attach("bare2", flags)?;
        let mut endpoints = vec![
            Endpoint { name: "docker1", client: Client::Docker(&engine), remove_command: "rm -f" },
            Endpoint { name: "podman2", client: Client::Podman(&podman), remove_command: "rm -f -t 0" },
            Endpoint { name: "run3", client: Client::Swarm(h3), remove_command: "rm -f" },
            Endpoint { name: "bare1", client: Client::Swarm(h1), remove_command: "detach" },
            Endpoint { name: "bare2", client: Client::Swarm(h2), remove_command: "detach" },
        ];
        for from in &endpoints {
            for to in endpoints.iter().filter(|to| to.name != from.name) {
                eventually(&format!("{} pings {}", from.name, to.name), || from.ping(to.name)?.ok())?;
            }
        }

        while let Some(gone) = endpoints.pop() {
            gone.remove()?;
            for from in &endpoints {
                eventually(&format!("{} knows no {}", from.name, gone.name), || {
                    // `ping` prints `PING` as soon as it has found the address.
                    let said = from.ping(gone.name)?;
                    ensure!(!said.stdout.contains("PING"), "{said}");
                    said.fails().map(drop)
                })?;
            }
        }
        eventually("no endpoint is left", || {
            let network = h1.network("my_net")?;
            let left = network["Containers"].as_object().map_or(0, |all| all.len());
            ensure!(left == 0, "{network}");
            Ok(())
        })
    });
}
