//! The task template: what a task runs, where, and when it restarts.

use crate::container::ContainerSpec;
use crate::field::keywords;
use crate::mount::Driver;
use crate::object::{ParseError, parse};
use crate::resources::Resources;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::Value as Json;

/// The only driver option of a network attachment that has an effect. The engine applies it itself.
pub const INTERFACE_SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

crate::object! {
    TaskTemplate {
        container: ContainerSpec = "ContainerSpec",
        plugin: Option<Json> = "PluginSpec",
        network_attachment: Option<Json> = "NetworkAttachmentSpec",
        resources: Resources = "Resources",
        restart_policy: RestartPolicy = "RestartPolicy",
        placement: Placement = "Placement",
        networks: Vec<NetworkAttachment> = "Networks",
        log_driver: Driver = "LogDriver",
        /// A counter. Changing it replaces all tasks.
        force_update: u64 = "ForceUpdate",
        runtime: String = "Runtime",
    }

    RestartPolicy {
        condition: RestartCondition = "Condition",
        delay: Option<u64> = "Delay",
        /// 0 for no limit.
        max_attempts: u64 = "MaxAttempts",
        /// Only attempts within this time count; 0 for all.
        window: u64 = "Window",
    }

    Placement {
        constraints: Vec<String> = "Constraints",
        preferences: Vec<Preference> = "Preferences",
        /// Per node; 0 for no limit.
        max_replicas: u32 = "MaxReplicas",
        platforms: Vec<Platform> = "Platforms",
    }

    Preference {
        spread: Spread = "Spread",
    }

    Spread {
        descriptor: String = "SpreadDescriptor",
    }

    Platform {
        architecture: String = "Architecture",
        os: String = "OS",
    }

    NetworkAttachment {
        /// A name or an ID. In a stored spec: the ID of a cluster network, or the name of a built-in network.
        target: String = "Target",
        aliases: Vec<String> = "Aliases",
        driver_opts: BTreeMap<String, String> = "DriverOpts",
    }
}

keywords! {
    #[derive(Default)]
    RestartCondition { #[default] Any = "any", OnFailure = "on-failure", None = "none" }
    expected "none, on-failure or any"
}

impl TaskTemplate {
    /// Fails only if the text is not a JSON object.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parse(text)
    }

    /// True if the document has a `ContainerSpec`, even an empty one.
    pub fn has_container(&self) -> bool {
        self.extra.is_shown("ContainerSpec") || self.container != ContainerSpec::default()
    }

    /// The images that a node needs for the task: first the container's, then those of image mounts.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        let mounts = self.container.mounts.iter().filter(|mount| mount.is_engine_image());
        core::iter::once(self.container.image.as_str()).chain(mounts.map(|mount| mount.source.as_str()))
    }
}

impl NetworkAttachment {
    /// The value of [`INTERFACE_SYSCTLS`]: assignments, separated by commas. `None` on built-in networks, where it has no effect.
    pub fn interface_sysctls(&self) -> Option<&str> {
        let sysctls = self.driver_opts.get(INTERFACE_SYSCTLS)?;
        (!is_built_in_network(&self.target)).then_some(sysctls.as_str())
    }
}

/// True for the networks that every engine has. They do not belong to the cluster.
pub fn is_built_in_network(network: &str) -> bool {
    matches!(network, "host" | "bridge" | "none")
}
