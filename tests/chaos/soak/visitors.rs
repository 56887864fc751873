//! The constant load: one visitor for each server and kind of request. No visitor repeats a request.

use super::cluster::PORT;
use anyhow::{Context, Result};
use parking_lot::Mutex;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use swarm_os::now_ms;
use swarm_tests::http::{Connection, Site};
use swarm_tests::poll::pause;
use swarm_tests::space::Space;

/// A little longer than the proxy waits for a task.
const PATIENCE: Duration = Duration::from_secs(12);
const PAUSE: Duration = Duration::from_millis(250);
/// One request in this many ends its connection.
const RECONNECT_EVERY: u64 = 23;

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Needs the route and the first service.
    Page,
    /// Also needs the second service, by its name.
    Api,
    /// Stores the request's ID in the database.
    Order,
    /// Goes to the second service's published port.
    Port,
}

#[derive(Debug, Clone)]
pub struct Request {
    pub id: u64,
    pub server: usize,
    pub kind: Kind,
    pub time_ms: Range<u64>,
    /// The edition that responded, or the error.
    pub result: Result<String, String>,
}

pub struct Visitor {
    pub server: usize,
    pub kind: Kind,
    site: Site,
    /// The requests that have not been judged yet, oldest first.
    pub requests: Mutex<Vec<Request>>,
}

impl Visitor {
    pub fn all(sites: &[Site]) -> Vec<Self> {
        let mut all = Vec::new();
        for (server, site) in (1..).zip(sites) {
            for kind in [Kind::Page, Kind::Api, Kind::Order, Kind::Port] {
                all.push(Self { server, kind, site: site.clone(), requests: Mutex::default() });
            }
        }
        all
    }

    pub fn visit_until(&self, is_over: impl Fn() -> bool) {
        let mut open = None;
        while !is_over() {
            let id = NEXT_ID.fetch_add(1, Relaxed);
            let sent_ms = now_ms();
            let result = self.send(id, &mut open).map_err(|error| format!("{error:#}"));
            let Self { server, kind, .. } = *self;
            self.requests.lock().push(Request { id, server, kind, time_ms: sent_ms..now_ms(), result });
            pause(PAUSE);
        }
    }

    /// From the first to the last of the latest requests, if all of them have failed.
    pub fn outage_ms(&self) -> Option<Range<u64>> {
        let requests = self.requests.lock();
        let first = requests.iter().rev().take_while(|request| request.result.is_err()).last()?;
        Some(first.time_ms.start..requests.last()?.time_ms.start)
    }

    fn send(&self, id: u64, open: &mut Option<Connection>) -> Result<String> {
        let path = match self.kind {
            Kind::Page => "/",
            Kind::Api => "/api",
            Kind::Order => &format!("/rows/{id}"),
            Kind::Port => return self.call_port(),
        };
        let mut connection = open.take().map_or_else(|| self.site.connect_within(PATIENCE), Ok)?;
        let response = connection.post_to(path)?;
        response.ensure_status(200).ok().with_context(|| response.body.trim().to_owned())?;
        if response.field("connection") != Some("close") && !id.is_multiple_of(RECONNECT_EVERY) {
            *open = Some(connection);
        }
        Ok(response.body)
    }

    fn call_port(&self) -> Result<String> {
        let address = SocketAddr::new(self.site.address.ip(), PORT);
        let mut stream =
            Space::in_net(&self.site.net, || Ok(TcpStream::connect_timeout(&address, PATIENCE)?))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n")?;
        let response = std::io::read_to_string(stream)?;
        Ok(response.split_once("\r\n\r\n").context("no response")?.1.to_owned())
    }
}
