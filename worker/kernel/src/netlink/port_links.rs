//! Recognizes the interfaces of our ports among a namespace's links, by their aliases.

use super::read::Link;
use swarm_overlay::PortName;

/// The port whose host end this link is. The inner end has the same alias, so the link must be in the host's namespace.
pub fn port_of_host_end(link: &Link) -> Option<PortName> {
    let port = PortName::from_kernel(link.alias.strip_prefix("swarmd ")?)?;
    (link.kind == "veth" && port.is_exposed()).then_some(port)
}

/// Finds the inner end of a port among a sandbox's links. Both ends of a veth pair name each other's index. Another pair may have the same
/// indices by chance, so the alias must match too.
pub fn other_end<'a>(links: &'a [Link], name: PortName, host_end: &Link) -> Option<&'a Link> {
    let alias = name.ifalias();
    let other =
        |l: &&Link| Some(l.index) == host_end.peer && l.peer == Some(host_end.index) && l.alias == alias;
    links.iter().filter(|l| l.kind == "veth").find(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_veth_devices_with_our_alias_are_host_ends() {
        let port = PortName::of_exposed(swarm_model::Id::from_random([7; 16]));
        let link = |kind: &str, alias: String| Link { kind: kind.into(), alias, ..Link::default() };
        assert_eq!(port_of_host_end(&link("veth", port.ifalias())), Some(port));
        assert_eq!(port_of_host_end(&link("macvlan", port.ifalias())), None);
        let other = PortName::of_endpoint(swarm_model::Id::from_random([7; 16]));
        assert_eq!(port_of_host_end(&link("veth", other.ifalias())), None);
        assert_eq!(port_of_host_end(&link("veth", String::new())), None);
    }
}
