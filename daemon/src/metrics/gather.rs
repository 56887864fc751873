//! Collects this host's metrics. Their names must not change, because dashboards and alerts use them.

use super::networks::of_networks;
use super::routes::of_routes;
use super::tasks::of_tasks;
use super::text::{Kind, Metric, number};
use crate::daemon::{Daemon, Phase};
use crate::node::running::RunningNode;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_health::Finding;
use swarm_identity::OpenCounts;
use swarm_manager::Figures;
use swarm_model::Role;
use swarm_worker::WorkerHandle;

pub async fn samples(daemon: &Daemon) -> Vec<Metric> {
    let phase = daemon.phase();
    let mut metrics = vec![
        labeled_gauge("swarmd_build_info", "Always 1, labeled with the daemon's version.")
            .by("version", [(env!("CARGO_PKG_VERSION"), 1)]),
        labeled_gauge(
            "swarmd_membership",
            "1 for this host's current membership state, 0 for the other states.",
        )
        .by("state", memberships(&phase)),
    ];
    metrics.extend(of_heap().await);
    match phase {
        Phase::Member(running) => {
            metrics.extend(of_member(&running));
            metrics.extend(of_networks(&running.worker.network_figures().await));
            metrics.extend(of_tasks(&running.worker.task_figures().await));
            metrics.push(of_routes(running.worker.response_counts().await));
        }
        Phase::Locked(locked) => {
            metrics.extend(of_worker(&locked.worker));
            metrics.extend(of_networks(&locked.worker.network_figures().await));
            metrics.extend(of_tasks(&locked.worker.task_figures().await));
            metrics.push(of_routes(locked.worker.response_counts().await));
        }
        Phase::Outside { .. } | Phase::Joining(_) => {}
    }
    metrics
}

async fn of_heap() -> Option<Metric> {
    let bytes = tokio::task::spawn_blocking(swarm_netns::heap_bytes_in_use).await.ok()??;
    Some(Metric::gauge(
        "swarmd_heap_bytes",
        "Memory that the daemon has allocated and not freed.",
        number(bytes),
    ))
}

/// A gauge without samples. The caller adds one for each set of labels.
fn labeled_gauge(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, help, samples: Vec::new() }
}

/// Like `labeled_gauge`, for a counter.
fn labeled_counter(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Counter, help, samples: Vec::new() }
}

fn memberships(phase: &Phase) -> [(&'static str, u64); 5] {
    let current = match phase {
        Phase::Outside { .. } => "inactive",
        Phase::Joining(_) => "pending",
        Phase::Member(running) if running.member().role == Role::Manager => "manager",
        Phase::Member(_) => "worker",
        Phase::Locked(_) => "locked",
    };
    ["inactive", "pending", "worker", "manager", "locked"].map(|state| (state, u64::from(state == current)))
}

fn of_member(running: &RunningNode) -> Vec<Metric> {
    let mut metrics = of_certificate(running);
    let findings = running.worker.health().findings();
    metrics.push(count_findings(
        "swarmd_findings",
        "Problems that this node has found, by kind.",
        findings.iter(),
    ));
    metrics.extend(of_worker(&running.worker));
    if let Some(server) = running.manager_server() {
        let figures = server.manager.figures();
        metrics.extend(of_manager(&figures));
        metrics.extend(of_site_certificates(&figures));
        metrics.extend(of_backups(&figures));
        metrics.extend(of_port(server.connections.counts()));
    }
    metrics
}

fn count_findings<'a>(
    name: &'static str,
    help: &'static str,
    findings: impl Iterator<Item = &'a Finding>,
) -> Metric {
    let mut kinds: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for finding in findings {
        *kinds.entry((&finding.code, finding.severity.as_str())).or_default() += 1;
    }
    let sample = |((code, severity), count): ((&str, &str), u64)| {
        (vec![("code", code.to_owned()), ("severity", severity.to_owned())], number(count))
    };
    Metric { samples: kinds.into_iter().map(sample).collect(), ..labeled_gauge(name, help) }
}

