//! `host reboot`: empties one host at a time, reboots it, and takes its tasks back.

mod power;
mod tasks;

use super::cluster::{self, HEALTH_WAIT, eventually};
use super::fleet::{Fleet, write_notes};
use super::health::{Watch, route_urls};
use super::packages::with_journal;
use super::report::{self, progress};
use super::restart::{UnlockKey, await_other_managers, take_next};
use crate::args::connection::Selection;
use crate::args::host::HostRebootArgs;
use crate::client::Client;
use crate::error::{CliError, exit};
use crate::stdio::{print, say};
use crate::verbs::level;
use crate::verbs::node::drain::Drain;
use std::collections::BTreeMap;
use swarm_hosts::reboot::{self, HostedTask, Plan, Request};
use swarm_hosts::rolling::Scope;
use swarm_hosts::{Baseline, BegunReboot, Cluster, Member, Notes, RebootNote};
use swarm_model::{Availability, REBOOT_LEVEL};
use swarm_proto::v1::RouteState;

pub async fn run(selection: Selection, args: &HostRebootArgs) -> Result<(), CliError> {
    let fleet = Fleet::of_selection(selection, args.approval).await?;
    let reading = fleet.read_cluster().await;
    if let Err(error) = &reading {
        say(&format!("warning: {}", error.clone().without_help()));
    }
    let (client, cluster) = reading.ok().unzip();
    let facts = match client.as_ref().zip(cluster.as_ref()) {
        Some((client, cluster)) => {
            read_facts(client, cluster).await.map_err(|error| fleet.give_up([error]))?
        }
        None => Facts::default(),
    };
    let plan = fleet.accept(reboot::plan(&Request {
        scope: Scope { hosts: &fleet.hosts, cluster: cluster.as_ref(), only: &args.nodes },
        only_if_needed: args.if_needed,
        is_forced: args.force,
        tasks: &facts.tasks,
        has_sites: facts.has_sites,
        broken_routes: &facts.broken_routes,
        now_s: now_s(),
    }))?;
    if !report::approve(&plan.outline, args.approval).await? || plan.outline.steps.is_empty() {
        return Ok(());
    }
    let mut reboots = Reboots { fleet, key: UnlockKey::new(args.key_file.as_deref()), is_forced: args.force };
    if plan.needs_unlock_key {
        reboots.key.get(client.as_ref()).await?;
    }
    let count = plan.to_reboot.len();
    reboots.carry_out(plan).await.map_err(report::resumable)?;
    reboots.remove_spent_notes().await;
    print(&match count {
        0 => "The interrupted command is finished.\n".into(),
        1 => "1 host is rebooted.\n".into(),
        _ => format!("{count} hosts are rebooted.\n"),
    })
}

#[derive(Default)]
struct Facts {
    tasks: BTreeMap<String, Vec<HostedTask>>,
    has_sites: bool,
    broken_routes: Vec<String>,
}

async fn read_facts(client: &Client, cluster: &Cluster) -> Result<Facts, CliError> {
    level::require(client, REBOOT_LEVEL, "`host reboot`").await?;
    let mut tasks = BTreeMap::new();
    for member in &cluster.members {
        tasks.insert(member.id.clone(), tasks::on_node(client, member).await?);
    }
    let broken_routes = route_urls(client, |state| state != RouteState::Works).await?;
    Ok(Facts { tasks, has_sites: !client.overview().await?.sites.is_empty(), broken_routes })
}

fn now_s() -> u64 {
    swarm_os::now_ms() / 1_000
}

struct Reboots<'a> {
    fleet: Fleet,
    key: UnlockKey<'a>,
    is_forced: bool,
}

