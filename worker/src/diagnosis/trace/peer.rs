//! The other end of a trace: this host's own observer, or the other host, asked through a manager.

use super::observer::{ObservedPair, Observer};
use super::{end, handler};
use crate::context::WorkerContext;
use std::net::IpAddr;
use swarm_health::trace::{HostView, Listening, PacketPattern, Pair};
use swarm_identity::random;
use swarm_model::{EndpointId, HostPort, Protocol};
use swarm_proto::v1;
use swarm_proto::v1::{answer::Kind as AnswerKind, question::Kind};

pub(super) enum OtherEnd {
    Here(Box<Observer>),
    /// Another host looks for the packets under this number.
    There {
        id: u64,
        endpoint: EndpointId,
    },
    /// The packets are not looked for, for this reason.
    Unwatched(String),
}

/// The observations of the host at the other end.
pub(super) struct EndReport {
    pub(super) view: HostView,
    /// `None` if no port was asked for, or if it cannot be seen.
    pub(super) listening: Option<Listening>,
    /// The path of the sandbox's namespace on its host.
    pub(super) netns: String,
    /// The MTU of the endpoint's interface; `None` if it cannot be seen.
    pub(super) mtu: Option<u32>,
}

impl OtherEnd {
    /// Begins to look for the packets at the other end of the pair. `finds_rule`: also looks for a firewall rule that drops them.
    pub(super) async fn watch(
        host: &WorkerContext,
        pair: &Pair,
        pattern: PacketPattern,
        finds_rule: bool,
    ) -> Self {
        if pair.other.node == host.config.node {
            let pair = Pair { own: pair.other.clone(), other: pair.own.clone(), ..pair.clone() };
            let observed = ObservedPair { pair, tunnel: None, is_sender: false, finds_rule };
            return match Observer::begin(host, observed, pattern).await {
                Some(observer) => Self::Here(Box::new(observer)),
                None => Self::Unwatched("its sandbox no longer exists".into()),
            };
        }
        let (id, endpoint) = (u64::from_ne_bytes(random::bytes()), pair.other.id);
        let watch = v1::WatchPackets {
            id,
            endpoint: endpoint.to_string(),
            other: pair.own.id.to_string(),
            to: pattern.to.map(|ip| ip.to_string()).unwrap_or_default(),
            flow: Some(handler::flow_to_wire(pattern.flow)),
            finds_rule,
        };
        match host.cluster.calls.ask_about_packets(endpoint, Kind::WatchPackets(watch)).await {
            Ok(AnswerKind::PacketsWatched(_)) => Self::There { id, endpoint },
            Ok(_) => Self::Unwatched("its release is too old".into()),
            Err(error) => Self::Unwatched(error.to_string()),
        }
    }

    /// Ends the search. With a port, also finds out whether a program listens there. The error says why the other host could not be asked.
    pub(super) async fn report(
        self,
        host: &WorkerContext,
        (ip, port): (IpAddr, Option<HostPort>),
    ) -> Result<EndReport, String> {
        let (id, endpoint) = match self {
            Self::Here(mut observer) => return Ok(observer.report(host, (ip, port)).await),
            Self::There { id, endpoint } => (id, endpoint),
            Self::Unwatched(why) => return Err(why),
        };
        let is_udp = port.is_some_and(|port| port.protocol == Protocol::Udp);
        let request = v1::ReportPackets { id, port: port.map_or(0, |port| port.port.into()), udp: is_udp };
        match host.cluster.calls.ask_about_packets(endpoint, Kind::ReportPackets(request)).await {
            Ok(AnswerKind::PacketReport(report)) => Ok(handler::report_from_wire(report)),
            Ok(_) => Err("its release is too old".into()),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Observer {
    pub(super) async fn report(
        &mut self,
        host: &WorkerContext,
        (ip, port): (IpAddr, Option<HostPort>),
    ) -> EndReport {
        let sandbox = host.sandboxes.store.get(self.sandbox());
        let listening = match port {
            Some(port) => self.listening(ip, port).await,
            None => None,
        };
        let netns = sandbox.map(|sandbox| end(host, &sandbox).netns).unwrap_or_default();
        EndReport { view: self.view(host).await, listening, netns, mtu: self.mtu().await }
    }
}
