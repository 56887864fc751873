//! `host upgrade`: uploads to all hosts, and then restarts one daemon at a time.

use super::cluster::{self, HEALTH_WAIT, eventually};
use super::fleet::{Fleet, write_notes};
use super::health::{Watch, route_urls};
use super::packages::{self, Contents, with_journal};
use super::report::{self, progress};
use super::restart::{UnlockKey, take_next};
use crate::args::connection::Selection;
use crate::args::host::HostUpgradeArgs;
use crate::args::swarm::{BackupArgs, PassphraseArgs};
use crate::client::Client;
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::{confirm, swarm};
use futures::future::join_all;
use std::path::{Path, PathBuf};
use swarm_hosts::rolling::{self, Turn};
use swarm_hosts::upgrade::{self, Plan, Request, Step};
use swarm_hosts::{Baseline, Cluster, Host, Notes};
use swarm_proto::v1::RouteState;

pub async fn run(selection: Selection, args: &HostUpgradeArgs) -> Result<(), CliError> {
    let offered = packages::list(&args.packages)?;
    let fleet = Fleet::of_selection(selection, args.approval).await?;
    let reading = fleet.read_cluster().await;
    if let Err(error) = &reading {
        say(&format!("warning: {}", error.clone().without_help()));
    }
    let (client, cluster) = reading.ok().unzip();
    let broken_routes = match &client {
        Some(client) => route_urls(client, |state| state != RouteState::Works).await?,
        None => Vec::new(),
    };
    let request = Request {
        hosts: &fleet.hosts,
        cluster: cluster.as_ref(),
        packages: &offered,
        are_packages_named: args.packages.directory.is_some(),
        only: &args.nodes,
        broken_routes: &broken_routes,
    };
    let plan = fleet.accept(upgrade::plan(&request))?;
    let contents = Contents::load(&fleet, plan.steps.iter().filter_map(|step| step.package.as_ref())).await?;
    if !report::approve(&plan.outline, args.approval).await? || plan.steps.is_empty() {
        return Ok(());
    }
    let mut upgrade = Upgrade { fleet, args, key: UnlockKey::new(args.key_file.as_deref()) };
    if plan.needs_unlock_key {
        upgrade.key.get(client.as_ref()).await?;
    }
    upgrade.back_up(client.as_ref()).await?;
    upgrade.carry_out(plan, &contents, cluster.as_ref()).await.map_err(report::resumable)?;
    print(if args.nodes.is_empty() { "All nodes are upgraded.\n" } else { "The named nodes are upgraded.\n" })
}

struct Upgrade<'a> {
    fleet: Fleet,
    args: &'a HostUpgradeArgs,
    key: UnlockKey<'a>,
}

impl Upgrade<'_> {
    async fn back_up(&self, client: Option<&Client>) -> Result<(), CliError> {
        let proposed = format!("swarm-{}.backup", swarm_model::rfc3339(swarm_os::now_ms()).replace(':', ""));
        let may_ask = client.is_some() && !self.args.approval.yes;
        let file = match &self.args.backup {
            Some(file) => unused_name(file),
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
        let mut restarted = Vec::new();
        for step in &broken {
            restarted.push((step, self.restart(step, Vec::new()).await?));
        }
        self.fleet.refresh().await?;
        let client = &eventually(HEALTH_WAIT, async || self.fleet.connect(None).await).await?;
        for (step, baseline) in restarted {
            self.await_health(client, step, &baseline).await?;
        }
        while let Some((step, _)) =
            take_next(&self.fleet, client, &mut self.key, &mut waiting, |step| step.host).await?
        {
            let routes = client.persist(|| route_urls(client, |state| state == RouteState::Works)).await?;
            let baseline = self.restart(&step, routes).await?;
            self.await_health(client, &step, &baseline).await?;
        }
        self.check_completeness(&client.persist(|| cluster::read(client)).await?)
    }

    fn turn(&self, step: &Step, cluster: Option<&Cluster>) -> Option<Turn> {
        self.fleet.hosts.get(step.host).map(|host| Turn::of(host, cluster))
    }

    async fn upload(&self, step: &Step, contents: &Contents) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(step.host)?;
        let Some(choice) = &step.package else { return Ok(()) };
        contents.upload(&choice.package, host, session).await
    }

    async fn restart(&mut self, step: &Step, working_routes: Vec<String>) -> Result<Baseline, CliError> {
        let (host, session) = self.fleet.at(step.host)?;
        let baseline = upgrade::baseline(host, working_routes);
        if let Some(choice) = &step.package {
            progress(host.name(), format!("install {}", choice.package));
            write_notes(session, &Notes { baseline: Some(baseline.clone()), ..host.notes.clone() }).await?;
            packages::install(&choice.package, host, session)
                .await
                .map_err(|error| stopped_at(host, &baseline, error))?;
        }
        self.key.unlock_if_locked(host, session).await?;
        Ok(baseline)
    }

    async fn await_health(&self, client: &Client, step: &Step, baseline: &Baseline) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(step.host)?;
        let health = Watch { host, session, baseline }.monitor(client).await;
        with_journal(health, session).await.map_err(|error| stopped_at(host, baseline, error))?;
        write_notes(session, &Notes { baseline: None, ..host.notes.clone() }).await?;
        progress(host.name(), "healthy");
        Ok(())
    }

    /// A node may have joined in the meantime, and a plan without a quorum has not seen all nodes.
    fn check_completeness(&self, cluster: &Cluster) -> Result<(), CliError> {
        match rolling::unreached_members(cluster, &self.fleet.hosts).first() {
            Some(name) if self.args.nodes.is_empty() => Err(CliError::Failed(format!(
                "node \"{name}\" was not upgraded, because ssh does not reach it"
            ))),
            _ => Ok(()),
        }
    }
}

fn stopped_at(host: &Host, baseline: &Baseline, error: CliError) -> CliError {
    let command = |directory: &str| format!("`swarmctl host upgrade --packages {directory} {}`", host.name());
    let way_back = match packages::previous_directory(baseline.version) {
        Some(directory) => format!("run {}", command(&directory.display().to_string())),
        None => {
            let version =
                baseline.version.map_or("its earlier version".into(), |version| format!("swarmd {version}"));
            format!("put the packages of {version} into a directory, and run {}", command("DIR"))
        }
    };
    error.with_help(format!("no further host was upgraded; to go back on this one, {way_back}"))
}

/// The file may be from last month's upgrade, or the only one from before an interrupted upgrade.
fn unused_name(file: &Path) -> PathBuf {
    let numbered = (2..).map(|number| PathBuf::from(format!("{}.{number}", file.display())));
    [file.to_owned()].into_iter().chain(numbered).find(|path| !path.is_file()).unwrap_or_default()
}
