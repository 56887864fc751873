//! The wire format between all binaries: types and services generated from `swarm/v1/*.proto`, and
//! conversions to the types of swarm-model. A failed conversion names the invalid field.
//!
//! Entry points:
//!
//! - `stream.rs`: the frames of streams
//! - `error_reason.rs`: the reasons that errors carry

mod access;
mod assignment;
mod assignment_stream;
mod backups;
pub mod caller;
mod cluster;
mod codec;
mod convert;
mod encryption;
mod endpoint;
mod enums;
mod error_reason;
mod health;
mod images;
mod job;
mod methods;
mod network;
mod network_labels;
mod node;
mod pages;
mod pair;
mod port;
mod release;
mod release_result;
mod rollout;
mod routes;
mod secret;
pub mod shares;
pub mod stream;
mod task;
mod task_start;
pub mod v1;

pub use assignment_stream::{AssignmentDecoder, AssignmentEncoder};
pub use cluster::{lineage, past};
pub use codec::SmallBufferCodec;
pub use convert::{ConvertError, aliases, optional, parse, parse_all, required};
pub use encryption::encryption_port;
pub use enums::{enum_field, enum_field_or, enum_field_or_none};
pub use error_reason::ErrorReason;
pub use images::{digest, image_ref};
pub use methods::methods_on_2377;
pub use network_labels::network_labels;
pub use pages::{Paged, all_pages};
pub use pair::incarnation;
pub use rollout::stack_rollback_help;
/// What the cluster knows about a node that left.
pub use v1::Farewell as LeaveNotice;
/// The address of a manager, and how often it has changed.
pub use v1::Whereabouts as ManagerAddress;

/// Name of request metadata. With it, a manager without a quorum may answer from its own
/// state, which may be out of date.
pub const ACCEPT_STALE: &str = "swarm-accept-stale";
/// Name of the response metadata that marks a response from the manager's own state.
pub const STALE: &str = "swarm-stale";

/// Name of the metadata of a rejected registration that asks the node for its endpoints.
pub const REPORT_ENDPOINTS: &str = "swarm-report-endpoints";

/// Size limit for messages on all our connections, except those for which [`MAX_WHOLE_BYTES`] is the limit.
/// Both sides reject larger messages.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;

/// The limit of routes in one `ReadRouteTraffic`. The counts of so many fit into one message of a node's session.
pub const MAX_TRAFFIC_ROUTES: usize = 50;

/// Size limit for what managers send as a whole: complete assignments, and lists that have no pages. It holds 100,000 endpoints of the
/// largest size together with all specs, so a client can read whatever the cluster has accepted. Clients that call these methods must
/// raise their decoding limit to this value.
pub const MAX_WHOLE_BYTES: usize = 1536 * 1024 * 1024;
