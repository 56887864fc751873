//! Checks the text of requests: names, addresses, interface names.

use crate::WorkerError;
use std::net::IpAddr;
use swarm_model::{Alias, DnsName, MacAddr, PublishedPort, check_new_name, is_dns_label};
use swarm_overlay::GATEWAY_IFNAME;
use swarm_proto::v1;

/// The host's own network.
const HOST: &str = "host";
/// The maximum number of networks that one sandbox may be on.
const MAX_NETWORKS: usize = 64;
const MAX_ALIASES: usize = 64;
const IP: &str = "an IP address such as 10.0.1.5";
/// The maximum number of bytes of a runtime's name for a namespace or for its configuration.
const MAX_OWNER_BYTES: usize = 512;

/// A network that a sandbox is to be on, and what its endpoint should have there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WantedEndpoint {
    pub(crate) network: String,
    pub(crate) ip: Option<IpAddr>,
    /// An address of the other IP version.
    pub(crate) second_ip: Option<IpAddr>,
    pub(crate) mac: Option<MacAddr>,
    pub(crate) aliases: Vec<DnsName>,
    pub(crate) ifname: Option<String>,
    /// Ports that every node passes on to the endpoint. Set only on the network `ingress`.
    pub(crate) ports: Vec<PublishedPort>,
    /// The name of the container runtime's network configuration that asks for this endpoint; empty: none.
    pub(crate) configuration: String,
    /// True if the endpoint's port should have an end in the host's namespace.
    pub(crate) exposed: bool,
}

impl TryFrom<v1::Attachment> for WantedEndpoint {
    type Error = WorkerError;

    fn try_from(given: v1::Attachment) -> Result<Self, WorkerError> {
        if given.network.is_empty() {
            return Err(WorkerError::Invalid("no network specified; use `--network`".into()));
        }
        if given.aliases.len() > MAX_ALIASES {
            return Err(WorkerError::Invalid(format!("more than {MAX_ALIASES} aliases")));
        }
        let ip: Option<IpAddr> = swarm_proto::optional("ip", &given.ip, IP)?;
        let second_ip: Option<IpAddr> = swarm_proto::optional("second ip", &given.second_ip, IP)?;
        if let (Some(first), Some(second)) = (ip, second_ip)
            && first.is_ipv4() == second.is_ipv4()
        {
            return Err(WorkerError::Invalid(format!(
                "{first} and {second} are of the same IP family: an endpoint has one address of each"
            )));
        }
        let mac: Option<MacAddr> =
            swarm_proto::optional("mac", &given.mac, "a MAC address such as 02:42:0a:00:00:05")?;
        if let Some(mac) = mac.filter(|mac| !mac.is_unicast()) {
            return Err(WorkerError::Invalid(format!(
                "{mac} is a multicast address: the first byte must be even"
            )));
        }
        let ifname = Some(given.ifname).filter(|name| !name.is_empty());
        if let Some(ifname) = &ifname {
            check_ifname(ifname)?;
        }
        let aliases = given.aliases.iter().map(|given| alias(given)).collect::<Result<_, _>>()?;
        let (network, configuration) = (given.network, owner(given.configuration)?);
        let (ports, exposed) = (Vec::new(), given.expose);
        Ok(Self { network, ip, second_ip, mac, aliases, ifname, ports, configuration, exposed })
    }
}

/// Reads all networks of one request. The network `none` alone means no network.
pub(crate) fn wanted(given: Vec<v1::Attachment>) -> Result<Vec<WantedEndpoint>, WorkerError> {
    check_network_count(given.len())?;
    let wanted = given.into_iter().map(WantedEndpoint::try_from).collect::<Result<Vec<_>, _>>()?;
    if matches!(wanted.as_slice(), [only] if only.network == "none") {
        return Ok(Vec::new());
    }
    for (at, endpoint) in wanted.iter().enumerate() {
        if wanted.iter().skip(at + 1).any(|other| other.network == endpoint.network) {
            return Err(WorkerError::Invalid(format!("network {:?} was given twice", endpoint.network)));
        }
        if endpoint.network == "none" {
            return Err(WorkerError::Precondition(
                "`--network none` means no network at all, so it cannot be combined with other networks"
                    .into(),
            ));
        }
        refuse_unconnectable(&endpoint.network)?;
    }
    Ok(wanted)
}

/// Refuses too many networks for one sandbox. `ingress` does not count.
pub(crate) fn check_network_count(count: usize) -> Result<(), WorkerError> {
    match count {
        ..=MAX_NETWORKS => Ok(()),
        _ => Err(WorkerError::Invalid(format!("more than {MAX_NETWORKS} networks for one sandbox"))),
    }
}

/// True if a command is to run on the host's own network. No other network may be named beside it.
pub(crate) fn is_host(given: &[v1::Attachment]) -> Result<bool, WorkerError> {
    let plain = v1::Attachment { network: HOST.into(), ..v1::Attachment::default() };
    match given {
        [only] if *only == plain => Ok(true),
        _ if given.iter().any(|attachment| attachment.network == HOST) => Err(WorkerError::Invalid(
            "on network \"host\" a command uses the host's addresses, so it cannot have an address, an alias or another network"
                .into(),
        )),
        _ => Ok(false),
    }
}

/// Refuses the predefined networks to which no sandbox can be connected. The predefined network `bridge` accepts sandboxes.
pub(crate) fn refuse_unconnectable(network: &str) -> Result<(), WorkerError> {
    match network {
        HOST | "none" | "swarm_gwbridge" => Err(WorkerError::Precondition(format!(
            "network {network:?} is predefined and cannot have sandboxes; use `bridge` or a network created with \
             `swarmctl network create`"
        ))),
        _ => Ok(()),
    }
}

