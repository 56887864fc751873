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
    let mut publications = Vec::new();
    for mapping in mappings {
        let protocols = if mapping.protocol.is_empty() { "tcp" } else { &mapping.protocol };
        for protocol in protocols.split(',') {
            for offset in 0..mapping.range.max(1) {
                publications.push(mapping.publication(protocol, offset)?);
                // One port above the limit is enough for the daemon to reject the request with its own error.
                if publications.len() > MAX_PORTS {
                    return Ok(publications);
                }
            }
        }
    }
    Ok(publications)
}

impl Mapping {
    /// One port of the range. It is parsed from the syntax of `swarmctl attach --publish`, so that errors are the same.
    fn publication(&self, protocol: &str, offset: u32) -> Result<Publication, String> {
        let host = self.host_port.saturating_add(offset);
        let container = self.container_port.saturating_add(offset);
        let protocol = protocol.to_ascii_lowercase();
        let ip_option = if self.host_ip.is_empty() { String::new() } else { format!(",ip={}", self.host_ip) };
        let text = format!("published={host},target={container},protocol={protocol},mode=host{ip_option}");
        text.parse::<Publication>().map_err(|e| e.to_string())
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
