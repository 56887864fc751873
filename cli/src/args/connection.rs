//! The global flags that say where requests go, and which of them counts if several are given.

use super::context::ContextName;
use super::values;
use crate::error::CliError;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use swarm_hosts::SshDestination;
use swarm_identity::typed_path;

/// The local daemon's socket.
pub const LOCAL_SOCKET: &str = "/run/swarmd/swarmd.sock";
/// The port on which managers listen by default.
const PORT: u16 = 2377;
/// The IDs of the flags and their environment variables.
pub const VARIABLES: [(&str, &str); 3] =
    [("host", "SWARM_HOST"), ("identity", "SWARM_IDENTITY"), ("context", "SWARM_CONTEXT")];

#[derive(Debug, Args)]
pub struct ConnectionArgs {
    /// Where to connect: unix://PATH, ssh://USER@HOST, or tcp://HOST:PORT with `--identity`; separate several managers with commas [default: the current context, or unix:///run/swarmd/swarmd.sock]
    #[arg(
        short = 'H', long, global = true, env = "SWARM_HOST", value_name = "ADDRESS", hide_env_values = true,
        display_order = 900, value_parser = host
    )]
    host: Vec<Host>,
    /// Identity file for a remote manager, from `swarmctl user create`
    #[arg(
        long, global = true, env = "SWARM_IDENTITY", value_name = "FILE", hide_env_values = true, display_order = 901,
        value_parser = values::path()
    )]
    identity: Option<PathBuf>,
    /// Context to use instead of the one from `swarmctl context use`
    #[arg(
        long,
        global = true,
        env = "SWARM_CONTEXT",
        value_name = "CONTEXT",
        hide_env_values = true,
        display_order = 902
    )]
    context: Option<ContextName>,
}

/// Where requests are sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// The local daemon, at its socket.
    Socket(PathBuf),
    /// One or more managers of one cluster, each as `HOST:PORT`.
    Managers(Vec<String>),
    /// One or more hosts of one cluster, whose local sockets are reached through ssh.
    Ssh(Vec<SshDestination>),
}

/// The cluster and the identity that the flags and the environment select.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    pub destination: Destination,
    /// The destination comes from a flag, and not from a variable.
    pub has_destination_flag: bool,
    /// Replaces the identity of a context.
    pub identity: Option<PathBuf>,
    /// The local daemon needs no identity. One from the environment is then ignored, but a flag is an error.
    pub has_identity_flag: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Destination {
    Host(Host),
    Context(ContextName),
    /// The context from `context use`.
    #[default]
    Selected,
}

impl Selection {
    /// `swarmctl` with the flags that select this cluster again.
    pub fn command(&self) -> String {
        match (&self.destination, &self.identity) {
            (Destination::Context(name), _) => format!("swarmctl --context {name}"),
            (Destination::Host(host @ Host::Managers(_)), Some(file)) => {
                format!("swarmctl -H {host} --identity {}", file.display())
            }
            (Destination::Host(host @ Host::Ssh(_)), _) => format!("swarmctl -H {host}"),
            (Destination::Host(_) | Destination::Selected, _) => "swarmctl".into(),
        }
    }
}

impl ConnectionArgs {
    /// A flag overrides the environment.
    pub fn selection(self, matches: &ArgMatches) -> Result<Selection, CliError> {
        let is_flag = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        let destination = match (combine(self.host).map_err(CliError::Usage)?, self.context) {
            (None, None) => Destination::Selected,
            (Some(host), None) => Destination::Host(host),
            (None, Some(name)) => Destination::Context(name),
            (Some(host), Some(name)) => match (is_flag("host"), is_flag("context")) {
                (true, false) => Destination::Host(host),
                (false, true) => Destination::Context(name),
                (true, true) => {
                    return Err(CliError::Usage("`-H` cannot be used with `--context`".into()));
                }
                (false, false) => {
                    return Err(CliError::Usage("both SWARM_HOST and SWARM_CONTEXT are set".into())
                        .with_help("unset one of them"));
                }
            },
        };
        let has_identity_flag = is_flag("identity");
        let identity = self.identity.filter(|_| has_identity_flag || !is_flag("context"));
        let has_destination_flag = is_flag("host") || is_flag("context");
        Ok(Selection { destination, has_destination_flag, identity, has_identity_flag })
    }
}

/// Reads `unix:///path/to/socket`, or a list of `tcp://HOST[:PORT]` or `ssh://[USER@]HOST[:PORT]` with commas. The scheme may be left
/// out if the rest is clearly a path or an address, and after the first manager.
pub fn host(given: &str) -> Result<Host, String> {
    let text = given.trim().trim_matches(['"', '\'']);
    let (scheme, rest) =
        text.split_once("://").filter(|(scheme, _)| !scheme.contains([',', ' '])).unwrap_or(("", text));
    let is_path = rest.starts_with(['/', '~']);
    let is_address = rest.contains([':', ',']) || rest.parse::<IpAddr>().is_ok();
    match scheme.to_ascii_lowercase().as_str() {
        "" | "unix" if is_path && !rest.contains("://") => Ok(Host::Socket(typed_path(rest.into()))),
        "tcp" | "http" | "https" => managers(text),
        "ssh" => Ok(Host::Ssh(without_repeats(words(text).map(str::parse).collect::<Result<_, _>>()?))),
        "" if is_address => managers(text),
        _ => Err("expected unix://PATH with an absolute path, ssh://USER@HOST or tcp://HOST:PORT".into()),
    }
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c: char| c == ',' || c.is_whitespace()).filter(|word| !word.is_empty())
}

