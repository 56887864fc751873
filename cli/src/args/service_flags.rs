//! The flags that describe a service, with Docker's names. `service create` and `service update` share them, and
//! `verbs/service/flags.rs` applies them to a spec.

use super::spec_values::{
    FileUse, Ports, Words, cpus, duration_ns, extra_host, file_use, generic_resource, keyword, mount,
    name_server, network, ports, preference, ratio, spec_keyword, ulimit, words,
};
use super::values::{byte_count, label, reference, trimmed, whole_number, yes_or_no};
use clap::{Arg, Args};
use swarm_model::{Discovery, FailureAction, UpdateOrder};
use swarm_spec::{GenericResource, Mount, NetworkAttachment, Preference, RestartCondition, Ulimit};

/// The flags that have the same name in both commands.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Settings {
    /// Number of replicas, or of completions for a job
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub replicas: Option<u32>,
    /// Number of tasks of a replicated job that run at once
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub max_concurrent: Option<u32>,
    /// Maximum number of tasks on each node; 0 for no limit
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub replicas_max_per_node: Option<u32>,
    /// What the service's name resolves to: vip (a virtual IP) or dnsrr (the tasks)
    #[arg(long, value_name = "MODE", value_parser = keyword::<Discovery>)]
    pub endpoint_mode: Option<Discovery>,
    #[command(flatten)]
    pub container: ContainerFlags,
    #[command(flatten)]
    pub health: HealthFlags,
    #[command(flatten)]
    pub resources: ResourceFlags,
    #[command(flatten)]
    pub restart: RestartFlags,
    #[command(flatten)]
    pub update: UpdateFlags,
    #[command(flatten)]
    pub rollbacks: RollbackFlags,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct ContainerFlags {
    /// Override the image's entrypoint
    #[arg(long, value_name = "COMMAND", value_parser = words)]
    pub entrypoint: Option<Words>,
    /// User to run as
    #[arg(short, long, value_name = "USER[:GROUP]", value_parser = trimmed::<String>)]
    pub user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    pub workdir: Option<String>,
    /// The container's hostname
    #[arg(long, value_name = "NAME", value_parser = trimmed::<String>)]
    pub hostname: Option<String>,
    /// Run an init process that forwards signals and reaps zombies
    #[arg(long, value_name = "BOOL", value_parser = yes_or_no, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub init: Option<bool>,
    /// Mount the root filesystem read-only
    #[arg(long, value_name = "BOOL", value_parser = yes_or_no, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub read_only: Option<bool>,
    /// Allocate a terminal
    #[arg(short, long, value_name = "BOOL", value_parser = yes_or_no, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub tty: Option<bool>,
    /// Signal that stops the container
    #[arg(long, value_name = "SIGNAL", value_parser = trimmed::<String>)]
    pub stop_signal: Option<String>,
    /// Time between the stop signal and SIGKILL
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub stop_grace_period: Option<u64>,
    /// Add a Linux capability (repeatable)
    #[arg(long, value_name = "CAPABILITY", value_parser = trimmed::<String>)]
    pub cap_add: Vec<String>,
    /// Drop a Linux capability (repeatable)
    #[arg(long, value_name = "CAPABILITY", value_parser = trimmed::<String>)]
    pub cap_drop: Vec<String>,
    /// Logging driver
    #[arg(long, value_name = "DRIVER", value_parser = trimmed::<String>)]
    pub log_driver: Option<String>,
    /// Set an option of the logging driver (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    pub log_opt: Vec<(String, String)>,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct HealthFlags {
    /// Shell command that checks the health of the container
    #[arg(long, value_name = "COMMAND")]
    pub health_cmd: Option<String>,
    /// Time between health checks
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub health_interval: Option<u64>,
    /// Time limit of one health check
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub health_timeout: Option<u64>,
    /// Number of failed checks in a row that make the container unhealthy
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u64>)]
    pub health_retries: Option<u64>,
    /// Time after the start in which failed checks do not count
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub health_start_period: Option<u64>,
    /// Time between health checks during the start period
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub health_start_interval: Option<u64>,
    /// Disable the image's health check
    #[arg(long, conflicts_with_all = [
        "health_cmd", "health_interval", "health_timeout", "health_retries", "health_start_period", "health_start_interval",
    ])]
    pub no_healthcheck: bool,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct ResourceFlags {
    /// CPU limit, such as 0.5; 0 for none
    #[arg(long, value_name = "CPUS", value_parser = cpus)]
    pub limit_cpu: Option<u64>,
    /// Memory limit, such as 512M; 0 for none
    #[arg(long, value_name = "SIZE", value_parser = byte_count)]
    pub limit_memory: Option<u64>,
    /// Limit of processes; 0 for none
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub limit_pids: Option<u32>,
    /// CPUs to reserve on the node
    #[arg(long, value_name = "CPUS", value_parser = cpus)]
    pub reserve_cpu: Option<u64>,
    /// Memory to reserve on the node
    #[arg(long, value_name = "SIZE", value_parser = byte_count)]
    pub reserve_memory: Option<u64>,
    /// Preference of the OOM killer, -1000 to 1000
    #[arg(long, allow_negative_numbers = true, value_name = "NUMBER", value_parser = whole_number::<i64>)]
    pub oom_score_adj: Option<i64>,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct RestartFlags {
    /// When to restart a task: any, on-failure or none
    #[arg(long, value_name = "CONDITION", value_parser = spec_keyword::<RestartCondition>)]
    pub restart_condition: Option<RestartCondition>,
    /// Time between restarts
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub restart_delay: Option<u64>,
    /// Number of restarts before giving up; 0 for no limit
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u64>)]
    pub restart_max_attempts: Option<u64>,
    /// Time in which restarts count toward that limit
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub restart_window: Option<u64>,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct UpdateFlags {
    /// Number of tasks that an update replaces at once; 0 for all
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub update_parallelism: Option<u32>,
    /// Pause between the batches of an update
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub update_delay: Option<u64>,
    /// How long an update watches each new task for failure
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub update_monitor: Option<u64>,
    /// What happens if an update fails: pause, continue or rollback
    #[arg(long, value_name = "ACTION", value_parser = keyword::<FailureAction>)]
    pub update_failure_action: Option<FailureAction>,
    /// Share of the tasks that may fail during an update
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    pub update_max_failure_ratio: Option<f64>,
    /// Order of an update: stop-first or start-first
    #[arg(long, value_name = "ORDER", value_parser = keyword::<UpdateOrder>)]
    pub update_order: Option<UpdateOrder>,
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct RollbackFlags {
    /// Number of tasks that a rollback replaces at once; 0 for all
    #[arg(long, value_name = "NUMBER", value_parser = whole_number::<u32>)]
    pub rollback_parallelism: Option<u32>,
    /// Pause between the batches of a rollback
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub rollback_delay: Option<u64>,
    /// How long a rollback watches each new task for failure
    #[arg(long, value_name = "DURATION", value_parser = duration_ns)]
    pub rollback_monitor: Option<u64>,
    /// What happens if a rollback fails: pause or continue
    #[arg(long, value_name = "ACTION", value_parser = keyword::<FailureAction>)]
    pub rollback_failure_action: Option<FailureAction>,
    /// Share of the tasks that may fail during a rollback
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    pub rollback_max_failure_ratio: Option<f64>,
    /// Order of a rollback: stop-first or start-first
    #[arg(long, value_name = "ORDER", value_parser = keyword::<UpdateOrder>)]
    pub rollback_order: Option<UpdateOrder>,
}

/// The flags that add to a list, with the names of `service create`.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Additions {
    /// Set a service label (repeatable)
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// Set a container label (repeatable)
    #[arg(long = "container-label", value_name = "KEY=VALUE", value_parser = label)]
    pub container_labels: Vec<(String, String)>,
    /// Publish a port: [IP:]HOST:CONTAINER[/udp], or published=HOST,target=CONTAINER,mode=host (repeatable)
    #[arg(short = 'p', long = "publish", value_name = "PORT", value_parser = ports)]
    pub ports: Vec<Ports>,
    /// Connect to a network: NAME, or name=NAME,alias=ALIAS (repeatable)
    #[arg(long = "network", value_name = "NETWORK", value_parser = network)]
    pub networks: Vec<NetworkAttachment>,
    /// Mount a volume, a path of the node or a tmpfs, as in type=volume,source=data,target=/data (repeatable)
    #[arg(long = "mount", value_name = "MOUNT", value_parser = mount)]
    pub mounts: Vec<Mount>,
    /// Mount a secret: NAME, or source=NAME,target=PATH,uid=0,gid=0,mode=0444 (repeatable)
    #[arg(long = "secret", value_name = "SECRET", value_parser = file_use)]
    pub secrets: Vec<FileUse>,
    /// Mount a config, with the same options as a secret (repeatable)
    #[arg(long = "config", value_name = "CONFIG", value_parser = file_use)]
    pub configs: Vec<FileUse>,
    /// Run only on nodes that match, as in `node.labels.zone==a` (repeatable)
    #[arg(long = "constraint", value_name = "EXPR", value_parser = trimmed::<String>)]
    pub constraints: Vec<String>,
    /// Spread the tasks over the values of a node label (repeatable)
    #[arg(long = "placement-pref", value_name = "spread=LABEL", value_parser = preference)]
    pub preferences: Vec<Preference>,
    /// Reserve a resource of the node, as in gpu=1 (repeatable)
    #[arg(long = "generic-resource", value_name = "KIND=COUNT", value_parser = generic_resource)]
    pub generic_resources: Vec<GenericResource>,
    /// Add a line to /etc/hosts (repeatable)
    #[arg(long = "add-host", value_name = "NAME:IP", value_parser = extra_host)]
    pub extra_hosts: Vec<String>,
    /// Use this DNS server for external names (repeatable)
    #[arg(long = "dns", value_name = "IP", value_parser = name_server)]
    pub name_servers: Vec<String>,
    /// Add a DNS search domain (repeatable)
    #[arg(long, value_name = "DOMAIN", value_parser = trimmed::<String>)]
    pub dns_search: Vec<String>,
    /// Set a resolver option (repeatable)
    #[arg(long = "dns-option", value_name = "OPTION", value_parser = trimmed::<String>)]
    pub dns_options: Vec<String>,
    /// Add the user to a group (repeatable)
    #[arg(long = "group", value_name = "GROUP", value_parser = trimmed::<String>)]
    pub groups: Vec<String>,
    /// Set a kernel parameter (repeatable)
    #[arg(long = "sysctl", value_name = "KEY=VALUE", value_parser = label)]
    pub sysctls: Vec<(String, String)>,
    /// Set a ulimit (repeatable)
    #[arg(long = "ulimit", value_name = "NAME=SOFT[:HARD]", value_parser = ulimit)]
    pub ulimits: Vec<Ulimit>,
}

