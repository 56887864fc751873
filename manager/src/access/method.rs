//! Lists every method served on TCP 2377, by its name on the wire.

use std::fmt;

macro_rules! methods {
    ($($service:ident { $($method:ident),+ $(,)? })+) => {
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
        }
    };
}

methods! {
    Ca { GetRootCa, Issue, Renew, RenewExpired }
    Control {
        GetCluster, GetJoinToken, RotateJoinToken,
        UpdateCluster, RotateRoot,
        ListNodes, GetNode, UpdateNode, RemoveNode,
        CreateNetwork, ListNetworks, GetNetwork, UpdateNetwork, RemoveNetwork, PruneNetworks,
        ListEndpoints, ListPolicies, TestPolicy,
        CreateService, UpdateService, RemoveService, ListServices, ListTasks, ResolveImage, CheckChanges,
        RunJob, StopJob, RebalanceService,
        CreateFile, UpdateFile, RemoveFile, ListFiles,
        ListVolumes, AdoptVolumes, ForgetVolume,
        Backup,
        SetLock, GetUnlockKey,
        CreateJoinToken, ListJoinTokens, RevokeJoinToken,
        CreateUser, ListUsers, RemoveUser,
        ReadStats, GetDrain,
        Examine, AskNode,
        WatchEvents,
    }
    Streams { OpenStream, AttachStream, AwaitStreamEnd }
    Dispatcher { Session, Leave }
    Attachments { CreateEndpoints, ReleaseEndpoints, NameEndpoint, LabelEndpoint, OfferNetworks, FollowPackets, FetchFile, ReadCatalog }
    Membership { JoinRaft, LeaveRaft, ReadIndex, Heard, Weigh, Propose, Greet }
    Recovery { Survey, PassQuestion, CollectFindings, AwaitProgrammed }
    Raft { Append, Vote, PreVote, InstallSnapshot, TransferLeader }
}

impl Method {
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|method| method.name() == name)
    }
}

impl Method {
    /// The purpose of a call, as it follows "may" or "to" in a message.
    pub fn action(self) -> &'static str {
        match self {
            Self::GetCluster => "view the cluster",
            Self::GetJoinToken => "view a join token",
            Self::RotateJoinToken => "rotate a join token",
            Self::UpdateCluster => "change the cluster's settings",
            Self::RotateRoot => "rotate the root CA",
            Self::ListNodes | Self::GetNode | Self::GetDrain => "view nodes",
            Self::UpdateNode => "update nodes",
            Self::RemoveNode => "remove nodes",
            Self::CreateNetwork => "create networks",
            Self::ListNetworks | Self::GetNetwork => "view networks",
            Self::RemoveNetwork | Self::PruneNetworks => "remove networks",
            Self::UpdateNetwork => "update networks",
            Self::ListEndpoints => "view endpoints",
            Self::ListPolicies | Self::TestPolicy => "view network policies",
            Self::CreateService => "create services",
            Self::UpdateService => "update services",
            Self::RemoveService => "remove services",
            Self::RunJob | Self::StopJob => "run and stop jobs",
            Self::RebalanceService => "rebalance services",
            Self::ListServices | Self::ListTasks => "view services",
            Self::ReadStats => "view the CPU and memory usage of services",
            Self::ResolveImage => "look up images in registries",
            Self::CheckChanges => "check service changes",
            Self::CreateFile => "create secrets and configs",
            Self::UpdateFile => "update secrets and configs",
            Self::RemoveFile => "remove secrets and configs",
            Self::ListFiles => "view secrets and configs",
            Self::ListVolumes => "list volumes",
            Self::AdoptVolumes | Self::ForgetVolume => "change volume records",
            Self::WatchEvents => "watch events",
            Self::Examine => "run diagnostics on nodes",
            Self::AskNode => "send requests to nodes",
            Self::OpenStream => "open streams to nodes",
            Self::AttachStream | Self::AwaitStreamEnd => "serve streams as a node",
            Self::Backup => "create a backup",
            Self::SetLock => "lock or unlock the managers' files, or rotate the unlock key",
            Self::GetUnlockKey => "view the unlock key",
            Self::CreateJoinToken => "create join tokens",
            Self::ListJoinTokens => "list join tokens",
            Self::RevokeJoinToken => "revoke join tokens",
            Self::CreateUser => "create users",
            Self::ListUsers => "list users",
            Self::RemoveUser => "remove users",
            Self::GetRootCa | Self::Issue | Self::Renew | Self::RenewExpired => "request a certificate",
            Self::Session => "open a node's session",
            Self::Leave => "make a node leave the cluster",
            Self::CreateEndpoints | Self::ReleaseEndpoints | Self::NameEndpoint | Self::LabelEndpoint => {
                "change a node's endpoints"
            }
            Self::OfferNetworks => "list the networks that a node may attach to",
            Self::FollowPackets => "trace packets to another node",
            Self::ReadCatalog => "read the lists of the read-only socket",
            Self::FetchFile => "fetch the secrets and configs of a node's tasks",
            Self::JoinRaft
            | Self::LeaveRaft
            | Self::ReadIndex
            | Self::Heard
            | Self::Weigh
            | Self::Propose
            | Self::Greet
            | Self::Survey
            | Self::PassQuestion
            | Self::CollectFindings
            | Self::AwaitProgrammed
            | Self::Append
            | Self::Vote
            | Self::PreVote
            | Self::InstallSnapshot
            | Self::TransferLeader => "send requests as a manager",
        }
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
