//! Stores contexts in the user's configuration directory.
//!
//! | File | Contents |
//! | --- | --- |
//! | `contexts/NAME.json` | the addresses as typed, and the identity with its private key; for ssh, the cluster's ID and the nodes' names |
//! | `contexts/NAME.managers` | the managers that the cluster last named, one per line, with the last used one first |
//! | `current-context` | the name from `context use` |
//!
//! Ordinary commands write only the list of managers, so they cannot undo a concurrent `context create` or `rm`.

use super::identity;
use crate::args::connection::{Host, LOCAL_SOCKET, host, without_repeats};
use crate::args::context::ContextName;
use crate::error::{CliError, list_help};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_hosts::SshDestination;
use swarm_identity::{UserIdentity, read_text};
use swarm_os::write_atomically;

const PRIVATE_FILE: u32 = 0o600;
const PRIVATE_DIRECTORY: u32 = 0o700;

#[derive(Debug, Clone)]
pub struct Context {
    pub host: Host,
    /// Only for tcp.
    pub identity: Option<Arc<UserIdentity>>,
    /// Only for ssh, where no certificate keeps a command from reaching a host that has moved to another cluster.
    pub cluster: Option<String>,
    pub node_names: BTreeMap<SshDestination, String>,
}

impl Context {
    pub fn of_host(host: Host) -> Self {
        Self { host, identity: None, cluster: None, node_names: BTreeMap::new() }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ContextFile {
    host: String,
    /// PEM, as in an identity file.
    identity: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    node_names: BTreeMap<SshDestination, String>,
}

#[derive(Debug, Clone)]
pub struct Contexts {
    /// `None` for a user without a home directory, who has only the default context.
    directory: Option<PathBuf>,
}

impl Contexts {
    pub fn of_user() -> Self {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let base = variable("XDG_CONFIG_HOME").or_else(|| Some(std::env::home_dir()?.join(".config")));
        Self { directory: variable("SWARM_CONFIG").or_else(|| Some(base?.join("swarmctl"))) }
    }

    /// The name from `context use`.
    pub fn selected(&self) -> Result<ContextName, CliError> {
        // A user whose HOME is another user's directory, as after `su`, has selected nothing.
        let Some(path) = self.selection_path().ok().filter(|path| path.symlink_metadata().is_ok()) else {
            return Ok(ContextName::default());
        };
        let name = read_text(&path).map_err(|e| e.to_string()).and_then(|text| text.parse());
        name.map_err(|e| failed("read", &path, &e).with_help("run `swarmctl context use NAME`"))
    }

    pub fn select(&self, name: &ContextName) -> Result<(), CliError> {
        let path = self.selection_path()?;
        if name.is_default() { remove_if_present(&path) } else { write(&path, &format!("{name}\n")) }
    }

    /// All names in order, after `default`.
    pub fn names(&self) -> Result<Vec<ContextName>, CliError> {
        let mut names = match self.path("contexts") {
            Ok(directory) => stored_names(&directory).map_err(|e| failed("read", &directory, &e))?,
            Err(_) => Vec::new(),
        };
        names.sort();
        names.insert(0, ContextName::default());
        Ok(names)
    }

    pub fn is_stored(&self, name: &ContextName) -> bool {
        self.context_path(name).is_ok_and(|path| path.symlink_metadata().is_ok())
    }

    pub fn load(&self, name: &ContextName) -> Result<Context, CliError> {
        if name.is_default() {
            return Ok(Context::of_host(Host::Socket(LOCAL_SOCKET.into())));
        }
        if !self.is_stored(name) {
            return Err(not_found(name));
        }
        let path = self.context_path(name)?;
        parse(&identity::read_private(&path, "context file")?).map_err(|e| {
            failed("use", &path, &e)
                .with_help(format!("replace it with `swarmctl context create --force {name}`"))
        })
    }

    pub fn save(&self, name: &ContextName, context: &Context) -> Result<(), CliError> {
        // The replaced context may belong to another cluster.
        remove_if_present(&self.managers_path(name)?)?;
        self.update(name, context)
    }

    /// Keeps the remembered managers.
    pub fn update(&self, name: &ContextName, context: &Context) -> Result<(), CliError> {
        let path = self.context_path(name)?;
        let pem = context.identity.as_ref().map(|identity| identity.to_pem()).transpose();
        let identity = pem.map_err(|e| failed("write", &path, &e))?.map(|pem| pem.to_string());
        let text = serde_json::to_string_pretty(&ContextFile {
            host: context.host.to_string(),
            identity,
            cluster: context.cluster.clone(),
            node_names: context.node_names.clone(),
        });
        write(&path, &text.map_err(|e| failed("write", &path, &e))?)
    }

    pub fn remove(&self, name: &ContextName) -> Result<(), CliError> {
        remove_if_present(&self.context_path(name)?)?;
        remove_if_present(&self.managers_path(name)?)
    }

    /// The addresses to try, in order: the remembered managers, then the `given` ones. These always stay, because the managers may
    /// advertise addresses that the user cannot reach.
    pub fn managers(&self, name: &ContextName, given: &[String]) -> Vec<String> {
        without_repeats([&self.remembered_managers(name), given].concat())
    }

    /// The last used host comes first.
    pub fn ssh_hosts(&self, name: &ContextName, given: &[SshDestination]) -> Vec<SshDestination> {
        let remembered = self.remembered_managers(name);
        let mut hosts = given.to_vec();
        hosts.sort_by_key(|host| !remembered.contains(&host.url()));
        hosts
    }

    pub fn remember_managers(&self, name: &ContextName, managers: &[String]) -> Result<(), CliError> {
        if self.remembered_managers(name) == managers {
            return Ok(());
        }
        write(&self.managers_path(name)?, &(managers.join("\n") + "\n"))
    }

    fn remembered_managers(&self, name: &ContextName) -> Vec<String> {
        let text = self.managers_path(name).ok().and_then(|path| read_text(&path).ok()).unwrap_or_default();
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn selection_path(&self) -> Result<PathBuf, CliError> {
        self.path("current-context")
    }

    fn context_path(&self, name: &ContextName) -> Result<PathBuf, CliError> {
        self.path(&format!("contexts/{name}.json"))
    }

    fn managers_path(&self, name: &ContextName) -> Result<PathBuf, CliError> {
        self.path(&format!("contexts/{name}.managers"))
    }

    fn path(&self, relative: &str) -> Result<PathBuf, CliError> {
        self.directory.as_ref().map(|directory| directory.join(relative)).ok_or_else(|| {
            CliError::Failed("cannot store contexts: this user has no home directory".into())
                .with_help("set SWARM_CONFIG to a directory")
        })
    }
}

pub fn not_found(name: &ContextName) -> CliError {
    CliError::NotFound(format!("context \"{name}\" not found")).with_help(list_help::CONTEXTS)
}

fn parse(text: &str) -> Result<Context, String> {
    let file: ContextFile = serde_json::from_str(text).map_err(|e| e.to_string())?;
    let identity = file.identity.as_deref().map(UserIdentity::from_pem).transpose();
    Ok(Context {
        host: host(&file.host)?,
        identity: identity.map_err(|e| e.to_string())?.map(Arc::new),
        cluster: file.cluster,
        node_names: file.node_names,
    })
}

fn stored_names(directory: &Path) -> io::Result<Vec<ContextName>> {
    let entries = match fs::read_dir(directory) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let name_of = |entry: &fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".json")?.parse().ok();
    Ok(entries.iter().filter_map(name_of).filter(|name: &ContextName| !name.is_default()).collect())
}

fn write(path: &Path, text: &str) -> Result<(), CliError> {
    let directory = path.parent().unwrap_or(path);
    DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_DIRECTORY)
        .create(directory)
        .and_then(|()| write_atomically(path, text.as_bytes(), PRIVATE_FILE))
        .map_err(|e| failed("write", path, &e))
}

fn remove_if_present(path: &Path) -> Result<(), CliError> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(failed("remove", path, &e)),
        _ => Ok(()),
    }
}

fn failed(verb: &str, path: &Path, cause: &dyn Display) -> CliError {
    CliError::Failed(format!("cannot {verb} {}: {cause}", path.display()))
}
