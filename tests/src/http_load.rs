//! Sends requests on keep-alive connections while a test disturbs the cluster, and reports the lost ones.

use crate::http::{Connection, Site};
use crate::poll::{eventually, pause};
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// The pause between two requests leaves CPU time for the daemons.
const PAUSE: Duration = Duration::from_millis(20);
/// After this many requests a client reconnects, so that the load covers listeners and handshakes too.
const REQUESTS_PER_CONNECTION: usize = 50;
/// Each check waits for this many further requests from every client.
const REQUESTS_PER_CHECK: usize = 10;

#[derive(Default)]
struct Tally {
    finished: AtomicUsize,
    lost: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

/// One client for each site. The clients stop when this is dropped.
pub struct Load(Vec<Arc<Tally>>);

impl Load {
    pub fn start(sites: &[Site]) -> Result<Self> {
        let load = Self(sites.iter().cloned().map(start_client).collect());
        load.ensure_no_loss("the start")?;
        Ok(load)
    }

    /// Fails if any request has been lost so far. `event` names the last disturbance.
    pub fn ensure_no_loss(&self, event: &str) -> Result<()> {
        for tally in &self.0 {
            let wanted = tally.finished.load(Relaxed) + REQUESTS_PER_CHECK;
            eventually("the client continues", || {
                (tally.finished.load(Relaxed) >= wanted).then_some(()).context("a request hangs")
            })?;
            let (lost, all) = (tally.lost.lock(), tally.finished.load(Relaxed));
            ensure!(lost.is_empty(), "{event} lost {} of {all} requests, first: {}", lost.len(), lost[0]);
        }
        Ok(())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        for tally in &self.0 {
            tally.is_over.store(true, Relaxed);
        }
    }
}

fn start_client(site: Site) -> Arc<Tally> {
    let tally = Arc::new(Tally::default());
    let shared = tally.clone();
    thread::spawn(move || run_client(&site, &shared));
    tally
}

fn run_client(site: &Site, tally: &Tally) {
    let mut open = None;
    while !tally.is_over.load(Relaxed) {
        match request(site, open.take()) {
            Ok(connection) => open = connection,
            Err(error) => tally.lost.lock().push(format!("at {}: {error:#}", site.address)),
        }
        if tally.finished.fetch_add(1, Relaxed).is_multiple_of(REQUESTS_PER_CONNECTION) {
            open = None;
        }
        pause(PAUSE);
    }
}

/// Returns the connection, unless the response announced its end.
fn request(site: &Site, open: Option<Connection>) -> Result<Option<Connection>> {
    let mut connection = open.map_or_else(|| site.connect(), Ok)?;
    let response = connection.post()?;
    response.version()?;
    Ok((response.field("connection") != Some("close")).then_some(connection))
}
