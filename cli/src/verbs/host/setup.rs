//! `host init` and `host add`: prepare the hosts in parallel, find their network, join them, and promote some.

use super::fleet::{Fleet, write_notes};
use super::inventory::Inventory;
use super::packages::{self, Contents};
use super::report::{self, progress};
use super::{cluster, network};
use crate::args::connection::Selection;
use crate::args::host::{HostAddArgs, HostInitArgs, HostSetupArgs};
use crate::args::swarm::{OnOff, RoleArg};
use crate::client::contexts::Contexts;
use crate::client::{Client, call, request_id, ssh};
use crate::error::CliError;
use crate::render::words::on_or_off;
use crate::stdio::{print, say};
use crate::verbs::doctor;
use futures::future::join_all;
use std::net::IpAddr;
use std::time::Duration;
use swarm_hosts::setup::{self, Entry, HostPlan, INSTALL_WIREGUARD, Plan, Preparation, Request, Roles};
use swarm_hosts::{Cluster, Host, Inheritance, Member, Network, Notes, PackageChoice};
use swarm_model::{Availability, Role};
use swarm_proto::v1;

/// The start of the codes of findings about sites.
const ROUTE_FINDINGS: &str = "route-";
const TOKEN_TTL_MS: u64 = 10 * 60_000;
/// A node that has just joined may still be setting up its network.
const FINDINGS_WAIT: Duration = Duration::from_secs(15);

pub async fn init(selection: Selection, args: &HostInitArgs) -> Result<(), CliError> {
    let encrypts = args.encryption.map(OnOff::is_on);
    let args = &args.setup;
    let chosen = Inventory::chosen_name(selection)?;
    let offered = packages::list(&args.packages)?;
    let mut fleet = Fleet::new(Inventory::default(), args.approval);
    fleet.inspect(&args.destinations).await?;
    fleet.identify_cluster()?;
    match Inventory::for_init(chosen, fleet.inventory.cluster.as_deref()) {
        Ok(inventory) => fleet.inventory = inventory,
        Err(error) => fleet.errors.push(error),
    }
    fleet.inspect(&[]).await?;
    run(&mut fleet, args, &offered, Roles::Automatic, encrypts).await
}

pub async fn add(selection: Selection, args: &HostAddArgs) -> Result<(), CliError> {
    let offered = packages::list(&args.setup.packages)?;
    let mut fleet = Fleet::new(Inventory::selected(selection)?, args.setup.approval);
    fleet.inspect(&args.setup.destinations).await?;
    fleet.identify_cluster()?;
    let role = args.role.map(|role| if role == RoleArg::Manager { Role::Manager } else { Role::Worker });
    run(&mut fleet, &args.setup, &offered, Roles::Given(role), None).await
}

async fn run(
    fleet: &mut Fleet,
    args: &HostSetupArgs,
    packages: &[PackageChoice],
    roles: Roles,
    encrypts: Option<bool>,
) -> Result<(), CliError> {
    let is_init = roles == Roles::Automatic;
    let cluster = match fleet.inventory.cluster {
        None if is_init => Cluster::default(),
        _ => fleet.read_cluster().await.map_err(|error| fleet.give_up([error]))?.1,
    };
    let request = Request {
        hosts: &fleet.hosts,
        cluster: &cluster,
        packages,
        roles,
        encrypts,
        interface: args.interface.as_deref(),
    };
    let plan = fleet.accept(setup::plan(&request))?;
    let contents = Contents::load(fleet, plan.packages()).await?;
    if !report::approve(&plan.outline(&fleet.hosts), args.approval).await? {
        return Ok(());
    }
    let client = enter(fleet, &plan, &contents).await.map_err(report::resumable)?;
    let cluster = client.persist(|| cluster::read(&client)).await.map_err(report::resumable)?;
    fleet.remember_members(&cluster)?;
    if let Some(name) = fleet.inventory.context.as_ref().filter(|_| is_init) {
        Contexts::of_user().select(name)?;
        say(&format!("The context \"{name}\" is selected."));
    }
    finish(fleet, &plan, &client, &cluster).await.map_err(report::resumable)?;
    print_addresses(&fleet.hosts, &cluster).await
}

