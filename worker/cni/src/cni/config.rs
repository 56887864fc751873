//! Reads the network configuration that a runtime sends on standard input.
//!
//! Runtimes request settings for a container in three places: the variable `CNI_ARGS`, the configuration's
//! `runtimeConfig` and its `args.cni`.

use super::environment::Args;
use super::error::{CniError, Code};
use super::version::Version;
use crate::container::{AttachmentRequest, one_per_family};
use crate::daemon::SOCKET;
use crate::ports::{self, Mapping};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use swarm_model::{MacAddr, Publication};

#[derive(Debug)]
pub struct Config {
    pub version: Version,
    /// The name of the configuration itself, which may differ from the network's.
    pub name: String,
    /// Name or id of the cluster's network.
    pub network: String,
    pub socket: PathBuf,
    /// The result of the previous plugin in a chain, or for CHECK the result of ADD.
    pub previous: Option<Map<String, Value>>,
    /// Only for GC: the attachments that still exist.
    pub valid: Option<Vec<Attachment>>,
    /// Whether the other end of the interface (a veth pair) must be in the host's network namespace.
    expose_interface: bool,
    /// The settings of `runtimeConfig` and of `args.cni`, in the order of their priority.
    settings: [Settings; 2],
}

/// The JSON of the configuration.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigFile {
    #[serde(default)]
    name: String,
    /// The network's name in the cluster, if it differs from `name`.
    #[serde(default)]
    network: String,
    #[serde(default)]
    socket: Option<PathBuf>,
    /// The operator sets this for a later plugin that changes something on the host's end of the interface.
    /// Plugins do not see each other's configuration, so this plugin cannot know that by itself.
    #[serde(default)]
    expose_interface: bool,
    /// Settings that the runtime passes to plugins with the matching capability.
    #[serde(default)]
    runtime_config: Settings,
    #[serde(default)]
    args: CommonArgs,
    #[serde(default)]
    prev_result: Option<Map<String, Value>>,
    /// `None` if the configuration has no such list. Go programs write an empty one as `null`.
    #[serde(default, rename = "cni.dev/valid-attachments", deserialize_with = "null_is_empty")]
    valid: Option<Vec<Attachment>>,
}

fn null_is_empty<'d, D: Deserializer<'d>>(list: D) -> Result<Option<Vec<Attachment>>, D::Error> {
    Ok(Some(Option::deserialize(list)?.unwrap_or_default()))
}

/// The version is read first, because errors must be formatted for it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct VersionOnly {
    #[serde(default)]
    cni_version: String,
}

#[derive(Debug, Default, Deserialize)]
struct CommonArgs {
    #[serde(default)]
    cni: Settings,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Attachment {
    #[serde(rename = "containerID")]
    pub container_id: String,
    pub ifname: String,
}

/// Settings for one container, named as in CNI's CONVENTIONS.md.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Settings {
    #[serde(default)]
    ips: Vec<String>,
    #[serde(default)]
    mac: String,
    #[serde(default)]
    aliases: Aliases,
    #[serde(default)]
    port_mappings: Vec<Mapping>,
    /// Limits for this container. The plugin `bandwidth` sets them on the host's end of the interface.
    #[serde(default)]
    bandwidth: Option<IgnoredAny>,
}

/// CNI's conventions define a list. Podman sends the aliases for all networks of the container instead, by the
/// network's name.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Aliases {
    OfThisNetwork(Vec<String>),
    ByNetwork(BTreeMap<String, Vec<String>>),
}

impl Aliases {
    fn on(&self, network: &str) -> &[String] {
        match self {
            Self::OfThisNetwork(aliases) => aliases,
            Self::ByNetwork(all) => all.get(network).map(Vec::as_slice).unwrap_or_default(),
        }
    }
}

impl Default for Aliases {
    fn default() -> Self {
        Self::OfThisNetwork(Vec::new())
    }
}

