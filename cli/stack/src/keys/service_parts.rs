//! The keys below those of a service, and the options of their short syntax. `deploy` has its own file.

use super::{Section, ignored, ignored_unless, implied, supported};

const NO_RELABELING: &str = "files are not relabeled for SELinux; label them on the node";
const CONSISTENT: &str = "mounts on Linux are always consistent";

pub static DEPENDENCY: Section = Section {
    paths: &["services.*.depends_on.*"],
    rows: &[
        supported(&["condition"], "`service_completed_successfully` makes the other service a job"),
        supported(&["required"], ""),
        ignored_unless(&["restart"], &["false"], "the service keeps running when its dependency is updated"),
    ],
};

pub static DEVICE: Section =
    Section { paths: &["services.*.devices"], rows: &[supported(&["permissions", "source", "target"], "")] };

pub static ENV_FILE: Section =
    Section { paths: &["services.*.env_file"], rows: &[supported(&["format", "path", "required"], "")] };

pub static EXTENDS: Section =
    Section { paths: &["services.*.extends"], rows: &[supported(&["file", "service"], "")] };

pub static HEALTHCHECK: Section = Section {
    paths: &["services.*.healthcheck"],
    rows: &[supported(
        &["disable", "interval", "retries", "start_interval", "start_period", "test", "timeout"],
        "",
    )],
};

pub static LOGGING: Section =
    Section { paths: &["services.*.logging"], rows: &[supported(&["driver", "options"], "")] };

pub static ATTACHMENT: Section = Section {
    paths: &["services.*.networks.*"],
    rows: &[
        supported(&["aliases"], ""),
        supported(&["driver_opts"], "only `com.docker.network.endpoint.sysctls` (Docker 27 or later)"),
        ignored(
            &["gw_priority", "priority"],
            "the node chooses the default route and the order of interfaces",
        ),
        ignored(&["interface_name"], "the engine names the interface"),
        ignored(
            &["ipv4_address", "ipv6_address", "link_local_ips", "mac_address"],
            "the cluster assigns task IP addresses; use the service name, or on a macvlan network an `--ip-range` of one address",
        ),
    ],
};

pub static PORT: Section = Section {
    paths: &["services.*.ports"],
    rows: &[
        supported(&["host_ip", "mode", "protocol", "target"], "see [Ports](stack-files.md#ports)"),
        supported(&["published"], "if a range maps to a single target, only its first port is used"),
        ignored(&["app_protocol", "name"], "it only describes the port, and is not stored"),
    ],
};

pub static ROUTE: Section = Section {
    paths: &["services.*.x-ports"],
    rows: &[
        supported(&["host", "path"], "a later file replaces the route with the same host and path"),
        supported(&["protocol"], "`https` (default) or `http`"),
        supported(&["target"], "the port in the container"),
        supported(&["backend"], "`http` (default), or `h2c` for gRPC"),
        supported(&["strip_path"], "the task gets the path without the route's prefix"),
        supported(&["redirect_to"], "another host; replaces `target`"),
        supported(&["certificate"], "a top-level secret with the certificate chain and key, as PEM"),
        supported(
            &["basic_auth"],
            "a top-level secret with an htpasswd file; see [Logins](routes.md#logins)",
        ),
    ],
};

pub static FILE_USE: Section = Section {
    paths: &["services.*.secrets", "services.*.configs"],
    rows: &[
        supported(&["gid", "source", "target", "uid"], ""),
        supported(
            &["mode"],
            "`0440`, `0o440` and `\"440\"` are octal, `288` is decimal; `440` is rejected as ambiguous",
        ),
    ],
};

pub static ULIMIT: Section = Section {
    paths: &["services.*.ulimits.*", "services.*.build.ulimits.*"],
    rows: &[supported(&["hard", "soft"], "")],
};

pub static MOUNT: Section = Section {
    paths: &["services.*.volumes"],
    rows: &[
        supported(&["bind", "image", "read_only", "tmpfs", "volume"], ""),
        supported(&["source", "target"], "an unset variable is an error, as in the short syntax"),
        supported(
            &["type"],
            "`bind`, `volume`, `tmpfs`, or `image` (Docker 28 or later); other types are rejected",
        ),
        ignored_unless(&["consistency"], &["consistent", "default"], CONSISTENT),
    ],
};

pub static BIND: Section = Section {
    paths: &["services.*.volumes.bind"],
    rows: &[
        supported(
            &["create_host_path"],
            "on the task's node; the default in the short syntax, and if `bind` is given",
        ),
        supported(&["propagation", "recursive"], ""),
        ignored(&["selinux"], NO_RELABELING),
    ],
};

pub static IMAGE_MOUNT: Section =
    Section { paths: &["services.*.volumes.image"], rows: &[supported(&["subpath"], "")] };

pub static TMPFS: Section =
    Section { paths: &["services.*.volumes.tmpfs"], rows: &[supported(&["mode", "size"], "")] };

pub static VOLUME_MOUNT: Section = Section {
    paths: &["services.*.volumes.volume"],
    rows: &[supported(&["labels", "nocopy", "subpath"], "")],
};

/// For example, `./data:/data:ro,z`.
pub static MOUNT_OPTIONS: Section = Section {
    paths: &["services.*.volumes"],
    rows: &[
        supported(&["nocopy", "private", "ro", "rprivate", "rshared", "rslave", "rw", "shared", "slave"], ""),
        implied(&["consistent"], CONSISTENT),
        ignored(&["cached", "delegated"], CONSISTENT),
        ignored(&["z", "Z"], NO_RELABELING),
    ],
};

/// For example, `seccomp=unconfined`.
pub static SECURITY_OPTIONS: Section = Section {
    paths: &["services.*.security_opt"],
    rows: &[
        supported(
            &["apparmor", "seccomp"],
            "only `unconfined`; any other profile is replaced by the engine's default",
        ),
        supported(&["label", "no-new-privileges"], ""),
        ignored(&["systempaths"], "system paths stay masked"),
        ignored(&["writable-cgroups"], "cgroups stay read-only"),
    ],
};
