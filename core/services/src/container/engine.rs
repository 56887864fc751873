//! The body of the engine's `POST /containers/create`. Empty fields are left out, so that the image's settings and the engine's
//! defaults apply.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::Value;
use swarm_spec::{Device, DeviceRequest, Healthcheck, Mount, Ulimit};

swarm_spec::object! {
    ContainerConfig {
        image: String = "Image",
        labels: BTreeMap<String, String> = "Labels",
        /// An empty list clears the entrypoint of the image.
        entrypoint: Option<Vec<String>> = "Entrypoint",
        cmd: Vec<String> = "Cmd",
        env: Vec<String> = "Env",
        hostname: String = "Hostname",
        user: String = "User",
        working_dir: String = "WorkingDir",
        tty: bool = "Tty",
        open_stdin: bool = "OpenStdin",
        stop_signal: String = "StopSignal",
        /// In seconds.
        stop_timeout: Option<u64> = "StopTimeout",
        healthcheck: Healthcheck = "Healthcheck",
        exposed_ports: BTreeMap<String, Value> = "ExposedPorts",
        host: HostConfig = "HostConfig",
        networking: NetworkingConfig = "NetworkingConfig",
    }

    HostConfig {
        nano_cpus: u64 = "NanoCpus",
        memory: u64 = "Memory",
        memory_reservation: u64 = "MemoryReservation",
        /// Memory and swap together; -1 for unlimited swap.
        memory_swap: Option<i64> = "MemorySwap",
        memory_swappiness: Option<i64> = "MemorySwappiness",
        pids_limit: i64 = "PidsLimit",
        oom_score_adj: i64 = "OomScoreAdj",
        ulimits: Vec<Ulimit> = "Ulimits",
        sysctls: BTreeMap<String, String> = "Sysctls",
        init: Option<bool> = "Init",
        readonly_rootfs: bool = "ReadonlyRootfs",
        group_add: Vec<String> = "GroupAdd",
        cap_add: Vec<String> = "CapAdd",
        cap_drop: Vec<String> = "CapDrop",
        security_opt: Vec<String> = "SecurityOpt",
        privileged: bool = "Privileged",
        devices: Vec<Device> = "Devices",
        device_requests: Vec<DeviceRequest> = "DeviceRequests",
        mounts: Vec<Mount> = "Mounts",
        /// Each is `SOURCE:TARGET:OPTIONS`.
        binds: Vec<String> = "Binds",
        /// The options by target.
        tmpfs: BTreeMap<String, String> = "Tmpfs",
        log: LogConfig = "LogConfig",
        network_mode: String = "NetworkMode",
        port_bindings: BTreeMap<String, Vec<PortBinding>> = "PortBindings",
        /// Each is `NAME:ADDRESS`.
        extra_hosts: Vec<String> = "ExtraHosts",
        dns: Vec<String> = "Dns",
        dns_search: Vec<String> = "DnsSearch",
        dns_options: Vec<String> = "DnsOptions",
    }

    LogConfig {
        driver: String = "Type",
        options: BTreeMap<String, String> = "Config",
    }

    PortBinding {
        host_ip: Option<core::net::IpAddr> = "HostIp",
        host_port: Option<String> = "HostPort",
    }

    NetworkingConfig {
        endpoints: BTreeMap<String, EndpointConfig> = "EndpointsConfig",
    }

    EndpointConfig {
        ipam: EndpointAddresses = "IPAMConfig",
        aliases: Vec<String> = "Aliases",
        driver_opts: BTreeMap<String, String> = "DriverOpts",
    }

    EndpointAddresses {
        ipv4: Option<String> = "IPv4Address",
        ipv6: Option<String> = "IPv6Address",
    }
}
