//! The allow-list for unprivileged tasks: finds the fields of a task template that give its containers access to the host.
//!
//! Every struct is destructured without `..`, so a new field does not compile until it is classified here. A field that is bound to `_`
//! is harmless with any value. `extra` holds the fields that could not be parsed, which [`TaskTemplate::host_access`] reports together.

use crate::container::{
    ConfigReference, ContainerSpec, DnsConfig, Healthcheck, Isolation, SecretOrConfigTarget, SecretReference,
    Ulimit, capability_name,
};
use crate::field::Field;
use crate::gates::HookStep;
use crate::mount::{BindOptions, Driver, ImageOptions, Mount, MountType, TmpfsOptions, VolumeOptions};
use crate::privileges::{AppArmor, AppArmorMode, Privileges, Seccomp, SeccompMode};
use crate::resources::{Amounts, Resources};
use crate::task::{NetworkAttachment, TaskTemplate};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use swarm_model::Escaped;

/// In characters. The names of unknown fields come from the client.
const MAX_FIELD: usize = 80;

/// The capabilities that a container has unless they are dropped.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "CAP_AUDIT_WRITE",
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_MKNOD",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_RAW",
    "CAP_SETFCAP",
    "CAP_SETGID",
    "CAP_SETPCAP",
    "CAP_SETUID",
    "CAP_SYS_CHROOT",
];

/// These affect only the container's own namespaces, and cannot use up the host's memory.
const SAFE_SYSCTLS: [&str; 10] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_syncookies",
];

/// The other limits grant scheduling priority (`rtprio`, `nice`) or pin the host's memory (`memlock`, `msgqueue`).
const SAFE_ULIMITS: [&str; 11] =
    ["as", "core", "cpu", "data", "fsize", "locks", "nofile", "nproc", "rss", "sigpending", "stack"];

/// The other flags allow devices or setuid programs, or change what is mounted and where it propagates.
const SAFE_TMPFS_FLAGS: [&str; 9] =
    ["exec", "noatime", "nodev", "nodiratime", "noexec", "nosuid", "relatime", "ro", "rw"];
const SAFE_TMPFS_KEYS: [&str; 5] = ["gid", "mode", "nr_inodes", "size", "uid"];

/// The other drivers write to the host's journal or sockets, or connect from its network with its credentials.
const SAFE_LOG_DRIVERS: [&str; 4] = ["", "json-file", "local", "none"];

/// Options are checked too, because without a driver's name they go to the engine's default driver, which can be any.
const SAFE_LOG_OPTIONS: [&str; 10] = [
    "compress",
    "env",
    "env-regex",
    "labels",
    "labels-regex",
    "max-buffer-size",
    "max-file",
    "max-size",
    "mode",
    "tag",
];

/// A field whose value is not on the allow-list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostAccess {
    pub kind: HostAccessKind,
    /// The path in the task template, as in `ContainerSpec.Mounts[].Type`.
    pub field: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostAccessKind {
    Privileged,
    BindMount,
    /// Drivers and their options can mount any path or device of the host, and storage that only the host may reach.
    VolumeDriver,
    /// A mount type or option other than those of plain volumes, tmpfs and images.
    MountOption,
    HostNetwork,
    NetworkOption,
    /// Also GPUs.
    Device,
    Capability,
    /// Anything but the engine's default seccomp profile, AppArmor profile and SELinux label.
    SecurityProfile,
    Sysctl,
    Ulimit,
    OomProtection,
    LogDriver,
    /// Plugins, and settings for Windows.
    OtherRuntime,
    /// This release does not know the field, or cannot parse its value.
    UnknownField,
}

impl fmt::Display for HostAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            Kind::Privileged => "privileged mode",
            Kind::BindMount => "a bind mount",
            Kind::VolumeDriver => "a volume driver or its options",
            Kind::MountOption => "a mount type or option",
            Kind::HostNetwork => "the host network",
            Kind::NetworkOption => "a network driver option",
            Kind::Device => "a device",
            Kind::Capability => "an added capability",
            Kind::SecurityProfile => "a non-default security profile",
            Kind::Sysctl => "a sysctl",
            Kind::Ulimit => "a ulimit",
            Kind::OomProtection => "protection from the OOM killer",
            Kind::LogDriver => "a log driver or its options",
            Kind::OtherRuntime => "a setting that is not for Linux containers",
            Kind::UnknownField => "an unknown field or value",
        };
        write!(f, "{what} in {}", Escaped(&self.field))
    }
}

