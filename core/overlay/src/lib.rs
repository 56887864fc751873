//! Computes the desired state of one host's kernel (bridges, VXLAN devices, ports, entries, the check on each port),
//! and the steps that lead there from the observed state.
//!
//! The crate is `no_std` and only computes values. The worker uses netlink, files and clocks.
//!
//! Entry points:
//!
//! - `desired/`: the desired state
//! - `diff.rs`: the steps that lead to it
//! - `mesh/`: the routing mesh and virtual IPs
//! - `dns/`: DNS responses
//! - `policy/`: network policies
//! - `tunnels/`, `esp/`: encryption of the cluster, and of single networks
#![no_std]

extern crate alloc;

mod announce;
pub mod blocking_routes;
mod desired;
mod diff;
mod differences;
pub mod dns;
pub mod engine_dns;
pub mod esp;
mod event;
mod filter;
mod fnv;
mod forwarding;
pub mod gateway;
mod guard;
mod host_facts;
mod indexed;
pub mod ingress;
pub mod isolation;
pub mod local;
mod memo;
pub mod mesh;
pub mod mtu;
mod names;
mod op;
pub mod other_firewalls;
pub mod path_check;
pub mod paths;
pub mod policy;
mod port;
mod quote;
pub mod resolv_conf;
pub mod rules;
mod sandbox;
mod segment;
mod shared_map;
mod simulated_kernel;
pub mod table;
mod tap;
mod traffic;
pub mod tunnels;
mod typed_rule;
pub mod virtual_machine;

pub use announce::frame as announcement;
pub use desired::{Desired, out_of_reach};
pub use diff::{Observed, delta, diff, diff_segment};
pub use event::{Event, contradicts};
pub use filter::{Filter, FilterElement, FilterElements};
pub use forwarding::{
    FOR_SANDBOXES, FORWARDING_TABLE, FormerValues, Forwarding, ForwardingSettings, InterfaceSetting,
};
pub use host_facts::HostFacts;
pub use indexed::IndexedAssignment;
pub use ingress::Admission;
pub use names::{
    BRIDGE, EXPOSED_PORT_PREFIX, GATEWAY_BRIDGE, GATEWAY_IFNAME, GATEWAY_PORT_PREFIX, NetnsPath, OverlayNs,
    PortName, ROUTE_METRIC, ROUTE_PROTOCOL, Scope, TABLE, VXLAN, sandbox_file_name,
};
pub use op::{Act, Op};
pub use port::PortMemo;
pub use rules::{Allowed, GatewaySettings, Rules, RulesDigest};
pub use sandbox::{LocalSandbox, SandboxKind};
pub use segment::{Bridge, FdbEntry, Inside, Port, PortLink, Route, Segment, Vxlan};
pub use shared_map::SharedMap;
pub use tap::HOST_NETNS;
pub use traffic::{InterfaceCounters, NetworkTraffic, Traffic, TrafficTotals};
