//! Rules for changing the settings, and for replacing the root CA.
//!
//! A rotation ends when every node has reported in its session that it trusts the new root and uses a certificate of it. So a
//! node that is offline delays the rotation. It must not be left behind, because managers accept no certificate of a removed root,
//! not even within the grace period for expired certificates. An operator who does not want to wait for a node removes it with
//! `node rm`, which also ends its membership. The nodes that have reported are listed in the rotation, so a second rotation begins
//! with an empty list.
//!
//! Certificates are only text here. The proposer has checked them.

use super::cluster::MAX_PEM_BYTES;
use super::{Step, access, backups, encryption, routes};
use crate::size::check_text;
use crate::{Event, Refusal, Reply, RotateRoot};
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Cluster, ClusterSettings, NodeId, RootRotation, SettingsChange};

pub fn update_settings(step: &mut Step<'_>, change: &SettingsChange) -> Result<Reply, Refusal> {
    let settings = change.applied_to(&cluster(step)?.settings);
    settings.check().map_err(|e| Refusal::Invalid(e.to_string()))?;
    settings.images.check().map_err(Refusal::Invalid)?;
    encryption::check_change(step.state, change, &settings)?;
    let http = step.state.http_settings();
    if settings.http != http {
        routes::check_settings(step.state, &settings.http)?;
        step.events.push(Event::CertificatesChanged);
        if settings.http.edge_constraints != http.edge_constraints {
            step.events.push(Event::EdgeChanged);
        }
    }
    if settings.images != step.state.image_settings() {
        step.events.push(Event::ImagesChanged);
    }
    if settings.is_scheduling_paused != step.state.is_scheduling_paused() {
        // While scheduling is paused, every task is assigned as held, so each one changes.
        let tasks = step.state.tasks().map(|task| Event::TaskChanged { task: task.id, node: task.node });
        step.events.extend(tasks);
        if !settings.is_scheduling_paused {
            backups::migrations::await_dependencies(step);
        }
    }
    if !change.added_addr_pools.is_empty() {
        step.state.note_manager_routes(&change.avoid);
    }
    change_cluster(step, |cluster| cluster.settings = settings)?;
    if let Some(turns_on) = change.encrypts {
        encryption::begin_switch(step, turns_on);
    }
    Ok(Reply::Done)
}

/// Begins a rotation and replaces an unfinished one. That is safe, because the new root of an unfinished rotation was never the
/// only valid root.
pub fn begin_rotation(step: &mut Step<'_>, rotate: &RotateRoot) -> Result<Reply, Refusal> {
    let current = cluster(step)?;
    if current.root_ca_cert != rotate.replaces {
        return Err(Refusal::RootReplaced);
    }
    if current.root_ca_cert == rotate.root_ca_cert {
        return Err(Refusal::SameRoot);
    }
    let force_rotate = rotate.force_rotate.unwrap_or(current.settings.force_rotate);
    // Each value of `force_rotate` causes one rotation, so a repeated request is rejected.
    if rotate.force_rotate.is_some() && force_rotate <= current.settings.force_rotate {
        return Err(Refusal::RootReplaced);
    }
    check_text("the root certificate", &rotate.root_ca_cert, MAX_PEM_BYTES)?;
    check_text("the root key", &rotate.root_ca_key, MAX_PEM_BYTES)?;
    check_text("the cross certificate", &rotate.cross_cert, MAX_PEM_BYTES)?;
    let change = SettingsChange { cert_expiry_ms: rotate.cert_expiry_ms, ..SettingsChange::default() };
    let settings = ClusterSettings { force_rotate, ..change.applied_to(&current.settings) };
    settings.check().map_err(|e| Refusal::Invalid(e.to_string()))?;
    if let Some(number) = current.rotation.as_ref().map(|rotation| rotation.number) {
        access::abandon_rotation(step, number);
    }
    let rotation = RootRotation {
        number: step.index,
        started_ms: step.wall_ms,
        root_ca_cert: rotate.root_ca_cert.clone(),
        root_ca_key: rotate.root_ca_key.clone(),
        cross_cert: rotate.cross_cert.clone(),
        renewed: BTreeSet::new(),
    };
    change_cluster(step, |cluster| {
        cluster.settings = settings;
        cluster.rotation = Some(rotation);
    })
}

pub fn note_renewed(step: &mut Step<'_>, node: NodeId, number: u64) -> Result<Reply, Refusal> {
    if step.state.node(&node).is_none() {
        return Err(Refusal::NodeNotFound(node.to_string()));
    }
    check_rotation(step, number)?;
    let Some(cluster) = &mut step.state.tables.cluster else { return Err(Refusal::NoCluster) };
    if let Some(rotation) = &mut Arc::make_mut(cluster).rotation {
        rotation.renewed.insert(node);
    }
    // This event is for callers that watch the progress. It changes no node's assignment.
    step.events.push(Event::NodeChanged(node));
    Ok(Reply::Done)
}

/// Removes the old root, once no node needs it.
pub fn finish_rotation(step: &mut Step<'_>, number: u64) -> Result<Reply, Refusal> {
    check_rotation(step, number)?;
    let behind: Vec<_> = step.state.not_renewed().map(|node| node.hostname.clone()).collect();
    if !behind.is_empty() {
        return Err(Refusal::NotRenewed(behind));
    }
    access::mark_outdated(step, number);
    change_cluster(step, |cluster| {
        if let Some(mut rotation) = cluster.rotation.take() {
            // The old certificate and key move into the rotation, which wipes the key when it is dropped.
            core::mem::swap(&mut cluster.root_ca_cert, &mut rotation.root_ca_cert);
            core::mem::swap(&mut cluster.root_ca_key, &mut rotation.root_ca_key);
        }
    })
}

fn check_rotation(step: &Step<'_>, number: u64) -> Result<(), Refusal> {
    match &cluster(step)?.rotation {
        Some(rotation) if rotation.number == number => Ok(()),
        Some(_) | None => Err(Refusal::RotationOver),
    }
}

fn cluster<'a>(step: &'a Step<'_>) -> Result<&'a Cluster, Refusal> {
    step.state.cluster().ok_or(Refusal::NoCluster)
}

fn change_cluster(step: &mut Step<'_>, change: impl FnOnce(&mut Cluster)) -> Result<Reply, Refusal> {
    let Some(cluster) = &mut step.state.tables.cluster else { return Err(Refusal::NoCluster) };
    change(Arc::make_mut(cluster));
    step.events.push(Event::SettingsChanged);
    Ok(Reply::Done)
}