impl Config {
    pub fn read(bytes: &[u8]) -> Result<Self, CniError> {
        let decode_error =
            |e: serde_json::Error| CniError::new(Code::Decode, format!("invalid configuration: {e}"));
        let head: VersionOnly = serde_json::from_slice(bytes).map_err(decode_error)?;
        let version = Version::of(&head.cni_version)?;
        let file: ConfigFile = serde_json::from_slice(bytes).map_err(decode_error)?;
        let network = if file.network.is_empty() { file.name.clone() } else { file.network };
        if network.is_empty() {
            return Err(CniError::new(
                Code::Config,
                "the configuration names no network; set \"network\"".into(),
            ));
        }
        Ok(Self {
            version,
            name: file.name,
            network,
            socket: file.socket.unwrap_or_else(|| SOCKET.into()),
            previous: file.prev_result,
            valid: file.valid,
            expose_interface: file.expose_interface,
            settings: [file.runtime_config, file.args.cni],
        })
    }

    /// Combines the settings. `CNI_ARGS` has priority over `runtimeConfig`, and `runtimeConfig` over
    /// `args.cni`. The aliases of all three are used. `ifname` is left empty, because it comes from the environment.
    pub fn attachment_request(&self, args: &Args) -> Result<AttachmentRequest, CniError> {
        let arg = |key: &str| args.get(key).map(String::as_str).filter(|value| !value.is_empty());
        Ok(AttachmentRequest {
            network: self.network.clone(),
            ifname: String::new(),
            ips: self.ips(arg("IP"))?,
            mac: self.mac(arg("MAC"))?,
            aliases: self.aliases(arg("ALIASES")),
            ports: self.ports()?,
            configuration: self.name.clone(),
            is_exposed: self.expose_interface
                || self.settings.iter().any(|settings| settings.bandwidth.is_some()),
        })
    }

    fn ips(&self, from_args: Option<&str>) -> Result<Vec<IpAddr>, CniError> {
        if let Some(ip) = from_args {
            return addresses(&[ip.to_owned()]);
        }
        match self.settings.iter().find(|settings| !settings.ips.is_empty()) {
            Some(settings) => addresses(&settings.ips),
            None => Ok(Vec::new()),
        }
    }

    fn mac(&self, from_args: Option<&str>) -> Result<Option<MacAddr>, CniError> {
        let configured =
            self.settings.iter().map(|settings| settings.mac.as_str()).find(|mac| !mac.is_empty());
        let Some(mac) = from_args.or(configured) else { return Ok(None) };
        mac.parse::<MacAddr>().map(Some).map_err(|e| config_error(e.to_string()))
    }

    /// Without duplicates.
    fn aliases(&self, from_args: Option<&str>) -> Vec<String> {
        let from_args = from_args.into_iter().flat_map(|list| list.split(',')).map(str::to_owned);
        let configured = self.settings.iter().flat_map(|settings| settings.aliases.on(&self.name)).cloned();
        let mut aliases = Vec::new();
        for alias in from_args.chain(configured) {
            if !aliases.contains(&alias) {
                aliases.push(alias);
            }
        }
        aliases
    }

    fn ports(&self) -> Result<Vec<Publication>, CniError> {
        match self.settings.iter().find(|settings| !settings.port_mappings.is_empty()) {
            Some(settings) => ports::publications(&settings.port_mappings).map_err(config_error),
            None => Ok(Vec::new()),
        }
    }
}

fn config_error(message: String) -> CniError {
    CniError::new(Code::Config, message)
}

