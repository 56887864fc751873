//! Says what the loss of one host would take down. These are notes and not findings, because many clusters accept them.

use crate::name_some;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

const MAX_NAMED: usize = 10;

#[derive(Debug, Clone, Default)]
pub struct HostLossFacts {
    pub nodes: usize,
    pub only_manager: Option<String>,
    /// `None` without routes.
    pub only_edge_node: Option<String>,
    /// The sites whose names resolve to one address.
    pub single_addresses: Vec<(String, IpAddr)>,
    pub services: Vec<ServiceOnOneHost>,
}

/// A service whose running tasks are all on one host.
#[derive(Debug, Clone)]
pub struct ServiceOnOneHost {
    pub name: String,
    pub host: String,
    pub recovery: Recovery,
}

/// The effect of a host's loss on a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    WaitsForVolume,
    WaitsForLocalData,
    NoOtherNode,
    Rescheduled,
}

impl HostLossFacts {
    pub fn notes(&self) -> Vec<String> {
        if self.nodes == 1 {
            let note = "the cluster has one node, so losing that host would take down every service";
            return Vec::from_iter((!self.services.is_empty()).then(|| note.into()));
        }
        let of_manager = self.only_manager.as_ref().map(|host| {
            format!("losing {host}, the only manager, would stop all changes, and its tasks would not start elsewhere")
        });
        let of_edge = match &self.only_edge_node {
            Some(host) => Some(format!("losing {host}, the only edge node, would take down every site")),
            None => self.note_on_addresses(),
        };
        let of_services = [
            Recovery::WaitsForVolume,
            Recovery::WaitsForLocalData,
            Recovery::NoOtherNode,
            Recovery::Rescheduled,
        ]
        .map(|recovery| self.note_on_services(recovery));
        [of_manager, of_edge].into_iter().chain(of_services).flatten().collect()
    }

    fn note_on_addresses(&self) -> Option<String> {
        let sites = list(self.single_addresses.iter().map(|(name, addr)| format!("{name} ({addr})")))?;
        Some(format!(
            "losing one host would take down these sites, whose names have one address: {sites}; unless that is a load balancer \
             or a floating IP, add DNS records for the other edge nodes"
        ))
    }

    fn note_on_services(&self, recovery: Recovery) -> Option<String> {
        let affected = self.services.iter().filter(|service| self.recovery_of(service) == recovery);
        let services = list(affected.map(|service| format!("{} (on {})", service.name, service.host)))?;
        let effect = match recovery {
            Recovery::WaitsForVolume => {
                "take down these services until it is back or their volumes are restored"
            }
            Recovery::WaitsForLocalData => {
                "take down these services until it is back, unless another node has the files in their bind mounts or anonymous volumes"
            }
            Recovery::NoOtherNode => "take down these services, which could not start on another node",
            Recovery::Rescheduled => "interrupt these services until they have started on another node",
        };
        Some(format!("losing one host would {effect}: {services}"))
    }

    fn recovery_of(&self, service: &ServiceOnOneHost) -> Recovery {
        let takes_scheduler = self.only_manager.as_ref() == Some(&service.host);
        match service.recovery {
            Recovery::Rescheduled if takes_scheduler => Recovery::NoOtherNode,
            recovery => recovery,
        }
    }
}

/// `None` if there are no items.
fn list(items: impl Iterator<Item = String>) -> Option<String> {
    let items: Vec<String> = items.collect();
    (!items.is_empty()).then(|| name_some(items.iter().map(String::as_str), MAX_NAMED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop(nodes: usize) -> HostLossFacts {
        let service = |name: &str, host: &str, recovery| ServiceOnOneHost {
            name: name.into(),
            host: host.into(),
            recovery,
        };
        let services = [
            service("db", "h2", Recovery::WaitsForVolume),
            service("api", "h1", Recovery::Rescheduled),
            service("mail", "h3", Recovery::Rescheduled),
        ];
        HostLossFacts { nodes, services: services.into(), ..HostLossFacts::default() }
    }

    #[test]
    fn services_are_grouped_by_how_they_would_recover() {
        assert_eq!(
            shop(3).notes(),
            [
                "losing one host would take down these services until it is back or their volumes are restored: db (on h2)",
                "losing one host would interrupt these services until they have started on another node: api (on h1) and mail (on h3)"
            ]
        );
        assert!(HostLossFacts { nodes: 3, ..HostLossFacts::default() }.notes().is_empty());
    }

    #[test]
    fn service_on_the_only_manager_would_not_be_rescheduled() {
        let notes = HostLossFacts { only_manager: Some("h1".into()), ..shop(3) }.notes();
        assert!(notes[0].starts_with("losing h1, the only manager"), "{notes:?}");
        assert!(notes[2].ends_with("could not start on another node: api (on h1)"), "{notes:?}");
    }

    #[test]
    fn wider_loss_replaces_its_parts() {
        assert_eq!(shop(1).notes().len(), 1);
        let single_addresses = Vec::from([("shop.test".into(), IpAddr::from([192, 0, 2, 1]))]);
        let mut facts = HostLossFacts { nodes: 3, single_addresses, ..HostLossFacts::default() };
        assert!(facts.notes()[0].contains("shop.test (192.0.2.1)"));
        facts.only_edge_node = Some("h2".into());
        assert_eq!(facts.notes(), ["losing h2, the only edge node, would take down every site"]);
    }
}
