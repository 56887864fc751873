//! The container of a task.

use crate::field::keywords;
use crate::mount::Mount;
use crate::privileges::Privileges;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::Value as Json;

crate::object! {
    ContainerSpec {
        image: String = "Image",
        labels: BTreeMap<String, String> = "Labels",
        /// The entrypoint.
        command: Vec<String> = "Command",
        args: Vec<String> = "Args",
        hostname: String = "Hostname",
        env: Vec<String> = "Env",
        dir: String = "Dir",
        user: String = "User",
        groups: Vec<String> = "Groups",
        privileges: Privileges = "Privileges",
        /// `None` for the engine's default, which may be `true`.
        init: Option<bool> = "Init",
        stop_signal: String = "StopSignal",
        stop_grace_period: Option<u64> = "StopGracePeriod",
        tty: bool = "TTY",
        open_stdin: bool = "OpenStdin",
        read_only: bool = "ReadOnly",
        mounts: Vec<Mount> = "Mounts",
        healthcheck: Healthcheck = "Healthcheck",
        /// Lines of `/etc/hosts`: `ADDRESS NAME…`.
        hosts: Vec<String> = "Hosts",
        dns: DnsConfig = "DNSConfig",
        secrets: Vec<SecretReference> = "Secrets",
        configs: Vec<ConfigReference> = "Configs",
        isolation: Isolation = "Isolation",
        sysctls: BTreeMap<String, String> = "Sysctls",
        capability_add: Vec<String> = "CapabilityAdd",
        capability_drop: Vec<String> = "CapabilityDrop",
        ulimits: Vec<Ulimit> = "Ulimits",
        oom_score_adj: i64 = "OomScoreAdj",
        /// Not in Docker's API for services. The name is that of a container's `HostConfig`.
        privileged: bool = "Privileged",
        /// Not in Docker's API for services.
        devices: Vec<Device> = "Devices",
        /// Not in Docker's API for services.
        device_requests: Vec<DeviceRequest> = "DeviceRequests",
    }

    /// Empty fields are inherited from the image.
    Healthcheck {
        test: Vec<String> = "Test",
        interval: u64 = "Interval",
        timeout: u64 = "Timeout",
        retries: u64 = "Retries",
        start_period: u64 = "StartPeriod",
        start_interval: u64 = "StartInterval",
    }

    DnsConfig {
        nameservers: Vec<String> = "Nameservers",
        search: Vec<String> = "Search",
        options: Vec<String> = "Options",
    }

    SecretReference {
        id: String = "SecretID",
        name: String = "SecretName",
        file: SecretOrConfigTarget = "File",
    }

    ConfigReference {
        id: String = "ConfigID",
        name: String = "ConfigName",
        file: SecretOrConfigTarget = "File",
        /// Set instead of `file` for a Windows credential spec.
        runtime: Option<Json> = "Runtime",
    }

    /// Where a secret or config appears in the container.
    SecretOrConfigTarget {
        name: String = "Name",
        uid: String = "UID",
        gid: String = "GID",
        mode: Option<u32> = "Mode",
    }

    Ulimit {
        name: String = "Name",
        soft: i64 = "Soft",
        hard: i64 = "Hard",
    }

    Device {
        path_on_host: String = "PathOnHost",
        path_in_container: String = "PathInContainer",
        cgroup_permissions: String = "CgroupPermissions",
    }

    DeviceRequest {
        driver: String = "Driver",
        /// -1 for all.
        count: i64 = "Count",
        device_ids: Vec<String> = "DeviceIDs",
        capabilities: Vec<Vec<String>> = "Capabilities",
        options: BTreeMap<String, String> = "Options",
    }
}

keywords! {
    #[derive(Default)]
    Isolation { #[default] Default = "default", Process = "process", HyperV = "hyperv" } expected "default"
}

impl ContainerSpec {
    /// `hosts` in the form of containers and stack files: `ADDRESS NAME NAME` becomes `NAME:ADDRESS` twice.
    pub fn extra_hosts(&self) -> Vec<String> {
        let entries = self.hosts.iter().flat_map(|line| {
            let mut words = line.split_whitespace();
            let address = words.next().unwrap_or_default();
            words.map(move |name| format!("{name}:{address}"))
        });
        entries.collect()
    }

    /// Adds or replaces variables. An empty `user` or `dir` changes nothing.
    pub fn override_environment(&mut self, env: Vec<String>, user: String, dir: String) {
        for variable in env {
            self.env.retain(|other| other.split('=').next() != variable.split('=').next());
            self.env.push(variable);
        }
        for (field, given) in [(&mut self.user, user), (&mut self.dir, dir)] {
            if !given.is_empty() {
                *field = given;
            }
        }
    }
}

/// The canonical name of a capability: `CAP_NET_ADMIN` for `net_admin`.
pub fn capability_name(given: &str) -> String {
    let upper = given.trim().to_ascii_uppercase();
    if upper == "ALL" || upper.starts_with("CAP_") { upper } else { format!("CAP_{upper}") }
}
