//! The hosts that the measurements share: three with our daemon, three with Docker, two without a daemon, and three
//! for etcd. Each group is started when the first row needs it.

use crate::client::Client;
use crate::interrupt;
use crate::peers::docker::Engine;
use crate::stopwatch;
use anyhow::{Context, Result};
use std::cell::{Cell, OnceCell};
use std::time::Duration;
use swarm_tests::docker::image;
use swarm_tests::host::binary;
use swarm_tests::world::start_cluster;
use swarm_tests::{Host, Setup, World, eventually};

/// The number of hosts with our daemon. Docker has as many.
pub const HOSTS: usize = 3;

pub struct Rig {
    // Fields are dropped in this order: engines before the wire they are connected to.
    engines: OnceCell<Vec<Engine>>,
    pub world: World,
    formed: Cell<bool>,
    swarm_formed: Cell<bool>,
}

impl Rig {
    pub fn new() -> Result<Self> {
        let world =
            World::new(&Setup::named(&["h1", "h2", "h3", "v1", "v2", "e1", "e2", "e3"]).quick_elections())?;
        interrupt::register_world(&world);
        Ok(Self { engines: OnceCell::new(), world, formed: Cell::new(false), swarm_formed: Cell::new(false) })
    }

    pub fn host(&self, number: usize) -> &Host {
        self.world.host(number)
    }

    pub fn ours(&self) -> &[Host] {
        &self.world.hosts()[..HOSTS]
    }

    /// The two hosts without a daemon.
    pub fn hosts_without_daemon(&self) -> [&Host; 2] {
        [self.host(HOSTS + 1), self.host(HOSTS + 2)]
    }

    /// The three hosts for etcd.
    pub fn etcd_hosts(&self) -> &[Host] {
        &self.world.hosts()[HOSTS + 2..]
    }

    /// Docker's hosts, each with a running engine and the image.
    pub fn engines(&self) -> Result<&[Engine]> {
        if self.engines.get().is_none() {
            let engines = (1..=HOSTS).map(|n| Engine::new(&self.world, n)).collect::<Result<Vec<_>>>()?;
            let tar = image(self.world.dir())?;
            for engine in &engines {
                engine.start()?;
                engine.import(&tar)?;
            }
            let _ = self.engines.set(engines);
        }
        Ok(self.engines.get().context("no engines")?)
    }

    /// Our hosts as a cluster with one manager and two workers.
    pub fn cluster(&self) -> Result<&[Host]> {
        if !self.formed.replace(true) {
            self.world.form_first(HOSTS, &["worker", "worker"])?;
        }
        Ok(self.ours())
    }

    /// Our hosts as three managers. [`Rig::dissolve`] takes the cluster apart again.
    pub fn managers(&self) -> Result<&[Host]> {
        self.world.form_first(HOSTS, &["manager", "manager"])?;
        Ok(self.ours())
    }

    /// A second cluster of three managers, on the hosts for etcd. [`Rig::dissolve`] takes it apart again.
    pub fn second_managers(&self) -> Result<&[Host]> {
        let hosts = self.etcd_hosts();
        start_cluster(hosts, &["manager", "manager"])?;
        Ok(hosts)
    }

    /// Takes the hosts out of their cluster and stops their daemons, so that the next measurement can start them
    /// anew.
    pub fn dissolve(hosts: &[Host]) -> Result<()> {
        hosts.iter().try_for_each(|host| {
            host.ctl("leave --force")?.ok()?;
            host.stop()
        })
    }

    /// Docker's hosts as a swarm with one manager and two workers.
    pub fn swarm(&self) -> Result<&[Engine]> {
        let engines = self.engines()?;
        if !self.swarm_formed.replace(true) {
            let [first, others @ ..] = engines else { return Ok(engines) };
            first.docker(&format!("swarm init --advertise-addr {}", first.ip))?;
            for other in others {
                other.docker(&join_words(first, "worker")?)?;
            }
            eventually("Docker's nodes are ready", || {
                let nodes = first.docker("node ls --format {{.Status}}")?.1;
                anyhow::ensure!(nodes.matches("Ready").count() == HOSTS, "{nodes}");
                Ok(())
            })?;
        }
        Ok(engines)
    }

    /// Both clusters. Both are formed before the first measurement, so that neither is still busy with forming.
    pub fn clusters(&self) -> Result<(&[Host], &[Engine])> {
        Ok((self.cluster()?, self.swarm()?))
    }

    pub fn client(&self, number: usize) -> Result<Client> {
        Client::of(self.host(number))
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        drop(self.engines.take());
        interrupt::unregister_world(&self.world);
    }
}

/// The arguments of Docker's `swarm join …`.
pub fn join_words(manager: &Engine, role: &str) -> Result<String> {
    let token = manager.docker(&format!("swarm join-token -q {role}"))?.1;
    Ok(format!("swarm join --token {} {}:2377", token.trim(), manager.ip))
}

/// Runs `swarmctl` with these arguments. Returns the time, measured inside the host, and the output.
pub fn swarmctl(host: &Host, words: &str) -> Result<(Duration, String)> {
    let args: Vec<&str> = words.split_whitespace().collect();
    stopwatch::timed(&host.space, &binary("swarmctl")?, &args)
        .with_context(|| format!("{}: swarmctl {words}", host.name))
}