/// Afterward, every host of the plan is a member.
async fn enter(fleet: &mut Fleet, plan: &Plan, contents: &Contents) -> Result<Client, CliError> {
    report::all(
        join_all(plan.hosts.iter().map(|(position, steps)| prepare(fleet, *position, steps, contents))).await,
    )?;
    for (position, host) in fleet.hosts.iter_mut().enumerate() {
        if host.is_copy && plan.hosts.contains_key(&position) {
            host.is_copy = false;
            host.node = None;
            host.facts.swarmd.has_state = false;
        }
        if plan.hosts.contains_key(&position) && !host.facts.login.can_use_socket && !host.is_stopped_node() {
            ssh::log_in_again(&host.destination).await?;
            host.facts.login.can_use_socket = true;
        }
    }
    let network = network::choose(fleet, plan).await?;
    report::all(
        join_all(plan.hosts.keys().map(|position| install_wireguard(fleet, *position, plan, network))).await,
    )?;
    network::move_members(fleet, plan).await?;
    let is_encrypted = network.is_encrypted(&plan.staying);
    let encryption = on_or_off(is_encrypted);
    // The packages of older releases lack the flag.
    let flag = is_encrypted.then_some("--encryption=on");
    for (position, _, address) in entering(plan, network, Entry::Found) {
        let (host, session) = fleet.at(position)?;
        progress(host.name(), format!("create the cluster at {address}, with encryption {encryption}"));
        session
            .run(&[&["ctl", "init", "--advertise-addr", &address.to_string()], flag.as_slice()].concat())
            .await?;
        fleet.refresh().await?;
        fleet.identify_cluster()?;
    }
    let client = fleet.connect(None).await?;
    for former in plan.hosts.values().flat_map(|steps| &steps.replaces) {
        cluster::demote(&client, former).await?;
        cluster::remove(&client, former, false).await?;
    }
    let joins = entering(plan, network, Entry::Join)
        .map(|(position, steps, address)| join(fleet, &client, position, steps, address));
    report::all(join_all(joins).await)?;
    fleet.refresh().await?;
    Ok(client)
}

async fn install_wireguard(
    fleet: &Fleet,
    position: usize,
    plan: &Plan,
    network: &Network,
) -> Result<(), CliError> {
    let (host, session) = fleet.at(position)?;
    if !network.needs_wireguard(position, host, &plan.staying) {
        return Ok(());
    }
    progress(host.name(), INSTALL_WIREGUARD);
    session.run_apt(host.name(), &["install_wireguard"]).await
}

fn entering<'p>(
    plan: &'p Plan,
    network: &Network,
    entry: Entry,
) -> impl Iterator<Item = (usize, &'p HostPlan, IpAddr)> {
    let hosts = plan.hosts.iter().filter(move |(_, steps)| steps.entry == Some(entry));
    hosts.filter_map(|(position, steps)| Some((*position, steps, *network.addresses.get(position)?)))
}

async fn prepare(
    fleet: &Fleet,
    position: usize,
    steps: &HostPlan,
    contents: &Contents,
) -> Result<(), CliError> {
    let (host, session) = fleet.at(position)?;
    if steps.entry.is_some() {
        write_notes(
            session,
            &Notes {
                joins_paused: steps.is_activated,
                inheritance: steps.inheritance.clone(),
                ..Notes::default()
            },
        )
        .await?;
    }
    for preparation in &steps.preparations {
        if let Preparation::Install(choice) = preparation {
            contents.upload(&choice.package, host, session).await?;
        }
        progress(host.name(), preparation);
        match preparation {
            Preparation::CancelJoin => session.run(&["ctl", "leave"]).await?,
            Preparation::InstallDocker => session.run_apt(host.name(), &["install_docker"]).await?,
            Preparation::InstallRestic => session.run_apt(host.name(), &["install_restic"]).await?,
            Preparation::ResetCopy => session.run(&["reset_copy"]).await?,
            Preparation::EnableDaemon => session.run(&["enable_daemon"]).await?,
            Preparation::InstallWireguard => session.run_apt(host.name(), &["install_wireguard"]).await?,
            Preparation::StartDocker => session.run(&["start_docker"]).await?,
            Preparation::Install(choice) => packages::install(&choice.package, host, session).await?,
            Preparation::SetName(name) => session.run(&["set_name", name]).await?,
            Preparation::GrantAccess { user } => session.run(&["grant_access", user]).await?,
            Preparation::OpenWeb { firewall, ports } => {
                network::change_web_rule(session, firewall, "open", *ports).await?
            }
        }
    }
    Ok(())
}

