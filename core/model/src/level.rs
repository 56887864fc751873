//! The feature levels. A cluster uses a command or a rule only when all its managers know the level that introduced it.

/// The highest feature level this version knows. It rises with every release that adds commands to the log, because a manager
/// below the cluster's level could not read them.
pub const FEATURE_LEVEL: u32 = 13;

/// The first level with the safe defaults of a release, and at which nodes report what a task serves.
pub const SAFE_DEFAULTS_LEVEL: u32 = 13;
/// The first level at which the tasks of a Down node can wait for its return.
pub const RESCHEDULE_LEVEL: u32 = 13;
/// The first level at which nodes prepare the volumes that stand in for directories of a project.
pub const PROJECT_VOLUMES_LEVEL: u32 = 13;
/// The first level at which a node that lacks a bind mount of a project's files mounts a copy of them.
pub const BIND_COPIES_LEVEL: u32 = 13;
/// The first level at which nodes report where they have mounted shared file systems.
pub const SHARES_LEVEL: u32 = 13;
/// The first level at which the leader moves a task back to the services that it is linked to.
pub const REUNION_LEVEL: u32 = 13;
/// The first level at which releases make restore points, stacks are restored as a whole, and the repository is checked.
pub const RESTORE_POINTS_LEVEL: u32 = 13;
/// The first level at which the cluster reports its problems to a webhook, and pings a monitor.
pub const NOTIFICATIONS_LEVEL: u32 = 13;
/// The first level at which a node can prepare a reboot.
pub const REBOOT_LEVEL: u32 = 13;
/// The first level at which the grants of a deployer can be changed.
pub const USER_UPDATE_LEVEL: u32 = 13;

/// The first level at which the leader carries out releases.
pub const RELEASE_RUNS_LEVEL: u32 = 12;
/// The first level at which all traffic between nodes can go through WireGuard.
pub const TUNNELS_LEVEL: u32 = 12;

