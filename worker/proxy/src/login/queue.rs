//! Gives password checks their turns.
//!
//! A check takes the permit of its client, then that of its site, then one of the process. Each semaphore is first in, first out, so
//! sites take turns, and so do the clients of a site. A request that ends leaves the queue.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::SiteName;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The first requests of a page arrive together.
const MAX_WAITING_PER_CLIENT: usize = 256;
/// Beyond this, each client gets one place, so that a few of them cannot lock the others out.
const CROWDED_SITE: usize = 1_024;
const MAX_WAITING_PER_SITE: usize = 2_048;

pub struct CheckQueue {
    threads: Arc<Semaphore>,
    /// A site's own line has no address. Empty lines are removed.
    lines: Mutex<HashMap<LineKey, Line>>,
}

type LineKey = (SiteName, Option<IpAddr>);

struct Line {
    turn: Arc<Semaphore>,
    length: usize,
}

/// A place in the queue, which is freed on drop.
pub struct Ticket {
    queue: Arc<CheckQueue>,
    keys: [LineKey; 2],
    client: Arc<Semaphore>,
    site: Arc<Semaphore>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl CheckQueue {
    pub fn new(threads: usize) -> Arc<Self> {
        Arc::new(Self { threads: Arc::new(Semaphore::new(threads)), lines: Mutex::default() })
    }

    /// `None` if too many are waiting.
    pub fn enter(self: &Arc<Self>, site: &SiteName, client: IpAddr) -> Option<Ticket> {
        let keys = [Some(client), None].map(|client| (site.clone(), client));
        let mut lines = self.lines.lock();
        let [of_client, of_site] = keys.each_ref().map(|key| lines.get(key).map_or(0, |line| line.length));
        let share = if of_site < CROWDED_SITE { MAX_WAITING_PER_CLIENT } else { 1 };
        if of_client >= share || of_site >= MAX_WAITING_PER_SITE {
            return None;
        }
        let [client, site] = keys.clone().map(|key| lines.entry(key).or_insert_with(Line::new).join());
        Some(Ticket { queue: self.clone(), keys, client, site, permits: Vec::new() })
    }
}

impl Line {
    fn new() -> Self {
        Self { turn: Arc::new(Semaphore::new(1)), length: 0 }
    }

    fn join(&mut self) -> Arc<Semaphore> {
        self.length += 1;
        self.turn.clone()
    }
}

impl Ticket {
    /// Returns when the client's earlier checks for the site have ended.
    pub async fn wait_for_client(&mut self) {
        self.permits.extend(self.client.clone().acquire_owned().await);
    }

    /// Call this after [`Self::wait_for_client`]. The check may run until the ticket is dropped.
    pub async fn wait_for_thread(&mut self) {
        self.permits.extend(self.site.clone().acquire_owned().await);
        self.permits.extend(self.queue.threads.clone().acquire_owned().await);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut lines = self.queue.lines.lock();
        for key in &self.keys {
            match lines.get_mut(key) {
                Some(line) if line.length > 1 => line.length -= 1,
                _ => drop(lines.remove(key)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enter(queue: &Arc<CheckQueue>, site: &str, client: usize) -> Option<Ticket> {
        queue.enter(&site.parse().unwrap(), std::net::Ipv4Addr::from_bits(client as u32).into())
    }

    async fn run(mut ticket: Ticket, client: usize, order: &Mutex<Vec<usize>>) {
        ticket.wait_for_client().await;
        ticket.wait_for_thread().await;
        order.lock().push(client);
        tokio::task::yield_now().await;
    }

    #[tokio::test]
    async fn sites_and_their_clients_take_turns() {
        let queue = CheckQueue::new(1);
        let order = Mutex::default();
        let checks =
            [("a.test", 1), ("a.test", 1), ("a.test", 1), ("a.test", 2), ("a.test", 3), ("b.test", 4)];
        let runs = checks.map(|(site, client)| run(enter(&queue, site, client).unwrap(), client, &order));
        futures::future::join_all(runs).await;
        assert_eq!(*order.lock(), [1, 4, 2, 3, 1, 1]);
        assert!(queue.lines.lock().is_empty());
    }

    #[test]
    fn full_line_leaves_room_for_other_clients_and_sites() {
        let queue = CheckQueue::new(1);
        let fill = |client| Vec::from_iter((0..1_000).map_while(|_| enter(&queue, "a.test", client)));
        let tickets = Vec::from_iter((0..MAX_WAITING_PER_SITE).map(fill));
        assert_eq!([0, 100].map(|client| tickets[client].len()), [MAX_WAITING_PER_CLIENT, 1]);
        assert_eq!(tickets.iter().flatten().count(), MAX_WAITING_PER_SITE);
        assert!(enter(&queue, "b.test", 0).is_some());
    }
}
