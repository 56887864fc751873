//! With the safe defaults, a new task has to serve what the old ones have served.

use super::hooks::MINUTE_MS;
use super::side_by_side::{SAFE, site};
use super::*;
use serde_json::{Value, json};

/// The changes to [`site`], and what its tasks then serve.
type Exposure = (Vec<(&'static str, Value)>, Serving);

fn published(published: u16, target: u16) -> Exposure {
    let spec = vec![("/EndpointSpec/Ports", json!([{ "TargetPort": target, "PublishedPort": published }]))];
    let ports = [PublishedPort { protocol: Protocol::Tcp, published, target }].into();
    (spec, Serving { ports, http_ports: [published].into(), ..Serving::default() })
}

fn routed(host: &str, target: u16) -> Exposure {
    let route = json!(format!("{host}:{target}/http"));
    let spec = vec![("/EndpointSpec", json!({})), ("/Labels/swarm.route.0", route)];
    (spec, Serving { routes: [host.into()].into(), ..Serving::default() })
}

impl Cluster {
    pub(super) fn report_serving(&mut self, task: TaskId, serves: &Serving) {
        let start = StartStatus { serves: serves.clone(), ..StartStatus::default() };
        self.report_status(task, |status| TaskStatus { start, ..status });
    }

    /// Returns the duties of the tasks of `spec`, whose image is v2, if all those of v1 have served this.
    fn duties_after(&mut self, served: &Serving, spec: StoredSpec) -> Vec<Serving> {
        for task in self.ids_with("v1") {
            self.report_serving(task, served);
        }
        self.deploy_as(spec, SAFE);
        self.tasks_with("v2").into_iter().map(|task| task.must_serve).collect()
    }
}

#[test]
fn new_task_has_to_serve_what_the_old_ones_have_served() {
    let served = Serving { routes: ["shop.test".into()].into(), ..published(80, 80).1 };
    let duties = Cluster::serving(site("v1", &[])).duties_after(&served, site("v2", &[]));
    assert_eq!(duties, vec![served; 3]);
}

#[test]
fn protocol_that_one_replica_has_shown_holds_for_all() {
    let served = published(80, 80).1;
    let mut cluster = Cluster::serving(site("v1", &[]));
    for task in cluster.ids_with("v1") {
        cluster.report_serving(task, &Serving { http_ports: [].into(), ..served.clone() });
    }
    cluster.report_serving(cluster.ids_with("v1")[1], &served);
    cluster.deploy_as(site("v2", &[]), SAFE);
    assert!(cluster.tasks_with("v2").iter().map(|task| &task.must_serve).eq([&served; 3]));
}

#[test]
fn backend_has_to_listen_again_and_starts_first_if_a_site_can_call_it() {
    for (has_site, images) in [(false, "v2"), (true, "v1 v2")] {
        let mut cluster = Cluster::new();
        cluster.create_network(7, NetworkSpec::new("back".parse().unwrap(), Driver::Overlay));
        let networks = vec![ServiceNetwork { network: id(7), aliases: Vec::new(), macvlan: None }];
        let one = [("/EndpointSpec", json!({})), ("/Mode/Replicated/Replicas", json!(1))];
        let backend = |image| StoredSpec { networks: networks.clone(), ..site(image, &one) };
        cluster.create(1, backend("v1"));
        if has_site {
            let proxy = site("p1", &[("/Name", json!("proxy"))]);
            cluster.create(2, StoredSpec { networks: networks.clone(), ..proxy });
        }
        cluster.run_for(MINUTE_MS);
        let duties = cluster.duties_after(&Serving { listens: true, ..Serving::default() }, backend("v2"));
        assert_eq!((cluster.images().as_str(), duties[0].listens), (images, has_site));
    }
}

#[test]
fn new_route_or_port_has_to_serve_what_the_former_one_did() {
    for (before, served) in [published(8080, 80), routed("a.test", 80)] {
        for (after, expected) in
            [published(8081, 80), published(8081, 90), routed("b.test", 80), routed("b.test", 90)]
        {
            let duties =
                Cluster::serving(site("v1", &before)).duties_after(&served, site("v2", &after)).remove(0);
            assert_eq!(duties.ports, expected.ports, "{before:?} {after:?}");
            assert!(duties.routes.is_superset(&expected.routes), "{duties:?}");
            assert!(duties.http_ports.is_superset(&expected.http_ports), "{duties:?}");
        }
    }
}

#[test]
fn sites_behind_tls_are_passed_on_unless_the_service_gives_up_its_ports() {
    let (mesh, mut served) = published(443, 443);
    served.https_sites.insert(HttpsSite { host: "a.test".parse().ok(), port: 443 });
    let in_host_mode = json!([{ "TargetPort": 443, "PublishedPort": 443, "PublishMode": "host" }]);
    for (after, is_kept) in [
        (mesh.clone(), true),
        (vec![("/EndpointSpec/Ports", in_host_mode)], true),
        (vec![("/EndpointSpec", json!({}))], false),
    ] {
        let duties = Cluster::serving(site("v1", &mesh)).duties_after(&served, site("v2", &after)).remove(0);
        assert_eq!(duties.https_sites == served.https_sites, is_kept, "{after:?}");
        assert_eq!(duties.listens || !duties.ports.is_empty(), is_kept, "{after:?}");
    }
}
