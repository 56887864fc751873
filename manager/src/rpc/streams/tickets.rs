//! The tickets with which nodes attach to streams. A ticket works once, for one node, and only while its issuer waits.

use super::budget::Meter;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use swarm_identity::random;
use swarm_model::NodeId;
use swarm_proto::stream::Stream;
use swarm_proto::v1::StreamTicket;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tonic::Status;

type Key = (NodeId, Vec<u8>);
/// A node's stream, whose meter the issuer starts.
type Attached = (Stream, Meter);

#[derive(Clone, Default)]
pub struct Tickets(Arc<Mutex<HashMap<Key, Entry>>>);

struct Entry {
    /// `None` once the ticket is used.
    issuer: Option<oneshot::Sender<Attached>>,
    released: CancellationToken,
}

/// Keeps a ticket on record, for as long as its stream lives.
pub struct TicketLease {
    tickets: Tickets,
    key: Key,
}

impl Tickets {
    pub fn issue(&self, node: NodeId) -> (TicketLease, oneshot::Receiver<Attached>) {
        let key = (node, random::bytes::<32>().to_vec());
        let (issuer, attached) = oneshot::channel();
        self.0.lock().insert(key.clone(), Entry { issuer: Some(issuer), released: CancellationToken::new() });
        (TicketLease { tickets: self.clone(), key }, attached)
    }

    /// Hands the stream to the ticket's issuer.
    pub fn redeem(&self, node: NodeId, ticket: &StreamTicket, stream: Attached) -> Result<(), Status> {
        let key = (node, ticket.secret.clone());
        let issuer = self.0.lock().get_mut(&key).and_then(|entry| entry.issuer.take());
        let handed = issuer.and_then(|issuer| issuer.send(stream).ok());
        handed.ok_or_else(|| Status::not_found("the stream's ticket is unknown, used or expired"))
    }

    /// Returns once the ticket's lease is dropped.
    pub async fn released(&self, node: NodeId, ticket: &StreamTicket) {
        let released = self.0.lock().get(&(node, ticket.secret.clone())).map(|entry| entry.released.clone());
        if let Some(released) = released {
            released.cancelled().await;
        }
    }
}

impl TicketLease {
    pub fn ticket(&self) -> StreamTicket {
        StreamTicket { secret: self.key.1.clone() }
    }
}

impl Drop for TicketLease {
    fn drop(&mut self) {
        if let Some(entry) = self.tickets.0.lock().remove(&self.key) {
            entry.released.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn ticket_works_once_for_its_node_while_its_issuer_waits() {
        let tickets = Tickets::default();
        let [node, other] = [1, 2].map(|byte| NodeId::from_random([byte; 16]));
        let works = |node, ticket: &StreamTicket| {
            tickets.redeem(node, ticket, (Stream::pair().0, Meter::default())).is_ok()
        };
        let (lease, mut attached) = tickets.issue(node);
        let ticket = lease.ticket();
        assert!(!works(other, &ticket) && !works(node, &StreamTicket::default()));
        assert!(works(node, &ticket) && attached.try_recv().is_ok());
        assert!(!works(node, &ticket));

        let mut released = tickets.released(node, &ticket).boxed();
        assert!((&mut released).now_or_never().is_none());
        drop(lease);
        assert!(released.now_or_never().is_some());

        let (lease, _attached) = tickets.issue(node);
        let expired = lease.ticket();
        drop(lease);
        assert!(!works(node, &expired) && tickets.0.lock().is_empty());
    }
}
