//! `host upgrade`: uploads to all hosts, and then restarts one daemon at a time.

use super::cluster::{self, HEALTH_WAIT, eventually};
use super::fleet::{Fleet, node_info};
use super::packages::{self, Contents, with_journal};
use super::report::{self, progress};
use super::session::Session;
use crate::args::connection::Selection;
use crate::args::host::HostUpgradeArgs;
use crate::args::swarm::{BackupArgs, PassphraseArgs};
use crate::client::{Client, DEADLINE, call, call_if_known};
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::passphrase::{self, UNLOCK_KEY};
use crate::verbs::{confirm, swarm};
use futures::future::join_all;
use std::path::PathBuf;
use std::time::Duration;
use swarm_hosts::upgrade::{self, Plan, Request, Step, Turn};
use swarm_hosts::{Cluster, Host, Membership};
use swarm_proto::v1::{self, RouteState};

/// A new daemon must stay healthy for this long.
const MONITOR_TIME: Duration = Duration::from_secs(5);

pub async fn run(selection: Selection, args: &HostUpgradeArgs) -> Result<(), CliError> {
    let offered = packages::list(&args.packages)?;
    let fleet = Fleet::of_selection(selection, args.approval).await?;
    let reading = fleet.read_cluster().await;
    if let Err(error) = &reading {
        say(&format!("warning: {}", error.clone().without_help()));
    }
    let (client, cluster) = reading.ok().unzip();
    let broken_routes = match &client {
        Some(client) => routes_in(client, RouteState::Unreachable).await?,
        None => Vec::new(),
    };
    let request = Request {
        hosts: &fleet.hosts,
        cluster: cluster.as_ref(),
        packages: &offered,
        only: &args.nodes,
        broken_routes: &broken_routes,
    };
    let plan = fleet.accept(upgrade::plan(&request))?;
    let contents = Contents::load(&fleet, plan.steps.iter().filter_map(|step| step.package.as_ref())).await?;
    if !report::approve(&plan.outline, args.approval).await? || plan.steps.is_empty() {
        return Ok(());
    }
    let mut upgrade = Upgrade { fleet, args, unlock_key: None };
    if plan.needs_unlock_key {
        upgrade.unlock_key(client.as_ref()).await?;
    }
    upgrade.back_up(client.as_ref(), &plan).await?;
    upgrade.carry_out(plan, &contents, cluster.as_ref()).await.map_err(report::resumable)?;
    print("The upgrade is complete.\n")
}

struct Upgrade<'a> {
    fleet: Fleet,
    args: &'a HostUpgradeArgs,
    unlock_key: Option<String>,
}

