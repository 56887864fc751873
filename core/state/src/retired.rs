//! Retires the addresses of tasks, and ends their retirement. `pool/retired.rs` stores them.

use crate::limits::RETIRED_MS;
use crate::pool::{Retirement, UNTIL_RELEASED};
use crate::{Event, State};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use swarm_model::{DnsName, Endpoint, EndpointId, HAND_OVER_LEVEL, NetworkId};

impl State {
    /// True if `Command::ExpireRetiredAddresses` is due at this wall-clock time.
    pub fn has_expired_addresses(&self, now_ms: u64) -> bool {
        // After the wall clock has gone back, only an entry makes the state's clock run again. So every released address counts
        // as expired, which causes such an entry.
        let after_every_expiry_ms = UNTIL_RELEASED - 1;
        let clock_ms = self.tables.clock.peek(now_ms).unwrap_or(after_every_expiry_ms);
        self.expired_addresses(clock_ms).next().is_some()
    }

    pub(crate) fn expire_retired_addresses(&mut self, events: &mut Vec<Event>) {
        let expired: Vec<_> = self.expired_addresses(self.tables.clock.ms).collect();
        expired.into_iter().for_each(|(network, ip)| self.end_retirement(network, ip.into(), events));
    }

    fn expired_addresses(&self, now_ms: u64) -> impl Iterator<Item = (NetworkId, Ipv4Addr)> {
        self.tables.leases.iter().flat_map(move |(network, leases)| {
            let expired = leases.retired.by_expiry().take_while(move |(until_ms, _)| *until_ms <= now_ms);
            expired.map(|(_, ip)| (*network, ip))
        })
    }

    /// The retired addresses of a network, each with the name of its service.
    pub(crate) fn retired_on(&self, network: &NetworkId) -> impl Iterator<Item = (Ipv4Addr, &DnsName)> {
        let leases = self.tables.leases.get(network).into_iter();
        leases.flat_map(|leases| leases.retired.iter()).map(|retirement| (retirement.ip, &retirement.service))
    }

    pub(crate) fn service_of_retired(&self, network: &NetworkId, ip: Ipv4Addr) -> Option<&DnsName> {
        Some(&self.tables.leases.get(network)?.retired.get(ip)?.service)
    }

    /// Retires the address of an endpoint whose task has to stop.
    pub(crate) fn retire_stopping(&mut self, id: EndpointId, events: &mut Vec<Event>) {
        if let Some(endpoint) = self.tables.endpoints.get(&id).map(|row| Arc::clone(&row.endpoint)) {
            self.retire(&endpoint, UNTIL_RELEASED, events);
        }
    }

    /// Starts the expiry of a removed endpoint's address, and retires it if its task has ended without being told to stop.
    pub(crate) fn retire_released(&mut self, endpoint: &Endpoint, events: &mut Vec<Event>) {
        self.retire(endpoint, self.tables.clock.ms.saturating_add(RETIRED_MS), events);
    }

    /// Retires the endpoint's IPv4 address if it has a `balanced_service`. Otherwise ends an earlier retirement of the address.
    fn retire(&mut self, endpoint: &Endpoint, until_ms: u64, events: &mut Vec<Event>) {
        let network = endpoint.network;
        let Some(ip) = endpoint.ipv4() else { return };
        let Some(service) = self.balanced_service(endpoint).cloned() else {
            self.end_retirement(network, ip.into(), events);
            return;
        };
        let Some(leases) = self.tables.leases.get_mut(&network) else { return };
        let retired = &mut Arc::make_mut(leases).retired;
        if retired.get(ip).is_none() {
            events.push(Event::RetirementChanged { network, ip });
        }
        if let Some(evicted) = retired.insert(Retirement { ip, service, until_ms }) {
            events.push(Event::RetirementChanged { network, ip: evicted });
        }
    }

    /// The name of the endpoint's service, if that still exists and has a virtual IP on the endpoint's network.
    fn balanced_service<'e>(&self, endpoint: &'e Endpoint) -> Option<&'e DnsName> {
        if self.feature_level() < HAND_OVER_LEVEL {
            return None;
        }
        let task =
            self.task(&endpoint.sandbox.task()).filter(|task| self.service(&task.service).is_some())?;
        endpoint.virtuals.iter().map(|vip| &vip.alias).find(|alias| **alias == task.service_name)
    }

    /// Does nothing unless the address is retired.
    pub(crate) fn end_retirement(&mut self, network: NetworkId, ip: IpAddr, events: &mut Vec<Event>) {
        let Some(leases) = self.tables.leases.get_mut(&network) else { return };
        if let IpAddr::V4(ipv4) = ip
            && leases.retired.contains(ip)
        {
            Arc::make_mut(leases).retired.remove(ipv4);
            events.push(Event::RetirementChanged { network, ip: ipv4 });
        }
    }
}
