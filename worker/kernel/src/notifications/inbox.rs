//! Collects the kernel's notifications until the actor checks them.
//!
//! A notification replaces earlier ones about the same object, so many changes in a short time take little memory.

use super::receive::{EventSocket, Notification, Source};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_model::MacAddr;
use tokio::sync::Notify;

/// The maximum number of notifications kept. If more arrive, all of these are replaced with one [`Notification::Lost`].
const MAX_KEPT: usize = 8192;
/// Most notifications take a few hundred bytes, but one about a link can take a few thousand.
pub(super) const READ_BYTES: usize = 16 * 1024;

#[derive(Default)]
pub struct Inbox {
    notifications: Mutex<BTreeMap<(Source, Subject), Notification>>,
    woken: Notify,
}

/// The object of a notification. A later notification about the same object replaces an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Lost,
    Rules,
    Link(u32),
    /// A link that went down. It is kept apart from [`Subject::Link`], because a link that is up again has still lost its routes.
    WentDown(u32),
    Address(u32, ipnet::IpNet),
    Route(u32, swarm_overlay::Route),
    Neighbour {
        family: u8,
        /// The interface; 0 for an entry in the bridge's table.
        index: u32,
        in_bridge: bool,
        /// `None` for forwarding entries.
        ip: Option<IpAddr>,
        /// Only for forwarding entries.
        mac: Option<MacAddr>,
    },
    Element(swarm_overlay::Allowed),
    Admission(swarm_overlay::FilterElement),
    GuardElement(swarm_overlay::esp::GuardElement),
    Forwarding(u32),
}

impl Subject {
    fn of(notification: &Notification) -> Self {
        const AF_BRIDGE: u8 = 7;
        match notification {
            Notification::Lost => Self::Lost,
            Notification::Rules => Self::Rules,
            Notification::Link { link, gone: false } if link.fell => Self::WentDown(link.index),
            Notification::Link { link, .. } => Self::Link(link.index),
            Notification::Address { index, address, .. } => Self::Address(*index, *address),
            Notification::Route { index, route, .. } => Self::Route(*index, *route),
            Notification::Element { element, .. } => Self::Element(*element),
            Notification::Admission { element, .. } => Self::Admission(*element),
            Notification::GuardElement { element, .. } => Self::GuardElement(*element),
            Notification::Forwarding { index, .. } => Self::Forwarding(*index),
            // The bridge's table has one entry per MAC, whichever port it points to. So the port's index is left out.
            Notification::Neighbour { entry: e, .. } if e.family == AF_BRIDGE && e.in_bridge => {
                Self::Neighbour { family: e.family, index: 0, in_bridge: true, ip: None, mac: e.mac }
            }
            Notification::Neighbour { entry: e, .. } if e.family == AF_BRIDGE => {
                Self::Neighbour { family: e.family, index: e.index, in_bridge: false, ip: None, mac: e.mac }
            }
            Notification::Neighbour { entry: e, .. } => {
                Self::Neighbour { family: e.family, index: e.index, in_bridge: false, ip: e.to, mac: None }
            }
        }
    }
}

impl Inbox {
    pub fn put(&self, source: &Source, notifications: Vec<Notification>) {
        let mut pending = self.notifications.lock();
        for notification in notifications {
            if pending.len() >= MAX_KEPT {
                pending.clear();
                pending.insert((source.clone(), Subject::Lost), Notification::Lost);
            }
            // Once a link is deleted, it no longer matters that it went down.
            if let Notification::Link { link, gone: true } = &notification {
                pending.remove(&(source.clone(), Subject::WentDown(link.index)));
            }
            pending.insert((source.clone(), Subject::of(&notification)), notification);
        }
        drop(pending);
        self.woken.notify_one();
    }

    /// Waits for the next notification.
    pub async fn wait(&self) {
        self.woken.notified().await;
    }

    /// Takes everything that has arrived since the last call.
    pub fn take(&self) -> Vec<(Source, Notification)> {
        std::mem::take(&mut *self.notifications.lock())
            .into_iter()
            .map(|((source, _), notification)| (source, notification))
            .collect()
    }
}

/// Passes the socket's notifications on until the task is aborted. A socket that fails counts as lost notifications.
pub async fn listen(socket: EventSocket, pass_on: impl Fn(Vec<Notification>)) {
    let Ok(socket) = socket.into_async() else {
        return pass_on(vec![Notification::Lost]);
    };
    let mut buffer = vec![0; READ_BYTES];
    while let Ok(mut ready) = socket.readable().await {
        let read = ready.try_io(|socket| Ok(socket.get_ref().receive(&mut buffer)?));
        match read {
            Ok(Ok(notifications)) if notifications.is_empty() => {}
            Ok(Ok(notifications)) => pass_on(notifications),
            Ok(Err(error)) => {
                tracing::warn!(%error, "can no longer receive kernel notifications");
                return pass_on(vec![Notification::Lost]);
            }
            Err(_would_block) => {}
        }
    }
}