impl Reboots<'_> {
    async fn carry_out(&mut self, plan: Plan) -> Result<(), CliError> {
        for &position in plan.to_finish.iter().chain(&plan.to_reboot) {
            let (host, session) = self.fleet.at(position)?;
            if host.notes.begun_reboot().is_some() {
                // The quorum may need this daemon.
                power::await_daemon(host, session, &mut self.key).await?;
            } else {
                session.run(&["await_reboot"]).await?;
                self.note(position, None).await?;
            }
        }
        for position in plan.to_finish {
            if let Some(begun) = self.fleet.at(position)?.0.notes.begun_reboot().cloned() {
                self.finish(position, &begun).await?;
            }
        }
        let mut waiting = plan.to_reboot;
        loop {
            let client = &self.connect().await?;
            let next =
                take_next(&self.fleet, client, &mut self.key, &mut waiting, |position| *position).await?;
            let Some((position, cluster)) = next else { return Ok(()) };
            let member = self.member(position, &cluster)?;
            let begun = self.empty(client, position, &member).await?;
            self.restart(client, position, &member).await?;
            self.finish(position, &begun).await?;
        }
    }

    /// A failure is only a warning, because repeating the command would reboot the hosts again.
    async fn remove_spent_notes(&mut self) {
        for position in reboot::spent_notes(&self.fleet.hosts, now_s()) {
            if let Err(error) = self.set_note(position, None).await {
                say(&format!("warning: {}", error.without_help()));
            }
        }
    }

    async fn connect(&mut self) -> Result<Client, CliError> {
        self.fleet.refresh().await?;
        eventually(HEALTH_WAIT, async || self.fleet.connect(None).await).await
    }

    fn member(&self, position: usize, cluster: &Cluster) -> Result<Member, CliError> {
        let (host, _) = self.fleet.at(position)?;
        let member = cluster.member_on(host).cloned();
        member.ok_or_else(|| CliError::Failed(format!("{} is no longer in the cluster", host.name())))
    }

    async fn note(&mut self, position: usize, begun: Option<BegunReboot>) -> Result<(), CliError> {
        self.set_note(position, Some(RebootNote { queued_s: now_s(), begun })).await
    }

    async fn set_note(&mut self, position: usize, reboot: Option<RebootNote>) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(position)?;
        let notes = Notes { reboot, ..host.notes.clone() };
        write_notes(session, &notes).await?;
        if let Some(host) = self.fleet.hosts.get_mut(position) {
            host.notes = notes;
        }
        Ok(())
    }

    /// Returns when the tasks that can move have left, and the cluster has no other work.
    async fn empty(
        &mut self,
        client: &Client,
        position: usize,
        member: &Member,
    ) -> Result<BegunReboot, CliError> {
        loop {
            // A release may need a new task on this node, which it does not get while the node is paused.
            if tasks::has_work(client, member).await? {
                if let Some(begun) = self.fleet.at(position)?.0.notes.begun_reboot() {
                    end_pause(client, member, begun).await?;
                }
                tasks::await_work(client, member).await?;
            }
            let begun = self.move_tasks(client, position, member).await?;
            if !tasks::has_work(client, member).await? {
                return Ok(begun);
            }
        }
    }

    /// If a task does not come up elsewhere, the host takes all back.
    async fn move_tasks(
        &mut self,
        client: &Client,
        position: usize,
        member: &Member,
    ) -> Result<BegunReboot, CliError> {
        let begun = match self.fleet.at(position)?.0.notes.begun_reboot() {
            Some(begun) => begun.clone(),
            None => self.begin(client, position, member).await?,
        };
        let drain = client.persist(|| Drain::read(client, &member.id)).await?;
        cluster::prepare_reboot(client, member).await?;
        if member.availability == Availability::Drain {
            return Ok(begun);
        }
        if !begun.moved.is_empty() {
            progress(&member.name, "move its tasks to other nodes");
        }
        match drain.wait_for_moves(client, None).await {
            Err(error) if error.exit_code() == exit::FAILED && self.is_forced => {
                say(&format!("warning: {}", error.without_help()));
            }
            Err(error) if error.exit_code() == exit::FAILED => {
                self.call_off(client, position, member, &begun).await?;
                let help = "fix the causes above, or stop these tasks with their host by passing `--force`";
                return Err(error.without_help().with_help(help));
            }
            result => result?,
        }
        Ok(begun)
    }

    async fn begin(
        &mut self,
        client: &Client,
        position: usize,
        member: &Member,
    ) -> Result<BegunReboot, CliError> {
        let routes = client.persist(|| route_urls(client, |state| state == RouteState::Works)).await?;
        let has_docker = self.fleet.at(position)?.0.node.as_ref().is_some_and(|node| node.has_docker);
        let hosted = tasks::on_node(client, member).await?;
        if let Some(cause) = reboot::ending_tasks(&hosted).filter(|_| !self.is_forced) {
            return Err(CliError::Failed(format!("{}: {cause}", member.name)));
        }
        let running = tasks::running_counts(client).await?;
        let baseline = Baseline { version: None, has_docker, routes };
        let begun = BegunReboot::new(member.availability, baseline, &hosted, &running);
        self.note(position, Some(begun.clone())).await?;
        Ok(begun)
    }

    async fn call_off(
        &mut self,
        client: &Client,
        position: usize,
        member: &Member,
        begun: &BegunReboot,
    ) -> Result<(), CliError> {
        progress(&member.name, "call off the reboot, because a task cannot move");
        end_pause(client, member, begun).await?;
        tasks::take_back(client, member, begun).await?;
        self.note(position, None).await
    }

    async fn restart(&mut self, client: &Client, position: usize, member: &Member) -> Result<(), CliError> {
        // The moves may have taken minutes.
        await_other_managers(&self.fleet, client, position).await?;
        cluster::prepare_reboot(client, member).await?;
        let staying = tasks::on_node(client, member).await?;
        power::reboot(&mut self.fleet, position, &staying).await?;
        let (host, session) = self.fleet.at(position)?;
        power::await_daemon(host, session, &mut self.key).await
    }

    async fn finish(&mut self, position: usize, begun: &BegunReboot) -> Result<(), CliError> {
        let client = &self.connect().await?;
        let member = &self.member(position, &client.persist(|| cluster::read(client)).await?)?;
        let recovery = self.recover(client, position, member, begun).await;
        recovery.map_err(|error| error.with_help("no further host was rebooted"))?;
        match self.fleet.at(position)?.0.has_rebooted() {
            true => self.note(position, None).await?,
            false => self.set_note(position, None).await?,
        }
        progress(&member.name, "healthy");
        Ok(())
    }

    async fn recover(
        &self,
        client: &Client,
        position: usize,
        member: &Member,
        begun: &BegunReboot,
    ) -> Result<(), CliError> {
        let (host, session) = self.fleet.at(position)?;
        let of_daemon = Baseline { routes: Vec::new(), ..begun.baseline.clone() };
        with_journal(Watch { host, session, baseline: &of_daemon }.monitor(client).await, session).await?;
        if is_drained_since(member, begun) {
            return cluster::end_reboot(client, member, Availability::Drain).await;
        }
        // The reboot explains a database that is still starting. But a task that has to be replaced needs an active node.
        let _ = tasks::await_running(client, begun, HEALTH_WAIT).await;
        end_pause(client, member, begun).await?;
        let limit = if self.is_forced { HEALTH_WAIT } else { tasks::START_WAIT };
        self.unless_forced(tasks::await_running(client, begun, limit).await)?;
        tasks::take_back(client, member, begun).await?;
        let watch = Watch { host, session, baseline: &begun.baseline };
        self.unless_forced(eventually(HEALTH_WAIT, async || watch.check(client).await).await)
    }

    /// For a service or a site that has not recovered.
    fn unless_forced(&self, result: Result<(), CliError>) -> Result<(), CliError> {
        match result {
            Err(error) if self.is_forced => say(&format!("warning: {}", error.without_help())),
            Err(error) => return Err(error.with_help("to continue although it is broken, pass `--force`")),
            Ok(()) => {}
        }
        Ok(())
    }
}

/// An operator may have drained a host that was away for long. That decision stands.
fn is_drained_since(member: &Member, begun: &BegunReboot) -> bool {
    member.availability == Availability::Drain && begun.availability != Availability::Drain
}

async fn end_pause(client: &Client, member: &Member, begun: &BegunReboot) -> Result<(), CliError> {
    match is_drained_since(member, begun) {
        true => Ok(()),
        false => cluster::end_reboot(client, member, begun.availability).await,
    }
}
