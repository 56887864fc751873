//! One reason why a route does not work, or may stop working.

use super::firewalls::PORT_CLOSED;
use alloc::format;
use alloc::string::String;

/// The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteState {
    Works,
    /// The cluster is still working on it.
    Pending,
    /// A task accepts no connection, or an edge node cannot serve. Either may still begin to listen.
    Unreachable,
    /// An operator must act.
    Failed,
}

/// `doctor` has one finding for all problems with the same cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    NoEdgeNode,
    CannotServe,
    Name,
    OrderFailed,
    Expired,
    Expiring,
    Unusable,
    LoginUnavailable,
    LoginUnconfirmed,
    NoReadyTask,
    StartingTargetRefuses,
    TargetRefuses,
    TargetSilent,
    ServerErrors,
}

impl Cause {
    pub(super) fn code(self) -> &'static str {
        match self {
            Self::NoEdgeNode => "route-no-edge-node",
            Self::CannotServe => "route-not-served",
            Self::Name => "route-dns",
            Self::OrderFailed => "site-certificate-order-failed",
            Self::Expired => "site-certificate-expired",
            Self::Expiring => "site-certificate-expiring",
            Self::Unusable => "site-certificate-unusable",
            Self::LoginUnconfirmed => "route-login-unconfirmed",
            Self::LoginUnavailable => "route-login-unavailable",
            Self::NoReadyTask => "route-no-task",
            Self::StartingTargetRefuses | Self::TargetRefuses => "route-target-refused",
            Self::TargetSilent => "route-target-silent",
            Self::ServerErrors => "route-server-errors",
        }
    }
}

/// True if a finding with this code points at the program behind a route, and not at the cluster.
pub(crate) fn is_fault_of_program(code: &str) -> bool {
    [Cause::TargetRefuses, Cause::ServerErrors].iter().any(|cause| cause.code() == code)
}

/// True if the object of a finding with this code is the name of a service.
pub(crate) fn is_about_service(code: &str) -> bool {
    let of_routes = [
        Cause::NoReadyTask,
        Cause::TargetRefuses,
        Cause::TargetSilent,
        Cause::ServerErrors,
        Cause::LoginUnavailable,
    ];
    code.starts_with("service-") || of_routes.iter().any(|cause| cause.code() == code)
}

pub(super) fn is_about_all_sites(code: &str) -> bool {
    [Cause::NoEdgeNode.code(), Cause::CannotServe.code(), PORT_CLOSED].contains(&code)
}

#[derive(Debug, Clone)]
pub(super) struct Problem {
    /// `None` if `doctor` omits it: it passes by itself, is intended, or has a finding elsewhere.
    pub(super) cause: Option<Cause>,
    /// The best state that a route with this problem can have. `Works` makes it a warning.
    pub(super) state: RouteState,
    pub(super) reason: String,
    /// May be empty.
    pub(super) help: String,
}

impl Problem {
    pub(super) fn new(cause: Cause, state: RouteState, reason: String, help: &str) -> Self {
        Self { cause: Some(cause), state, reason, help: help.into() }
    }

    pub(super) fn pending(reason: String) -> Self {
        Self { cause: None, state: RouteState::Pending, reason, help: String::new() }
    }

    pub(super) fn warning(reason: String) -> Self {
        Self { cause: None, state: RouteState::Works, reason, help: String::new() }
    }
}

/// Ends a text from elsewhere with exactly one period.
pub(super) fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end().trim_end_matches('.'))
}
