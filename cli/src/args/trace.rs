//! Arguments of `trace`.

use super::output::OneOutput;
use super::values::reference;
use clap::Args;
use std::fmt;
use std::net::IpAddr;
use swarm_model::{HostPort, Protocol, typed};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  swarmctl trace web db:5432
  swarmctl trace web 192.0.2.7
  swarmctl trace --from-outside h2:8080")]
pub struct TraceArgs {
    /// Name or ID of the source container or sandbox, on any node
    #[arg(value_name = "FROM", value_parser = reference, required_unless_present = "from_outside")]
    pub from: Option<String>,
    /// Destination name or IP address, and port; without a port, the trace uses ping
    #[arg(value_name = "TO[:PORT[/udp]]", value_parser = destination, required_unless_present = "from_outside")]
    pub to: Option<TracedTo>,
    /// Trace a connection from this host to a published port on a node
    #[arg(long, value_name = "NODE:PORT[/udp]", value_parser = published, conflicts_with_all = ["from", "to"])]
    pub from_outside: Option<TracedTo>,
    #[command(flatten)]
    pub output: OneOutput,
}

/// Where the packets of a trace go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TracedTo {
    /// A name or an address.
    pub host: String,
    pub port: Option<HostPort>,
}

const EXPECTED: &str = "expected a name or IP address with an optional port from 1 to 65535, such as db:5432, 10.0.1.5 or [fd00::5]:53/udp";

fn destination(given: &str) -> Result<TracedTo, String> {
    let text = given.trim();
    let (text, protocol) = match text.rsplit_once('/') {
        Some((text, protocol)) => {
            (text, Some(protocol.to_ascii_lowercase().parse::<Protocol>().map_err(|_| EXPECTED)?))
        }
        None => (text, None),
    };
    let (host, number) = split_port(text);
    let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    let is_name = !host.is_empty() && !host.contains(':');
    if !is_name && host.parse::<IpAddr>().is_err() {
        return Err(EXPECTED.into());
    }
    let port = match (number, protocol) {
        (Some(number), protocol) => {
            let port = typed::number(number).filter(|port| *port > 0).ok_or(EXPECTED)?;
            Some(HostPort { protocol: protocol.unwrap_or(Protocol::Tcp), port })
        }
        (None, None) => None,
        (None, Some(_)) => return Err(EXPECTED.into()),
    };
    Ok(TracedTo { host: host.to_owned(), port })
}

/// Splits `HOST[:PORT]`.
fn split_port(text: &str) -> (&str, Option<&str>) {
    // The last colon of an IPv6 address, with or without brackets, does not begin a port.
    if text.parse::<IpAddr>().is_ok() || text.ends_with(']') {
        return (text, None);
    }
    match text.rsplit_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (text, None),
    }
}

fn published(given: &str) -> Result<TracedTo, String> {
    let wrong = "expected a node and a published port from 1 to 65535, such as h2:8080";
    destination(given).ok().filter(|to| to.port.is_some()).ok_or_else(|| wrong.to_owned())
}

impl fmt::Display for TracedTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(HostPort { protocol, port }) = self.port else { return f.write_str(&self.host) };
        match self.host.contains(':') {
            true => write!(f, "[{}]:{port}", self.host)?,
            false => write!(f, "{}:{port}", self.host)?,
        }
        if protocol == Protocol::Udp { f.write_str("/udp") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destinations_have_a_port_or_none() {
        for (given, host, port) in [
            ("db", "db", None),
            ("db:5432", "db", Some((Protocol::Tcp, 5432))),
            ("db.my_net:53/UDP", "db.my_net", Some((Protocol::Udp, 53))),
            ("10.0.1.5", "10.0.1.5", None),
            ("10.0.1.5:80/tcp", "10.0.1.5", Some((Protocol::Tcp, 80))),
            ("fd00::5", "fd00::5", None),
            ("[fd00::5]", "fd00::5", None),
            ("[fd00::5]:80", "fd00::5", Some((Protocol::Tcp, 80))),
        ] {
            let port = port.map(|(protocol, port)| HostPort { protocol, port });
            assert_eq!(destination(given), Ok(TracedTo { host: host.into(), port }), "{given}");
        }
        for bad in
            ["", ":80", "db:", "db:0", "db:http", "db:99999", "db/udp", "db:80/sctp", "a:b:80", "[x]:80:1"]
        {
            assert!(destination(bad).is_err(), "{bad:?} was accepted");
        }
        assert!(published("h2").is_err() && published("h2:8080").is_ok());
    }

    #[test]
    fn destination_is_shown_as_typed() {
        for text in ["db", "db:80", "[fd00::5]:53/udp", "fd00::5"] {
            assert_eq!(destination(text).map(|to| to.to_string()).as_deref(), Ok(text));
        }
    }
}
