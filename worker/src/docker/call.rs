//! Parses the engine's calls to the plugin. The protocol is described in docs/ipam.md and docs/remote.md of libnetwork.

use super::pool::Pool;
use super::{DRIVER, MAC_OPTION, NETWORK_OPTION};
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::PathBuf;
use swarm_model::MacAddr;

/// With this option the engine asks for an address that belongs to no endpoint, such as a gateway's.
const ADDRESS_KIND: &str = "RequestAddressType";
const GATEWAY: &str = "com.docker.network.gateway";
/// The key under which the engine passes on the options that a network was created with.
const GENERIC: &str = "com.docker.network.generic";

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Call {
    /// The answer to a call for which nothing has to be done.
    Answer(Value),
    RequestAddress {
        pool: Pool,
        address: Option<IpAddr>,
    },
    ReleaseAddress {
        address: IpAddr,
    },
    CreateEndpoint {
        endpoint: String,
        address: IpAddr,
        /// The MAC address that the engine has chosen.
        mac: Option<MacAddr>,
        /// The MAC address in the driver's options. The engine does not interpret it.
        mac_option: Option<MacAddr>,
    },
    Join {
        /// The engine's id of the network.
        network: String,
        endpoint: String,
        /// The path of the container's network namespace.
        key: PathBuf,
    },
    Leave {
        endpoint: String,
    },
    DeleteEndpoint {
        endpoint: String,
    },
}

/// Why a call cannot be answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CallError {
    /// The engine ignores this error.
    UnknownMethod,
    /// The body is missing. Engines repeat a call without its body if swarmd is restarted in the meantime.
    MissingBody,
    Invalid(String),
}

/// The fields of all calls. Each call has some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CallBody {
    #[serde(rename = "NetworkID")]
    network_id: String,
    #[serde(rename = "EndpointID")]
    endpoint_id: String,
    #[serde(rename = "PoolID")]
    pool_id: String,
    pool: String,
    address: String,
    sandbox_key: String,
    interface: Option<Interface>,
    options: Option<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Interface {
    address: String,
    mac_address: String,
}

pub(super) fn parse_call(method: &str, body: &[u8]) -> Result<Call, CallError> {
    let body: CallBody = match body.trim_ascii() {
        b"" | b"null" if needs_body(method) => return Err(CallError::MissingBody),
        b"" | b"null" => CallBody::default(),
        body => serde_json::from_slice(body).map_err(|e| CallError::Invalid(format!("{method}: {e}")))?,
    };
    match method {
        "Plugin.Activate" => answer(json!({ "Implements": ["NetworkDriver", "IpamDriver"] })),
        "NetworkDriver.GetCapabilities" => answer(json!({ "Scope": "local", "ConnectivityScope": "global" })),
        "IpamDriver.GetCapabilities" => {
            answer(json!({ "RequiresMACAddress": false, "RequiresRequestReplay": false }))
        }
        "IpamDriver.GetDefaultAddressSpaces" => {
            answer(json!({ "LocalDefaultAddressSpace": DRIVER, "GlobalDefaultAddressSpace": DRIVER }))
        }
        "NetworkDriver.CreateNetwork" => {
            cluster_network(body.options.as_ref().and_then(|options| options.get(GENERIC)))?;
            answer(json!({}))
        }
        "NetworkDriver.EndpointOperInfo" => answer(json!({ "Value": {} })),
        "NetworkDriver.DeleteNetwork"
        | "NetworkDriver.ProgramExternalConnectivity"
        | "NetworkDriver.RevokeExternalConnectivity"
        | "NetworkDriver.DiscoverNew"
        | "NetworkDriver.DiscoverDelete"
        | "IpamDriver.ReleasePool" => answer(json!({})),
        "IpamDriver.RequestPool" => body.request_pool(),
        "IpamDriver.RequestAddress" => body.request_address(),
        "IpamDriver.ReleaseAddress" => body.release_address(),
        "NetworkDriver.CreateEndpoint" => body.create_endpoint(),
        "NetworkDriver.Join" => {
            let key = PathBuf::from(&body.sandbox_key);
            Ok(Call::Join { endpoint: body.endpoint()?, network: body.network_id, key })
        }
        "NetworkDriver.Leave" => Ok(Call::Leave { endpoint: body.endpoint()? }),
        "NetworkDriver.DeleteEndpoint" => Ok(Call::DeleteEndpoint { endpoint: body.endpoint()? }),
        _ => Err(CallError::UnknownMethod),
    }
}

