//! Runs Podman on a test host, with its own storage, configuration and networks.
//!
//! If `PODMAN_DIR` names a directory of `scripts/unpack-podman.sh`, that Podman runs with netavark. Otherwise the installed one runs
//! with CNI.

use crate::host::{Host, binary};
use crate::poll::eventually;
use crate::run::Output;
use anyhow::{Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};

/// This image is made from the installed busybox, because the tests have no registry to pull from.
const IMAGE: &str = "bb";
const APPLETS: [&str; 6] = ["sh", "sleep", "ping", "ip", "cat", "nslookup"];

pub struct Podman<'h> {
    host: &'h Host,
    dir: PathBuf,
    program: String,
}

pub fn uses_netavark() -> bool {
    unpacked_binaries().is_some()
}

fn unpacked_binaries() -> Option<String> {
    std::env::var("PODMAN_DIR").ok().filter(|dir| !dir.is_empty()).map(|dir| format!("{dir}/bin"))
}

fn containers_conf(dir: &Path) -> String {
    let dir = dir.display();
    let (engine, network) = match unpacked_binaries() {
        // All hosts would share the default locks, which are in /dev/shm, with the installed Podman.
        Some(bin) => (
            format!(
                "lock_type = 'file'\nhelper_binaries_dir = ['{bin}']\nconmon_path = ['{bin}/conmon']\n\
                 [engine.runtimes]\ncrun = ['{bin}/crun']\n"
            ),
            format!("network_backend = 'netavark'\nnetavark_plugin_dirs = ['{dir}/plugins']\n"),
        ),
        None => (
            String::new(),
            format!("network_backend = 'cni'\ncni_plugin_dirs = ['{dir}/plugins', '/usr/lib/cni']\n"),
        ),
    };
    // Podman's default limits may be above those of the machine.
    format!(
        "[containers]\ncgroups = 'disabled'\ndefault_ulimits = ['nofile=1024:1024', 'nproc=1024:1024']\n\
         [engine]\ncgroup_manager = 'cgroupfs'\nevents_logger = 'none'\nruntime = 'crun'\n{engine}\
         [network]\nnetwork_config_dir = '{dir}/networks'\n{network}"
    )
}

impl Host {
    /// Prepares Podman with our plugin `swarm`.
    pub fn podman(&self) -> Result<Podman<'_>> {
        let program = unpacked_binaries().map_or_else(|| "podman".into(), |bin| format!("{bin}/podman"));
        ensure!(
            !uses_netavark() || (program.starts_with('/') && Path::new(&program).exists()),
            "{program} not found; set PODMAN_DIR to the absolute path of a directory of scripts/unpack-podman.sh"
        );
        let dir = self.state_dir().with_file_name("podman");
        let at = |name: &str| dir.join(name).to_string_lossy().into_owned();
        for name in ["plugins", "networks", "image/bin", "image/etc"] {
            fs::create_dir_all(dir.join(name))?;
        }
        std::os::unix::fs::symlink(binary("swarm-cni")?, dir.join("plugins/swarm"))?;
        fs::write(dir.join("containers.conf"), containers_conf(&dir))?;
        fs::write(
            dir.join("storage.conf"),
            format!(
                "[storage]\ndriver = \"vfs\"\ngraphroot = \"{}\"\nrunroot = \"/run/podman-storage\"\n",
                at("storage")
            ),
        )?;
        self.discard_engine_files()?;
        let podman = Podman { host: self, dir: dir.clone(), program };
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
        let (dir, program) = (self.dir.display(), &self.program);
        let environment = format!(
            "TMPDIR=/run CONTAINERS_CONF={dir}/containers.conf CONTAINERS_STORAGE_CONF={dir}/storage.conf"
        );
        self.host.sh(&format!("env {environment} {program} {words}"))
    }

    pub fn call_ok(&self, words: &str) -> Result<String> {
        self.call(words)?.ok()
    }

    /// Makes a network of the cluster known to Podman.
    pub fn add_cluster_network(&self, name: &str) -> Result<()> {
        let added = if uses_netavark() {
            self.call(&format!("network create --driver swarm {name}"))
        } else {
            self.host
                .ctl(&format!("network cni-config {name} -o {}/networks/{name}.conflist", self.dir.display()))
        };
        added?.ok().map(drop)
    }

    /// Starts a container that sleeps and may ping. `flags` are for example `--network my_net`.
    pub fn run(&self, name: &str, flags: &str) -> Result<String> {
        self.call_ok(&format!("run -d --cap-add NET_RAW --name {name} {flags} {IMAGE} sleep 1000"))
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