impl TaskTemplate {
    /// The reasons why this is not an unprivileged task, sorted by kind. Empty if it is one.
    pub fn host_access(&self) -> BTreeSet<HostAccess> {
        let mut found = Found::default();
        found.check_task(self);
        let mut unparsed = Vec::new();
        self.collect_unparsed("", &mut unparsed);
        unparsed.iter().for_each(|(path, _)| found.add(Kind::UnknownField, path));
        found.0
    }
}

impl HookStep {
    /// The access that the step adds to that of its service's task template.
    pub fn host_access(&self) -> Option<HostAccess> {
        let Self { privileged, command: _, image: _, user: _, working_dir: _, environment: _, timeout_ms: _ } =
            self;
        privileged.then(|| HostAccess { kind: Kind::Privileged, field: "pre_start[].privileged".into() })
    }
}

type Kind = HostAccessKind;

#[derive(Default)]
struct Found(BTreeSet<HostAccess>);

impl Found {
    fn add(&mut self, kind: Kind, field: &str) {
        self.0.insert(HostAccess { kind, field: field.chars().take(MAX_FIELD).collect() });
    }

    fn add_if(&mut self, has_access: bool, kind: Kind, field: &str) {
        if has_access {
            self.add(kind, field);
        }
    }

    fn check_task(&mut self, task: &TaskTemplate) {
        let TaskTemplate {
            container,
            plugin,
            network_attachment,
            resources,
            networks,
            log_driver,
            runtime,
            // These three never reach the engine.
            restart_policy: _,
            placement: _,
            force_update: _,
            extra: _,
        } = task;
        self.add_if(plugin.is_some(), Kind::OtherRuntime, "PluginSpec");
        self.add_if(network_attachment.is_some(), Kind::OtherRuntime, "NetworkAttachmentSpec");
        self.add_if(!matches!(runtime.as_str(), "" | "container"), Kind::OtherRuntime, "Runtime");
        self.check_container(container);
        self.check_resources(resources);
        for NetworkAttachment { target, driver_opts, aliases: _, extra: _ } in networks {
            self.add_if(target == "host", Kind::HostNetwork, "Networks[].Target");
            self.add_if(!driver_opts.is_empty(), Kind::NetworkOption, "Networks[].DriverOpts");
        }
        let Driver { name, options, extra: _ } = log_driver;
        self.add_if(!SAFE_LOG_DRIVERS.contains(&name.as_str()), Kind::LogDriver, "LogDriver.Name");
        self.add_if(has_unlisted(options.keys(), &SAFE_LOG_OPTIONS), Kind::LogDriver, "LogDriver.Options");
    }

    fn check_container(&mut self, container: &ContainerSpec) {
        let ContainerSpec {
            image: _,
            labels: _,
            command: _,
            args: _,
            hostname: _,
            env: _,
            dir: _,
            user: _,
            groups: _,
            init: _,
            stop_signal: _,
            stop_grace_period: _,
            tty: _,
            open_stdin: _,
            read_only: _,
            hosts: _,
            capability_drop: _,
            healthcheck:
                Healthcheck {
                    test: _,
                    interval: _,
                    timeout: _,
                    retries: _,
                    start_period: _,
                    start_interval: _,
                    extra: _,
                },
            dns: DnsConfig { nameservers: _, search: _, options: _, extra: _ },
            privileges,
            mounts,
            secrets,
            configs,
            isolation,
            sysctls,
            capability_add,
            ulimits,
            oom_score_adj,
            privileged,
            devices,
            device_requests,
            extra: _,
        } = container;
        self.add_if(*privileged, Kind::Privileged, "ContainerSpec.Privileged");
        self.add_if(!devices.is_empty(), Kind::Device, "ContainerSpec.Devices");
        self.add_if(!device_requests.is_empty(), Kind::Device, "ContainerSpec.DeviceRequests");
        let added = capability_add.iter().map(|name| capability_name(name));
        self.add_if(
            has_unlisted(added, &DEFAULT_CAPABILITIES),
            Kind::Capability,
            "ContainerSpec.CapabilityAdd",
        );
        self.add_if(has_unlisted(sysctls.keys(), &SAFE_SYSCTLS), Kind::Sysctl, "ContainerSpec.Sysctls");
        let limits = ulimits.iter().map(|Ulimit { name, soft: _, hard: _, extra: _ }| name);
        self.add_if(has_unlisted(limits, &SAFE_ULIMITS), Kind::Ulimit, "ContainerSpec.Ulimits");
        self.add_if(*oom_score_adj < 0, Kind::OomProtection, "ContainerSpec.OomScoreAdj");
        self.add_if(*isolation != Isolation::Default, Kind::OtherRuntime, "ContainerSpec.Isolation");
        self.check_privileges(privileges);
        self.check_files(secrets, configs);
        mounts.iter().for_each(|mount| self.check_mount(mount));
    }

