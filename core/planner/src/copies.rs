//! Finds the nodes that have the same files as the bind mounts of a lost task. The leader asks them only while a slot waits, so a new
//! leader asks again.

use crate::obstacle::unavailability;
use crate::slots::ServiceView;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Node, NodeId, RESCHEDULE_LEVEL, SlotId};
use swarm_services::{Fingerprints, LocalData, LocalFiles};

/// The leader asks these nodes for the fingerprints of these directories, until a plan has another search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopySearch {
    pub paths: BTreeSet<String>,
    pub nodes: BTreeSet<NodeId>,
}

/// The responses to a service's search.
#[derive(Debug, Clone, Default)]
pub struct Copies(BTreeMap<NodeId, Fingerprints>);

impl Copies {
    pub fn note(&mut self, node: NodeId, found: Fingerprints) {
        self.0.insert(node, found);
    }

    /// Forgets the responses that this search would not keep current.
    pub(crate) fn search_for(&mut self, view: &ServiceView<'_>, paths: BTreeSet<String>) -> CopySearch {
        if paths.is_empty() {
            self.0.clear();
            return CopySearch::default();
        }
        let able = view.state.nodes().filter(|node| node.features >= RESCHEDULE_LEVEL);
        let suitable = able.filter(|node| unavailability(node).is_none() && view.suits(node));
        let nodes: BTreeSet<NodeId> = suitable.map(|node| node.id).collect();
        self.0.retain(|node, _| nodes.contains(node));
        CopySearch { paths, nodes }
    }

    /// The most important of the files that a task on this node would lack.
    pub(crate) fn missing_on(&self, node: NodeId, files: &LocalFiles) -> Option<LocalData> {
        files.missing_from(self.0.get(&node).unwrap_or(&Fingerprints::new()))
    }

    /// The nodes that have a copy of something that the slot has on a lost node, each with what it lacks.
    pub(crate) fn nodes_for<'a>(
        &self,
        view: &ServiceView<'a>,
        slot: SlotId,
    ) -> Vec<(&'a Node, Option<LocalData>)> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let Some(task) = view.last_started(slot).filter(|task| view.is_lost(task)) else { return Vec::new() };
        let files = LocalFiles::of(view.service, task);
        let with_copy = self.0.iter().filter(|(_, found)| files.has_copy_in(found));
        with_copy.filter_map(|(id, found)| Some((view.state.node(id)?, files.missing_from(found)))).collect()
    }
}
