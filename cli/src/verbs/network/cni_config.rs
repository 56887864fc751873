//! `network cni-config`: writes the CNI configuration that lets a container runtime use a network through the `swarm` plugin.

use super::inspect::{Match, ambiguous, known_networks, match_network};
use crate::args::connection::Host;
use crate::args::network::CniConfigArgs;
use crate::client::{Client, Target, call};
use crate::error::{CliError, list_help};
use crate::stdio::{print, say};
use crate::verbs::new_file::NewFile;
use serde_json::{Value, json};
use std::path::Path;
use swarm_proto::v1;

/// `cniVersion`, for runtimes that do not read `cniVersions`. It is the version that Podman writes too, and all current runtimes and plugins know it.
const VERSION: &str = "0.4.0";
/// `cniVersions`. Runtimes that read this list take the newest version that they know. From 1.1.0 on they call STATUS and GC.
const VERSIONS: [&str; 3] = ["0.4.0", "1.0.0", "1.1.0"];
/// The socket that the plugin uses by default.
const SOCKET: &str = "/run/swarmd/swarmd.sock";

pub async fn run(target: &Target, args: CniConfigArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let name = name(&client, args.network).await?;
    let socket = match &target.host {
        Host::Socket(socket) if socket != Path::new(SOCKET) => Some(socket.as_path()),
        Host::Socket(_) | Host::Managers(_) | Host::Ssh(_) => None,
    };
    let text = swarm_model::escape_json(&format!("{:#}\n", list(&name, socket, args.bandwidth)));
    let Some(path) = args.output else { return print(&text) };
    let mut file = NewFile::create(&path, args.force)?;
    file.write(text.as_bytes())?;
    file.finish().map(drop)
}

/// The network's name. A worker knows only the networks of its own sandboxes, so there an unknown name is used as typed.
async fn name(client: &Client, reference: String) -> Result<String, CliError> {
    if client.manager().is_some() {
        let request = v1::GetNetworkRequest { reference };
        let found = call(client.control().get_network(request)).await?.network.unwrap_or_default();
        return Ok(found.spec.unwrap_or_default().name);
    }
    let all = v1::ListLocalNetworksRequest { own: false };
    match match_network(known_networks(client, all).await, &reference) {
        Match::Cluster(network) => Ok(network.name),
        Match::Host(network) => Err(CliError::Failed(format!(
            "network \"{}\" is local to this host, so containers cannot use it",
            network.name
        ))
        .with_help("use a network created with `swarmctl network create -d overlay`")),
        Match::Ambiguous(matches) => Err(ambiguous(&reference, matches)),
        Match::None => match call(client.local()?.info(v1::InfoRequest {})).await?.role() {
            v1::Role::Manager => Err(CliError::NotFound(format!("network \"{reference}\" not found"))
                .with_help(list_help::NETWORKS)),
            _ => {
                say(&format!(
                    "warning: cannot verify the name of network \"{reference}\", because this host has no sandbox on it yet; using it as typed"
                ));
                Ok(reference)
            }
        },
    }
}

/// The configuration as JSON. A runtime passes a container's settings to a plugin only if the plugin's `capabilities` list them.
///
/// With `bandwidth`, the standard `bandwidth` plugin is chained after the `swarm` plugin.
fn list(name: &str, socket: Option<&Path>, bandwidth: bool) -> Value {
    let mut plugin = json!({
        "type": "swarm",
        "network": name,
        "capabilities": { "aliases": true, "bandwidth": true, "ips": true, "mac": true, "portMappings": true },
    });
    if let Value::Object(fields) = &mut plugin {
        if let Some(socket) = socket {
            fields.insert("socket".into(), socket.to_string_lossy().into());
        }
        if bandwidth {
            // The `bandwidth` plugin shapes traffic on the host end of a veth pair. The `swarm` plugin cannot see the rest of
            // the chain, so it has to be told to create that end.
            fields.insert("exposeInterface".into(), true.into());
        }
    }
    let mut plugins = vec![plugin];
    if bandwidth {
        plugins.push(json!({ "type": "bandwidth", "capabilities": { "bandwidth": true } }));
    }
    json!({ "cniVersion": VERSION, "cniVersions": VERSIONS, "name": name, "plugins": plugins })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusual_socket_is_in_the_configuration() {
        let plugin = |socket: Option<&Path>| list("my_net", socket, false)["plugins"][0].clone();
        assert_eq!(plugin(None)["type"], "swarm");
        assert!(plugin(None).get("socket").is_none());
        assert_eq!(plugin(Some(Path::new("/x.sock")))["socket"], "/x.sock");
    }

    #[test]
    fn bandwidth_plugin_comes_with_an_exposed_interface() {
        let types = |list: &Value| {
            let plugins = list["plugins"].as_array().unwrap().iter();
            plugins.map(|plugin| plugin["type"].clone()).collect::<Vec<_>>()
        };
        let (without, with) = (list("my_net", None, false), list("my_net", None, true));
        assert_eq!(
            (types(&without), types(&with)),
            (vec!["swarm".into()], vec!["swarm".into(), "bandwidth".into()])
        );
        assert!(without["plugins"][0].get("exposeInterface").is_none());
        assert_eq!(with["plugins"][0]["exposeInterface"], true);
    }
}
