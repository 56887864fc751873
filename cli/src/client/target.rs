//! Turns the flags and the selected context into the daemon or the managers that a command talks to.

use super::contexts::Contexts;
use super::identity::Identity;
use crate::args::connection::{Destination, Host, LOCAL_SOCKET, Selection};
use crate::args::context::ContextName;
use crate::error::CliError;
use swarm_hosts::SshDestination;

#[derive(Debug, Clone)]
pub struct Target {
    pub host: Host,
    /// The user's certificate for a manager.
    pub identity: Option<Identity>,
    /// The stored context that `host` comes from.
    pub context: Option<ContextName>,
    /// With ssh, only hosts of the cluster with this ID are used.
    pub cluster: Option<String>,
    /// The start of a command for the same cluster. A hint that removes something must not reach another one when it is pasted.
    pub command: String,
}

impl Target {
    pub fn local() -> Self {
        Self::of_host(Host::Socket(LOCAL_SOCKET.into()))
    }

    /// A context that cannot be read is an error, so that its commands never go to the local daemon instead.
    pub fn resolve(selection: Selection) -> Result<Self, CliError> {
        let contexts = Contexts::of_user();
        let command = selection.command();
        let target = match selection.destination {
            Destination::Host(host) => Self::of_host(host),
            Destination::Context(name) => Self::of_context(&contexts, name)?,
            Destination::Selected => Self::of_context(&contexts, contexts.selected()?)?,
        };
        // The request would run with other permissions than the user expects.
        if selection.has_identity_flag && !target.uses_identity() {
            let way = if target.is_remote() { "ssh" } else { "the local daemon" };
            return Err(CliError::Usage(format!("`--identity` cannot be used with {way}"))
                .with_help("add `-H tcp://HOST:PORT` to connect to a manager, or remove `--identity`"));
        }
        Ok(Self { identity: selection.identity.map(Identity::File).or(target.identity), command, ..target })
    }

    pub fn of_ssh(hosts: Vec<SshDestination>, cluster: Option<String>) -> Self {
        Self { cluster, ..Self::of_host(Host::Ssh(hosts)) }
    }

    fn of_host(host: Host) -> Self {
        Self { host, identity: None, context: None, cluster: None, command: Selection::default().command() }
    }

    fn of_context(contexts: &Contexts, name: ContextName) -> Result<Self, CliError> {
        let context = contexts.load(&name)?;
        Ok(Self {
            identity: context.identity.map(Identity::Loaded),
            context: Some(name).filter(|name| !name.is_default()),
            cluster: context.cluster,
            ..Self::of_host(context.host)
        })
    }

    /// Reads the identity for a manager. Its file may be a pipe, which can be read only once.
    pub fn with_loaded_identity(&self) -> Result<Self, CliError> {
        let identity =
            self.identity.as_ref().filter(|_| self.uses_identity()).map(Identity::load).transpose()?;
        Ok(Self { identity: identity.map(Identity::Loaded), ..self.clone() })
    }

    pub fn is_remote(&self) -> bool {
        !matches!(self.host, Host::Socket(_))
    }

    pub(super) fn ssh_order(&self, given: &[SshDestination]) -> Vec<SshDestination> {
        self.context
            .as_ref()
            .map_or_else(|| given.to_vec(), |name| Contexts::of_user().ssh_hosts(name, given))
    }

    /// The user has named one host's daemon, and not a cluster.
    pub fn is_one_daemon(&self) -> bool {
        match &self.host {
            Host::Socket(_) => true,
            Host::Ssh(hosts) => hosts.len() == 1 && self.context.is_none(),
            Host::Managers(_) => false,
        }
    }

    pub fn uses_identity(&self) -> bool {
        matches!(self.host, Host::Managers(_))
    }

    /// The context's name, this host's name or the managers' addresses, so that views of several clusters can be told apart.
    pub fn name(&self) -> String {
        match (&self.context, &self.host) {
            (Some(context), _) => context.to_string(),
            (None, Host::Socket(_)) => {
                let name = nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned());
                name.unwrap_or_else(|_| "this host".into())
            }
            (None, Host::Managers(addresses)) => addresses.join(", "),
            (None, hosts @ Host::Ssh(_)) => hosts.to_string(),
        }
    }

    /// The error for a request that only the local daemon can answer, if this target is remote.
    pub fn local_only_error(&self) -> CliError {
        let (destination, remedy) = match &self.context {
            Some(context) => (format!("context \"{context}\""), "with `--context default`"),
            None => (format!("the manager at {}", self.name()), "without `-H`"),
        };
        CliError::Usage(format!(
            "this command needs a host's local daemon and cannot be sent to {destination}"
        ))
        .with_help(format!("run it on that host, {remedy}"))
    }
}