fn addresses(given: &[String]) -> Result<Vec<IpAddr>, CniError> {
    let mut ips = Vec::new();
    for text in given {
        let without_prefix = text.split('/').next().unwrap_or_default();
        let invalid = |_| config_error(format!("{text:?} is not an IP address such as 10.0.1.5"));
        ips.push(without_prefix.parse::<IpAddr>().map_err(invalid)?);
    }
    one_per_family(&ips).map_err(config_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(all: &[(&str, &str)]) -> Args {
        all.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// A configuration in the form that Podman 4.3 sends. Podman adds the container's short id as an alias.
    const PODMAN: &str = r#"{"cniVersion":"0.4.0","name":"my_net","type":"swarm","capabilities":{"aliases":true},
        "runtimeConfig":{"aliases":{"my_net":["web","752947ff91f9"],"other":["no"]},
        "portMappings":[{"hostPort":8080,"containerPort":80,"protocol":"tcp"}]}}"#;

    #[test]
    fn settings_are_read_from_all_three_places() {
        let config = Config::read(PODMAN.as_bytes()).unwrap();
        let wanted =
            config.attachment_request(&args(&[("IP", "10.0.1.9"), ("MAC", "02:42:0a:00:01:09")])).unwrap();
        assert_eq!(wanted.network, "my_net");
        assert_eq!(wanted.aliases, ["web", "752947ff91f9"]);
        assert_eq!(wanted.ips, [IpAddr::from([10, 0, 1, 9])]);
        assert!(wanted.mac.is_some());
        assert_eq!(wanted.ports, ["published=8080,target=80,mode=host".parse().unwrap()]);
        let text = r#"{"cniVersion":"1.0.0","name":"x","network":"my_net","args":{"cni":{"ips":["10.0.1.7/24"],"aliases":["a"]}}}"#;
        let config = Config::read(text.as_bytes()).unwrap();
        let wanted = config.attachment_request(&args(&[("ALIASES", "b,a")])).unwrap();
        assert_eq!((wanted.network.as_str(), wanted.ips), ("my_net", vec![[10, 0, 1, 7].into()]));
        assert_eq!(wanted.aliases, ["b", "a"]);
    }

    #[test]
    fn interface_is_exposed_on_request_or_for_a_limit() {
        let is_exposed = |fields: &str| {
            let text = format!(r#"{{"cniVersion":"1.0.0","name":"x"{fields}}}"#);
            Config::read(text.as_bytes()).unwrap().attachment_request(&Args::new()).unwrap().is_exposed
        };
        assert!(!is_exposed("") && !is_exposed(r#","runtimeConfig":{"bandwidth":null}"#));
        assert!(is_exposed(r#","exposeInterface":true"#));
        assert!(is_exposed(r#","runtimeConfig":{"bandwidth":{"ingressRate":1000,"ingressBurst":1000}}"#));
    }

    #[test]
    fn each_bad_configuration_has_its_error_code() {
        let code = |text: &str| Config::read(text.as_bytes()).unwrap_err().code;
        assert_eq!(code("{"), Code::Decode);
        assert_eq!(code(r#"{"name":"x"}"#), Code::Version);
        assert_eq!(code(r#"{"cniVersion":"1.0.0"}"#), Code::Config);
        assert_eq!(code(r#"{"cniVersion":"1.0.0","name":"x","runtimeConfig":{"ips":7}}"#), Code::Decode);
        let asking = |ips: &str| {
            let text = format!(r#"{{"cniVersion":"1.0.0","name":"x","runtimeConfig":{{"ips":[{ips}]}}}}"#);
            Config::read(text.as_bytes()).unwrap()
        };
        let two = asking(r#""10.0.0.1","10.0.0.2""#);
        assert_eq!(two.attachment_request(&Args::new()).unwrap_err().code, Code::Config);
        let config = asking(r#""10.0.0.1","fd00::1""#);
        assert_eq!(
            config.attachment_request(&Args::new()).unwrap().ips.len(),
            2,
            "one address of each family must be accepted"
        );
        for (key, value) in [("IP", "10.0.0"), ("MAC", "zz")] {
            assert!(config.attachment_request(&args(&[(key, value)])).is_err(), "{key}");
        }
    }
}