/// The first level with backups into a repository.
pub const BACKUPS_LEVEL: u32 = 12;
/// The first level at which a user can get a further certificate.
pub const USER_RENEWAL_LEVEL: u32 = 12;
/// The first level at which a drain can keep the tasks that no other node takes.
pub const KEPT_TASKS_LEVEL: u32 = 12;
/// The first level at which files of a project travel with a release, and nodes mount them.
pub const PROJECT_FILES_LEVEL: u32 = 12;
/// The first level at which a node without a session keeps its tasks while its host responds.
pub const CRASH_GRACE_LEVEL: u32 = 12;
/// The first level at which a slot keeps its anonymous volumes on its node.
pub const ANONYMOUS_VOLUMES_LEVEL: u32 = 12;
/// The first level at which nodes check the data path without a shared network, and new tasks avoid nodes that are cut off.
pub const REACHABILITY_LEVEL: u32 = 12;
/// The first level at which a task's stop signal waits for the requests of its routes.
pub const OPEN_REQUESTS_LEVEL: u32 = 12;
/// The first level at which a release knows which of its services were in the stack's files.
pub const ORPHANS_LEVEL: u32 = 12;
/// The first level at which tasks that have ended keep no image in the cluster.
pub const IMAGE_TURNOVER_LEVEL: u32 = 12;
/// The first level at which a route can have a login.
pub const LOGIN_LEVEL: u32 = 12;
/// The first level at which proxies log requests.
pub const REQUEST_LOG_LEVEL: u32 = 12;
/// The first level at which new tasks avoid a node whose disk is full.
pub const FULL_DISK_LEVEL: u32 = 12;
/// The first level with the history of stacks, `pre_start` hooks and canaries.
pub const RELEASES_LEVEL: u32 = 11;
/// The first level at which managers store images, and nodes fetch them.
pub const IMAGES_LEVEL: u32 = 11;
/// The first level with HTTP routes and their certificates.
pub const ROUTES_LEVEL: u32 = 11;
/// The first level at which endpoints have labels: network policies, and the client's address through the routing mesh.
pub const POLICY_LEVEL: u32 = 11;
/// The first level at which nodes report on the data of tasks, moves return if their tasks fail, and scaling resumes no rollout.
pub const DATA_LEVEL: u32 = 11;
/// The first level at which `apply` keeps the names, ports and replicas of one stack from harming another.
pub const TENANT_LEVEL: u32 = 11;
/// The first level at which address pools, and networks other than `ingress`, can grow.
pub const GROWTH_LEVEL: u32 = 11;
/// The first level with macvlan networks of the cluster.
pub const MACVLAN_LEVEL: u32 = 11;
/// The first level at which an endpoint records that IPv6 is disabled on its interface.
pub const IPV6_DISABLED_LEVEL: u32 = 11;
/// The first level with records of slots and local volumes, and with tasks that wait on their node for permission to start.
pub const SLOTS_LEVEL: u32 = 10;
/// The first level with retired addresses, and at which nodes acknowledge their load-balancing rules.
pub const HAND_OVER_LEVEL: u32 = 10;
/// The first level at which tasks have the names of their containers, and services have a virtual IP on `ingress`.
pub const DISCOVERY_LEVEL: u32 = 10;
/// The first level at which a node gets the spec that several of its tasks share only once.
pub const SHARED_SPECS_LEVEL: u32 = 10;
/// The first level at which a port of a service can be bound to one address. Older managers and nodes would open it on all addresses.
pub const BOUND_PORTS_LEVEL: u32 = 10;
/// The first level at which nodes learn which services belong to a stack.
pub const STACK_NAMES_LEVEL: u32 = 10;
/// The first level at which a network can be removed while tasks on it are still stopping.
pub const CLOSING_NETWORKS_LEVEL: u32 = 10;
/// The first level at which nodes apply swap options, interface sysctls and custom seccomp profiles, and pull the images of mounts.
pub const CONTAINER_OPTIONS_LEVEL: u32 = 10;
/// The first level at which a subnet can be requested by its size alone. Older managers reject such a network.
pub const SIZED_SUBNETS_LEVEL: u32 = 10;
/// The first level at which nodes have a read-only Docker API socket. Older ones would give a container the full socket, or none.
pub const READ_SOCKET_LEVEL: u32 = 10;
/// The first level with the deployer role, and at which records name the stack that owns them.
pub const DEPLOYER_LEVEL: u32 = 10;
/// The first level at which nodes report the CPU and memory usage of their tasks.
pub const STATS_LEVEL: u32 = 10;
/// The first level at which nodes open streams to managers, and run one-off tasks.
pub const STREAMS_LEVEL: u32 = 10;
/// The first level at which the data of volumes can be moved, exported, imported and removed.
pub const VOLUME_MOVES_LEVEL: u32 = 10;
/// The first level with runs of jobs. Older managers would run a scheduled job once, at deployment.
pub const SCHEDULES_LEVEL: u32 = 10;
/// The first level at which tasks can be moved to even out a service.
pub const REBALANCE_LEVEL: u32 = 10;
/// The first level at which a change of a service is accepted although a rollout has completed since the client read the service.
pub const COMPLETION_LEVEL: u32 = 10;
/// The first level with services.
pub const SERVICES_LEVEL: u32 = 9;
/// The first level at which endpoints have a readiness, and aliases keep their virtual IPs.
pub const READINESS_LEVEL: u32 = 9;
/// The first level at which containers can start again on a node that takes no new endpoints.
pub const RESTARTS_LEVEL: u32 = 8;
/// The first level at which nodes check the data path between them.
pub const DATA_PATH_LEVEL: u32 = 8;
/// The first level at which `apply` rejects reserved names.
pub const NAMES_LEVEL: u32 = 7;
/// The first level at which `apply` rejects text with control characters. Text that was stored before stays.
pub const TEXT_LEVEL: u32 = 7;
/// The first level at which ended records make room for new ones. Older managers reject the new record instead.
pub const EVICTION_LEVEL: u32 = 7;
/// The level of the oldest release. Every `swarmd` can read its commands and messages.
pub const FIRST_RELEASED_LEVEL: u32 = 6;

// No release has a lower level. But older releases accept any `--feature-level`, so a cluster that was created for a rehearsal can
// have one. Its log must give the same state as before, so `apply` keeps the rules of these levels.

/// The first level at which a node can have endpoints on encrypted networks.
pub const ENCRYPTION_LEVEL: u32 = 4;
/// The first level at which tokens and users are recorded as outdated when the root CA is replaced.
pub const OUTDATED_LEVEL: u32 = 4;
/// Every cluster has at least this level.
pub const LOWEST_LEVEL: u32 = 1;

/// The highest level among the features that are in use, each given as `(is_used, level)`.
pub fn highest_level(features: &[(bool, u32)]) -> u32 {
    features.iter().filter_map(|&(is_used, level)| is_used.then_some(level)).fold(LOWEST_LEVEL, u32::max)
}

#[cfg(test)]
mod tests {
    use super::{FEATURE_LEVEL, highest_level};

    #[test]
    fn highest_used_level_wins_in_any_position() {
        assert_eq!(highest_level(&[(true, 9), (false, 13), (true, 12), (true, 10)]), 12);
        assert_eq!(highest_level(&[(false, 9)]), 1);
    }

    /// `node ls` shows the version, so an operator reads each node's level from it.
    #[test]
    fn minor_version_is_the_feature_level() {
        assert_eq!(
            env!("CARGO_PKG_VERSION_MINOR").parse(),
            Ok(FEATURE_LEVEL),
            "set the version in Cargo.toml"
        );
    }
}
