//! Checks that the outbound traffic of tasks leaves the host.
//!
//! That traffic passes a bridge of the engine, which masquerades it unless it has `"iptables": false`. The engine's API does not show
//! that setting, and an operator may masquerade or route the subnet instead. So the check reads the host's NAT rules. If none names the
//! subnet, the host and one task ping the default gateway.

use super::CONFIG_FILE;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;
use swarm_model::{overlaps, typed};

/// Whether the host's rules masquerade a subnet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Masquerading {
    No,
    /// A rule selects packets in another way, such as by a mark, a set or an interface.
    Possibly,
    /// The source of a rule contains the subnet.
    Yes,
}

impl Masquerading {
    /// `rules`: the tables of other programs, as `nft` lists them.
    pub fn of(subnet: IpNet, rules: &str) -> Self {
        rules.lines().map(|rule| Self::by_rule(subnet, rule)).max().unwrap_or(Self::No)
    }

    fn by_rule(subnet: IpNet, rule: &str) -> Self {
        let words: Vec<&str> = rule.split_whitespace().collect();
        if !words.iter().any(|word| is_source_nat(word)) || words.contains(&"ip6") {
            return Self::No;
        }
        let source = words.windows(3).find_map(|three| match three {
            ["ip", "saddr", source] => typed::address_or_subnet(source),
            _ => None,
        });
        match source {
            Some(source) if source.contains(&subnet) => Self::Yes,
            Some(source) if !overlaps(&source, &subnet) => Self::No,
            _ => Self::Possibly,
        }
    }
}

/// If `nft` cannot translate a rule of `iptables`, it prints `xt target "MASQUERADE"` or `# xt_MASQUERADE`.
fn is_source_nat(word: &str) -> bool {
    let word = word.trim_matches('"').trim_start_matches("xt_");
    word.eq_ignore_ascii_case("masquerade") || word.eq_ignore_ascii_case("snat")
}

/// Whose pings the host's default gateway has answered. Both are false if there is no gateway.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GatewayPings {
    pub of_host: bool,
    pub of_task: bool,
}

/// One reading of an engine's bridge that a running task uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeEgress {
    /// The name of the engine's network.
    pub network: String,
    pub subnet: IpNet,
    pub masquerading: Masquerading,
    pub answered: GatewayPings,
}

impl BridgeEgress {
    pub fn finding(&self, node: &NodeRef) -> Option<Finding> {
        let (host, network, subnet) = (&node.hostname, &self.network, self.subnet);
        let (severity, condition) = match (self.masquerading, self.answered) {
            (Masquerading::Yes, _) | (_, GatewayPings { of_task: true, .. }) => return None,
            (_, GatewayPings { of_host: true, .. }) => (Severity::Broken, String::new()),
            (Masquerading::No, _) => {
                (Severity::Risk, format!(", unless your routers have a route to {subnet}"))
            }
            (Masquerading::Possibly, _) => return None,
        };
        Some(Finding {
            object: network.clone(),
            what: format!(
                "The Docker engine on {host} does not masquerade its network \"{network}\" ({subnet}): it has \"iptables\": false, or its rules \
                 were removed."
            ),
            breaks: format!("Tasks on {host} cannot reach external networks{condition}."),
            fix: format!(
                "Remove \"iptables\": false and \"ip-masq\": false from {CONFIG_FILE} if they are set, and restart the engine. If you manage the \
                 firewall yourself, forward and masquerade packets from {subnet}."
            ),
            ..Finding::on(node, "docker-no-masquerade", severity)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Masquerading::{No, Possibly, Yes};
    use super::*;
    use crate::tests::node;

    fn subnet() -> IpNet {
        "172.19.0.0/16".parse().unwrap()
    }

    #[test]
    fn rules_of_both_backends_and_of_operators_are_recognized() {
        for (rules, expected) in [
            (
                r#"oifname != "docker_gwbridge" ip saddr 172.19.0.0/16 counter packets 2 bytes 168 masquerade"#,
                Yes,
            ),
            (r#"ip saddr 172.19.0.0/16 oifname != "docker_gwbridge" xt target "MASQUERADE""#, Yes),
            ("ip saddr 172.17.0.0/16 masquerade\nip saddr 172.16.0.0/12 snat to 192.0.2.1", Yes),
            ("meta mark & 0x00ff0000 == 0x00040000 counter packets 0 bytes 0 # xt_MASQUERADE", Possibly),
            ("ip saddr { 172.17.0.0/16, 172.19.0.0/16 } masquerade", Possibly),
            ("ip saddr != 192.0.2.0/24 masquerade", Possibly),
            ("ip saddr 172.19.0.2 masquerade", Possibly),
            (r#"oifname != "docker0" ip saddr 172.17.0.0/16 counter masquerade comment "MASQUERADE""#, No),
            ("ip6 saddr fd00::/64 masquerade", No),
            ("ip saddr 172.19.0.0/16 accept", No),
            ("", No),
        ] {
            assert_eq!(Masquerading::of(subnet(), rules), expected, "{rules}");
        }
    }

    #[test]
    fn pings_decide_unless_the_gateway_answers_none() {
        let severity = |masquerading, of_host, of_task| {
            let answered = GatewayPings { of_host, of_task };
            let egress = BridgeEgress { network: "bridge".into(), subnet: subnet(), masquerading, answered };
            egress.finding(&node()).map(|finding| finding.severity)
        };
        assert_eq!(severity(No, true, true), None, "the subnet is routed");
        assert_eq!(severity(No, true, false), Some(Severity::Broken));
        assert_eq!(severity(Possibly, true, false), Some(Severity::Broken));
        assert_eq!(severity(No, false, false), Some(Severity::Risk));
        assert_eq!(severity(Possibly, false, false), None);
    }
}