/// True for calls whose body is needed to start a container.
fn needs_body(method: &str) -> bool {
    const METHODS_WITH_BODY: [&str; 5] = [
        "IpamDriver.RequestPool",
        "IpamDriver.RequestAddress",
        "NetworkDriver.CreateNetwork",
        "NetworkDriver.CreateEndpoint",
        "NetworkDriver.Join",
    ];
    METHODS_WITH_BODY.contains(&method)
}

fn answer(value: Value) -> Result<Call, CallError> {
    Ok(Call::Answer(value))
}

fn parse<T: std::str::FromStr>(what: &str, given: &str) -> Result<T, CallError> {
    given.parse().map_err(|_| CallError::Invalid(format!("invalid {what} {given:?}")))
}

fn parse_optional<T: std::str::FromStr>(what: &str, given: &str) -> Result<Option<T>, CallError> {
    if given.is_empty() { Ok(None) } else { parse(what, given).map(Some) }
}

/// The cluster's id of a network, from the options that the network was created with. A network that was created with
/// `docker network create` has no such id.
fn cluster_network(options: Option<&Value>) -> Result<String, CallError> {
    let id = options.and_then(|options| options.get(NETWORK_OPTION)).and_then(Value::as_str);
    id.map(str::to_owned).ok_or_else(|| {
        CallError::Invalid(
            "create swarmd networks with `swarmctl network create --attachable NAME`; they appear in the Docker \
             engine of every host automatically"
                .into(),
        )
    })
}

impl CallBody {
    fn endpoint(&self) -> Result<String, CallError> {
        match self.endpoint_id.as_str() {
            "" => Err(CallError::Invalid("no EndpointID was given".into())),
            id => Ok(id.to_owned()),
        }
    }

    fn option(&self, key: &str) -> Option<&str> {
        self.options.as_ref()?.get(key)?.as_str()
    }

    fn request_pool(&self) -> Result<Call, CallError> {
        let network = parse("network", &cluster_network(self.options.as_ref())?)?;
        let pool = Pool { network, subnet: parse("Pool", &self.pool)? };
        answer(json!({ "PoolID": pool.to_string(), "Pool": pool.subnet.to_string(), "Data": {} }))
    }

    fn request_address(&self) -> Result<Call, CallError> {
        let pool: Pool = self.pool_id.parse().map_err(CallError::Invalid)?;
        let address: Option<IpAddr> = parse_optional("Address", &self.address)?;
        if self.option(ADDRESS_KIND) != Some(GATEWAY) {
            return Ok(Call::RequestAddress { pool, address });
        }
        let ip = address.ok_or_else(|| CallError::Invalid("a gateway address is required".into()))?;
        answer(json!({ "Address": format!("{ip}/{}", pool.subnet.prefix_len()), "Data": {} }))
    }

    /// Each endpoint has an IPv4 address, and is released when the engine releases that address. The release of an IPv6 address is ignored,
    /// because engines since 29 also request it for a container without IPv6 that keeps running.
    fn release_address(&self) -> Result<Call, CallError> {
        match parse("Address", &self.address)? {
            address @ IpAddr::V4(_) => Ok(Call::ReleaseAddress { address }),
            IpAddr::V6(_) => answer(json!({})),
        }
    }

    fn create_endpoint(&self) -> Result<Call, CallError> {
        let interface = self.interface.as_ref();
        let no_address =
            || CallError::Invalid("the endpoint has no address; was the network created by swarmd?".into());
        let interface = interface.filter(|interface| !interface.address.is_empty()).ok_or_else(no_address)?;
        let net: ipnet::IpNet = parse("Address", &interface.address)?;
        let mac = parse_optional("MacAddress", &interface.mac_address)?;
        let mac_option = parse_optional(MAC_OPTION, self.option(MAC_OPTION).unwrap_or_default())?;
        Ok(Call::CreateEndpoint { endpoint: self.endpoint()?, address: net.addr(), mac, mac_option })
    }
}