    fn check_privileges(&mut self, privileges: &Privileges) {
        let Privileges {
            credential_spec,
            selinux,
            seccomp: Seccomp { mode: seccomp, profile, extra: _ },
            app_armor: AppArmor { mode: app_armor, extra: _ },
            no_new_privileges: _,
            extra: _,
        } = privileges;
        self.add_if(is_set(credential_spec), Kind::OtherRuntime, "ContainerSpec.Privileges.CredentialSpec");
        // A custom profile can allow everything, and an SELinux type can be that of a privileged container.
        for (is_changed, field) in [
            (is_set(selinux), "ContainerSpec.Privileges.SELinuxContext"),
            (*seccomp != SeccompMode::Default || !profile.is_empty(), "ContainerSpec.Privileges.Seccomp"),
            (*app_armor != AppArmorMode::Default, "ContainerSpec.Privileges.AppArmor"),
        ] {
            self.add_if(is_changed, Kind::SecurityProfile, field);
        }
    }

    /// The node chooses the path on the host, mounts the file read-only and drops its setuid bits.
    fn check_files(&mut self, secrets: &[SecretReference], configs: &[ConfigReference]) {
        // This loop checks nothing. It only stops compiling when a field is added.
        for SecretReference { id: _, name: _, file, extra: _ } in secrets {
            let SecretOrConfigTarget { name: _, uid: _, gid: _, mode: _, extra: _ } = file;
        }
        for ConfigReference { id: _, name: _, file: _, runtime, extra: _ } in configs {
            self.add_if(runtime.is_some(), Kind::OtherRuntime, "ContainerSpec.Configs[].Runtime");
        }
    }

    fn check_mount(&mut self, mount: &Mount) {
        let Mount {
            kind,
            source,
            target: _,
            read_only: _,
            consistency: _,
            bind,
            volume: VolumeOptions { driver, no_copy: _, labels: _, subpath: _, extra: _ },
            // The task could run any image anyway, and the engine rejects a subpath that leaves the image.
            image: ImageOptions { subpath: _, extra: _ },
            tmpfs: TmpfsOptions { options: tmpfs_options, size_bytes: _, mode: _, extra: _ },
            extra: _,
        } = mount;
        let field = "ContainerSpec.Mounts[].Type";
        match kind {
            None | Some(MountType::Bind) => return self.add(Kind::BindMount, field),
            Some(MountType::NamedPipe | MountType::Cluster) => {
                return self.add(Kind::MountOption, field);
            }
            Some(MountType::Volume | MountType::Tmpfs | MountType::Image) => {}
        }
        self.add_if(source.starts_with('/'), Kind::BindMount, "ContainerSpec.Mounts[].Source");
        self.add_if(is_set::<BindOptions>(bind), Kind::MountOption, "ContainerSpec.Mounts[].BindOptions");
        let has_unsafe_option = !tmpfs_options.iter().all(|option| is_safe_tmpfs_option(option));
        self.add_if(has_unsafe_option, Kind::MountOption, "ContainerSpec.Mounts[].TmpfsOptions.Options");
        let Driver { name, options, extra: _ } = driver;
        let has_driver = !matches!(name.as_str(), "" | "local") || !options.is_empty();
        self.add_if(has_driver, Kind::VolumeDriver, "ContainerSpec.Mounts[].VolumeOptions.DriverConfig");
    }

    fn check_resources(&mut self, resources: &Resources) {
        let Resources { limits, reservations, swap_bytes: _, memory_swappiness: _, extra: _ } = resources;
        for (amounts, field) in [
            (limits, "Resources.Limits.GenericResources"),
            (reservations, "Resources.Reservations.GenericResources"),
        ] {
            let Amounts { generic, nano_cpus: _, memory_bytes: _, pids: _, extra: _ } = amounts;
            self.add_if(!generic.is_empty(), Kind::Device, field);
        }
    }
}

fn is_safe_tmpfs_option(option: &[String]) -> bool {
    match option {
        [flag] => SAFE_TMPFS_FLAGS.contains(&flag.as_str()),
        // The engine gets all options as one text, so a comma in a value would add another option.
        [key, value] => {
            SAFE_TMPFS_KEYS.contains(&key.as_str())
                && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'%')
        }
        _ => false,
    }
}

fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

