//! Changes the hosts' firewalls, and tries the planned networks until one connects all hosts.

use super::fleet::Fleet;
use super::report::{self, progress};
use super::session::Session;
use crate::client::request_id;
use crate::error::CliError;
use crate::stdio::{print_warnings, say};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_hosts::setup::Plan;
use swarm_hosts::{Cluster, FirewallChange, Member, Network, Probe, ProbeResult, ProbeVerdict};
use swarm_model::GOSSIP_PORT;

/// `wanted` has the nodes that each host's firewall admits, by the host's position.
pub async fn set_firewalls(
    fleet: &mut Fleet,
    wanted: &BTreeMap<usize, BTreeSet<IpAddr>>,
    cluster: &Cluster,
) -> Result<(), CliError> {
    report::all(
        join_all(wanted.iter().map(|(position, nodes)| set_firewall(fleet, *position, nodes, cluster))).await,
    )?;
    for (position, host) in fleet.hosts.iter_mut().enumerate() {
        if let Some(change) = wanted.get(&position).and_then(|nodes| FirewallChange::admitting(nodes, host)) {
            change.record(host);
        }
    }
    Ok(())
}

async fn set_firewall(
    fleet: &Fleet,
    position: usize,
    nodes: &BTreeSet<IpAddr>,
    cluster: &Cluster,
) -> Result<(), CliError> {
    let (host, session) = fleet.at(position)?;
    let Some(change) = FirewallChange::admitting(nodes, host) else { return Ok(()) };
    for step in change.steps() {
        progress(host.name(), step);
    }
    let function = format!("{}_peer", change.program);
    let tcp = port_list(cluster.control_ports().into_iter().chain([GOSSIP_PORT]));
    let udp = port_list([cluster.ports.data_path, cluster.ports.encryption, GOSSIP_PORT]);
    for (verb, peers) in [("open", &change.open), ("close", &change.close)] {
        for peer in peers {
            session.run(&[&function, verb, &peer.to_string(), &tcp, &udp]).await?;
        }
    }
    Ok(())
}

/// `verb` is `open` or `close`.
pub async fn change_web_rule(
    session: &Session,
    firewall: &str,
    verb: &str,
    ports: [u16; 2],
) -> Result<(), CliError> {
    session.run(&[&format!("{firewall}_web"), verb, &port_list(ports)]).await
}

fn port_list(ports: impl IntoIterator<Item = u16>) -> String {
    BTreeSet::from_iter(ports).iter().map(u16::to_string).collect::<Vec<_>>().join(",")
}

/// Leaves the firewalls open for the chosen network, and for no other.
pub async fn choose<'p>(fleet: &mut Fleet, plan: &'p Plan) -> Result<&'p Network, CliError> {
    let mut failures = Vec::new();
    for network in &plan.networks {
        admit(fleet, plan, network).await?;
        match probe(fleet, plan, network).await? {
            ProbeVerdict::Connected if failures.is_empty() => return Ok(network),
            ProbeVerdict::Connected => {
                for failure in failures {
                    say(&format!("warning: {}", report::error_of(failure).without_help()));
                }
                print_warnings(network.clear_text_warning(&plan.staying).as_slice());
                return Ok(network);
            }
            ProbeVerdict::Apart(obstacles) => failures.extend(obstacles),
            ProbeVerdict::Blocked(obstacles) => {
                failures = obstacles;
                break;
            }
        }
    }
    let closed = admit(fleet, plan, &Network::default()).await;
    Err(report::all_errors(failures.into_iter().map(report::error_of).chain(closed.err())))
}

async fn admit(fleet: &mut Fleet, plan: &Plan, network: &Network) -> Result<(), CliError> {
    let nodes = network.all_addresses(&plan.staying);
    set_firewalls(
        fleet,
        &plan.hosts.keys().map(|position| (*position, nodes.clone())).collect(),
        &plan.staying,
    )
    .await
}

async fn probe(fleet: &Fleet, plan: &Plan, network: &Network) -> Result<ProbeVerdict, CliError> {
    let nonce = request_id()?;
    for (position, address) in &network.addresses {
        let (host, session) = fleet.at(*position)?;
        progress(host.name(), format!("check the cluster's ports at {address}"));
        session.call_with(&["start_listening", &nonce], network.listeners(*position, &plan.staying)).await?;
    }
    let senders = plan
        .hosts
        .keys()
        .map(|position| send_probes(fleet, *position, network.probes(*position, &plan.staying), &nonce));
    let results = join_all(senders).await;
    for position in network.addresses.keys() {
        fleet.at(*position)?.1.run(&["stop_listening"]).await?;
    }
    Ok(ProbeVerdict::of(&report::all(results)?.concat(), &fleet.hosts))
}

async fn send_probes(
    fleet: &Fleet,
    position: usize,
    probes: Vec<Probe>,
    nonce: &str,
) -> Result<Vec<ProbeResult>, CliError> {
    let (host, session) = fleet.at(position)?;
    let failed = session.call_with(&["probe", nonce], &probes).await?;
    let has_passed = |probe: Probe| !failed.lines().any(|line| line.parse() == Ok(probe));
    Ok(probes
        .into_iter()
        .map(|probe| ProbeResult { from: host.name().into(), probe, has_passed: has_passed(probe) })
        .collect())
}

/// Empty if the name does not resolve in time.
pub async fn resolve(name: &str) -> BTreeSet<IpAddr> {
    const LOOKUP_DEADLINE: std::time::Duration = std::time::Duration::from_secs(10);
    let found = tokio::time::timeout(LOOKUP_DEADLINE, tokio::net::lookup_host((name, 0))).await;
    found.into_iter().flatten().flatten().map(|address| address.ip()).collect()
}

/// Tells the members that have lost their addresses to use the new ones. The firewalls admit those already.
pub async fn move_members(fleet: &Fleet, plan: &Plan) -> Result<(), CliError> {
    let managers: Vec<_> =
        plan.staying.members.iter().filter_map(|member| Some((member, member.voter?.address))).collect();
    let others = |own: &Member| {
        let is_other = |manager: &Member| manager.id != own.id || managers.len() == 1;
        managers
            .iter()
            .filter(move |(manager, _)| is_other(manager))
            .map(|(_, address)| *address)
            .collect::<Vec<_>>()
    };
    let mut members = Vec::new();
    for (position, steps) in &plan.hosts {
        let (host, session) = fleet.at(*position)?;
        members.extend(plan.staying.member_on(host).map(|member| (member, session, steps.new_address)));
    }
    members.sort_by_key(|(member, ..)| !member.is_manager());
    // Nobody else can tell the workers where the only manager has gone.
    let is_manager_lost = managers.len() == 1
        && members.first().is_some_and(|(first, _, moves)| first.is_manager() && moves.is_some());
    for (member, session, new_address) in members {
        if let Some(address) = new_address {
            progress(&member.name, format!("continue at {address}"));
            session
                .call_with(&["ctl", "rejoin", "--advertise-addr", &address.to_string()], others(member))
                .await?;
        } else if is_manager_lost {
            progress(&member.name, "connect to the manager's new address");
            session.call_with(&["ctl", "rejoin"], others(member)).await?;
        }
    }
    Ok(())
}
