//! The keys below `deploy`.

use super::{Row, Section, ignored, rejected, supported};

pub static DEPLOY: Section = Section {
    paths: &["services.*.deploy"],
    rows: &[supported(
        &[
            "endpoint_mode",
            "labels",
            "mode",
            "placement",
            "replicas",
            "resources",
            "restart_policy",
            "rollback_config",
            "update_config",
        ],
        "",
    )],
};

pub static PLACEMENT: Section = Section {
    paths: &["services.*.deploy.placement"],
    rows: &[supported(&["constraints", "max_replicas_per_node", "preferences"], "")],
};

pub static PREFERENCE: Section =
    Section { paths: &["services.*.deploy.placement.preferences"], rows: &[supported(&["spread"], "")] };

pub static RESOURCES: Section = Section {
    paths: &["services.*.deploy.resources"],
    rows: &[supported(
        &["limits", "reservations"],
        "each value takes precedence over the same one outside `deploy`",
    )],
};

pub static LIMITS: Section = Section {
    paths: &["services.*.deploy.resources.limits"],
    rows: &[
        supported(&["cpus", "memory", "pids"], ""),
        ignored(&["devices", "generic_resources"], "devices can be reserved, but not limited"),
    ],
};

pub static RESERVATIONS: Section = Section {
    paths: &["services.*.deploy.resources.reservations"],
    rows: &[
        supported(&["cpus", "devices", "generic_resources", "memory"], ""),
        ignored(&["pids"], "processes can be limited, but not reserved"),
    ],
};

pub static DEVICE_REQUEST: Section = Section {
    paths: &["services.*.deploy.resources.reservations.devices", "services.*.gpus"],
    rows: &[supported(
        &["capabilities", "count", "device_ids", "driver", "options"],
        "all devices by default; use a placement constraint to choose nodes that have them",
    )],
};

pub static GENERIC_RESOURCE: Section = Section {
    paths: &["services.*.deploy.resources.reservations.generic_resources"],
    rows: &[supported(&["discrete_resource_spec"], "")],
};

pub static DISCRETE_RESOURCE: Section = Section {
    paths: &["services.*.deploy.resources.reservations.generic_resources.discrete_resource_spec"],
    rows: &[supported(&["kind", "value"], "only kinds that contain `gpu`")],
};

pub static RESTART_POLICY: Section = Section {
    paths: &["services.*.deploy.restart_policy"],
    rows: &[supported(&["condition", "delay", "max_attempts", "window"], "")],
};

const ROLLING: Row =
    supported(&["delay", "failure_action", "max_failure_ratio", "monitor", "order", "parallelism"], "");

pub static UPDATE: Section = Section {
    paths: &["services.*.deploy.update_config"],
    rows: &[
        ROLLING,
        supported(
            &["x-canary"],
            "an update replaces this many tasks and waits for promotion; not a key of the specification",
        ),
    ],
};

pub static ROLLBACK: Section = Section {
    paths: &["services.*.deploy.rollback_config"],
    rows: &[ROLLING, rejected(&["x-canary"], "a rollback has no canaries; put it under `update_config`")],
};
