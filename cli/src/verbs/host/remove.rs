//! `host rm`: drains, demotes and removes one host. The context forgets it last, so that a repeated command still finds it.

use super::fleet::{Fleet, node_info};
use super::report::{self, progress};
use super::session::Session;
use super::{cluster, network};
use crate::args::connection::Selection;
use crate::args::host::HostRmArgs;
use crate::client::{Client, DEADLINE, call_if_known, ssh};
use crate::error::{CliError, exit, list_help};
use crate::stdio::{print, say};
use crate::verbs::node::drain::Drain;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_hosts::removal::{self, Leaver, Plan, Request};
use swarm_hosts::{Cluster, Member, Membership};
use swarm_model::Availability;
use swarm_proto::v1;

pub async fn run(selection: Selection, args: &HostRmArgs) -> Result<(), CliError> {
    let mut fleet = Fleet::of_selection(selection, args.approval).await?;
    let (client, cluster) = fleet.read_cluster().await.map_err(|error| fleet.give_up([error]))?;
    let leaver = find(&fleet, &cluster, &args.node).map_err(|error| fleet.give_up([error]))?;
    let ssh_addresses = match &leaver.destination {
        Some(destination) => network::resolve(&ssh::real_host(destination).await).await,
        None => BTreeSet::new(),
    };
    let other_losses = match &leaver.member {
        Some(member) => {
            cluster::removal_losses(&client, member).await.map_err(|error| fleet.give_up([error]))?
        }
        None => Vec::new(),
    };
    let plan = fleet.accept(removal::plan(&Request {
        leaver: &leaver,
        hosts: &fleet.hosts,
        cluster: &cluster,
        other_losses: &other_losses,
        sites: &sites(&client).await?,
        ssh_addresses: &ssh_addresses,
        is_forced: args.force,
    }))?;
    if !report::approve(&plan.outline, args.approval).await? {
        return Ok(());
    }
    fleet.remember_members(&cluster)?;
    let mut removal = Removal { fleet, leaver: &leaver, plan: &plan, other_losses, is_forced: args.force };
    removal.take_out(&client).await.map_err(report::resumable)?;
    removal.clean_up(&cluster).await.map_err(report::resumable)?;
    print(&format!("{} is removed.\n", leaver.name))
}

fn find(fleet: &Fleet, cluster: &Cluster, reference: &str) -> Result<Leaver, CliError> {
    match removal::find(reference, &fleet.inventory.hosts, &fleet.hosts, cluster).as_slice() {
        [leaver] => Ok(leaver.clone()),
        [] => Err(CliError::NotFound(format!("host \"{reference}\" not found")).with_help(list_help::NODES)),
        _ => Err(CliError::Failed(format!("\"{reference}\" can mean several hosts"))
            .with_help("use the node's ID from `swarmctl node ls`")),
    }
}

async fn sites(client: &Client) -> Result<BTreeMap<String, BTreeSet<IpAddr>>, CliError> {
    let routes = call_if_known(DEADLINE, client.control().list_routes(v1::ListRoutesRequest {}))
        .await?
        .unwrap_or_default()
        .routes;
    let names: BTreeSet<String> = routes
        .iter()
        .filter_map(|route| Some(route.url.parse::<http::Uri>().ok()?.host()?.to_owned()))
        .collect();
    let addresses = join_all(names.iter().map(|name| network::resolve(name))).await;
    Ok(names.into_iter().zip(addresses).collect())
}

struct Removal<'a> {
    fleet: Fleet,
    leaver: &'a Leaver,
    plan: &'a Plan,
    /// Those that the plan has named.
    other_losses: Vec<String>,
    is_forced: bool,
}

impl Removal<'_> {
    async fn take_out(&mut self, client: &Client) -> Result<(), CliError> {
        let Some(member) = &self.leaver.member else { return self.leave().await };
        self.check_plan(client, member).await?;
        if self.plan.drains {
            self.drain(client, member).await?;
        }
        if let Some(successor) = &self.plan.successor {
            cluster::promote(client, successor).await?;
            self.fleet.refresh().await?;
        }
        let client = &self.fleet.connect(Some(&member.id)).await?;
        cluster::demote(client, member).await?;
        self.leave().await?;
        cluster::remove(client, member, self.is_forced).await
    }

    /// While the plan waited for approval, somebody may have deployed, or a node that was Down may have returned.
    async fn check_plan(&self, client: &Client, member: &Member) -> Result<(), CliError> {
        let cluster = cluster::read_for_plan(client).await?;
        let Some(now) = cluster.member(&member.id) else { return Ok(()) };
        let changed = if now.is_ready() != member.is_ready() {
            "the state of"
        } else if now.duties != member.duties
            || cluster::removal_losses(client, member).await? != self.other_losses
        {
            "what depends on"
        } else {
            return Ok(());
        };
        Err(CliError::Failed(format!("{changed} {} has changed since the plan was made", member.name)))
    }

    async fn drain(&self, client: &Client, member: &Member) -> Result<(), CliError> {
        progress(&member.name, "move its tasks to other nodes");
        let drain = Drain::read(client, &member.id).await?;
        cluster::drain(client, member, !self.is_forced).await?;
        let error = match drain.wait(client, None).await {
            Err(error) if error.exit_code() == exit::FAILED => error.without_help(),
            result => return result,
        };
        if self.is_forced {
            say(&format!("warning: {error}"));
            return Ok(());
        }
        let error = error.with_help("fix the causes above, or give up these tasks with `--force`");
        if member.availability == Availability::Drain {
            return Err(error.with_help(format!(
                "the node stays drained; `swarmctl node update --availability active {}` undoes that",
                member.name
            )));
        }
        progress(&member.name, "undo the drain, because it has failed");
        cluster::set_availability(client, member, member.availability).await?;
        Err(error)
    }

    async fn leave(&self) -> Result<(), CliError> {
        let Some(position) = self.leaver.host.filter(|_| self.plan.leaves) else { return Ok(()) };
        let (_, session) = self.fleet.at(position)?;
        progress(&self.leaver.name, "leave the cluster");
        // A connected manager refuses until it has learned of its demotion. One that is cut off never learns of it.
        let flag = (!self.plan.drains).then_some("--force");
        cluster::eventually(cluster::HEALTH_WAIT, async || try_to_leave(session, flag).await).await
    }

    async fn clean_up(&mut self, cluster: &Cluster) -> Result<(), CliError> {
        if let Some((host, session)) = self.leaver.host.map(|position| self.fleet.at(position)).transpose()?
            && let Some(firewall) = host.facts.firewall.as_ref().filter(|firewall| firewall.has_web_rule)
        {
            network::change_web_rule(session, &firewall.program, "close", cluster.ports.web).await?;
        }
        network::set_firewalls(&mut self.fleet, &self.plan.firewalls, cluster).await?;
        self.fleet
            .inventory
            .hosts
            .retain(|destination, _| Some(destination) != self.leaver.destination.as_ref());
        self.fleet.inventory.save()
    }
}

async fn try_to_leave(session: &Session, flag: Option<&str>) -> Result<(), CliError> {
    match node_info(session).await? {
        Some(node) if node.membership == Membership::Inactive => Ok(()),
        _ => session.call_with(&["ctl", "leave"], flag).await.map(drop),
    }
}
