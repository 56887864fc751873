//! Runs Podman on a test host, with its own storage, configuration and networks.

use crate::host::{Host, binary};
use crate::poll::eventually;
use crate::run::Output;
use anyhow::Result;
use std::fs;
use std::path::PathBuf;

/// This image is made from the installed busybox, because the tests have no registry to pull from.
const IMAGE: &str = "bb";
const APPLETS: [&str; 6] = ["sh", "sleep", "ping", "ip", "cat", "nslookup"];

pub struct Podman<'h> {
    host: &'h Host,
    environment: String,
    /// The directory with the network configurations.
    pub networks: String,
}

impl Host {
    /// Prepares Podman with CNI and our plugin `swarm`.
    pub fn podman(&self) -> Result<Podman<'_>> {
        let dir = self.state_dir().with_file_name("podman");
        let at = |name: &str| dir.join(name).to_string_lossy().into_owned();
        for name in ["plugins", "networks", "image/bin", "image/etc"] {
            fs::create_dir_all(dir.join(name))?;
        }
        std::os::unix::fs::symlink(binary("swarm-cni")?, dir.join("plugins/swarm"))?;
        fs::write(
            dir.join("containers.conf"),
            format!(
                "[containers]\ncgroups = \"disabled\"\n[engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"none\"\nruntime = \"crun\"\n\
             [network]\nnetwork_backend = \"cni\"\nnetwork_config_dir = \"{}\"\ncni_plugin_dirs = [\"{}\", \"/usr/lib/cni\"]\n",
                at("networks"),
                at("plugins")
            ),
        )?;
        fs::write(
            dir.join("storage.conf"),
            format!(
                "[storage]\ndriver = \"vfs\"\ngraphroot = \"{}\"\nrunroot = \"/run/podman-storage\"\n",
                at("storage")
            ),
        )?;
        let environment = format!(
            "CONTAINERS_CONF={} CONTAINERS_STORAGE_CONF={}",
            at("containers.conf"),
            at("storage.conf")
        );
        let podman = Podman { host: self, environment, networks: at("networks") };
        let links: String =
            APPLETS.iter().map(|name| format!("ln -s busybox {}/{name};", at("image/bin"))).collect();
        self.sh(&format!(
            "set -e; mount -t cgroup2 cgroup2 /sys/fs/cgroup; cp /bin/busybox {}/; {links} tar -C {} -cf {} .",
            at("image/bin"), at("image"), at("image.tar")
        ))?.ok()?;
        podman.call_ok(&format!("import {} {IMAGE}", at("image.tar")))?;
        Ok(podman)
    }
}

impl Podman<'_> {
    pub fn call(&self, words: &str) -> Result<Output> {
        self.host.sh(&format!("env {} podman {words}", self.environment))
    }

    pub fn call_ok(&self, words: &str) -> Result<String> {
        self.call(words)?.ok()
    }

    /// Starts a container that sleeps. `flags` are for example `--network my_net`.
    pub fn run(&self, name: &str, flags: &str) -> Result<String> {
        self.call_ok(&format!("run -d --name {name} {flags} {IMAGE} sleep 1000"))
    }

    /// Removes containers. Podman 4 sometimes fails to delete the files of a container with a user namespace at the first attempt
    /// (containers/podman#11594).
    pub fn remove(&self, names: &str) -> Result<()> {
        eventually("Podman removes its containers", || {
            self.call_ok(&format!("rm --ignore --force --time 0 {names}")).map(drop)
        })
    }

    /// The network namespace of a container, as a path that the test process can open.
    pub fn net(&self, name: &str) -> Result<PathBuf> {
        let pid = self.call_ok(&format!("inspect {name} --format '{{{{.State.Pid}}}}'"))?;
        Ok(self.host.space.path(&format!("/proc/{pid}/ns/net")))
    }
}
