//! Classifies the failures that the engine reports only as text. No other crate interprets the engine's messages.

use crate::DRIVER;
use crate::transport::DockerError;

/// The plugin prefixes a temporary failure with this text. The engine keeps the text in the container's error.
pub const NOT_YET: &str = "swarmd has no address to give yet";

/// True if a container failed to start only because the plugin was temporarily unavailable or not running. `error` is from its state.
pub fn is_plugin_unavailable(error: &str) -> bool {
    let not_found = [format!("plugin {DRIVER:?} not found"), format!("/{DRIVER}.sock: connect: ")];
    error.contains(NOT_YET) || not_found.iter().any(|phrase| error.contains(phrase))
}

/// What the engine, containerd and runc each put before the cause of a failed start.
const START_WRAPPERS: [&str; 12] = [
    "failed to create task for container",
    "failed to create shim task",
    "failed to create shim",
    "OCI runtime create failed",
    "OCI runtime start failed",
    "runc create failed",
    "unable to start container process",
    "error during container init",
    "starting container process caused",
    "failed to set up container networking",
    "endpoint join on GW Network failed",
    "driver failed programming external connectivity",
];

/// The cause of a failed start, without the wrappers and IDs before it.
pub fn start_failure_cause(error: &str) -> &str {
    let mut cause = error;
    while let Some((prefix, rest)) = cause.split_once(": ")
        && is_start_wrapper(prefix)
    {
        cause = rest;
    }
    // containerd appends the class of the error.
    cause.strip_suffix(": unknown").unwrap_or(cause)
}

fn is_start_wrapper(prefix: &str) -> bool {
    let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let without_endpoint = prefix.split_once(" on endpoint ").map_or(prefix, |(start, _)| start);
    START_WRAPPERS.contains(&without_endpoint)
        || prefix.starts_with("container_linux.go:")
        || prefix.strip_prefix("container ").is_some_and(is_id)
}

impl DockerError {
    /// The message without the HTTP status, which tells an operator nothing.
    pub fn reason(&self) -> String {
        match self {
            Self::Refused { message, .. } => message.clone(),
            other => other.to_string(),
        }
    }

    /// True if the request names a network that the engine does not have.
    pub fn is_missing_network(&self) -> bool {
        matches!(self, Self::Refused { status: 404, message } if message.contains("network"))
    }

    /// True if the request has collided with the creation or removal of a container. The engine completes those even if their client has
    /// disconnected, and reserves a container's name before it lists the container.
    pub fn is_container_race(&self) -> bool {
        let phrases = ["is already in use by container", "is already in progress", "No such container"];
        matches!(self, Self::Refused { status: 404 | 409, message } if phrases.iter().any(|phrase| message.contains(phrase)))
    }

    /// True if a pull has failed because of the image, its registry or the disk, and not because the engine is unavailable.
    pub fn is_pull_failure(&self) -> bool {
        matches!(self, Self::Refused { .. } | Self::Stalled { .. } | Self::Invalid(_))
    }

    pub fn is_out_of_space(&self) -> bool {
        let phrases = ["no space left on device", "disk quota exceeded"];
        matches!(self, Self::Refused { message, .. } if phrases.iter().any(|phrase| message.contains(phrase)))
    }

    /// True if a registry said that it has no such repository or tag. A 404 alone may come from a proxy whose registry is down.
    pub fn is_missing_in_registry(&self) -> bool {
        let Self::Refused { message, .. } = self else { return false };
        let has_any = |phrases: [&str; 2]| phrases.iter().any(|phrase| message.contains(phrase));
        // Harbor has an error code of its own, which the engine does not know.
        has_any(["manifest unknown", "name unknown"])
            || (has_any(["unknown: artifact ", "unknown: repository "]) && message.ends_with(" not found"))
    }

    /// True if a registry rejected a pull because credentials are missing or wrong.
    pub fn needs_registry_login(&self) -> bool {
        let text = self.to_string().to_ascii_lowercase();
        let phrases = [
            "unauthorized",
            "authentication required",
            "no basic auth credentials",
            "denied",
            "incorrect username",
        ];
        // A local firewall makes a connection fail with "permission denied".
        !text.contains("dial tcp") && phrases.iter().any(|phrase| text.contains(phrase))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_failure_keeps_only_its_cause() {
        for (error, expected) in [
            (
                "failed to create task for container: failed to create shim task: OCI runtime create failed: runc create failed: \
                 unable to start container process: exec: \"nope\": executable file not found in $PATH: unknown",
                "exec: \"nope\": executable file not found in $PATH",
            ),
            (
                "failed to set up container networking: container 0a1b: endpoint join on GW Network failed: driver failed programming \
                 external connectivity on endpoint gateway_0a1b (2c3d): Bind for 0.0.0.0:80 failed: port is already allocated",
                "Bind for 0.0.0.0:80 failed: port is already allocated",
            ),
            ("invalid mount config: no such path", "invalid mount config: no such path"),
            ("runc create failed", "runc create failed"),
        ] {
            assert_eq!(start_failure_cause(error), expected);
        }
    }

    #[test]
    fn not_found_from_a_proxy_is_no_missing_image() {
        for (message, expected) in [
            ("manifest unknown", true),
            ("unknown: artifact team/app:1 not found", true),
            ("unknown: 404 page not found\n", false),
            ("error parsing HTTP 404 response body: invalid character 'p': \"404 page not found\"", false),
        ] {
            let error = DockerError::Refused { status: 404, message: message.into() };
            assert_eq!(error.is_missing_in_registry(), expected, "{message}");
        }
    }

    #[test]
    fn rejected_login_is_distinguished_from_a_missing_image() {
        for (message, expected) in [
            (
                "pull access denied for shop/web, repository does not exist or may require 'docker login'",
                true,
            ),
            (
                "Head \"https://registry.example/v2/web/manifests/1\": unauthorized: authentication required",
                true,
            ),
            ("Get \"https://registry.example/v2/\": no basic auth credentials", true),
            ("manifest for web:9 not found", false),
            ("dial tcp 10.0.0.1:5000: connect: permission denied", false),
            ("dial tcp 10.0.0.1:5000: connection refused", false),
        ] {
            let error = DockerError::Refused { status: 500, message: message.into() };
            assert_eq!(error.needs_registry_login(), expected, "{message}");
        }
    }

    #[test]
    fn start_without_swarmd_is_distinguished_from_other_failures() {
        let early = [
            format!("failed to create endpoint web on network my_net: {NOT_YET}: no manager answered"),
            r#"plugin "swarmd" not found"#.into(),
            r#"legacy plugin: Post "http://%2Frun%2Fdocker%2Fplugins%2Fswarmd.sock/Plugin.Activate": dial unix /run/docker/plugins/swarmd.sock: connect: connection refused"#.into(),
        ];
        assert!(early.iter().all(|error| is_plugin_unavailable(error)));
        let others =
            ["", r#"exec: "x": not found"#, r#"plugin "weave" not found"#, "network swarmd not found"];
        assert!(!others.into_iter().any(is_plugin_unavailable));
    }
}
