//! Checks that the database has every row that a visitor was promised, unless a restore has announced its loss.

use super::journal::clock;
use super::operator::{Command, Intent};
use super::visitors::{Kind, Request};
use anyhow::{Result, bail, ensure};
use std::collections::BTreeSet;
use swarm_model::rfc3339;

/// A backup's time is rounded down, and its copy ends within this time.
const BACKUP_MS: u64 = 10_000;

/// The acknowledged requests whose rows must exist.
#[derive(Default)]
pub struct Orders(Vec<Request>);

impl Orders {
    pub fn add(&mut self, requests: &[Request]) {
        self.0.extend(requests.iter().filter(|one| one.kind == Kind::Order && one.result.is_ok()).cloned());
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Compares the orders with the table, and forgets those that are gone.
    pub fn check(&mut self, table: &[u64], commands: &[Command]) -> Result<()> {
        let rows = BTreeSet::from_iter(table);
        let mut lost: Vec<Request> = self.0.extract_if(.., |order| !rows.contains(&order.id)).collect();
        ensure!(rows.len() == table.len(), "a request was carried out twice");
        let restores: Vec<Restore<'_>> = commands.iter().filter_map(Restore::announced_by).collect();
        lost.retain(|order| !restores.iter().any(|restore| restore.may_lose(order)));
        if let Some(first) = lost.iter().map(|order| order.time_ms.end).min() {
            bail!("{} acknowledged rows are missing, the first from {}", lost.len(), clock(first));
        }
        if let [restore] = &restores[..] {
            let kept = self.0.iter().filter(|order| restore.must_lose(order)).count();
            ensure!(
                kept == 0,
                "a restore has succeeded, but left {kept} rows that are newer than its backup"
            );
        }
        Ok(())
    }
}

struct Restore<'a> {
    /// The backup's time from the plan, as in RFC 3339. Without a `Z`, it sorts before every instant of that second.
    backup: String,
    command: &'a Command,
}

impl<'a> Restore<'a> {
    fn announced_by(command: &'a Command) -> Option<Self> {
        let Intent::Restore = command.intent else { return None };
        let (before_zone, _) = command.output.stdout.split_once(" UTC")?;
        let (_, time) = before_zone.rsplit_once(" of ")?;
        Some(Self { backup: time.replace(' ', "T"), command })
    }

    /// A restore may continue after its command has failed.
    fn may_lose(&self, order: &Request) -> bool {
        *rfc3339(order.time_ms.end) > *self.backup
            && (self.command.output.code != 0 || order.time_ms.start < self.command.time_ms.end)
    }

    fn must_lose(&self, order: &Request) -> bool {
        *rfc3339(order.time_ms.start - BACKUP_MS) > *self.backup
            && self.command.output.code == 0
            && order.time_ms.end < self.command.time_ms.start
    }
}
