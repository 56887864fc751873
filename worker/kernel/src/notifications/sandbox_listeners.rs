//! Listens to changes inside sandboxes, with one socket for each, and tells every scope that has a port there.
//!
//! When anything changes on the host's network, the kernel goes through all listening sockets, those of other namespaces included. With a
//! thousand of them, that takes longer than most changes. So the scopes do not each listen for themselves.

use super::inbox::{Inbox, listen};
use super::receive::{EventSocket, Notification, Source};
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use swarm_netns::{NetNs, NsId};
use swarm_overlay::NetnsPath;
use tokio::task::AbortHandle;

#[derive(Default)]
pub struct SandboxListeners(Mutex<HashMap<NsId, Weak<Listener>>>);

/// The socket of one sandbox. It is closed with the last subscription, because an open socket keeps its namespace alive.
struct Listener {
    subscribers: Arc<Subscribers>,
    task: AbortHandle,
}

struct Subscribers(Mutex<Vec<Arc<Subscriber>>>);

struct Subscriber {
    inbox: Arc<Inbox>,
    /// The sandbox, as this subscriber names it.
    source: Source,
}

/// Puts the notifications of a sandbox into an inbox until it is dropped.
pub struct Subscription {
    listener: Arc<Listener>,
    subscriber: Arc<Subscriber>,
}

impl SandboxListeners {
    /// Subscribes to everything that happens in the namespace from now on, and opens a socket there for requests. Must be called within a
    /// tokio runtime.
    pub fn subscribe(
        &self,
        ns: &NetNs,
        path: &NetnsPath,
        inbox: &Arc<Inbox>,
    ) -> Result<(Subscription, NetlinkSocket), KernelError> {
        let subscriber = Arc::new(Subscriber { inbox: inbox.clone(), source: Source::Sandbox(path.clone()) });
        let held = running_listener(&self.0.lock(), ns.id());
        let (listener, route) = match held {
            Some(listener) => {
                listener.add_subscriber(&subscriber);
                (listener, ns.run(NetlinkSocket::route)??)
            }
            None => {
                let (socket, route) = ns.run(|| (EventSocket::for_interfaces(), NetlinkSocket::route()))?;
                (self.existing_or_new(ns.id(), socket?, &subscriber), route?)
            }
        };
        Ok((Subscription { listener, subscriber }, route))
    }

    /// Another scope may have opened a socket in the meantime. Then that one is used.
    fn existing_or_new(&self, ns: NsId, socket: EventSocket, subscriber: &Arc<Subscriber>) -> Arc<Listener> {
        let mut listeners = self.0.lock();
        if let Some(held) = running_listener(&listeners, ns) {
            held.add_subscriber(subscriber);
            return held;
        }
        let new = Arc::new(Listener::start(socket, subscriber));
        listeners.retain(|_, listener| listener.strong_count() > 0);
        listeners.insert(ns, Arc::downgrade(&new));
        new
    }
}

/// Leaves out a listener whose socket has failed.
fn running_listener(all: &HashMap<NsId, Weak<Listener>>, ns: NsId) -> Option<Arc<Listener>> {
    all.get(&ns).and_then(Weak::upgrade).filter(|listener| !listener.task.is_finished())
}

impl Listener {
    fn start(socket: EventSocket, first: &Arc<Subscriber>) -> Self {
        let subscribers = Arc::new(Subscribers(Mutex::new(vec![first.clone()])));
        let all = subscribers.clone();
        let task = tokio::spawn(listen(socket, move |notifications| all.notify(&notifications)));
        Self { subscribers, task: task.abort_handle() }
    }

    fn add_subscriber(&self, subscriber: &Arc<Subscriber>) {
        self.subscribers.0.lock().push(subscriber.clone());
    }
}

impl Subscribers {
    fn notify(&self, notifications: &[Notification]) {
        for subscriber in &*self.0.lock() {
            subscriber.inbox.put(&subscriber.source, notifications.to_vec());
        }
    }
}

impl Subscription {
    /// True if the socket has failed.
    pub fn has_ended(&self) -> bool {
        self.listener.task.is_finished()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.listener.subscribers.0.lock().retain(|other| !Arc::ptr_eq(other, &self.subscriber));
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}
