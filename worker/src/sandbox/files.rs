//! Writes the files that a command in a sandbox sees instead of the host's: `resolv.conf`, `hosts`, `hostname`.

use crate::WorkerError;
use crate::context::WorkerContext;
use crate::files::bounded::read_beginning;
use crate::store::{Origin, Sandbox};
use ipnet::IpNet;
use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use swarm_model::SandboxId;
use swarm_overlay::resolv_conf::ResolvConf;

pub(crate) const RESOLV_CONF: &str = "resolv.conf";
pub(crate) const HOSTS: &str = "hosts";
const HOSTNAME: &str = "hostname";

/// Writes a sandbox's files with its current addresses. A sandbox on the host's own network uses the host's files, and a container uses
/// those of its engine.
pub(crate) async fn write_files(host: &WorkerContext, sandbox: &Sandbox) -> Result<(), WorkerError> {
    if sandbox.origin == Origin::Host || sandbox.origin.is_managed_by_engine() {
        return Ok(());
    }
    let ips = host.cluster.assignments.read(|assigned| {
        // On `ingress` a sandbox is reached through ports, not by its name.
        let links = sandbox.links.iter().filter(|link| !link.is_ingress_target());
        links.flat_map(|link| link.addresses(assigned)).map(IpNet::addr).collect::<Vec<_>>()
    });
    let (dir, conf, sandbox) =
        (host.config.files_of(sandbox.id), host.config.resolv_conf.clone(), sandbox.clone());
    let task = move || {
        // If the host's `resolv.conf` cannot be read, the sandbox gets no search list. External names may still work, because the
        // forwarder resolves them.
        let host_conf = ResolvConf::parse(&read_beginning(&conf).unwrap_or_default());
        let hostname = nix::unistd::gethostname().unwrap_or_default();
        let host_conf = host_conf.search_domain_of(&hostname.to_string_lossy());
        write(&dir, &sandbox, &ips, &host_conf).map_err(|e| {
            WorkerError::Internal(format!("could not write the sandbox's files in {}: {e}", dir.display()))
        })
    };
    tokio::task::spawn_blocking(task).await.map_err(|e| WorkerError::Internal(e.to_string()))?
}

/// Updates the files after the sandbox's networks have changed. Call it while `Live::busy` is locked, so that the newest contents are
/// written last. A failure is only logged: the connection itself works.
pub(crate) async fn refresh_files(host: &WorkerContext, id: SandboxId) {
    let Some(sandbox) = host.sandboxes.store.get(id).filter(|sandbox| sandbox.phase.is_desired()) else {
        return;
    };
    if let Err(e) = write_files(host, &sandbox).await {
        tracing::warn!("sandbox {}: {e}", sandbox.name);
    }
}

/// Writes the three files into `dir`. Existing files are rewritten and not replaced, because a mount would keep showing the old file.
fn write(dir: &Path, sandbox: &Sandbox, ips: &[IpAddr], host_conf: &ResolvConf) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    write_one(&dir.join(RESOLV_CONF), &resolv_conf(host_conf))?;
    write_one(&dir.join(HOSTS), &hosts(sandbox, ips))?;
    write_one(&dir.join(HOSTNAME), &format!("{}\n", sandbox.hostname))
}

/// Writes a file that everybody may read, whatever the daemon's umask is, because commands in a sandbox may run as
/// other users. The file is cut to its new length after the write, instead of emptied before it. So a command that
/// reads the file in the meantime still finds its own name.
fn write_one(path: &Path, text: &str) -> io::Result<()> {
    if std::fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o644))
}

/// Names swarmd's DNS server instead of the host's servers, and keeps the host's search list and options. Each name is first tried without the
/// search list, whatever the host's `ndots`: otherwise `web` would be the company's machine of that name, and not the endpoint.
fn resolv_conf(host: &ResolvConf) -> String {
    let mut text = String::from("nameserver 127.0.0.11\n");
    if !host.search.is_empty() {
        let _ = writeln!(text, "search {}", host.search.join(" "));
    }
    let mut options = host.options_for_one_server();
    options.retain(|option| !option.starts_with("ndots:"));
    options.push("ndots:0".into());
    let _ = writeln!(text, "options {}", options.join(" "));
    text
}

fn hosts(sandbox: &Sandbox, ips: &[IpAddr]) -> String {
    let mut text = String::from(
        "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n",
    );
    let (hostname, name) = (sandbox.hostname.as_str(), sandbox.name.as_str());
    for ip in ips {
        let _ = match hostname.eq_ignore_ascii_case(name) {
            true => writeln!(text, "{ip}\t{hostname}"),
            false => writeln!(text, "{ip}\t{hostname} {name}"),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_list_is_kept_and_servers_are_replaced() {
        let host =
            "# made by hand\nnameserver 192.0.2.53\nsearch a.example  b.example\noptions timeout:2 edns0\n";
        let expected = "nameserver 127.0.0.11\nsearch a.example b.example\noptions timeout:2 edns0 ndots:0\n";
        let of = |host: &str| resolv_conf(&ResolvConf::parse(host.as_bytes()));
        assert_eq!(of(host), expected);
        assert_eq!(of("options ndots:2 edns0\n"), "nameserver 127.0.0.11\noptions edns0 ndots:0\n");
        assert_eq!(of(""), "nameserver 127.0.0.11\noptions ndots:0\n");
    }

    #[test]
    fn open_file_shows_the_newest_text() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(HOSTS);
        write_one(&path, "a long first text\n").unwrap();
        let mut open = std::fs::File::open(&path).unwrap();
        write_one(&path, "short\n").unwrap();
        assert_eq!(io::read_to_string(&mut open).unwrap(), "short\n");
    }
}
