//! Checks that the webhook hears of each long outage and each failed release, and of nothing that has not happened.

use super::journal::{Journal, clock};
use super::releases::{History, Outcome};
use super::visitors::{Kind, Request};
use anyhow::{Result, bail, ensure};
use std::collections::BTreeSet;
use std::ops::Range;
use swarm_tests::eventually;
use swarm_tests::webhook::{Post, Webhook};

const LONG_OUTAGE_MS: u64 = 60_000;
/// A message describes the cluster of at most this long ago.
const FRESH_MS: u64 = 30_000;

pub struct Alarms<'a> {
    webhook: &'a Webhook,
    judged: usize,
    /// The requests of the previous round, and then those of this one.
    requests: Vec<Request>,
    /// The previous round was disturbed.
    was_disturbed: bool,
    pub long_outages: usize,
}

impl<'a> Alarms<'a> {
    pub fn new(webhook: &'a Webhook) -> Self {
        Self { webhook, judged: 0, requests: Vec::new(), was_disturbed: false, long_outages: 0 }
    }

    /// `is_disturbed`: the round has had a fault, a stopped database, or a command that has failed.
    pub fn judge(&mut self, history: &History, requests: &[Request], is_disturbed: bool, journal: &Journal) {
        let webhook = self.webhook;
        self.requests.extend_from_slice(requests);
        for outage in long_outages(requests) {
            self.long_outages += 1;
            journal.recorder.count("outages of over a minute");
            journal.check(ensure_told(&webhook.posts(), &outage));
        }
        journal
            .check(eventually("each failed release is told", || check_releases(&webhook.posts(), history)));
        let posts = webhook.posts();
        for post in &posts[self.judged..] {
            journal.say(&format!(
                "  told at {}: {}",
                clock(post.received_ms),
                post.message.replace('\n', " | ")
            ));
            journal.recorder.count(&format!("messages of the kind {}", post.event));
            journal.check(self.check_truth(post, is_disturbed || self.was_disturbed));
        }
        self.judged = posts.len();
        self.requests = requests.to_vec();
        self.was_disturbed = is_disturbed;
    }

    fn check_truth(&self, post: &Post, is_disturbed: bool) -> Result<()> {
        let recent = post.received_ms - FRESH_MS..post.received_ms;
        let of_site =
            |request: &&Request| request.kind != Kind::Port && recent.contains(&request.time_ms.end);
        let has = |has_worked| {
            self.requests.iter().filter(of_site).any(|request| request.result.is_ok() == has_worked)
        };
        let headline = post.message.lines().next().unwrap_or_default();
        match post.event.as_str() {
            "problem" if !is_disturbed => bail!("nothing has happened, but the webhook was told {post:?}"),
            "problem" if headline.ends_with(" is down.") => {
                ensure!(has(false), "no request has failed: {post:?}")
            }
            "resolved" if headline.contains(" is up again") => {
                ensure!(has(true), "no request has worked: {post:?}")
            }
            _ => {}
        }
        Ok(())
    }
}

/// The times in which one kind of request has failed at all servers.
fn long_outages(requests: &[Request]) -> Vec<Range<u64>> {
    let mut outages = Vec::new();
    for kind in [Kind::Page, Kind::Api, Kind::Order, Kind::Port] {
        let mut of_kind: Vec<&Request> = requests.iter().filter(|request| request.kind == kind).collect();
        of_kind.sort_by_key(|request| request.time_ms.end);
        for failed in of_kind.split(|request| request.result.is_ok()) {
            outages.extend(
                failed.first().zip(failed.last()).map(|(first, last)| first.time_ms.end..last.time_ms.end),
            );
        }
    }
    outages.retain(|outage| outage.end - outage.start > LONG_OUTAGE_MS);
    outages
}

/// An earlier alarm counts if it was still open.
fn ensure_told(posts: &[Post], outage: &Range<u64>) -> Result<()> {
    let alarms = posts.iter().filter(|post| ["problem", "resolved"].contains(&post.event.as_str()));
    let before = alarms.clone().rfind(|post| post.received_ms < outage.start);
    let mut relevant = before.into_iter().chain(alarms.filter(|post| post.received_ms >= outage.start));
    let is_told = relevant.any(|post| post.event == "problem" && post.received_ms < outage.end + FRESH_MS);
    ensure!(is_told, "nobody was told of the outage from {} to {}", clock(outage.start), clock(outage.end));
    Ok(())
}

/// A new leader may repeat a message, with the same ID.
fn check_releases(posts: &[Post], history: &History) -> Result<()> {
    let failures = posts.iter().filter(|post| post.event == "release-failed");
    let distinct: BTreeSet<(Option<u32>, &str)> = failures
        .map(|post| (post.message.split(' ').nth(1).and_then(|number| number.parse().ok()), post.id.as_str()))
        .collect();
    let told: Vec<Option<u32>> = distinct.into_iter().map(|(number, _)| number).collect();
    let failed: Vec<Option<u32>> = history.with_result(Outcome::Failed).map(Some).collect();
    ensure!(told == failed, "the releases {failed:?} have failed, but the webhook was told of {told:?}");
    Ok(())
}
