//! A webhook and an outside monitor on the wire, which remember what they have accepted.

use crate::host::OUTSIDE;
use crate::poll::pause;
use crate::space::Space;
use crate::{World, within};
use anyhow::{Context, Result};
use parking_lot::Mutex;
use serde::Deserialize;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use swarm_os::now_ms;

/// An outage has to last 40 s, and its end 30 s.
const MESSAGE_LIMIT: Duration = Duration::from_secs(180);

#[derive(Debug, Clone, Deserialize)]
pub struct Post {
    pub id: String,
    pub event: String,
    pub message: String,
    #[serde(skip, default = "now_ms")]
    pub received_ms: u64,
}

pub struct Webhook {
    /// Its path stands for a secret.
    pub url: String,
    inbox: Arc<Inbox>,
}

#[derive(Default)]
struct Inbox {
    posts: Mutex<Vec<Post>>,
    pings: AtomicUsize,
    is_failing: AtomicBool,
}

impl Webhook {
    pub fn start(world: &World) -> Result<Self> {
        let listener = Space::in_net(&world.wire.net(), || Ok(TcpListener::bind((OUTSIDE, 0))?))?;
        listener.set_nonblocking(true)?;
        let webhook =
            Self { url: format!("http://{}/s3cret", listener.local_addr()?), inbox: Arc::default() };
        let inbox = Arc::downgrade(&webhook.inbox);
        thread::spawn(move || serve(&listener, &inbox));
        Ok(webhook)
    }

    pub fn posts(&self) -> Vec<Post> {
        self.inbox.posts.lock().clone()
    }

    pub fn pings(&self) -> usize {
        self.inbox.pings.load(Relaxed)
    }

    /// Meanwhile it responds with status 503.
    pub fn set_failing(&self, is_failing: bool) {
        self.inbox.is_failing.store(is_failing, Relaxed);
    }

    pub fn await_message(&self, text: &str) -> Result<Post> {
        let find = || {
            let posts = self.posts();
            posts
                .iter()
                .find(|post| post.message.contains(text))
                .cloned()
                .with_context(|| format!("{posts:#?}"))
        };
        Ok(within(MESSAGE_LIMIT, &format!("the webhook is told {text:?}"), find)?.0)
    }
}

fn serve(listener: &TcpListener, inbox: &Weak<Inbox>) {
    while let Some(inbox) = inbox.upgrade() {
        match listener.accept() {
            // A manager may be cut off in the middle of a request.
            Ok((stream, _)) => drop(thread::spawn(move || respond(&stream, &inbox))),
            Err(_) => pause(Duration::from_millis(20)),
        }
    }
}

fn respond(mut stream: &TcpStream, inbox: &Inbox) -> Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    if inbox.is_failing.load(Relaxed) {
        return Ok(stream.write_all(b"HTTP/1.1 503 No\r\ncontent-length: 0\r\n\r\n")?);
    }
    if head.first().context("no request")?.starts_with("GET ") {
        inbox.pings.fetch_add(1, Relaxed);
    } else {
        inbox.posts.lock().push(serde_json::from_slice(&body)?);
    }
    Ok(stream.write_all(b"HTTP/1.1 204 OK\r\n\r\n")?)
}