impl Upgrade<'_> {
    /// The cluster could supply the key. But if the command is interrupted, only a user who has it can unlock the last manager.
    async fn unlock_key(&mut self, client: Option<&Client>) -> Result<String, CliError> {
        let key = match self.unlock_key.take() {
            Some(key) => key,
            None => passphrase::given(&UNLOCK_KEY, self.args.key_file.as_deref()).await?,
        };
        if let Some(client) = client
            && call(client.control().get_unlock_key(v1::GetUnlockKeyRequest {})).await?.key != key
        {
            return Err(CliError::NotPermitted("that is not the cluster's unlock key".into())
                .with_help("`swarmctl unlock-key` prints it"));
        }
        Ok(self.unlock_key.insert(key).clone())
    }

    async fn back_up(&self, client: Option<&Client>, plan: &Plan) -> Result<(), CliError> {
        let proposed = format!("swarm-{}.backup", swarm_model::rfc3339(swarm_os::now_ms()).replace(':', ""));
        let may_ask = client.is_some() && !self.args.approval.yes;
        let file = match &self.args.backup {
            Some(file) if plan.is_resumed && file.exists() => {
                say(&format!(
                    "note: the upgrade has begun already, so the backup in {} is kept",
                    file.display()
                ));
                return Ok(());
            }
            Some(file) => file.clone(),
            None if may_ask
                && confirm::ask(&format!("Back up the cluster's state to {proposed} first?")).await =>
            {
                PathBuf::from(proposed)
            }
            None => return Ok(()),
        };
        let client = client.ok_or_else(|| {
            CliError::Unavailable("a backup needs a quorum".into()).with_help("leave out `--backup`")
        })?;
        let passphrase = PassphraseArgs { passphrase_file: self.args.passphrase_file.clone() };
        swarm::backup::run(client.target(), BackupArgs { passphrase, force: false, file }).await
    }

    async fn carry_out(
        &mut self,
        plan: Plan,
        contents: &Contents,
        planned: Option<&Cluster>,
    ) -> Result<(), CliError> {
        report::all(join_all(plan.steps.iter().map(|step| self.upload(step, contents))).await)?;
        let (broken, mut waiting): (Vec<Step>, Vec<Step>) =
            plan.steps.into_iter().partition(|step| self.turn(step, planned) == Some(Turn::Broken));
        // The quorum may need all of them.
        for step in &broken {
            self.restart(step).await?;
        }
        self.fleet.refresh().await?;
        let client = &eventually(HEALTH_WAIT, async || self.fleet.connect(None).await).await?;
        for step in &broken {
            self.await_health(client, step, &[]).await?;
        }
        loop {
            let cluster = eventually(HEALTH_WAIT, async || self.check_managers(client).await).await?;
            // The leader may have changed.
            waiting.sort_by_key(|step| self.turn(step, Some(&cluster)));
            if waiting.is_empty() {
                return self.check_completeness(&cluster);
            }
            let step = waiting.remove(0);
            if cluster.is_locked && self.turn(&step, Some(&cluster)) > Some(Turn::Worker) {
                self.unlock_key(Some(client)).await?;
            }
            let routes = client.persist(|| routes_in(client, RouteState::Works)).await?;
            self.restart(&step).await?;
            self.await_health(client, &step, &routes).await?;
        }
    }

    fn turn(&self, step: &Step, cluster: Option<&Cluster>) -> Option<Turn> {
        self.fleet.hosts.get(step.host).map(|host| Turn::of(host, cluster))
    }

    async fn upload(&self, step: &Step, contents: &Contents) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(step.host)?;
        let Some(choice) = &step.package else { return Ok(()) };
        contents.upload(&choice.package, host, session).await
    }

    async fn restart(&mut self, step: &Step) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(step.host)?;
        if let Some(choice) = &step.package {
            progress(host.name(), format!("install {}", choice.package));
            packages::install(&choice.package, session).await.map_err(stopped_here)?;
        }
        if node_info(session).await?.is_some_and(|node| node.membership == Membership::Locked) {
            progress(host.name(), "unlock the manager");
            let key = self.unlock_key(None).await?;
            self.fleet.at(step.host)?.1.run(&["with_secret", &key, "unlock", "--key-file", "-"]).await?;
        }
        Ok(())
    }

    async fn check_managers(&self, client: &Client) -> Result<Cluster, CliError> {
        let cluster = cluster::read(client).await?;
        upgrade::check_managers(&cluster).map_err(CliError::Unavailable)?;
        for (host, session) in self.fleet.managers().filter(|(host, _)| cluster.member_on(host).is_some()) {
            check_recovery(host, session, &cluster).await?;
        }
        Ok(cluster)
    }

    /// `routes` are those that worked before the restart.
    async fn await_health(&self, client: &Client, step: &Step, routes: &[String]) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(step.host)?;
        with_journal(monitor(client, host, session, routes).await, session).await.map_err(stopped_here)?;
        progress(host.name(), "healthy");
        Ok(())
    }

    /// A node may have joined in the meantime, and a plan without a quorum has not seen all nodes.
    fn check_completeness(&self, cluster: &Cluster) -> Result<(), CliError> {
        match upgrade::unreached_members(cluster, &self.fleet.hosts).first() {
            Some(name) if self.args.nodes.is_empty() => Err(CliError::Failed(format!(
                "node \"{name}\" was not upgraded, because ssh does not reach it"
            ))),
            _ => Ok(()),
        }
    }
}

fn stopped_here(error: CliError) -> CliError {
    error.with_help(
        "no further host was upgraded; fix the cause, or pass working packages with `--packages DIR`",
    )
}

async fn monitor(client: &Client, host: &Host, session: &Session, routes: &[String]) -> Result<(), CliError> {
    let pid = session.call(&["daemon_pid"]).await?;
    let check = async || check_health(client, host, session, routes).await;
    eventually(HEALTH_WAIT, &check).await?;
    tokio::time::sleep(MONITOR_TIME).await;
    eventually(HEALTH_WAIT, &check).await?;
    match session.call(&["daemon_pid"]).await? == pid {
        true => Ok(()),
        false => {
            Err(CliError::Failed(format!("{}: the new daemon has exited and was started again", host.name())))
        }
    }
}

async fn check_health(
    client: &Client,
    host: &Host,
    session: &Session,
    routes: &[String],
) -> Result<(), CliError> {
    check_recovery(host, session, &cluster::read(client).await?).await?;
    match check_routes(client)
        .await?
        .iter()
        .find(|route| routes.contains(&route.url) && route.state() != RouteState::Works)
    {
        Some(route) => {
            Err(CliError::Failed(format!("{} has stopped working: {}", route.url, route.reasons.join(", "))))
        }
        None => Ok(()),
    }
}

async fn check_recovery(host: &Host, session: &Session, cluster: &Cluster) -> Result<(), CliError> {
    let now = node_info(session).await?.ok_or("swarmd does not respond");
    let recovered = now.and_then(|now| upgrade::check_recovery(host, cluster, &now));
    recovered.map_err(|cause| CliError::Failed(format!("{} is not healthy: {cause}", host.name())))
}

async fn check_routes(client: &Client) -> Result<Vec<v1::RouteCheck>, CliError> {
    let checked =
        call_if_known(DEADLINE, client.control().check_routes(v1::CheckRoutesRequest::default())).await?;
    Ok(checked.unwrap_or_default().routes)
}

async fn routes_in(client: &Client, state: RouteState) -> Result<Vec<String>, CliError> {
    Ok(check_routes(client)
        .await?
        .into_iter()
        .filter(|route| route.state() == state)
        .map(|route| route.url)
        .collect())
}
