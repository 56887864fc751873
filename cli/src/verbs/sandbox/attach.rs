//! `attach`: connects an existing network namespace, or a virtual machine through a tap device, to a network.

use crate::args::sandbox::{AttachArgs, NamespaceArgs};
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render;
use crate::stdio::print;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use swarm_netns::{NetNs, NsError};
use swarm_proto::v1;

/// The directory in which `ip netns add` creates named namespaces.
const NAMED_NETNS_DIR: &str = "/run/netns";

pub async fn run(target: &Target, args: AttachArgs) -> Result<(), CliError> {
    if let Some(tap) = args.namespace.tap.clone() {
        let sandbox = send_attach(target, v1::AttachRequest { tap, ..request(args)? }).await?;
        return print(&render::sandbox::tap(&sandbox));
    }
    let path = path(&args.namespace)?;
    let namespace = open(&args.namespace, &path)?;
    let request = v1::AttachRequest {
        netns: path.to_string_lossy().into_owned(),
        pid: args.namespace.pid.unwrap_or(0),
        // The daemon may run in another mount namespace, where the typed path does not exist. It can open the namespace through this
        // process's file descriptor.
        netns_fd: format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd()),
        ..request(args)?
    };
    print(&format!("{}\n", send_attach(target, request).await?.id))
}

/// The request without the namespace or tap device.
fn request(args: AttachArgs) -> Result<v1::AttachRequest, CliError> {
    Ok(v1::AttachRequest {
        labels: super::labels::network_labels(&args.labels)?,
        name: args.name.to_string(),
        attachment: Some(v1::Attachment {
            network: args.network,
            ip: args.ip.map(|ip| ip.to_string()).unwrap_or_default(),
            second_ip: args.ip6.map(|ip| ip.to_string()).unwrap_or_default(),
            aliases: args.aliases.iter().map(ToString::to_string).collect(),
            mac: args.mac.map(|mac| mac.to_string()).unwrap_or_default(),
            ifname: args.ifname.unwrap_or_default(),
            ..v1::Attachment::default()
        }),
        publish: args.publish.iter().map(Into::into).collect(),
        ..v1::AttachRequest::default()
    })
}

async fn send_attach(target: &Target, request: v1::AttachRequest) -> Result<v1::Sandbox, CliError> {
    let client = Client::connect(target).await?;
    Ok(call(client.local()?.attach(request)).await?.sandbox.unwrap_or_default())
}

/// The absolute path of the namespace; empty if a process was given.
fn path(args: &NamespaceArgs) -> Result<PathBuf, CliError> {
    let Some(netns) = &args.netns else {
        return Ok(PathBuf::new());
    };
    if netns.as_os_str().is_empty() {
        return Err(CliError::Usage("`--netns` must not be empty".into())
            .with_help("specify a path, or a name under /run/netns"));
    }
    let is_bare_name = netns.components().count() == 1 && netns.file_name() == Some(netns.as_os_str());
    let path = if is_bare_name { Path::new(NAMED_NETNS_DIR).join(netns) } else { netns.clone() };
    std::path::absolute(&path)
        .map_err(|e| CliError::Failed(format!("invalid path \"{}\": {e}", path.display())))
}

fn open(args: &NamespaceArgs, path: &Path) -> Result<NetNs, CliError> {
    let opened = match args.pid {
        Some(pid) => NetNs::of_pid(pid),
        None => NetNs::open(path),
    };
    opened.map_err(|error| match error {
        NsError::NoSuchNetNs { .. } | NsError::NoSuchProcess { .. } => {
            CliError::from_message(CliError::NotFound, &error.to_string())
        }
        NsError::System { ref source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            CliError::from_message(CliError::NotPermitted, &error.to_string())
        }
        other => CliError::from_message(CliError::Failed, &other.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_name_is_looked_up_in_run_netns() {
        let path = |netns: &str| path(&NamespaceArgs { netns: Some(netns.into()), pid: None, tap: None });
        assert_eq!(path("blue"), Ok("/run/netns/blue".into()));
        assert_eq!(path("/proc/1/ns/net"), Ok("/proc/1/ns/net".into()));
        assert!(path("./blue").is_ok_and(|p| p.is_absolute() && !p.starts_with("/run/netns")));
        assert!(path("").is_err());
    }
}
