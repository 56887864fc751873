//! Names a container's sandbox and endpoints after the container.

use std::net::IpAddr;
use swarm_model::{Alias, DnsName, MacAddr, Publication, check_new_name};

/// Length of shortened ids, as in `docker ps`.
const SHORT_ID_CHARS: usize = 12;
/// Longest label in DNS.
const MAX_LABEL_CHARS: usize = 63;
/// For pods in this Kubernetes namespace, the sandbox's name does not contain the namespace.
const DEFAULT_NAMESPACE: &str = "default";

/// A container, as the daemon will know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    /// The plugin interface that the runtime uses (`cni` or `netavark`) and the container's id, as in `cni
    /// ID`. The container's sandbox is found by this text.
    pub owner: String,
    pub name: String,
    /// Additional names that come from the container itself.
    pub aliases: Vec<String>,
}

/// The settings for attaching a container to one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AttachmentRequest {
    pub network: String,
    pub ifname: String,
    /// At most one of each family.
    pub ips: Vec<IpAddr>,
    pub mac: Option<MacAddr>,
    pub aliases: Vec<String>,
    /// Runtimes may send the same ports again with every network of the container.
    pub ports: Vec<Publication>,
    /// Name of the runtime's configuration. Empty if the runtime has none.
    pub configuration: String,
    /// Whether the other end of the interface must be in the host's namespace, because other plugins set
    /// something on it.
    pub is_exposed: bool,
}

/// Drops repeated addresses, and rejects two addresses of the same family. `podman network reload` appends a container's current
/// addresses to those of `--ip`.
pub fn one_per_family(requested: &[IpAddr]) -> Result<Vec<IpAddr>, String> {
    let mut ips = requested.to_vec();
    ips.sort();
    ips.dedup();
    match ips.as_slice() {
        [] | [_] => Ok(ips),
        [first, second] if first.is_ipv4() != second.is_ipv4() => Ok(ips),
        several => Err(format!(
            "{} addresses were requested, but a container can have only one IPv4 and one IPv6 address per network",
            several.len()
        )),
    }
}

impl Container {
    /// `owner_prefix` is `cni` or `netavark`. Without a name, the container is named by the beginning of its
    /// id. Kubernetes allows pods of the same name in several namespaces, so the name of a pod's sandbox
    /// contains the pod's name and the namespace. The pod's name alone becomes an alias.
    pub fn new(owner_prefix: &str, id: &str, name: Option<&str>, namespace: Option<&str>) -> Self {
        let mut container = Self::with_dns_name(owner_prefix, id, name, namespace);
        // A name with dots is not a DNS label, but may be a valid alias.
        if let Some(name) = name
            && name.contains('.')
            && name.parse::<Alias>().is_ok()
            && check_new_name(name).is_ok()
        {
            container.aliases.push(name.to_owned());
        }
        container
    }

    fn with_dns_name(owner_prefix: &str, id: &str, name: Option<&str>, namespace: Option<&str>) -> Self {
        let owner = format!("{owner_prefix} {id}");
        let Some(name) = name.and_then(|name| dns_label(name, id)) else {
            let name = dns_label(id, id).unwrap_or_else(|| "container".into());
            return Self { owner, name: name.chars().take(SHORT_ID_CHARS).collect(), aliases: Vec::new() };
        };
        match namespace.filter(|namespace| !namespace.is_empty() && *namespace != DEFAULT_NAMESPACE) {
            None => Self { owner, name, aliases: Vec::new() },
            Some(namespace) => {
                let full = dns_label(&format!("{name}-{namespace}"), id).unwrap_or_else(|| name.clone());
                Self { owner, name: full, aliases: vec![name] }
            }
        }
    }
}

/// Turns a name into a DNS label by replacing the characters that DNS does not allow with `-`. A changed name gets the
/// beginning of the id as a suffix, so that `db.prod` does not collide with `db-prod`. `None` if no valid label results.
fn dns_label(given: &str, id: &str) -> Option<String> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let replace = |c: char| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' };
    let plain: String = given.chars().map(replace).collect();
    let plain = plain.trim_matches(is_separator);
    if plain.is_empty() {
        return None;
    }
    let is_label = plain == given && plain.len() <= MAX_LABEL_CHARS && check_new_name(plain).is_ok();
    let label = if is_label {
        plain.to_owned()
    } else {
        let short_id: String = id.chars().filter(char::is_ascii_alphanumeric).take(SHORT_ID_CHARS).collect();
        let stem: String = plain.chars().take(MAX_LABEL_CHARS - "-".len() - SHORT_ID_CHARS).collect();
        let stem = stem.trim_end_matches(is_separator);
        if short_id.is_empty() { stem.to_owned() } else { format!("{stem}-{short_id}") }
    };
    label.parse::<DnsName>().is_ok().then_some(label)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "752947ff91f961eb3cb47ffe9315016979f3ffbec09e4d96a4fae3fb03391697";

    fn names(name: Option<&str>, namespace: Option<&str>) -> (String, Vec<String>) {
        let container = Container::new("cni", ID, name, namespace);
        assert_eq!(container.owner, format!("cni {ID}"));
        (container.name, container.aliases)
    }

    #[test]
    fn container_name_comes_from_the_runtime() {
        assert_eq!(names(Some("web"), None), ("web".into(), vec![]));
        assert_eq!(names(Some("my.web_1"), None), ("my-web_1-752947ff91f9".into(), vec!["my.web_1".into()]));
        assert_eq!(names(Some("my-web_1"), None), ("my-web_1".into(), vec![]));
        assert_eq!(names(Some("a.localhost"), None), ("a-localhost-752947ff91f9".into(), vec![]));
        assert_eq!(names(Some("web-0"), Some("default")), ("web-0".into(), vec![]));
        assert_eq!(names(Some("web-0"), Some("shop")), ("web-0-shop".into(), vec!["web-0".into()]));
        for nothing in [None, Some(""), Some("..."), Some("日本")] {
            assert_eq!(names(nothing, Some("shop")), ("752947ff91f9".into(), vec![]), "{nothing:?}");
        }
    }

    #[test]
    fn repeated_address_counts_once() {
        let [v4, other, v6] = ["10.0.1.5", "10.0.1.6", "fd00::5"].map(|ip| ip.parse::<IpAddr>().unwrap());
        assert_eq!(one_per_family(&[v4, v4, v6]), Ok(vec![v4, v6]));
        assert!(one_per_family(&[v4, other]).is_err());
    }

    #[test]
    fn long_names_are_cut_and_stay_unique() {
        let long = "a".repeat(80);
        let (one, _) = names(Some(&long), None);
        assert_eq!(one.len(), MAX_LABEL_CHARS);
        assert!(one.ends_with("-752947ff91f9"), "{one}");
        let other = Container::new("cni", "0123456789abcdef", Some(&long), None);
        assert_ne!(other.name, one);
    }
}
