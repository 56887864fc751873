//! Checks that the host ports of a held task are free, before its predecessor stops for it. The scheduler knows only the ports of tasks.

use super::start::StartError;
use crate::context::WorkerContext;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use swarm_model::{AssignedTask, Protocol, ServicePort};
use swarm_services::{TaskTemplate, is_built_in_network};

pub(super) fn check(
    host: &WorkerContext,
    task: &AssignedTask,
    template: &TaskTemplate,
) -> Result<(), StartError> {
    let has_other_network_mode = template
        .networks
        .iter()
        .any(|network| is_built_in_network(&network.target) && network.target != "bridge");
    if !task.is_held || has_other_network_mode || !task.macvlans.is_empty() {
        return Ok(());
    }
    for port in task.host_ports.iter().filter(|port| !is_of_other_task(host, task, port)) {
        let Some(number) = port.published else { continue };
        let address = SocketAddr::new(port.ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), number);
        if let Err(e) = bind(port.protocol, address)
            && matches!(e.kind(), ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable)
        {
            return Err(StartError::refused(format!(
                "cannot open host port {address}/{}: {e}",
                port.protocol
            )));
        }
    }
    Ok(())
}

/// A task of a removed service has no spec anymore, and a predecessor may be on the host's network, so they may have any port.
fn is_of_other_task(host: &WorkerContext, task: &AssignedTask, port: &ServicePort) -> bool {
    let may_hold = |other: &AssignedTask| {
        let has_port = other.host_ports.iter().any(|held| held.published == port.published);
        let is_unknown = other.template.is_empty() || other.service == task.service;
        other.id != task.id && !other.status.state.is_final() && (has_port || is_unknown)
    };
    host.cluster.assignments.read(|assigned| assigned.tasks.values().any(may_hold))
}

fn bind(protocol: Protocol, address: SocketAddr) -> io::Result<()> {
    match protocol {
        Protocol::Tcp => TcpListener::bind(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
    }
}
