//! The steps that `host upgrade` and `host reboot` take around each restart of a daemon.

use super::cluster::{self, HEALTH_WAIT, eventually};
use super::fleet::{Fleet, node_info};
use super::health::Watch;
use super::report::progress;
use super::session::Session;
use crate::client::{Client, call};
use crate::error::CliError;
use crate::verbs::passphrase::{self, UNLOCK_KEY};
use std::path::Path;
use swarm_hosts::rolling::{self, Turn};
use swarm_hosts::{Baseline, Cluster, Host, Member, Membership};
use swarm_proto::v1;

/// The cluster could supply the key. But if the command is interrupted, only a user who has it can unlock the last manager.
pub struct UnlockKey<'a> {
    file: Option<&'a Path>,
    key: Option<String>,
}

impl<'a> UnlockKey<'a> {
    pub fn new(file: Option<&'a Path>) -> Self {
        Self { file, key: None }
    }

    /// Asks for the key once. With a client, it also checks it.
    pub async fn get(&mut self, client: Option<&Client>) -> Result<String, CliError> {
        let key = match self.key.take() {
            Some(key) => key,
            None => passphrase::given(&UNLOCK_KEY, self.file).await?,
        };
        if let Some(client) = client
            && call(client.control().get_unlock_key(v1::GetUnlockKeyRequest {})).await?.key != key
        {
            return Err(CliError::NotPermitted("that is not the cluster's unlock key".into())
                .with_help("`swarmctl unlock-key` prints it"));
        }
        Ok(self.key.insert(key).clone())
    }

    pub async fn unlock_if_locked(&mut self, host: &Host, session: &Session) -> Result<(), CliError> {
        if node_info(session).await?.is_none_or(|node| node.membership != Membership::Locked) {
            return Ok(());
        }
        progress(host.name(), "unlock the manager");
        session.run(&["with_secret", &self.get(None).await?, "unlock", "--key-file", "-"]).await
    }
}

/// Removes the step whose turn it is, and returns it once its host may restart. The leader may have changed since the plan.
pub async fn take_next<S>(
    fleet: &Fleet,
    client: &Client,
    key: &mut UnlockKey<'_>,
    waiting: &mut Vec<S>,
    position_of: fn(&S) -> usize,
) -> Result<Option<(S, Cluster)>, CliError> {
    let cluster = client.persist(|| cluster::read(client)).await?;
    waiting.sort_by_key(|step| fleet.hosts.get(position_of(step)).map(|host| Turn::of(host, Some(&cluster))));
    let Some(position) = waiting.first().map(position_of) else { return Ok(None) };
    if cluster.is_locked && cluster.member_on(fleet.at(position)?.0).is_some_and(Member::is_manager) {
        key.get(Some(client)).await?;
    }
    await_other_managers(fleet, client, position).await?;
    Ok(Some((waiting.remove(0), cluster)))
}

pub async fn await_other_managers(fleet: &Fleet, client: &Client, position: usize) -> Result<(), CliError> {
    eventually(HEALTH_WAIT, async || check_other_managers(fleet, client, position).await).await
}

async fn check_other_managers(fleet: &Fleet, client: &Client, position: usize) -> Result<(), CliError> {
    let (next, _) = fleet.at(position)?;
    let cluster = cluster::read(client).await?;
    rolling::check_other_managers(next, &cluster).map_err(CliError::Unavailable)?;
    let is_other = |host: &Host| host.destination != next.destination && cluster.member_on(host).is_some();
    for (host, session) in fleet.managers().filter(|(host, _)| is_other(host)) {
        Watch { host, session, baseline: &Baseline::default() }.check_daemon(&cluster).await?;
    }
    Ok(())
}