fn of_certificate(running: &RunningNode) -> Vec<Metric> {
    let renewals = &running.renewals;
    let failing = !renewals.last_error().is_empty();
    vec![
        Metric::gauge(
            "swarmd_certificate_expiry_timestamp_seconds",
            "Expiry time of this node's certificate, in seconds since the Unix epoch.",
            number(running.credentials.validity().until_ms / 1000),
        ),
        Metric::gauge(
            "swarmd_certificate_renewal_failing",
            "1 while this node's certificate cannot be renewed.",
            number(u64::from(failing)),
        ),
        Metric::counter(
            "swarmd_certificate_renewals_total",
            "Renewals of this node's certificate.",
            renewals.done(),
        ),
        Metric::counter(
            "swarmd_certificate_renewal_failures_total",
            "Failed attempts to renew this node's certificate or update its root CAs.",
            renewals.failed(),
        ),
    ]
}

fn of_worker(worker: &WorkerHandle) -> Vec<Metric> {
    let status = worker.status();
    let mut metrics = vec![
        Metric::gauge(
            "swarmd_session_open",
            "1 while this node has a session with a manager.",
            number(u64::from(status.session_manager.is_some())),
        ),
        Metric::gauge(
            "swarmd_assignment_revision",
            "The cluster's revision in this node's assignment.",
            number(status.revision),
        ),
        Metric::gauge("swarmd_sandboxes", "Sandboxes on this host.", number(status.sandboxes as u64)),
        Metric::gauge(
            "swarmd_reconcile_failing",
            "1 while the kernel differs from the desired state.",
            number(u64::from(!status.last_error.is_empty())),
        ),
        Metric::counter(
            "swarmd_reconcile_repairs_total",
            "Kernel objects repaired after an external change.",
            status.repairs,
        ),
        Metric::counter("swarmd_reconcile_errors_total", "Failed kernel operations.", status.failures),
        labeled_counter("swarmd_dns_queries_total", "DNS queries from sandboxes.")
            .by("result", [("answered", status.names_answered), ("forwarded", status.names_forwarded)]),
    ];
    if let Some(ahead_ms) = status.clock_ahead_ms {
        let seconds = Duration::from_millis(ahead_ms.unsigned_abs()).as_secs_f64();
        metrics.push(Metric::gauge(
            "swarmd_clock_ahead_seconds",
            "How far this host's clock is ahead of its manager's.",
            if ahead_ms < 0 { -seconds } else { seconds },
        ));
    }
    metrics
}

fn of_manager(figures: &Figures) -> Vec<Metric> {
    let flag = |value: bool| number(u64::from(value));
    let round_trip = |(node, took): (&String, &Duration)| (vec![("node", node.clone())], took.as_secs_f64());
    let nodes = figures.nodes.iter().map(|(state, count)| (state, *count as u64));
    vec![
        Metric::gauge("swarmd_raft_leads", "1 on the leader.", flag(figures.leads)),
        Metric::gauge(
            "swarmd_raft_has_leader",
            "1 while this manager knows a leader.",
            flag(figures.has_leader),
        ),
        Metric::gauge("swarmd_raft_term", "Current Raft term.", number(figures.term)),
        Metric::gauge("swarmd_raft_applied_index", "Last applied Raft index.", number(figures.applied)),
        Metric::gauge(
            "swarmd_raft_last_index",
            "Index of the last entry in this manager's Raft log.",
            number(figures.last_index),
        ),
        Metric::gauge("swarmd_raft_voters", "Voting managers.", number(figures.voters as u64)),
        Metric::gauge(
            "swarmd_sessions",
            "Open node sessions on this manager.",
            number(figures.sessions as u64),
        ),
        labeled_gauge("swarmd_nodes", "Nodes in the cluster, by state.").by("state", nodes),
        Metric {
            samples: figures.round_trips.iter().map(round_trip).collect(),
            ..labeled_gauge(
                "swarmd_round_trip_seconds",
                "Latest round-trip time between this manager and each other node.",
            )
        },
        Metric::gauge("swarmd_networks", "Networks in the cluster.", number(figures.networks as u64)),
        Metric::gauge("swarmd_endpoints", "Endpoints in the cluster.", number(figures.endpoints as u64)),
        Metric::gauge(
            "swarmd_image_storage_bytes",
            "Compressed size of the cluster's images.",
            number(figures.image_bytes),
        ),
        Metric::gauge(
            "swarmd_image_storage_limit_bytes",
            "Limit of the compressed size of the cluster's images.",
            number(figures.image_limit_bytes),
        ),
        Metric::gauge(
            "swarmd_images_missing",
            "Images of which this manager has no complete copy.",
            number(figures.missing_images as u64),
        ),
        service_containers(
            "swarmd_service_containers_running",
            "Running tasks, by service.",
            figures.services.iter().map(|(service, [running, _])| (service, *running)),
        ),
        service_containers(
            "swarmd_service_containers_wanted",
            "Desired tasks, by service. For a job, the tasks that have not completed, up to its concurrency.",
            figures.services.iter().map(|(service, [_, wanted])| (service, *wanted)),
        ),
        count_findings(
            "swarmd_cluster_findings",
            "Problems in the whole cluster, by kind. Each cause counts once, and all managers report the same value.",
            figures.findings.iter().map(|merged| &merged.finding),
        ),
        Metric::counter("swarmd_audit_lines_total", "Lines written to the audit log.", figures.audit_lines),
        Metric::counter(
            "swarmd_audit_lines_lost_total",
            "Calls missing from the audit log because it could not keep up, or because too many unauthenticated clients were rejected.",
            figures.audit_lines_lost,
        ),
    ]
}

