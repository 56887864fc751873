//! Conversions of enums. `…_UNSPECIFIED` and unknown numbers are errors.

use crate::convert::ConvertError;
use crate::v1;
use swarm_model as model;

/// Implements the conversions for enums whose variants have the same names in the model and on the wire.
macro_rules! wire_enums {
    ($($name:ident { $($variant:ident),+ } expected $expected:literal),+ $(,)?) => { $(
        impl From<model::$name> for v1::$name {
            fn from(value: model::$name) -> Self {
                match value { $(model::$name::$variant => Self::$variant),+ }
            }
        }
        impl TryFrom<v1::$name> for model::$name {
            type Error = ConvertError;
            fn try_from(value: v1::$name) -> Result<Self, ConvertError> {
                match value {
                    $(v1::$name::$variant => Ok(Self::$variant),)+
                    v1::$name::Unspecified => Err(ConvertError::new(stringify!($name), &"", $expected)),
                }
            }
        }
        impl WireEnum for model::$name {
            type Wire = v1::$name;
            const EXPECTED: &'static str = $expected;
        }
    )+ };
}

/// An enum of the model that is sent as a number.
pub trait WireEnum: Sized + TryFrom<Self::Wire> {
    type Wire: TryFrom<i32>;
    const EXPECTED: &'static str;
}

wire_enums! {
    EncryptionPhase { Off, Prepare, Probe, Send, Require, ProbeClear } expected "a phase of encryption",
    PathFault { Lost, Blocked, Unanswered, Apart, ClearLost, EspLost, GossipLost } expected "a fault of a path",
    StepKind { Provide, Deploy, Prepare, Keep, Remove, Prune } expected "a kind of step",
    Until { Migrated, Started, Converged, Promoted, Finished } expected "a condition",
    GroupRollback { Asks, Follows, Never } expected "asks, follows or never",
    ReleaseWait { Promotion, SchedulingPaused } expected "a reason to wait",
    FailureCause { Rejected, HookFailed, TaskFailed, SomeTasksFailed, KeepsExiting, NoSuitableNode, NoProgress, MissingVolume, NodeDown, DependencyDown, RolledBack, LoginUnconfirmed } expected "a cause of failure",
    ServicePhase { Waiting, Pulling, Migrating, Starting, Stopping, AwaitingPromotion, RollingBack, Done, Unchanged, Removed, Failed, Skipped, RolledBack, Halted } expected "a phase",
    Role { Worker, Manager } expected "worker or manager",
    Availability { Active, Pause, Drain } expected "active, pause or drain",
    NodeState { Pending, Ready, Unknown, Down, Disconnected }
        expected "pending, ready, unknown, down or disconnected",
    MemberState { Learner, Voter } expected "learner or voter",
    UserRole { Viewer, Operator, Admin, Deployer } expected "viewer, operator, admin or deployer",
    Driver { Overlay, Bridge, Macvlan } expected "overlay, bridge or macvlan",
    Protocol { Tcp, Udp } expected "tcp or udp",
    PublishMode { Ingress, Host } expected "ingress or host",
    SecretOrConfigKind { Secret, Config } expected "secret or config",
}

/// Converts an enum field of a generated type. "Not set" and unknown numbers are errors.
pub fn enum_field<T: WireEnum>(field: &str, number: i32) -> Result<T, ConvertError> {
    let wire = T::Wire::try_from(number).ok();
    match (wire.and_then(|wire| T::try_from(wire).ok()), number) {
        (Some(value), _) => Ok(value),
        (None, 0) => Err(ConvertError::new(field, &"", T::EXPECTED)),
        (None, _) => Err(ConvertError::new(field, &number, T::EXPECTED)),
    }
}

/// Like [`enum_field`], but "not set" means `default`.
pub fn enum_field_or<T: WireEnum>(field: &str, number: i32, default: T) -> Result<T, ConvertError> {
    if number == 0 { Ok(default) } else { enum_field(field, number) }
}

/// Like [`enum_field`], but "not set" means `None`.
pub fn enum_field_or_none<T: WireEnum>(field: &str, number: i32) -> Result<Option<T>, ConvertError> {
    if number == 0 { Ok(None) } else { enum_field(field, number).map(Some) }
}