/// Gives a flag of [`Additions`] its name in `service update`.
pub fn with_update_name(arg: Arg) -> Arg {
    let long = match arg.get_long().unwrap_or_default() {
        "label" => "label-add",
        "container-label" => "container-label-add",
        "publish" => "publish-add",
        "network" => "network-add",
        "mount" => "mount-add",
        "secret" => "secret-add",
        "config" => "config-add",
        "constraint" => "constraint-add",
        "placement-pref" => "placement-pref-add",
        "generic-resource" => "generic-resource-add",
        "add-host" => "host-add",
        "dns" => "dns-add",
        "dns-search" => "dns-search-add",
        "dns-option" => "dns-option-add",
        "group" => "group-add",
        "sysctl" => "sysctl-add",
        "ulimit" => "ulimit-add",
        _ => return arg,
    };
    arg.long(long).short(None)
}

/// The flags of `service update` that remove from a list.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Removals {
    /// Remove a service label (repeatable)
    #[arg(long, value_name = "KEY", value_parser = trimmed::<String>)]
    pub label_rm: Vec<String>,
    /// Remove a container label (repeatable)
    #[arg(long, value_name = "KEY", value_parser = trimmed::<String>)]
    pub container_label_rm: Vec<String>,
    /// Remove a published port (repeatable)
    #[arg(long, value_name = "[HOST:]CONTAINER[/udp]", value_parser = ports)]
    pub publish_rm: Vec<Ports>,
    /// Remove a network (repeatable)
    #[arg(long, value_name = "NETWORK", value_parser = reference)]
    pub network_rm: Vec<String>,
    /// Remove the mount at this path (repeatable)
    #[arg(long, value_name = "TARGET", value_parser = trimmed::<String>)]
    pub mount_rm: Vec<String>,
    /// Remove a secret (repeatable)
    #[arg(long, value_name = "SECRET", value_parser = reference)]
    pub secret_rm: Vec<String>,
    /// Remove a config (repeatable)
    #[arg(long, value_name = "CONFIG", value_parser = reference)]
    pub config_rm: Vec<String>,
    /// Remove a constraint (repeatable)
    #[arg(long, value_name = "EXPR", value_parser = trimmed::<String>)]
    pub constraint_rm: Vec<String>,
    /// Remove a placement preference (repeatable)
    #[arg(long, value_name = "spread=LABEL", value_parser = preference)]
    pub placement_pref_rm: Vec<Preference>,
    /// Remove a reserved resource (repeatable)
    #[arg(long, value_name = "KIND", value_parser = trimmed::<String>)]
    pub generic_resource_rm: Vec<String>,
    /// Remove a name from /etc/hosts (repeatable)
    #[arg(long, value_name = "NAME[:IP]", value_parser = trimmed::<String>)]
    pub host_rm: Vec<String>,
    /// Remove a DNS server (repeatable)
    #[arg(long, value_name = "IP", value_parser = name_server)]
    pub dns_rm: Vec<String>,
    /// Remove a DNS search domain (repeatable)
    #[arg(long, value_name = "DOMAIN", value_parser = trimmed::<String>)]
    pub dns_search_rm: Vec<String>,
    /// Remove a resolver option (repeatable)
    #[arg(long, value_name = "OPTION", value_parser = trimmed::<String>)]
    pub dns_option_rm: Vec<String>,
    /// Remove a group (repeatable)
    #[arg(long, value_name = "GROUP", value_parser = trimmed::<String>)]
    pub group_rm: Vec<String>,
    /// Remove a kernel parameter (repeatable)
    #[arg(long, value_name = "KEY", value_parser = trimmed::<String>)]
    pub sysctl_rm: Vec<String>,
    /// Remove a ulimit (repeatable)
    #[arg(long, value_name = "NAME", value_parser = trimmed::<String>)]
    pub ulimit_rm: Vec<String>,
}
