//! Predicts whether an update takes a site down until its new task has started, and says why.

use crate::choose::{Candidates, Request};
use crate::load::Loads;
use crate::slots::{ServiceView, SlotView};
use crate::strategy::{leaves_it_to_defaults, shares_data};
use alloc::format;
use alloc::string::String;
use swarm_model::{Service, ServiceMode, StoredSpec, Task, UpdateOrder};
use swarm_services::{TaskTemplate, UpdateSettings};
use swarm_state::State;

/// For an update to `spec` that has another container, with the safe defaults. `None` unless the site's only task has to stop first.
pub fn why_site_stops(state: &State, service: &Service, spec: &StoredSpec, now_ms: u64) -> Option<String> {
    let view = ServiceView::new(state, service, now_ms);
    let mut running = view.wanted.iter().flat_map(SlotView::live).filter(|task| task.is_running());
    let old = running.next().filter(|_| running.next().is_none() && view.wanted.len() == 1)?;
    let has_one_task = matches!(spec.mode, ServiceMode::Replicated { replicas: 1 } | ServiceMode::Global);
    let has_public_host_port = spec.host_ports().any(|port| port.ip.is_none_or(|ip| !ip.is_loopback()));
    if !(spec.is_site() || has_public_host_port) || !has_one_task {
        return None;
    }
    let is_default = leaves_it_to_defaults(spec, UpdateSettings::of(spec));
    let new_container = state.revision() + 1;
    let has_data = if is_default {
        shares_data(state, service, spec, new_container)
    } else {
        !spec.local_volumes.is_empty()
    };
    if has_data {
        Some(format!("two tasks must not use {} at once", data_of(old, spec)))
    } else if !is_default && spec.update.order == UpdateOrder::StopFirst {
        Some("its update_config does not have the order start-first".into())
    } else if is_default && !spec.is_site() {
        Some("its ports are in host mode".into())
    } else {
        lack_of_room(&view, old, spec)
    }
}

fn data_of(old: &Task, spec: &StoredSpec) -> String {
    let declared = TaskTemplate::parse(&spec.template).unwrap_or_default().data(&[]);
    match (declared.first(), old.status.data.anonymous_paths.first()) {
        (Some(data), _) => format!("{data}"),
        (None, Some(path)) => format!("the anonymous volume at {path}"),
        (None, None) => "its data".into(),
    }
}

fn lack_of_room<'a>(view: &ServiceView<'a>, old: &'a Task, spec: &'a StoredSpec) -> Option<String> {
    let request = Request {
        slot: old.slot_id(),
        version: view.service.version,
        spec,
        replaces: &[old],
        stops_first: false,
        destination: None,
    };
    let mut candidates = Candidates::new(view, Loads::new(view));
    let choice = candidates.choose(&request).ok()?;
    if choice.needs_their_room && candidates.is_linked(request.version, spec) {
        return Some(
            "it stays with its linked services, on a node that has no room for a second task".into(),
        );
    }
    choice.needs_their_room.then(|| match spec.fixed_host_ports().next() {
        Some(port) => format!("no other node has host port {port} free"),
        None if spec.placement.most_on_node.is_some() => {
            "max_replicas_per_node leaves no room for a second task".into()
        }
        None => "no node has room for the reservations of a second task".into(),
    })
}
