//! Reads the counters of the policy filter in the calling thread's namespace.

use super::admissions::KeyReader;
use super::filter;
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire::{self, Messages};
use swarm_model::{HostPort, MacAddr};
use swarm_overlay::policy::RuleId;
use swarm_overlay::policy::table::{DENIED_SECONDS, SET_COUNTS, SET_DENIED};
use swarm_overlay::{PortName, TABLE};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RuleCount {
    pub receiver: PortName,
    pub rule: RuleId,
    pub packets: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeniedCount {
    pub receiver: PortName,
    pub caller: MacAddr,
    pub port: HostPort,
    pub packets: u64,
    /// Since the last packet.
    pub age_ms: u64,
}

pub fn rule_counts() -> Result<Vec<RuleCount>, KernelError> {
    read_set(SET_COUNTS, |mut key, packets, _| {
        Some(RuleCount { receiver: key.port_name()?, rule: RuleId(u32::from_ne_bytes(key.part()?)), packets })
    })
}

pub fn denied_counts() -> Result<Vec<DeniedCount>, KernelError> {
    read_set(SET_DENIED, |mut key, packets, remaining_ms| {
        let age_ms = (DENIED_SECONDS * 1_000).saturating_sub(remaining_ms);
        Some(DeniedCount {
            receiver: key.port_name()?,
            caller: key.mac()?,
            port: key.host_port()?,
            packets,
            age_ms,
        })
    })
}

/// `read` gets each element's key, its number of packets, and the milliseconds until it expires.
fn read_set<T>(
    set: &str,
    read: impl Fn(KeyReader<'_>, u64, u64) -> Option<T>,
) -> Result<Vec<T>, KernelError> {
    let request = |messages: &mut Messages| filter::get_elements(messages, NFT_FAMILY_BRIDGE, TABLE, set);
    let answers =
        NetlinkSocket::filter()?.dump_or_nothing(request, "read the counters of network policies")?;
    let number = |attrs: &[u8], kind| wire::attr(attrs, 0, kind)?.try_into().ok().map(u64::from_be_bytes);
    let read_element = |element: &[u8]| {
        let counter = wire::attr(wire::attr(element, 0, NFTA_ELEM_EXPRESSION)?, 0, NFTA_EXPRESSION_DATA)?;
        let key = KeyReader(filter::key_of(element)?);
        read(key, number(counter, NFTA_COUNTER_PACKETS)?, number(element, NFTA_ELEM_EXPIRATION)?)
    };
    Ok(answers.iter().flat_map(|answer| filter::elements(&answer.body)).filter_map(read_element).collect())
}