fn of_backups(figures: &Figures) -> [Metric; 3] {
    let mut failing = labeled_gauge(
        "swarmd_backup_failing",
        "1 while a volume's backup has failed, is overdue or is paused. Empty labels stand for the cluster's state.",
    );
    let mut last = labeled_gauge(
        "swarmd_backup_last_success_timestamp_seconds",
        "Start of the last successful backup, in seconds since the Unix epoch.",
    );
    let mut pause = labeled_gauge(
        "swarmd_backup_pause_seconds",
        "How long the last successful backup paused the volume's writers.",
    );
    for backup in &figures.backups {
        let labels = vec![("volume", backup.volume.clone()), ("node", backup.host.clone())];
        last.samples.extend(backup.success.map(|success| (labels.clone(), number(success.at_ms / 1000))));
        pause
            .samples
            .extend(backup.success.map(|success| (labels.clone(), number(success.pause_ms) / 1000.0)));
        failing.samples.push((labels, number(backup.is_failing.into())));
    }
    [failing, last, pause]
}

fn of_site_certificates(figures: &Figures) -> [Metric; 2] {
    let certificates = || figures.site_certificates.iter();
    [
        labeled_gauge(
            "swarmd_site_certificate_expiry_timestamp_seconds",
            "Expiry time of the certificate of each host with routes, in seconds since the Unix epoch.",
        )
        .by("host", certificates().map(|(host, validity)| (host, validity.not_after_ms / 1000))),
        labeled_gauge(
            "swarmd_site_certificate_issued_timestamp_seconds",
            "Start of the validity of the certificate of each host with routes, in seconds since the Unix epoch.",
        )
        .by("host", certificates().map(|(host, validity)| (host, validity.not_before_ms / 1000))),
    ]
}

fn service_containers<'a>(
    name: &'static str,
    help: &'static str,
    services: impl Iterator<Item = (&'a String, usize)>,
) -> Metric {
    let sample =
        |(service, count): (&String, usize)| (vec![("service", service.clone())], number(count as u64));
    Metric { samples: services.map(sample).collect(), ..labeled_gauge(name, help) }
}

fn of_port(counts: OpenCounts) -> Vec<Metric> {
    vec![
        labeled_counter("swarmd_handshakes_total", "TLS handshakes at this manager's port.")
            .by("result", [("accepted", counts.accepted), ("refused", counts.refused)]),
        labeled_gauge("swarmd_connections", "Open connections at this manager's port.").by(
            "of",
            [
                ("members", counts.members as u64),
                ("strangers", counts.unauthenticated as u64),
                ("handshakes", counts.handshakes as u64),
            ],
        ),
    ]
}
