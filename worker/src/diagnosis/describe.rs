//! Describes this node for a bug report. The text must contain no secrets: no keys or tokens, and no commands of sandboxes, whose arguments
//! may be passwords.

use super::status::status_of;
use crate::context::WorkerContext;
use crate::store::Sandbox;
use std::fmt::Write;
use swarm_proto::v1;

/// The maximum number of characters of a file, so that the answer does not keep the session busy for long.
const MAX_CHARACTERS: usize = 96 * 1024;

pub(crate) async fn describe(worker: &WorkerContext) -> v1::Description {
    let files = [
        ("node.txt", node(worker)),
        (
            "sandboxes.txt",
            worker.sandboxes.store.read(|contents| contents.sandboxes.values().map(sandbox).collect()),
        ),
        ("kernel.txt", worker.kernel.reconciler.describe().await),
        ("swarmd.log", (worker.config.recent_log)()),
    ];
    let file = |(name, text): (&str, String)| v1::TextFile { name: name.to_owned(), text: shortened(text) };
    v1::Description { files: files.map(file).into() }
}

fn shortened(text: String) -> String {
    if text.chars().count() <= MAX_CHARACTERS {
        return text;
    }
    text.chars().take(MAX_CHARACTERS).chain("\n(truncated)\n".chars()).collect()
}

fn node(worker: &WorkerContext) -> String {
    let config = &worker.config;
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let status = status_of(worker);
    format!(
        "hostname: {}\nnode: {}\nswarmd: {}\nfeature level: {}\nkernel: {}\n\n{status:#?}\n",
        config.hostname,
        config.node,
        config.version,
        config.features,
        kernel.trim()
    )
}

fn sandbox(sandbox: &Sandbox) -> String {
    let Sandbox { id, name, origin, phase, created_ms, gateway, links, ports, .. } = sandbox;
    let mut text =
        format!("{name} {id}\n  {origin:?}, {phase:?}, created {}\n", swarm_model::rfc3339(*created_ms));
    if let Some(gateway) = gateway {
        let _ = writeln!(text, "  gateway bridge: {gateway}");
    }
    for link in links {
        let _ = writeln!(
            text,
            "  {}: endpoint {} on {}, {:?}",
            link.ifname,
            link.endpoint,
            link.reference,
            link.stage()
        );
    }
    for port in ports {
        let _ = writeln!(text, "  published: {port:?}");
    }
    text
}
