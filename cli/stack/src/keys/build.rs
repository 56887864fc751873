//! The keys of a service's `build`.

use super::{Section, ignored, ignored_unless, supported};

pub static BUILD: Section = Section {
    paths: &["services.*.build"],
    rows: &[
        supported(
            &[
                "cache_from",
                "cache_to",
                "dockerfile",
                "dockerfile_inline",
                "labels",
                "no_cache",
                "no_cache_filter",
                "pull",
                "shm_size",
                "ssh",
                "target",
                "ulimits",
            ],
            "",
        ),
        supported(
            &["additional_contexts"],
            "`service:NAME` is built first, even if its profile is not active",
        ),
        supported(&["args"], "a name without a value takes the value of that variable, if it is set"),
        supported(&["context"], "a directory or a Git URL"),
        supported(&["entitlements", "extra_hosts", "network", "privileged"], "an old buildx is an error"),
        supported(&["platforms"], "only the platform of the service's nodes is built"),
        supported(&["secrets"], "a secret that only builds use is not sent to the cluster"),
        supported(&["tags"], "more names for the image within the stack; Docker gets no tag"),
        ignored_unless(&["isolation"], &["default"], "it applies only to Windows"),
        ignored_unless(&["provenance", "sbom"], &["false"], "the cluster stores no attestations"),
    ],
};

pub static BUILD_SECRET: Section = Section {
    paths: &["services.*.build.secrets"],
    rows: &[
        supported(&["source", "target"], ""),
        ignored(&["gid", "mode", "uid"], "set it in the Dockerfile, in `RUN --mount=type=secret`"),
    ],
};
