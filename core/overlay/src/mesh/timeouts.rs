//! The table that makes connection tracking remember idle flows for longer, wherever we translate them.
//!
//! Connection tracking forgets a flow after some time without packets. The next packet of a translated flow is then
//! lost, because it does not get its real address back. Some of the kernel's default timeouts are shorter than pauses
//! of ordinary programs. The table sets other timeouts for our flows alone. So the flows of the host's other programs
//! keep the host's settings. And where an administrator has changed a setting, it counts for our flows too.
//!
//! The table is separate from the redirect tables, because a flow loses its timeouts when the table that set them is
//! replaced.

use super::Table;
use crate::table::{Action, Condition, FlowState, Hook, Object, Rule, Stage};
use alloc::vec::Vec;
use swarm_model::Protocol;

/// The name of the table in the host's namespace, in sandboxes and in the router.
pub const TIMEOUTS_TABLE: &str = "swarmd-timeouts";

/// The names of the `ct timeout` objects.
const CONNECTIONS: &str = "connections";
const DATAGRAMS: &str = "datagrams";
/// The chain that assigns the timeouts to a flow.
const KEEP: &str = "keep";

/// Runs after source translation (priority 100), when the flow is still new to connection tracking.
const LEAVING: Hook = Hook::filter(Stage::Postrouting, 150);

/// How long connection tracking remembers a flow in one state, in seconds.
struct Timeout {
    state: FlowState,
    /// The setting is `net.netfilter.nf_conntrack_…`.
    setting: &'static str,
    kernel_default: u32,
    ours: u32,
}

impl Timeout {
    const fn new(
        (name, number): (&'static str, u16),
        setting: &'static str,
        kernel_default: u32,
        ours: u32,
    ) -> Self {
        Self { state: FlowState { name, number }, setting, kernel_default, ours }
    }

    const fn kept(state: (&'static str, u16), setting: &'static str, kernel_default: u32) -> Self {
        Self::new(state, setting, kernel_default, kernel_default)
    }
}

/// One side has closed its sending direction, and waits for an answer. A program that wants to know whether the other
/// side still exists turns on keepalives. By default Linux sends the first one after two hours without data, so the
/// flow is kept a little longer.
const HALF_CLOSED: u32 = 2 * 3600 + 240;
/// Unacknowledged packets are in flight. Linux retransmits them at least every two minutes. An
/// established connection in this state is kept for five minutes by default.
const UNACKNOWLEDGED: u32 = 300;

const TCP: [Timeout; 10] = [
    Timeout::kept(("syn_sent", 1), "tcp_timeout_syn_sent", 120),
    Timeout::kept(("syn_recv", 2), "tcp_timeout_syn_recv", 60),
    // Five days.
    Timeout::kept(("established", 3), "tcp_timeout_established", 432_000),
    Timeout::new(("fin_wait", 4), "tcp_timeout_fin_wait", 120, UNACKNOWLEDGED),
    Timeout::new(("close_wait", 5), "tcp_timeout_close_wait", 60, HALF_CLOSED),
    Timeout::new(("last_ack", 6), "tcp_timeout_last_ack", 30, UNACKNOWLEDGED),
    Timeout::kept(("time_wait", 7), "tcp_timeout_time_wait", 120),
    Timeout::kept(("close", 8), "tcp_timeout_close", 10),
    Timeout::kept(("retrans", 10), "tcp_timeout_max_retrans", 300),
    Timeout::kept(("unack", 11), "tcp_timeout_unacknowledged", UNACKNOWLEDGED),
];

/// RFC 4787 demands at least two minutes, and recommends five.
const UDP: [Timeout; 2] = [
    Timeout::new(("unreplied", 1), "udp_timeout", 30, 120),
    // Datagrams have passed in both directions for more than two seconds.
    Timeout::new(("replied", 2), "udp_timeout_stream", 120, 300),
];

/// `bridge`: only flows through this interface are ours; `None` if all flows of the namespace are. `setting` returns
/// what is set in the namespace, by the name after `net.netfilter.nf_conntrack_`.
pub fn timeouts(bridge: Option<&'static str>, setting: &dyn Fn(&str) -> Option<u32>) -> Table {
    let keep_if = |conditions: &[Condition]| Rule::Typed(conditions.to_vec(), Action::Goto(KEEP.into()));
    let mut leaving = Vec::from([Rule::Typed(Vec::from([Condition::FlowIsNotNew]), Action::Accept)]);
    match bridge {
        Some(bridge) => leaving.extend([
            keep_if(&[Condition::OutputInterface(bridge)]),
            keep_if(&[Condition::InputInterface(bridge)]),
        ]),
        None => leaving.push(keep_if(&[])),
    }
    let connections = Vec::from([Condition::Protocol(Protocol::Tcp)]);
    // A resolver sends each query from another port, and gets its answer within seconds.
    let datagrams = Vec::from([Condition::Protocol(Protocol::Udp), Condition::OriginalPortIsNot(53)]);
    let keep = [
        Rule::Typed(connections, Action::SetTimeouts(CONNECTIONS)),
        Rule::Typed(datagrams, Action::SetTimeouts(DATAGRAMS)),
    ];
    Table::new(TIMEOUTS_TABLE)
        .object(policy(Protocol::Tcp, CONNECTIONS, &TCP, setting))
        .object(policy(Protocol::Udp, DATAGRAMS, &UDP, setting))
        .hooked("leaving", LEAVING, leaving)
        .chain(KEEP.into(), keep)
}

fn policy(
    protocol: Protocol,
    name: &'static str,
    timeouts: &[Timeout],
    setting: &dyn Fn(&str) -> Option<u32>,
) -> Object {
    let seconds = |timeout: &Timeout| match setting(timeout.setting) {
        Some(changed) if changed != timeout.kernel_default => changed,
        Some(_) | None => timeout.ours,
    };
    Object::Timeouts {
        name,
        protocol,
        seconds: timeouts.iter().map(|timeout| (timeout.state, seconds(timeout))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_settings_of_the_host_count_for_our_flows_too() {
        let text = |changed: &[(&str, u32)]| {
            let setting = |name: &str| changed.iter().find(|(of, _)| *of == name).map(|(_, value)| *value);
            timeouts(None, &setting).text()
        };
        let defaults = text(&[("tcp_timeout_close_wait", 60), ("udp_timeout", 30)]);
        assert!(defaults.contains("close_wait : 7440") && defaults.contains("unreplied : 120"), "{defaults}");
        assert_eq!(defaults, text(&[]));
        let changed = text(&[("tcp_timeout_close_wait", 20), ("tcp_timeout_established", 86_400)]);
        assert!(changed.contains("close_wait : 20"), "{changed}");
        assert!(changed.contains("established : 86400") && changed.contains("last_ack : 300"), "{changed}");
    }

    #[test]
    fn changed_timeouts_change_the_tables_digest() {
        let with = |seconds| timeouts(None, &|_| Some(seconds)).expected().digest;
        assert_ne!(with(20), with(21));
    }
}
