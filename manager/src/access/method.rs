//! Lists every method served on TCP 2377, and who may call it.

use std::fmt;

/// The roles that may call a method. [`DeployerAccess`] decides about deployers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Roles {
    /// Admins, the local operator and managers.
    Admins,
    /// Operators and [`Self::Admins`].
    Operators,
    /// Viewers and [`Self::Operators`].
    Viewers,
    Managers,
    /// Managers and workers.
    Nodes,
    /// Nodes and callers without a certificate. The request carries its own proof: a join token, or a signature by a known key.
    Hosts,
    /// Everyone except the local operator.
    Remote,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeployerAccess {
    Denied,
    /// The handler limits what it reads to `Authorized::scope`. The leader checks the commands.
    Scoped,
}

/// The proof of identity that a method needs from a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// The node needs a certificate and a record.
    Record,
    /// A certificate is enough while this manager has no state, because only Raft's messages from other managers can bring it.
    Certificate,
}

pub struct MethodRule {
    pub roles: Roles,
    pub deployer: DeployerAccess,
    pub proof: Proof,
}

macro_rules! methods {
    ($($service:ident { $($method:ident),+ } => $roles:ident, $deployer:ident, $proof:ident, $action:literal;)+) => {
        /// One method of one service. A variant has the method's name without the service, because no two services have
        /// a method of the same name.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Method { $($($method),+),+ }

        impl Method {
            pub const ALL: &'static [Self] = &[$($(Self::$method),+),+];

            /// `Service/Method`.
            pub fn name(self) -> &'static str {
                match self { $($(Self::$method => concat!(stringify!($service), "/", stringify!($method))),+),+ }
            }

            /// The purpose of a call, as it follows "may" or "to" in a message.
            pub fn action(self) -> &'static str {
                match self { $($(Self::$method => $action),+),+ }
            }

            pub(super) fn rule(self) -> MethodRule {
                let (roles, deployer, proof) = match self {
                    $($(Self::$method => (Roles::$roles, DeployerAccess::$deployer, Proof::$proof)),+),+
                };
                MethodRule { roles, deployer, proof }
            }
        }
    };
}

/// Adds the methods of the other services to the control RPCs.
macro_rules! all_methods {
    ($($method:ident $function:ident($request:ty) -> $response:ty {
        roles: $roles:ident, deployer: $deployer:ident, audit: $audit:ident, freshness: $freshness:ident,
        action: $action:literal, $($handler:tt)+
    })+) => {
        methods! {
            $(Control { $method } => $roles, $deployer, Record, $action;)+
            Ca { GetRootCa } => Remote, Scoped, Record, "request a certificate";
            Ca { Issue, RenewExpired } => Hosts, Denied, Record, "request a certificate";
            Ca { Renew } => Nodes, Denied, Record, "request a certificate";
            // `permits_stream` narrows the roles for each operation.
            Streams { OpenStream } => Viewers, Scoped, Record, "open streams to nodes";
            Streams { AttachStream, AwaitStreamEnd } => Nodes, Denied, Record, "serve streams as a node";
            Dispatcher { Session } => Nodes, Denied, Record, "open a node's session";
            Dispatcher { ListDialBacks } => Nodes, Denied, Record, "serve streams as a node";
            Dispatcher { Leave } => Nodes, Denied, Record, "make a node leave the cluster";
            Attachments { CreateEndpoints, ReleaseEndpoints, NameEndpoint, LabelEndpoint }
                => Nodes, Denied, Record, "change a node's endpoints";
            Attachments { OfferNetworks } => Nodes, Denied, Record, "list the networks that a node may attach to";
            Attachments { FollowPackets } => Nodes, Denied, Record, "trace packets to another node";
            Attachments { FetchFile } => Nodes, Denied, Record, "fetch the secrets and configs of a node's tasks";
            Attachments { ReadCatalog } => Nodes, Denied, Record, "read the lists of the read-only socket";
            Blobs { DescribeImage, FetchBlob } => Nodes, Denied, Record, "fetch the images of a node's tasks";
            Blobs { HoldBlobs, ListMissingImages } => Managers, Denied, Record, "send requests as a manager";
            Membership { JoinRaft, LeaveRaft, ReadIndex, Heard, Weigh, Propose }
                => Managers, Denied, Record, "send requests as a manager";
            Membership { Greet } => Managers, Denied, Certificate, "send requests as a manager";
            Recovery { Survey } => Nodes, Denied, Certificate, "send requests as a manager";
            Recovery { PassQuestion, CollectFindings, AwaitProgrammed }
                => Managers, Denied, Record, "send requests as a manager";
            Raft { Append, Vote, PreVote, InstallSnapshot, TransferLeader }
                => Managers, Denied, Certificate, "send requests as a manager";
        }
    };
}

crate::control_rpcs::control_rpcs!(all_methods);

impl Method {
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|method| method.name() == name)
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
