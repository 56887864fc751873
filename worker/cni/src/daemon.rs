//! Calls this host's swarmd.
//!
//! The plugin stores nothing. The daemon stores an owner text such as `cni ID` with each sandbox, and the
//! plugin finds a container's sandbox by this text. So a crash of the plugin loses nothing, and for a
//! runtime's DEL it is enough to ask the daemon.

use crate::container::{AttachmentRequest, Container};
use std::future::Future;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;
use swarm_netns::NetNs;
use swarm_proto::v1;
use swarm_proto::v1::local_client::LocalClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

pub const SOCKET: &str = "/run/swarmd/swarmd.sock";
/// Longer than any wait inside the daemon, so that callers get the daemon's more precise error.
const DEADLINE: Duration = Duration::from_secs(25);
const CONNECT_DEADLINE: Duration = Duration::from_secs(5);

/// The errors that runtimes distinguish. Each contains its message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DaemonError {
    /// The daemon did not respond or is not ready. The same request may succeed later.
    #[error("{0}")]
    Unreachable(String),
    /// The request has an invalid value or names something that does not exist.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NoNamespace(String),
    /// The daemon or the cluster rejected the request.
    #[error("{0}")]
    Refused(String),
}

impl From<Status> for DaemonError {
    fn from(status: Status) -> Self {
        let message = match status.message() {
            "" => format!("swarmd rejected the request without giving a reason ({})", status.code()),
            message => message.to_owned(),
        };
        match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => Self::Unreachable(message),
            Code::InvalidArgument | Code::NotFound => Self::Invalid(message),
            _ => Self::Refused(message),
        }
    }
}

pub struct Daemon(LocalClient<Channel>);

impl Daemon {
    pub async fn connect(socket: &Path) -> Result<Self, DaemonError> {
        let unreachable = |why: String| {
            let at = socket.display();
            DaemonError::Unreachable(format!("cannot reach swarmd at {at}: {why}; is the daemon running?"))
        };
        let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display()));
        let endpoint = endpoint.map_err(|e| DaemonError::Invalid(format!("{}: {e}", socket.display())))?;
        match tokio::time::timeout(CONNECT_DEADLINE, endpoint.connect()).await {
            Ok(Ok(channel)) => Ok(Self(LocalClient::new(channel))),
            Ok(Err(e)) => Err(unreachable(root_cause(&e))),
            Err(_) => Err(unreachable(format!("no response within {} s", CONNECT_DEADLINE.as_secs()))),
        }
    }

    /// Attaches a container to one more network and returns its interface there.
    pub async fn attach(
        &mut self,
        container: &Container,
        wanted: AttachmentRequest,
        path: &Path,
    ) -> Result<v1::SandboxEndpoint, DaemonError> {
        let netns = NetNs::open(path).map_err(|e| DaemonError::NoNamespace(e.to_string()))?;
        let ifname = wanted.ifname.clone();
        let mut ips = wanted.ips.iter().map(ToString::to_string);
        let request = v1::AttachRequest {
            name: container.name.clone(),
            attachment: Some(v1::Attachment {
                network: wanted.network,
                ip: ips.next().unwrap_or_default(),
                second_ip: ips.next().unwrap_or_default(),
                aliases: container.aliases.iter().cloned().chain(wanted.aliases).collect(),
                mac: wanted.mac.map(|mac| mac.to_string()).unwrap_or_default(),
                ifname: wanted.ifname,
                configuration: wanted.configuration,
                expose: wanted.is_exposed,
            }),
            netns: path.to_string_lossy().into_owned(),
            // The daemon may have another mount namespace and not see the path. It can always use this
            // process's descriptor.
            netns_fd: format!("/proc/{}/fd/{}", std::process::id(), netns.as_raw_fd()),
            owner: container.owner.clone(),
            publish: wanted.ports.iter().map(Into::into).collect(),
            ..v1::AttachRequest::default()
        };
        let sandbox = call(self.0.attach(request)).await?.sandbox.unwrap_or_default();
        let mut endpoints = sandbox.endpoints.into_iter();
        endpoints.find(|endpoint| endpoint.ifname == ifname).ok_or_else(|| {
            DaemonError::Refused(format!(
                "swarmd attached the container, but does not list its interface {ifname}"
            ))
        })
    }

    /// Returns the sandboxes with this owner prefix, without those that are being removed.
    pub async fn attached(&mut self, owner_prefix: &str) -> Result<Vec<v1::Sandbox>, DaemonError> {
        let listed = call(self.0.list_sandboxes(v1::ListSandboxesRequest { all: true })).await?;
        let has_owner_prefix = |s: &v1::Sandbox| s.owner.split(' ').next() == Some(owner_prefix);
        let is_active = |s: &v1::Sandbox| s.state() != v1::SandboxState::Exited;
        Ok(listed.sandboxes.into_iter().filter(|s| has_owner_prefix(s) && is_active(s)).collect())
    }

    pub async fn sandbox_of(&mut self, owner: &str) -> Result<Option<v1::Sandbox>, DaemonError> {
        let owner_prefix = owner.split(' ').next().unwrap_or_default();
        Ok(self.attached(owner_prefix).await?.into_iter().find(|sandbox| sandbox.owner == owner))
    }

    /// Removes an interface of a container, if it exists. Removing the last interface removes the sandbox.
    pub async fn detach(&mut self, owner: &str, ifname: &str) -> Result<(), DaemonError> {
        let Some(sandbox) = self.sandbox_of(owner).await? else { return Ok(()) };
        let Some(request) = detach_request(&sandbox, ifname) else { return Ok(()) };
        let Err(error) = call(self.0.detach(request)).await else { return Ok(()) };
        // The namespace and the sandbox may be gone by now. If the interface is gone, the error
        // does not matter.
        let endpoints = self.sandbox_of(owner).await?.map(|sandbox| sandbox.endpoints).unwrap_or_default();
        let is_still_there = endpoints.iter().any(|endpoint| endpoint.ifname == ifname);
        if is_still_there { Err(error) } else { Ok(()) }
    }

    pub async fn info(&mut self) -> Result<v1::InfoResponse, DaemonError> {
        call(self.0.info(v1::InfoRequest {})).await
    }

    pub async fn networks(&mut self) -> Result<Vec<v1::LocalNetwork>, DaemonError> {
        Ok(call(self.0.list_local_networks(v1::ListLocalNetworksRequest { own: false })).await?.networks)
    }
}