fn managers(list: &str) -> Result<Host, String> {
    let addresses: Vec<String> = words(list).map(manager).collect::<Result<_, _>>()?;
    if addresses.is_empty() {
        return Err("expected tcp://HOST:PORT".into());
    }
    Ok(Host::Managers(without_repeats(addresses)))
}

fn manager(word: &str) -> Result<String, String> {
    let (scheme, rest) = word.split_once("://").unwrap_or(("tcp", word));
    if !["tcp", "http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known)) {
        return Err("expected only tcp://HOST:PORT in a list of managers".into());
    }
    let address = values::manager(rest)?;
    Ok(match address.parse::<Ipv6Addr>() {
        Ok(ip) => format!("[{ip}]:{PORT}"),
        Err(_) if address.ends_with(']') || !address.contains(':') => format!("{address}:{PORT}"),
        Err(_) => address,
    })
}

/// Joins the values of a repeated `-H`.
fn combine(hosts: Vec<Host>) -> Result<Option<Host>, String> {
    let mut hosts = hosts.into_iter();
    hosts.next().map(|first| hosts.try_fold(first, join)).transpose()
}

fn join(first: Host, second: Host) -> Result<Host, String> {
    match (first, second) {
        (Host::Managers(first), Host::Managers(second)) => {
            Ok(Host::Managers(without_repeats([first, second].concat())))
        }
        (Host::Ssh(first), Host::Ssh(second)) => Ok(Host::Ssh(without_repeats([first, second].concat()))),
        (Host::Socket(_), _) | (_, Host::Socket(_)) => {
            Err("`-H` can be repeated for managers, but not for a socket".into())
        }
        _ => Err("`-H` cannot mix ssh:// and tcp://".into()),
    }
}

/// Keeps the first occurrence of each address.
pub fn without_repeats<T: Clone + Ord>(mut addresses: Vec<T>) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    addresses.retain(|address| seen.insert(address.clone()));
    addresses
}

/// Writes the form that [`host`] reads.
impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "unix://{}", path.display()),
            Self::Managers(addresses) => write!(f, "tcp://{}", addresses.join(",tcp://")),
            Self::Ssh(hosts) => {
                f.write_str(&hosts.iter().map(SshDestination::url).collect::<Vec<_>>().join(","))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(addresses: &[&str]) -> Host {
        Host::Managers(addresses.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn hosts_are_unix_sockets_or_managers() {
        for given in ["unix:///run/x.sock", "/run/x.sock", "UNIX:///run/x.sock", "\"unix:///run/x.sock\""] {
            assert_eq!(host(given), Ok(Host::Socket("/run/x.sock".into())), "{given}");
        }
        for (given, addr) in [
            ("tcp://10.0.0.1:2378", "10.0.0.1:2378"),
            ("tcp://m1", "m1:2377"),
            ("tcp://[fd00::1]", "[fd00::1]:2377"),
            ("tcp://fd00::1", "[fd00::1]:2377"),
            ("https://10.0.0.1:2377/", "10.0.0.1:2377"),
            ("10.0.0.1", "10.0.0.1:2377"),
            ("m1:2378", "m1:2378"),
        ] {
            assert_eq!(host(given), Ok(list(&[addr])), "{given}");
        }
        for bad in [
            "",
            "unix://",
            "unix://x",
            "tcp://",
            "tcp://m:0",
            "ssh://",
            "ssh://a,tcp://b",
            "m1",
            "swarmd.sock",
        ] {
            assert!(host(bad).is_err(), "{bad:?} was accepted");
        }
    }

    #[test]
    fn list_of_managers_keeps_every_address_in_order() {
        let both = list(&["b:2377", "a:9"]);
        for given in
            ["tcp://b,tcp://a:9", "tcp://b, a:9,", "b,a:9", "b:2377,tcp://a:9", "tcp://b tcp://a:9 b"]
        {
            assert_eq!(host(given).as_ref(), Ok(&both), "{given}");
        }
        assert_eq!(host(&both.to_string()).as_ref(), Ok(&both));
        assert_eq!(combine(vec![list(&["b:2377"]), list(&["a:9", "b:2377"])]), Ok(Some(both)));
    }

    #[test]
    fn list_with_a_socket_or_a_bad_address_is_rejected() {
        for bad in ["tcp://a,unix:///x", "unix:///x,tcp://a", "tcp://a,b:0", "tcp://a,ssh://b", ","] {
            assert!(host(bad).is_err(), "{bad:?} was accepted");
        }
        assert!(combine(vec![list(&["a:1"]), Host::Socket("/x".into())]).is_err());
    }
}
