//! Limits of the replicated state.

pub use swarm_model::MAX_SERVICE_BYTES;

/// Nodes of one cluster. Nodes that have left count too, until they are evicted to make room.
pub const MAX_NODES: usize = 10_000;
/// Networks of one cluster.
pub const MAX_NETWORKS: usize = 10_000;
/// Endpoints of one cluster.
pub const MAX_ENDPOINTS: usize = 100_000;
/// Endpoints of one network on one host: a Linux bridge has 1,024 ports.
pub const MAX_ENDPOINTS_PER_HOST: usize = 1_000;
/// Join tokens made by `join-token create`. Tokens that have ended count too, until they are evicted to make room.
pub const MAX_TOKENS: usize = 1_000;
/// Users of one cluster. Users with an expired certificate count too, until they are evicted to make room.
pub const MAX_USERS: usize = 1_000;
/// Services of one cluster.
pub const MAX_SERVICES: usize = 1_000;
/// Tasks of one cluster, with those that have ended. The replicas of all services together have the same limit, whether they are placed
/// or pending.
pub const MAX_TASKS: usize = 20_000;
/// Slots of all services. Completed jobs keep theirs without a task, and a global job has one on each node.
pub const MAX_SLOTS: usize = 100_000;
/// Records of local volumes: one for each volume of each slot, including those of removed services.
pub const MAX_VOLUMES: usize = 100_000;
/// Volume moves that run at a time.
pub const MAX_ACTIVE_MOVES: usize = 16;
/// Moves that have ended stay on record up to this number, so that a client that reconnects learns the result.
pub const MAX_RECORDED_MOVES: usize = 32;
/// Volumes that move together.
pub const MAX_VOLUMES_PER_MOVE: usize = 64;
/// Restores that have not ended. A lost node needs one for each of its backups.
pub const MAX_ACTIVE_RESTORES: usize = 256;
/// Includes those that have ended, whose results clients may still ask for.
pub const MAX_RECORDED_RESTORES: usize = 288;
/// The longest name of a recorded volume. An engine cannot create one with a longer name.
pub const MAX_VOLUME_NAME_BYTES: usize = 512;
/// Failed attempts that are kept with one task, if the history limit is not lower.
pub const MAX_FAILED_ATTEMPTS: usize = 5;
/// Tasks that one command can place, stop or report.
pub const MAX_TASKS_PER_COMMAND: usize = 64;
/// The tasks that one rebalance of a service moves.
pub const MAX_MOVES_PER_COMMAND: usize = 2048;
/// Size of the specs of all services, with the earlier ones that tasks and rollbacks need. Each manager has them in memory, and in each
/// snapshot. A current spec counts three times, so this admits 64 MiB of them.
pub const MAX_SPEC_BYTES: usize = 192 * 1024 * 1024;
/// Secrets and configs of one cluster.
pub const MAX_SECRETS_AND_CONFIGS: usize = 2_000;
/// Size of the contents of all secrets and configs. Each manager has them in memory, and in each snapshot.
pub const MAX_FILE_BYTES: usize = 20 * 1024 * 1024;
/// Images that the managers store.
pub const MAX_IMAGES: usize = 2_000;
/// How long an upload or a reuse protects an image from a lack of room. A deploy repeats the reuse until it ends.
pub const IMAGE_CLAIM_MS: u64 = 5 * 60_000;
/// Histories of stacks. This is more than `MAX_SERVICES`, so a stack without services can always make room for a new one.
pub const MAX_HISTORIES: usize = MAX_SERVICES + 100;
/// Size of the histories of all stacks. Each can fill this, divided by `STACK_QUOTA_DIVISOR`. The latest release of a stack always keeps
/// its texts and its result.
pub const MAX_HISTORY_BYTES: usize = 128 * 1024 * 1024;
/// Size of the steps of all open and staged releases. A deployer can fill this, divided by `STACK_QUOTA_DIVISOR`.
pub const MAX_STAGED_BYTES: usize = 128 * 1024 * 1024;
/// Steps of one release.
pub const MAX_RELEASE_STEPS: usize = 10_000;
/// How long staged steps wait for the next ones, or for their commit.
pub const STAGE_MS: u64 = 3 * 60_000;
/// Size of the lines that describe the changes of one release.
pub const MAX_CHANGES_BYTES: usize = 16 * 1024;
/// A deployer can fill each limit of the cluster, divided by this, with its stack.
pub const STACK_QUOTA_DIVISOR: usize = 4;
/// Deployers leave each limit of the cluster, divided by this, to admins.
pub const ADMIN_RESERVE_DIVISOR: usize = 5;
/// Size of one object in the log. The size is estimated from the text and a fixed size for each field, and the estimate is never
/// too low.
pub const MAX_OBJECT_BYTES: usize = 8 * 1024;
/// Endpoints that one command can create. A sandbox needs one for each of its networks.
pub const MAX_ENDPOINTS_PER_COMMAND: usize = 32;
/// Endpoints that one command can release. Callers with more send several commands.
pub const MAX_RELEASES_PER_COMMAND: usize = 256;
/// Endpoints whose readiness one command can set.
pub const MAX_READINESS_PER_COMMAND: usize = 256;
/// Aliases of one network that keep their virtual IP without having an endpoint.
pub const MAX_KEPT_ADDRESSES: usize = 10_000;
/// Retired addresses of one network. Each is in the rules of every sandbox there.
pub const MAX_RETIRED_ADDRESSES: usize = 4_096;
/// Tasks whose hand-over one command can finish.
pub const MAX_HAND_OVERS_PER_COMMAND: usize = 256;

/// How long a released address rests, that is, is not allocated automatically. This is thirty times as long as other hosts may
/// take to learn that the address has moved. It is short enough to start eighty short-lived sandboxes a second in a /24.
pub const REST_MS: u64 = 3_000;
/// How long an address rests before a task gets it, if the network has no other.
pub const SHORT_REST_MS: u64 = 1_000;
/// How long the address of a task stays retired after its release: four of Traefik's polling intervals. At most `MAX_STEP_MS`, or it
/// would not expire in an idle cluster.
pub const RETIRED_MS: u64 = 60_000;
/// How many replies are kept for requests that are sent again.
pub const MAX_REMEMBERED: usize = 10_000;
/// How long a reply is kept.
pub const REMEMBER_MS: u64 = 10 * 60_000;
/// How far the state's own clock can advance between two entries (see `clock`). Longer than `REST_MS`, so that the first entry after
/// a long pause frees all resting addresses.
pub const MAX_STEP_MS: u64 = 60_000;

/// A full host name (RFC 1035 §2.3.4).
pub const MAX_HOSTNAME_BYTES: usize = 253;
pub const MAX_VERSION_BYTES: usize = 64;
pub const MAX_MESSAGE_BYTES: usize = 1024;
/// How many endpoints a rejection names when a network is in use.
pub const MAX_ENDPOINTS_NAMED: usize = 10;
/// How long an ended token is kept, so that a node that shows it is told why it was rejected.
pub const ENDED_TOKEN_MS: u64 = 7 * 24 * 3_600_000;
/// Subnets of a network other than `ingress`, beyond which it does not grow. Each container has a route for each.
pub const MAX_SUBNETS: usize = 256;
