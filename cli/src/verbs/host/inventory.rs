//! The ssh destinations of a cluster's hosts, which its context stores.

use crate::args::connection::{Destination, Host, Selection};
use crate::args::context::ContextName;
use crate::client::Target;
use crate::client::contexts::{Context, Contexts};
use crate::error::CliError;
use crate::stdio::say;
use std::collections::BTreeMap;
use swarm_hosts::SshDestination;

const FIRST_NAME: &str = "cluster";

#[derive(Default)]
pub struct Inventory {
    /// `None` with `-H`, for which nothing is stored.
    pub context: Option<ContextName>,
    pub cluster: Option<String>,
    /// With the last known name of each node, by which a dead host is found.
    pub hosts: BTreeMap<SshDestination, String>,
}

impl Inventory {
    pub fn selected(selection: Selection) -> Result<Self, CliError> {
        let target = Target::resolve(selection)?;
        let context = match &target.context {
            Some(name) => Contexts::of_user().load(name)?,
            None => Context::of_host(target.host),
        };
        Self::of_context(target.context, &context).ok_or_else(|| {
            CliError::Usage("`swarmctl host` needs a context that reaches the hosts with ssh".into())
                .with_help(
                    "`swarmctl host init USER@HOST…` creates one, also for the hosts of an existing cluster",
                )
        })
    }

    fn of_context(name: Option<ContextName>, context: &Context) -> Option<Self> {
        let Host::Ssh(destinations) = &context.host else { return None };
        let node_name = |destination: &SshDestination| {
            context.node_names.get(destination).unwrap_or(&destination.host).clone()
        };
        let hosts =
            destinations.iter().map(|destination| (destination.clone(), node_name(destination))).collect();
        Some(Self { context: name, cluster: context.cluster.clone(), hosts })
    }

    /// The name that the user has chosen for the context of `host init`.
    pub fn chosen_name(selection: Selection) -> Result<Option<ContextName>, CliError> {
        match selection.destination {
            Destination::Selected if !selection.has_identity_flag => Ok(None),
            Destination::Context(name) if !selection.has_identity_flag && !name.is_default() => {
                Ok(Some(name))
            }
            _ => {
                Err(CliError::Usage("`host init` creates a context, and takes its hosts as arguments".into())
                    .with_help("remove `-H`, SWARM_HOST, `--identity` and `--context default`"))
            }
        }
    }

    /// Reuses a context of this cluster, and never one of another. `cluster` is `None` for a new one.
    pub fn for_init(chosen: Option<ContextName>, cluster: Option<&str>) -> Result<Self, CliError> {
        let contexts = Contexts::of_user();
        let candidates = match &chosen {
            Some(name) => vec![name.clone()],
            None => contexts.selected().into_iter().chain(contexts.names()?).collect(),
        };
        let load = |name: &ContextName| Self::of_context(Some(name.clone()), &contexts.load(name).ok()?);
        if let Some(found) = candidates
            .iter()
            .filter_map(load)
            .find(|found| cluster.is_some() && found.cluster.as_deref() == cluster)
        {
            return Ok(found);
        }
        if let Some(name) = chosen.as_ref().filter(|name| contexts.is_stored(name)) {
            return Err(CliError::Failed(format!(
                "context \"{name}\" exists, and is not an ssh context of these hosts' cluster"
            ))
            .with_help("choose another name, add the hosts to that cluster with `swarmctl host add`, or run `swarmctl context rm` if it is gone"));
        }
        let names =
            [FIRST_NAME.to_owned()].into_iter().chain((2..).map(|number| format!("{FIRST_NAME}-{number}")));
        let context = chosen
            .or_else(|| names.filter_map(|name| name.parse().ok()).find(|name| !contexts.is_stored(name)));
        Ok(Self { context, cluster: cluster.map(str::to_owned), hosts: BTreeMap::new() })
    }

    /// Removes the host of a node that is gone from the target's context. A context without ssh has no such host.
    pub fn forget_node(target: &Target, node: &str) -> Result<(), CliError> {
        let Some(name) = &target.context else { return Ok(()) };
        let Some(mut inventory) = Self::of_context(Some(name.clone()), &Contexts::of_user().load(name)?)
        else {
            return Ok(());
        };
        let gone: Vec<_> =
            inventory.hosts.extract_if(.., |_, known| known.eq_ignore_ascii_case(node)).collect();
        let Some((destination, _)) = gone.first().filter(|_| !inventory.hosts.is_empty()) else {
            return Ok(());
        };
        inventory.save()?;
        say(&format!("Removed {destination} from the context \"{name}\"."));
        Ok(())
    }

    pub fn save(&self) -> Result<(), CliError> {
        let Some(name) = &self.context else { return Ok(()) };
        let host = Host::Ssh(self.hosts.keys().cloned().collect());
        let context =
            Context { host, identity: None, cluster: self.cluster.clone(), node_names: self.hosts.clone() };
        Contexts::of_user().save(name, &context)
    }
}