async fn join(
    fleet: &Fleet,
    client: &Client,
    position: usize,
    steps: &HostPlan,
    address: IpAddr,
) -> Result<(), CliError> {
    let (host, session) = fleet.at(position)?;
    progress(host.name(), format!("join at {address}"));
    let token = client.persist(|| create_token(client, steps.inheritance.as_ref())).await?;
    let cluster = client.persist(|| cluster::read(client)).await?;
    let managers =
        cluster.members.iter().filter_map(|member| member.voter).filter(|voter| voter.is_reachable);
    let command = [
        "with_secret",
        &token,
        "join",
        "--token-file=-",
        "--availability=pause",
        "--advertise-addr",
        &address.to_string(),
    ];
    session.call_with(&command, managers.map(|voter| voter.address)).await.map(drop)
}

async fn create_token(client: &Client, inheritance: Option<&Inheritance>) -> Result<String, CliError> {
    let request = v1::CreateJoinTokenRequest {
        role: v1::Role::Worker.into(),
        ttl_ms: TOKEN_TTL_MS,
        uses: 1,
        labels: inheritance.iter().flat_map(|former| former.labels.clone()).collect(),
        request_id: request_id()?,
    };
    Ok(call(client.control().create_join_token(request)).await?.token)
}

/// Promotes only after the daemons' own checks have passed, which also cover VXLAN and gossip toward the members.
async fn finish(fleet: &Fleet, plan: &Plan, client: &Client, cluster: &Cluster) -> Result<(), CliError> {
    let mut given = Vec::new();
    for (position, host) in fleet.hosts.iter().enumerate().filter(|(_, host)| host.is_given) {
        let member = cluster
            .member_on(host)
            .ok_or_else(|| CliError::Failed(format!("{} has not joined", host.destination)))?;
        cluster::wait_until_ready(client, &member.id).await?;
        given.push((position, member));
    }
    let ids: Vec<String> = given.iter().map(|(_, member)| member.id.clone()).collect();
    let health = cluster::eventually(FINDINGS_WAIT, async || check_health(client, &ids).await).await;
    for (position, member) in given.into_iter().filter(|_| health.is_ok()) {
        put_to_work(fleet, plan, client, position, member).await?;
    }
    client.persist(|| doctor::summarize(client)).await?;
    health
}

async fn put_to_work(
    fleet: &Fleet,
    plan: &Plan,
    client: &Client,
    position: usize,
    member: &Member,
) -> Result<(), CliError> {
    let Some(steps) = plan.hosts.get(&position) else { return Ok(()) };
    if steps.is_promoted {
        cluster::promote(client, member).await?;
    }
    if steps.is_activated {
        cluster::set_availability(client, member, Availability::Active).await?;
    }
    let (host, session) = fleet.at(position)?;
    let kept = if steps.entry.is_none() { host.notes.clone() } else { Notes::default() };
    write_notes(session, &Notes { joins_paused: false, inheritance: None, ..kept }).await
}

/// A failing service says nothing about these nodes, and their web ports may be open only to a load balancer.
async fn check_health(client: &Client, ids: &[String]) -> Result<(), CliError> {
    let request = v1::ExamineRequest { references: ids.to_vec() };
    let findings =
        client.read(request, |request| async { client.control().examine(request).await }).await?.findings;
    let mut of_nodes =
        findings.iter().filter(|finding| finding.node.is_some() && !finding.code.starts_with(ROUTE_FINDINGS));
    match of_nodes.find(|finding| finding.severity() == v1::Severity::Broken) {
        Some(finding) => Err(CliError::Failed(format!(
            "new nodes stay paused workers until this is fixed: {}",
            finding.what
        ))),
        None => Ok(()),
    }
}

async fn print_addresses(hosts: &[Host], cluster: &Cluster) -> Result<(), CliError> {
    let edges = hosts
        .iter()
        .filter(|host| host.is_given && cluster.member_on(host).is_some_and(|member| member.is_edge));
    let Some(width) = edges.clone().map(|host| host.name().len()).max() else { return Ok(()) };
    print("Point the DNS records of your sites at these addresses:\n")?;
    for host in edges {
        print(&format!("  {:width$}   {}\n", host.name(), public_addresses(host).await))?;
    }
    Ok(())
}

/// Behind NAT, a host does not know its public address, so the one that ssh uses is shown.
async fn public_addresses(host: &Host) -> String {
    let mut addresses = host.public_addresses();
    if !addresses.iter().any(IpAddr::is_ipv4) {
        let dialed = network::resolve(&ssh::real_host(&host.destination).await).await;
        addresses.extend(dialed.into_iter().filter(|ip| ip.is_ipv4() && !ip.is_loopback()));
    }
    let shown: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
    if shown.is_empty() { "(unknown)".into() } else { shown.join(", ") }
}