/// The request that removes this interface. `None` if it does not exist.
fn detach_request(sandbox: &v1::Sandbox, ifname: &str) -> Option<v1::DetachRequest> {
    let endpoint = sandbox.endpoints.iter().find(|endpoint| endpoint.ifname == ifname)?;
    let network = if sandbox.endpoints.len() == 1 {
        // A request without a network removes the whole sandbox. Only that can remove an endpoint that is still being created.
        String::new()
    } else if endpoint.network.is_empty() {
        endpoint.network_name.clone()
    } else {
        endpoint.network.clone()
    };
    Some(v1::DetachRequest { reference: sandbox.id.clone(), network })
}

async fn call<T>(pending: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, DaemonError> {
    match tokio::time::timeout(DEADLINE, pending).await {
        Ok(result) => Ok(result?.into_inner()),
        Err(_) => {
            Err(DaemonError::Unreachable(format!("swarmd did not respond within {} s", DEADLINE.as_secs())))
        }
    }
}

/// The innermost cause of an error, which is usually an error of the operating system.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(ifname: &str, network: &str) -> v1::SandboxEndpoint {
        v1::SandboxEndpoint { ifname: ifname.into(), network: network.into(), ..Default::default() }
    }

    #[test]
    fn detaching_the_last_interface_removes_the_sandbox() {
        let mut sandbox = v1::Sandbox {
            id: "s".into(),
            endpoints: vec![on("eth0", "n"), on("eth1", "m")],
            ..Default::default()
        };
        let network = |sandbox: &v1::Sandbox, ifname: &str| {
            detach_request(sandbox, ifname).map(|request| request.network)
        };
        assert_eq!(network(&sandbox, "eth1").as_deref(), Some("m"));
        assert_eq!(network(&sandbox, "eth2"), None);
        sandbox.endpoints.pop();
        assert_eq!(network(&sandbox, "eth0").as_deref(), Some(""));
        assert_eq!(network(&sandbox, "eth1"), None);
    }
}
