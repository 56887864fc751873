//! Converts the port mappings of CNI and netavark to published ports.
//!
//! Runtimes send the same ports again with each network of a container. The daemon accepts that only from
//! runtimes: see `worker/src/sandbox/publish.rs`.

use serde::Deserialize;
use swarm_model::{MAX_PORTS, Publication};

/// An element of CNI's `portMappings` or netavark's `port_mappings`.
#[derive(Debug, Clone, Deserialize)]
pub struct Mapping {
    #[serde(alias = "hostPort")]
    host_port: u32,
    #[serde(alias = "containerPort")]
    container_port: u32,
    /// Empty: all addresses of the host.
    #[serde(default, alias = "hostIP")]
    host_ip: String,
    /// One or several, separated by commas. Empty: TCP.
    #[serde(default)]
    protocol: String,
    /// Only netavark: the number of consecutive ports. 0 means 1.
    #[serde(default)]
    range: u32,
}

/// The ports are published on this host only, because runtimes expect that.
pub fn publications(mappings: &[Mapping]) -> Result<Vec<Publication>, String> {
    // At most one port more than the limit is sent. The daemon then rejects the request with its own error.
    let all = mappings.iter().flat_map(Mapping::publish_texts).take(MAX_PORTS + 1);
    all.map(|text| text.parse::<Publication>().map_err(|e| e.to_string())).collect()
}

impl Mapping {
    /// Formats each port in the syntax of `swarmctl attach --publish`, so that errors are the same.
    fn publish_texts(&self) -> impl Iterator<Item = String> {
        let protocols = if self.protocol.is_empty() { "tcp" } else { &self.protocol };
        let ip_option = if self.host_ip.is_empty() { String::new() } else { format!(",ip={}", self.host_ip) };
        protocols.split(',').flat_map(move |protocol| {
            let (protocol, ip_option) = (protocol.to_ascii_lowercase(), ip_option.clone());
            (0..self.range.max(1)).map(move |offset| {
                let (host, container) =
                    (self.host_port.saturating_add(offset), self.container_port.saturating_add(offset));
                format!("published={host},target={container},protocol={protocol},mode=host{ip_option}")
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(mappings: &str) -> Result<Vec<String>, String> {
        let mappings: Vec<Mapping> = serde_json::from_str(mappings).unwrap();
        Ok(publications(&mappings)?.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn port_mappings_of_both_interfaces_are_read() {
        let cni = r#"[{"hostPort":8080,"containerPort":80,"protocol":"TCP"},{"hostPort":53,"containerPort":5353,"protocol":"udp","hostIP":"10.0.0.1"}]"#;
        assert_eq!(shown(cni).unwrap(), ["0.0.0.0:8080->80/tcp", "10.0.0.1:53->5353/udp"]);
        let netavark =
            r#"[{"container_port":80,"host_ip":"","host_port":8080,"protocol":"tcp,udp","range":2}]"#;
        assert_eq!(
            shown(netavark).unwrap(),
            ["0.0.0.0:8080->80/tcp", "0.0.0.0:8081->81/tcp", "0.0.0.0:8080->80/udp", "0.0.0.0:8081->81/udp"]
        );
    }

    #[test]
    fn invalid_port_mappings_are_rejected() {
        for (mapping, said) in [
            (r#"{"hostPort":8080,"containerPort":80,"protocol":"sctp"}"#, "tcp or udp"),
            (r#"{"hostPort":8080,"containerPort":80,"hostIP":"::1"}"#, "IPv4"),
            (r#"{"hostPort":0,"containerPort":80}"#, "1 to 65535"),
            (r#"{"host_port":65535,"container_port":80,"range":2}"#, "1 to 65535"),
        ] {
            let error = shown(&format!("[{mapping}]")).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
        let many = r#"[{"host_port":1,"container_port":1,"range":4000000000}]"#;
        assert_eq!(shown(many).unwrap().len(), MAX_PORTS + 1);
    }
}