fn has_unlisted(mut given: impl Iterator<Item = impl AsRef<str>>, allowed: &[&str]) -> bool {
    given.any(|name| !allowed.contains(&name.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use serde_json::{Value as Json, json};

    fn kinds(template: &Json) -> Vec<Kind> {
        TaskTemplate::read(template).unwrap().host_access().into_iter().map(|one| one.kind).collect()
    }

    #[test]
    fn ordinary_task_is_unprivileged() {
        let template = json!({
            "ContainerSpec": {
                "Image": "web", "Env": ["A=1"], "User": "root", "CapabilityAdd": ["chown"], "CapabilityDrop": ["ALL"],
                "Privileges": {
                    "NoNewPrivileges": true, "Seccomp": { "Mode": "default" }, "CredentialSpec": null,
                    "SELinuxContext": { "Disable": false, "User": "" }
                },
                "Sysctls": { "net.ipv4.tcp_syncookies": "1" }, "Ulimits": [{ "Name": "nofile", "Hard": 9 }], "OomScoreAdj": 5,
                "Mounts": [
                    { "Type": "volume", "Source": "v", "VolumeOptions": { "DriverConfig": { "Name": "local" } } },
                    { "Type": "image", "Source": "assets:1", "ImageOptions": { "Subpath": "www" } },
                    { "Type": "tmpfs", "TmpfsOptions": { "SizeBytes": 9, "Options": [["noexec"], ["uid", "70"]] } }
                ]
            },
            "Networks": [{ "Target": "bridge" }], "LogDriver": { "Name": "local", "Options": { "max-size": "1m" } },
            "Resources": { "Limits": { "MemoryBytes": 9 } }
        });
        assert_eq!(kinds(&template), []);
    }

    #[test]
    fn each_way_to_the_host_is_reported() {
        let container = |key: &str, value: Json| json!({ "ContainerSpec": { key: value } });
        let privileges = |key: &str, value: Json| container("Privileges", json!({ key: value }));
        let mount = |mount: Json| container("Mounts", json!([mount]));
        let driver =
            |driver: Json| mount(json!({ "Type": "volume", "VolumeOptions": { "DriverConfig": driver } }));
        let gpu = json!([{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": 1 } }]);
        for (template, kind) in [
            (container("privileged", json!(true)), Kind::Privileged),
            (container("Devices", json!([{}])), Kind::Device),
            (container("DeviceRequests", json!([{}])), Kind::Device),
            (container("CapabilityAdd", json!(["all"])), Kind::Capability),
            (container("Sysctls", json!({ "kernel.shmmax": "1" })), Kind::Sysctl),
            (container("Ulimits", json!([{ "Name": "rtprio", "Hard": 99 }])), Kind::Ulimit),
            (container("OomScoreAdj", json!(-1000)), Kind::OomProtection),
            (container("PidMode", json!("host")), Kind::UnknownField),
            (container("Privileged", json!("true")), Kind::UnknownField),
            (privileges("Seccomp", json!({ "Mode": "unconfined" })), Kind::SecurityProfile),
            (privileges("Seccomp", json!({ "Mode": "custom", "Profile": "e30=" })), Kind::SecurityProfile),
            (privileges("AppArmor", json!({ "Mode": "disabled" })), Kind::SecurityProfile),
            (privileges("SELinuxContext", json!({ "Disable": true })), Kind::SecurityProfile),
            (privileges("SELinuxContext", json!({ "Type": "spc_t" })), Kind::SecurityProfile),
            (mount(json!({ "Source": "{{`/`}}", "ReadOnly": true })), Kind::BindMount),
            (mount(json!({ "Type": "volume", "Source": "/etc" })), Kind::BindMount),
            (mount(json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [["dev"]] } })), Kind::MountOption),
            (
                mount(json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [["uid", "0,dev"]] } })),
                Kind::MountOption,
            ),
            (driver(json!({ "Options": { "o": "bind", "device": "/" } })), Kind::VolumeDriver),
            (driver(json!({ "Name": "local-persist" })), Kind::VolumeDriver),
            (json!({ "Networks": [{ "Target": "host" }] }), Kind::HostNetwork),
            (json!({ "Networks": [{ "Target": "n", "DriverOpts": { "a": "b" } }] }), Kind::NetworkOption),
            (json!({ "LogDriver": { "Name": "syslog" } }), Kind::LogDriver),
            (json!({ "LogDriver": { "Options": { "syslog-address": "unix:///a" } } }), Kind::LogDriver),
            (json!({ "Resources": { "Reservations": { "GenericResources": gpu } } }), Kind::Device),
            (json!({ "Runtime": "plugin" }), Kind::OtherRuntime),
        ] {
            assert_eq!(kinds(&template), [kind], "{template}");
        }
    }

    #[test]
    fn reason_names_the_field_and_not_its_value() {
        let template = json!({ "ContainerSpec": { "Mounts": [{ "Source": "/private" }] } });
        let found = TaskTemplate::read(&template).unwrap().host_access();
        assert_eq!(found.first().unwrap().to_string(), "a bind mount in ContainerSpec.Mounts[].Type");
    }
}
