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

impl DockerError {
    /// True if the request names a network that the engine does not have.
    pub fn is_missing_network(&self) -> bool {
        matches!(self, Self::Refused { status: 404, message } if message.contains("network"))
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
        phrases.iter().any(|phrase| text.contains(phrase))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