pub(crate) fn name(given: &str) -> Result<DnsName, WorkerError> {
    check_new(given)?;
    given.parse().map_err(|e: swarm_model::NameError| WorkerError::Invalid(e.to_string()))
}

fn check_new(given: &str) -> Result<(), WorkerError> {
    check_new_name(given).map_err(|e| WorkerError::Invalid(e.to_string()))
}

fn alias(given: &str) -> Result<DnsName, WorkerError> {
    check_new(given)?;
    let read: Result<Alias, swarm_model::NameError> = given.parse();
    read.map(|alias| alias.0).map_err(|e| WorkerError::Invalid(e.to_string()))
}

/// Checks a runtime's name for a namespace or for its configuration.
pub(crate) fn owner(given: String) -> Result<String, WorkerError> {
    if given.len() > MAX_OWNER_BYTES {
        return Err(WorkerError::Invalid(format!("the owner's name has more than {MAX_OWNER_BYTES} bytes")));
    }
    swarm_model::check_text("owner", &given).map_err(|e| WorkerError::Invalid(e.to_string()))?;
    Ok(given)
}

/// Accepts labels separated by dots, at most 64 bytes: the kernel takes no more (`uname(2)`).
pub(crate) fn check_hostname(given: &str) -> Result<(), WorkerError> {
    check_new(given)?;
    if given.len() <= 64 && given.split('.').all(is_dns_label) {
        return Ok(());
    }
    Err(WorkerError::Invalid(format!(
        "{given:?} is not a hostname; use at most 64 letters, digits, '-' and '.'"
    )))
}

/// The kernel refuses these names, because /proc/sys/net has directories of these names beside those of the interfaces.
const RESERVED: [&str; 2] = ["all", "default"];

/// Accepts names that the kernel takes, and that are safe in a shell and in file names.
fn check_ifname(given: &str) -> Result<(), WorkerError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '@');
    let fits = (1..=15).contains(&given.len()) && given.chars().all(plain) && given != "." && given != "..";
    if !fits {
        return Err(WorkerError::Invalid(format!(
            "{given:?} is not an interface name; use 1 to 15 letters, digits, '-', '_' or '.'"
        )));
    }
    if RESERVED.contains(&given) {
        return Err(WorkerError::Invalid(format!(
            "the interface name {given:?} is reserved by the kernel; choose another with `--ifname`"
        )));
    }
    if given == "lo" || given == GATEWAY_IFNAME {
        return Err(WorkerError::Exists(format!(
            "the interface name {given:?} is taken in every sandbox; choose another with `--ifname`"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(network: &str) -> v1::Attachment {
        v1::Attachment { network: network.into(), ..v1::Attachment::default() }
    }

    #[test]
    fn invalid_attachments_are_refused() {
        let wrong = [
            vec![on("")],
            vec![on("a"), on("a")],
            vec![on("swarm_gwbridge")],
            vec![v1::Attachment { ip: "10.0.0".into(), ..on("a") }],
            vec![v1::Attachment { ip: "10.0.0.5".into(), second_ip: "10.0.0.6".into(), ..on("a") }],
            vec![v1::Attachment { mac: "01:00:5e:00:00:01".into(), ..on("a") }],
            vec![v1::Attachment { aliases: vec!["-x".into()], ..on("a") }],
            vec![v1::Attachment { aliases: vec!["localhost".into()], ..on("a") }],
            (0..65).map(|n| on(&format!("n{n}"))).collect(),
        ];
        for given in wrong {
            assert!(wanted(given.clone()).is_err(), "{given:?}");
        }
        assert!(is_host(&[on("host")]).unwrap() && !is_host(&[on("a")]).unwrap() && !is_host(&[]).unwrap());
        assert!(is_host(&[on("host"), on("a")]).is_err());
        assert!(is_host(&[v1::Attachment { ip: "10.0.0.1".into(), ..on("host") }]).is_err());
        assert_eq!(wanted(vec![on("none")]).unwrap(), []);
        let combined = wanted(vec![on("a"), on("none")]).unwrap_err().to_string();
        assert!(combined.contains("cannot be combined"), "{combined}");
        assert_eq!(wanted(vec![on("a"), on("b")]).unwrap().len(), 2);
    }

    #[test]
    fn invalid_interface_names_are_refused() {
        let asked = |ifname: &str| {
            WantedEndpoint::try_from(v1::Attachment { ifname: ifname.into(), ..on("a") }).map(|w| w.ifname)
        };
        for right in ["eth5", "lan0.7", "fifteen-letters"] {
            assert_eq!(asked(right).unwrap().as_deref(), Some(right));
        }
        let wrong = [
            "lo",
            "gw0",
            "all",
            "default",
            ".",
            "..",
            "a/b",
            "a b",
            "a\tb",
            "a\0b",
            "a:1",
            "%d",
            "eth\u{e9}",
            "sixteen-letters-",
        ];
        for wrong in wrong {
            let said = asked(wrong).unwrap_err().to_string();
            assert!(
                said.contains("interface name") && said.contains(&format!("{wrong:?}")),
                "{wrong:?}: {said}"
            );
        }
    }

    #[test]
    fn invalid_hostnames_are_refused() {
        assert!(check_hostname("db-1.example").is_ok());
        for wrong in ["", "a..b", "-a", "a b", "localhost", &"x".repeat(65)] {
            assert!(check_hostname(wrong).is_err(), "{wrong}");
        }
        assert!(name("LocalHost").is_err());
    }
}
