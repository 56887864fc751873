//! Runs a proxy and its peers in a random order, and checks after each step that visitors find every site.

use super::linked::{SOCKET, on, proxy, service};
use super::site_trials::on_network;
use super::*;
use alloc::collections::BTreeSet;

/// The simulations of each case. They differ in the order of the plans, pulls, starts and exits.
pub(super) const SEEDS: u128 = 3;
pub(super) const STEPS: usize = 400;

/// The proxy is service 1.
pub(super) fn shop() -> [StoredSpec; 3] {
    [proxy(&[SOCKET]), service("shop_app", &[]), service("shop_api", &[])]
}

pub(super) fn stopping_first(mut spec: StoredSpec) -> StoredSpec {
    spec.document = r#"{"UpdateConfig":{"Order":"stop-first"}}"#.into();
    spec
}

impl Cluster {
    pub(super) fn write_uploads_of_writers(&mut self) {
        let is_writer = |n: &u64| swarm_services::has_writable_data(&self.service(*n).spec);
        self.write_uploads(&Vec::from_iter((1..=3).filter(is_writer)));
    }

    pub(super) fn drain_h0(&mut self, keeps_stuck_tasks: bool) {
        let update =
            NodeUpdate { availability: Some(Availability::Drain), keeps_stuck_tasks, ..Default::default() };
        self.ask(Command::UpdateNode(UpdateNode { node: id(0), update, if_revision: None }));
    }

    /// Every running task listens, and the proxy's pages work.
    fn report_requests(&mut self) {
        for task in Vec::from_iter(self.state.tasks().filter(|task| task.is_running()).cloned()) {
            let http_ports = BTreeSet::from_iter((task.service == id(1)).then_some(80));
            if !task.status.start.serves.listens {
                self.report_serving(task.id, &Serving { listens: true, http_ports, ..Serving::default() });
            } else if task.is_rechecked && task.status.start.recheck.is_none() {
                self.report_page(&task, false);
            }
        }
    }
}

pub(super) struct Visits {
    pub(super) cluster: Cluster,
    /// The services that have to be reachable at all times.
    pub(super) sites: Vec<u64>,
    pub(super) seed: u128,
    pub(super) drawn: u128,
}

impl Visits {
    pub(super) fn new(specs: impl IntoIterator<Item = StoredSpec>, sites: &[u64], seed: u128) -> Self {
        let mut cluster = Cluster::new();
        cluster.create_network(7, NetworkSpec::new("back".parse().unwrap(), Driver::Overlay));
        for (n, spec) in (1..).zip(specs) {
            cluster.create(n, on_network(spec));
            cluster.settle();
        }
        cluster.report_requests();
        Self { cluster, sites: sites.into(), seed, drawn: seed << 32 }
    }

    /// In each step, one service is planned, one task does what it is told, or a volume move or the clock advances.
    pub(super) fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            let services = Vec::from_iter(self.cluster.state.services().cloned());
            let tasks = self.cluster.state.tasks().filter(|task| !task.status.state.is_final());
            let tasks = Vec::from_iter(tasks.cloned());
            let [service, task] = [services.len(), tasks.len()].map(|count| below(&mut self.drawn, count));
            match below(&mut self.drawn, 5) {
                0 | 1 => _ = self.cluster.lead_service(&services[service]),
                2 | 3 => _ = self.cluster.work_on(&tasks[task]),
                _ if self.cluster.drive_move() => {}
                _ => self.cluster.now_ms += 1_000,
            }
            self.cluster.report_requests();
            self.check();
        }
    }

    pub(super) fn finish<const N: usize>(&mut self) -> [String; N] {
        self.run(STEPS);
        self.cluster.settle();
        self.check();
        self.cluster.places()
    }

    /// A proxy that is told to stop still has visitors, unless its successor has taken them all.
    fn check(&self) {
        let state = &self.cluster.state;
        for proxy in state.tasks_of(&id(1)).filter(|task| task.is_running() && !task.is_fallback) {
            for site in self.sites.iter().copied() {
                let is_served = |task: &Task| task.node == proxy.node && task.is_running();
                assert!(
                    self.cluster.live(site).iter().any(is_served),
                    "seed {}: the proxy on {} misses service {site}: {:?}",
                    self.seed,
                    state.hostname(proxy.node),
                    self.cluster.running()
                );
            }
        }
    }

    pub(super) fn pinned_to_h2(&self, n: u64) -> StoredSpec {
        let spec = on("h2", (*self.cluster.service(n).spec).clone());
        StoredSpec { template: format!("{} ", spec.template).into(), ..spec }
    }

    pub(super) fn pin_to_h2(&mut self, n: u64) {
        self.cluster.update_safely(n, self.pinned_to_h2(n));
    }
}
