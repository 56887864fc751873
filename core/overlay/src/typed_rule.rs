//! Describes nftables rules, hooks and objects as values. Each is displayed as `nft` writes it.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display, Formatter};
use core::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::Protocol;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule {
    /// Any rule, in the syntax of `nft`. Only that program can load a table with such a rule, and it takes milliseconds to start.
    Text(String),
    /// An action for the packets that meet all conditions. The daemon loads a table of such rules itself, by netlink. The tables that
    /// every sandbox has are written this way.
    Typed(Vec<Condition>, Action),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    Protocol(Protocol),
    DestinationPort(Protocol, u16),
    Destination(Ipv4Addr),
    InputInterface(&'static str),
    OutputInterface(&'static str),
    MarkIsNot(u32),
    ResetWithoutAck,
    /// Connection tracking has seen the flow before.
    FlowIsNotNew,
    /// Connection tracking finds that the packet does not fit its flow.
    Invalid,
    /// The flow's destination port before any translation is not this one.
    OriginalPortIsNot(u16),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Accept,
    Drop,
    Goto(String),
    /// Continues in the chain that is listed for the packet's destination address.
    GotoByDestination(Vec<(Ipv4Addr, String)>),
    Dnat(SocketAddrV4),
    /// Sends the flow to a random one of these addresses, and keeps its port. There must be at least one address.
    DnatToAny(Vec<Ipv4Addr>),
    /// Gives the flow the [`Object::Timeouts`] with this name.
    SetTimeouts(&'static str),
}

/// A named object that rules refer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Object {
    /// How many seconds connection tracking remembers a flow in each state.
    Timeouts { name: &'static str, protocol: Protocol, seconds: Vec<(FlowState, u32)> },
    /// A set of IPv4 addresses that rules add to. Only a [`Rule::Text`] can refer to it.
    RecentAddresses { name: &'static str, timeout_ms: u64 },
}

/// A state of a flow in connection tracking.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlowState {
    /// As in `nft`.
    pub name: &'static str,
    /// As in `linux/netfilter/nfnetlink_cttimeout.h`.
    pub number: u16,
}

/// When the kernel runs a chain. Chains with a lower priority run first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hook {
    /// `filter` or `nat`.
    pub chain_type: &'static str,
    pub stage: Stage,
    pub priority: i32,
}

/// The numbers are those of `linux/netfilter.h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    Prerouting = 0,
    Input = 1,
    Forward = 2,
    Output = 3,
    Postrouting = 4,
}

impl Hook {
    pub const fn filter(stage: Stage, priority: i32) -> Self {
        Self { chain_type: "filter", stage, priority }
    }

    pub const fn nat(stage: Stage, priority: i32) -> Self {
        Self { chain_type: "nat", stage, priority }
    }
}

impl From<String> for Rule {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<&str> for Rule {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<Action> for Rule {
    fn from(action: Action) -> Self {
        Self::Typed(Vec::new(), action)
    }
}

impl Display for Rule {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Typed(conditions, action) => {
                conditions.iter().try_for_each(|condition| write!(f, "{condition} "))?;
                action.fmt(f)
            }
        }
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protocol(protocol) => write!(f, "meta l4proto {protocol}"),
            Self::DestinationPort(protocol, port) => write!(f, "{protocol} dport {port}"),
            Self::Destination(ip) => write!(f, "ip daddr {ip}"),
            Self::InputInterface(name) => write!(f, "iifname \"{name}\""),
            Self::OutputInterface(name) => write!(f, "oifname \"{name}\""),
            Self::MarkIsNot(mark) => write!(f, "meta mark != {mark:#x}"),
            Self::ResetWithoutAck => f.write_str("tcp flags & (rst | ack) == rst"),
            Self::FlowIsNotNew => f.write_str("ct state != new"),
            Self::Invalid => f.write_str("ct state invalid"),
            Self::OriginalPortIsNot(port) => write!(f, "ct original proto-dst != {port}"),
        }
    }
}

impl Display for Action {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accept => f.write_str("accept"),
            Self::Drop => f.write_str("drop"),
            Self::Goto(chain) => write!(f, "goto {chain}"),
            Self::GotoByDestination(chains) => {
                f.write_str("ip daddr vmap ")?;
                write_list(f, chains, |f, (ip, chain)| write!(f, "{ip} : goto {chain}"))
            }
            Self::Dnat(target) => write!(f, "dnat to {target}"),
            Self::DnatToAny(targets) => match targets.as_slice() {
                [only] => write!(f, "dnat to {only}"),
                several => {
                    write!(f, "dnat to numgen random mod {} map ", several.len())?;
                    write_list(f, several.iter().enumerate(), |f, (number, ip)| write!(f, "{number} : {ip}"))
                }
            },
            Self::SetTimeouts(name) => write!(f, "ct timeout set \"{name}\""),
        }
    }
}

impl Display for Object {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeouts { name, protocol, seconds } => {
                write!(f, "ct timeout {name} {{\n    protocol {protocol}\n    l3proto ip\n    policy = ")?;
                write_list(f, seconds, |f, (state, seconds)| write!(f, "{} : {seconds}", state.name))?;
                f.write_str("\n  }")
            }
            Self::RecentAddresses { name, timeout_ms } => write!(
                f,
                "set {name} {{ type ipv4_addr; size 65535; flags dynamic, timeout; timeout {timeout_ms}ms; }}"
            ),
        }
    }
}

impl Display for Hook {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let stage = match self.stage {
            Stage::Prerouting => "prerouting",
            Stage::Input => "input",
            Stage::Forward => "forward",
            Stage::Output => "output",
            Stage::Postrouting => "postrouting",
        };
        write!(f, "type {} hook {stage} priority {}", self.chain_type, self.priority)
    }
}

/// Writes `{ first, second }`.
fn write_list<T>(
    f: &mut Formatter<'_>,
    items: impl IntoIterator<Item = T>,
    write_item: impl Fn(&mut Formatter<'_>, T) -> fmt::Result,
) -> fmt::Result {
    f.write_str("{")?;
    for (number, item) in items.into_iter().enumerate() {
        f.write_str(if number == 0 { " " } else { ", " })?;
        write_item(f, item)?;
    }
    f.write_str(" }")
}
