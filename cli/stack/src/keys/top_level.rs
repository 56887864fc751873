//! The keys of a file, and those of its networks, volumes, secrets and configs.

use super::{Section, ignored, ignored_unless, implied, rejected, supported};

pub static FILE: Section = Section {
    paths: &[""],
    rows: &[
        supported(&["include"], ""),
        supported(
            &["services", "networks"],
            "a dot in a name becomes `_` in the cluster; a service keeps its key as an alias",
        ),
        supported(
            &["configs", "secrets", "volumes"],
            "like networks, they are created only if a service uses them",
        ),
        supported(
            &["x-env-file-format"],
            "`docker` or `compose`: how `env_file` is read; not a key of the specification",
        ),
        supported(&["x-context"], "the context that `stack deploy` uses; not a key of the specification"),
        supported(
            &["x-backup"],
            "[backs up all volumes](stack-files.md#backups) on this schedule; not a key of the specification",
        ),
        implied(&["version"], "all versions are treated the same"),
        ignored(&["models"], "nodes have no model runner"),
        ignored(&["name"], "the stack name comes from the command line"),
    ],
};

pub static INCLUDE: Section =
    Section { paths: &["include"], rows: &[supported(&["env_file", "path", "project_directory"], "")] };

pub static NETWORK: Section = Section {
    paths: &["networks.*"],
    rows: &[
        supported(&["attachable", "enable_ipv6", "internal", "ipam", "labels", "name"], ""),
        supported(
            &["driver_opts"],
            "the options of `swarmctl network create`; options of other drivers produce a note",
        ),
        supported(
            &["external"],
            "also macvlan networks, and the networks `host`, `bridge` and `none` of each node",
        ),
        supported(
            &["driver"],
            "`overlay`; `bridge` becomes an overlay network, and other drivers are rejected; a macvlan network must be `external`",
        ),
        ignored_unless(&["enable_ipv4"], &["true"], "every network has IPv4 addresses"),
    ],
};

pub static IPAM: Section = Section {
    paths: &["networks.*.ipam"],
    rows: &[
        supported(&["config"], ""),
        ignored_unless(&["driver", "options"], &["default"], "the managers allocate the addresses"),
    ],
};

pub static SUBNET: Section = Section {
    paths: &["networks.*.ipam.config"],
    rows: &[supported(&["aux_addresses", "gateway", "ip_range", "subnet"], "")],
};

pub static VOLUME: Section = Section {
    paths: &["volumes.*"],
    rows: &[
        supported(&["driver", "external", "labels"], ""),
        supported(&["driver_opts", "name"], "an unset variable is an error in `name` and `device`"),
        supported(
            &["x-backup"],
            "backs the volume up on this schedule, or not at all if `false`; not a key of the specification",
        ),
    ],
};

pub static BACKUP: Section = Section {
    paths: &["volumes.*.x-backup", "x-backup"],
    rows: &[supported(&["max_pause", "schedule", "timezone"], "")],
};

pub static SECRET_OR_CONFIG: Section = Section {
    paths: &["secrets.*", "configs.*"],
    rows: &[
        supported(&["content", "environment", "external", "file", "labels", "name"], ""),
        supported(&["template_driver"], "only `golang`"),
        rejected(
            &["driver", "driver_opts"],
            "the cluster stores secrets itself; use `file` or `environment`",
        ),
        rejected(
            &["x-command"],
            "a deploy runs no commands; put the output into a variable, and name it in `environment`",
        ),
    ],
};

pub static EXTERNAL: Section = Section {
    paths: &["networks.*.external", "volumes.*.external", "secrets.*.external", "configs.*.external"],
    rows: &[supported(&["name"], "")],
};
