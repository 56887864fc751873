//! Remembers what the held tasks of a rollout have measured on their nodes, also after those tasks are gone.
//!
//! A new leader knows less, and may try a node a second time.

use crate::slots::{ServiceView, SlotView};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{NodeId, Revision};

/// Each node that is tried has to load the image.
const MAX_SHORT_NODES: usize = 4;

#[derive(Debug, Clone, Default)]
pub struct MemoryReports {
    version: Revision,
    /// The most that a task of the service uses on any node.
    pub task_bytes: u64,
    free_bytes: BTreeMap<NodeId, u64>,
}

impl MemoryReports {
    pub fn observe(&mut self, view: &ServiceView<'_>) {
        let service = view.service;
        if self.version != service.version || !service.is_in_update() {
            *self = Self { version: service.version, ..Self::default() };
        }
        let tasks = view.wanted.iter().filter(|_| service.is_in_update()).flat_map(SlotView::live);
        for task in tasks.filter(|task| task.version == service.version) {
            if let Some(headroom) = task.status.start.headroom {
                self.task_bytes = self.task_bytes.max(headroom.task_bytes);
                self.free_bytes.insert(task.node, headroom.free_bytes);
            }
        }
    }

    /// The nodes that lack the memory for another task. `None` once enough nodes have been tried.
    pub fn short_nodes(&self) -> Option<Vec<NodeId>> {
        let short = self.free_bytes.iter().filter(|(_, free_bytes)| **free_bytes < self.task_bytes);
        Some(Vec::from_iter(short.map(|(node, _)| *node))).filter(|nodes| nodes.len() < MAX_SHORT_NODES)
    }
}
