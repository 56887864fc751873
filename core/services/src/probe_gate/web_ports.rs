//! Chooses the requests for ports that no route names. A node guesses what a ready container serves there, and its successors have to
//! serve that too.

use super::client_hello::ClientHello;
use super::probe::{Probe, Subject, checks_regressions};
use super::usual_ports::{is_usual_for_http, is_usual_for_https};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::{SocketAddr, SocketAddrV4};
use swarm_model::{AssignedTask, Protocol, Serving, SiteName};

/// An open TCP port of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenPort {
    pub address: SocketAddrV4,
    published: Option<u16>,
}

impl OpenPort {
    /// True if the node may find out what the task's ports serve.
    pub fn may_guess(task: &AssignedTask) -> bool {
        task.has_safe_defaults && checks_regressions(&task.service_labels)
    }

    /// The ports that `all` the task's probes stand for, without those of routes. The usual ones come first.
    pub fn all_of(all: &[Probe], listeners: &[SocketAddr]) -> Vec<Self> {
        let numbers = BTreeSet::from_iter(listeners.iter().map(SocketAddr::port));
        let routed = all.iter().filter(|probe| matches!(probe.subject, Subject::Route { .. }));
        let has_no_route = |port: &Self| routed.clone().all(|probe| probe.address != port.address);
        let is_open = |port: &Self| port.http().check_listeners(listeners, all).is_ok();
        let ports = all.iter().flat_map(|probe| probe.tcp_ports(&numbers));
        let mut ports = Vec::from_iter(ports.filter(has_no_route).filter(is_open));
        ports.sort_by_key(|port| !port.is_likely_http() && !port.is_likely_https());
        ports
    }

    /// If not, the port gets [`Self::http`] only once it has responded to another client with HTTP.
    pub fn is_likely_http(self) -> bool {
        is_usual_for_http(self.address.port(), self.published)
    }

    /// If not, the port gets [`Self::https`] only for the reasons of [`Self::https_like`].
    pub fn is_likely_https(self) -> bool {
        is_usual_for_https(self.address.port(), self.published)
    }

    pub fn http(self) -> Probe {
        self.probe(Subject::Http { published: self.published })
    }

    pub fn https(self, host: Option<SiteName>) -> Probe {
        self.probe(Subject::Https { host })
    }

    /// The probe for the site that a client has asked this TLS port for. Mail servers and databases speak TLS too, so there is none
    /// unless the port or the client is one of the web.
    pub fn https_like(self, client_hello: &[u8]) -> Option<Probe> {
        let ClientHello { host, offers_http } = ClientHello::read(client_hello);
        (offers_http || self.is_likely_https() || self.is_likely_http()).then(|| self.https(host))
    }

    fn probe(self, subject: Subject) -> Probe {
        Probe { address: self.address, subject, is_strict: false }
    }
}

impl Probe {
    /// The requests that the task's predecessors have responded to, on the ports that this probe stands for.
    pub(super) fn web_duties(&self, task: &AssignedTask) -> Vec<Self> {
        let duties = self.web_probes(&task.must_serve).into_iter().filter(|_| self.is_strict);
        duties.map(|probe| Self { is_strict: true, ..probe }).collect()
    }

    /// The same for any task that has `served` this.
    pub(super) fn web_probes(&self, served: &Serving) -> Vec<Self> {
        let was_http = |port: &OpenPort| port.published.is_none_or(|own| served.http_ports.contains(&own));
        let http = self.tcp_ports(&served.http_targets).into_iter().filter(was_http).map(OpenPort::http);
        let sites = served.https_sites.iter().filter(|site| self.stands_for_former(site.port, served));
        let https = sites.flat_map(|site| {
            self.tcp_ports(&[site.port].into()).into_iter().map(|port| port.https(site.host.clone()))
        });
        http.chain(https).collect()
    }

    /// `target` is a container port of the task that has `served` this. A published port may have had another target there.
    fn stands_for_former(&self, target: u16, served: &Serving) -> bool {
        let Subject::Port(port) = self.subject else { return true };
        served.ports.iter().any(|former| former.host_port() == port.host_port() && former.target == target)
    }

    /// The TCP ports that this probe stands for. If that is any port, they are `targets`.
    fn tcp_ports(&self, targets: &BTreeSet<u16>) -> Vec<OpenPort> {
        let at = |target, published| OpenPort {
            address: SocketAddrV4::new(*self.address.ip(), target),
            published,
        };
        match self.subject {
            Subject::Port(port) if port.protocol == Protocol::Tcp => {
                Vec::from([at(port.target, Some(port.published))])
            }
            Subject::AnyPort => targets.iter().map(|target| at(*target, None)).collect(),
            _ => Vec::new(),
        }
    }
}
