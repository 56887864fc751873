//! Prepares the check that the cluster cannot make itself: a connection to its sites from outside.
//!
//! A provider's firewall never sees what a server sends to itself, and usually admits the other nodes. So `swarmctl` connects from the
//! user's computer. The result is true only for that computer, and stays out of the cluster's list of problems.

use super::firewalls::has_hidden_addresses;
use super::{EdgeFacts, EdgeReport, HostFacts, MAX_NAMED, SiteFacts};
use crate::commands::examine;
use crate::{Finding, Severity, name_some};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use swarm_model::{HttpRoute, HttpSettings, is_public};

/// Behind a CDN, each name may have addresses of its own.
const MAX_ADDRESSES: usize = 32;

#[derive(Debug, Clone)]
pub struct OutsideCheck {
    /// By `HOST:PORT`: the sentence that says that it cannot be reached. The host is a name if the manager cannot resolve it as visitors do.
    pub addresses: BTreeMap<String, String>,
    /// The caller reports this if a connection fails, and fills `what` with the sentences from `addresses`.
    pub finding: Finding,
    /// `doctor` prints this after "Not checked:" if it cannot make the attempt.
    pub subject: String,
}

impl SiteFacts {
    /// `None` without a public site, or if the cluster knows a reason why connections fail.
    pub fn outside_check(&self) -> Option<OutsideCheck> {
        let accepts =
            |edge: &EdgeFacts| edge.report == EdgeReport::Serves && self.closed_port(edge).is_none();
        if self.edges.is_empty() || !self.edges.iter().all(accepts) {
            return None;
        }
        let mut names: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for (_, route) in self.routes() {
            for address in self.public_addresses(route) {
                names.entry(address).or_default().insert(route.host.as_str());
            }
        }
        let all: BTreeSet<&str> = names.values().flatten().copied().collect();
        let object = String::from(*all.first()?);
        let sites = name_some(all.into_iter(), MAX_NAMED);
        Some(OutsideCheck {
            addresses: names.into_iter().take(MAX_ADDRESSES).map(with_sentence).collect(),
            finding: Finding { object, since_ms: self.now_ms, ..unreachable() },
            subject: format!(
                "whether {sites} can be reached from outside (run `{}` on a computer with direct internet access)",
                examine()
            ),
        })
    }

    fn public_addresses(&self, route: &HttpRoute) -> Vec<String> {
        let has_no_fault = |host: &&HostFacts| host.name_faults.as_ref().is_none_or(Vec::is_empty);
        let Some(host) = self.hosts.get(&route.host).filter(has_no_fault) else { return Vec::new() };
        let port = self.settings.port_of(route.scheme);
        if has_hidden_addresses(&route.host, host) {
            return Vec::from([format!("{}:{port}", route.host)]);
        }
        // A load balancer may forward the usual port to another one.
        let is_usual_port = port == HttpSettings::default().port_of(route.scheme);
        // Clients fall back to IPv4, and the user's own IPv6 may be broken.
        let has_ipv4 = host.addresses.iter().any(IpAddr::is_ipv4);
        let public = host.addresses.iter().filter(|ip| is_public(**ip) && ip.is_ipv4() == has_ipv4);
        public
            .filter(|ip| is_usual_port || self.is_of_edge(**ip))
            .map(|ip| SocketAddr::new(*ip, port).to_string())
            .collect()
    }

    fn is_of_edge(&self, ip: IpAddr) -> bool {
        self.edges
            .iter()
            .any(|edge| edge.addr == ip || edge.entrances.iter().any(|entrance| entrance.addr == ip))
    }
}

fn with_sentence((address, names): (String, BTreeSet<&str>)) -> (String, String) {
    let names = name_some(names.into_iter(), MAX_NAMED);
    let sentence = format!("This computer cannot connect to {names} at {address}.");
    (address, sentence)
}

/// Only a risk, because the user's own network may be at fault.
fn unreachable() -> Finding {
    Finding {
        breaks: "Visitors probably cannot connect either. The cluster itself finds the port open.".into(),
        fix: "Open the port in your provider's firewall, or forward it in your router. If only certain clients should get in, \
            run this command on one of them."
            .into(),
        ..Finding::new("route-unreachable-from-outside", Severity::Risk)
    }
}
