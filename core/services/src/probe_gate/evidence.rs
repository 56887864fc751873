//! Says how long a node waits for a probe that keeps failing, and what it tells the user.

use super::probe::{Probe, ProbeFailure, Subject};
use crate::start_wait::START_LIMIT;
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use swarm_model::{BackendProtocol, REGRESSION_CHECK_LABEL};

/// A container that its node cannot probe for this long is left to its health check, and fails without one.
pub(super) const CANNOT_PROBE_LIMIT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub(super) struct Evidence {
    pub(super) probe: Probe,
    pub(super) failure: ProbeFailure,
    pub(super) since: Duration,
}

impl ProbeFailure {
    /// How long it must last until the container has failed.
    pub fn limit(self) -> Duration {
        match self {
            Self::OtherProtocol => Duration::from_secs(15),
            // A proxy may have to order the certificate.
            Self::UnknownHost => Duration::from_secs(60),
            Self::CannotProbe => CANNOT_PROBE_LIMIT * 2,
            // An entrypoint may run a temporary server on localhost.
            Self::OtherAddress(_) | Self::Closed => Duration::from_secs(60),
            // A metrics port may open long before the main one.
            Self::OtherPort(_) => Duration::from_secs(150),
            // An application that warms up, or the web server in front of it, responds with these.
            Self::NotListening | Self::TimedOut | Self::ServerError(502..=504) => START_LIMIT,
            Self::ServerError(_) => Duration::from_secs(45),
        }
    }
}

impl Evidence {
    /// The routes are probed before the ports, so they have responded.
    pub(super) fn is_regression(&self) -> bool {
        !matches!(self.probe.subject, Subject::Route { .. })
            || matches!(self.failure, ProbeFailure::ServerError(_))
    }

    /// The message while the node waits, and the error once it gives up.
    pub(super) fn messages(&self) -> (String, String) {
        let problem = self.describe();
        match &self.probe.subject {
            Subject::Route { name, .. } if self.is_regression() => {
                (format!("waiting for {name}: {problem}"), format!("{name} is broken: {problem}"))
            }
            Subject::Route { name, .. } => (
                format!("waiting for an HTTP response for {name}: {problem}"),
                format!("no HTTP response for {name}: {problem}"),
            ),
            Subject::Port(port) => (
                format!("waiting for published port {}: {problem}", port.published),
                format!("published port {} worked before, but {problem}", port.published),
            ),
            Subject::Http { published } => {
                let port = published.unwrap_or(self.probe.address.port());
                (
                    format!("waiting for HTTP on port {port}: {problem}"),
                    format!("HTTP on port {port} is broken: {problem}"),
                )
            }
            Subject::Https { host } => {
                let port = self.probe.address.port();
                let site =
                    host.as_ref().map_or_else(|| format!("on port {port}"), |host| format!("for {host}"));
                (format!("waiting for HTTPS {site}: {problem}"), format!("HTTPS {site} is broken: {problem}"))
            }
            Subject::AnyPort => (
                format!("waiting for a port to open: {problem}"),
                format!("the previous version had an open port, but {problem}"),
            ),
        }
    }

    fn describe(&self) -> String {
        let port = self.probe.address.port();
        match self.failure {
            ProbeFailure::NotListening if self.probe.subject == Subject::AnyPort => {
                "nothing listens on 0.0.0.0".into()
            }
            ProbeFailure::CannotProbe if self.probe.subject == Subject::AnyPort => {
                "the node cannot see its ports".into()
            }
            ProbeFailure::NotListening => format!("nothing listens on port {port}"),
            ProbeFailure::OtherPort(other) => format!("the container listens on port {other}, not on {port}"),
            ProbeFailure::OtherAddress(ip) => format!("port {port} is open only on {ip}"),
            ProbeFailure::TimedOut => format!("requests to port {port} time out"),
            ProbeFailure::Closed => format!("port {port} closes connections without a response"),
            ProbeFailure::OtherProtocol => format!("port {port} responds with another protocol"),
            ProbeFailure::UnknownHost => format!("port {port} has no certificate for the host"),
            ProbeFailure::ServerError(status) => {
                format!("it responds with status {status}, unlike the previous version")
            }
            ProbeFailure::CannotProbe => format!("the node cannot reach port {port}"),
        }
    }

    pub(super) fn fix(&self) -> String {
        const OR_WAIT: &str = "or set healthcheck.start_period for a slow start";
        match (self.failure, &self.probe.subject) {
            (ProbeFailure::OtherAddress(_), _) => "listen on 0.0.0.0".into(),
            (ProbeFailure::CannotProbe, _) => "add a health check, which then replaces the probe".into(),
            // The challenge of the CA goes to the old task.
            (ProbeFailure::UnknownHost, _) => format!(
                "correct its configuration; if the site was removed, or the program orders its certificates again for lack of a volume, \
                 set the service label {REGRESSION_CHECK_LABEL}=false"
            ),
            (ProbeFailure::ServerError(_), _)
            | (_, Subject::Port(_) | Subject::AnyPort | Subject::Http { .. } | Subject::Https { .. }) => {
                format!(
                    "fix the program, {OR_WAIT}; if this is intended, set the service label {REGRESSION_CHECK_LABEL}=false"
                )
            }
            (ProbeFailure::Closed | ProbeFailure::OtherProtocol, Subject::Route { backend, .. }) => {
                match backend {
                    BackendProtocol::Http1 => {
                        "serve HTTP without TLS there, or set `backend: h2c` for gRPC".into()
                    }
                    BackendProtocol::H2c => "serve HTTP/2 without TLS there, or remove `backend: h2c`".into(),
                }
            }
            (ProbeFailure::TimedOut, _) => format!("check why the program does not respond, {OR_WAIT}"),
            (ProbeFailure::NotListening, _) if self.probe.is_strict => {
                format!("check why the program does not listen, {OR_WAIT}")
            }
            (ProbeFailure::NotListening | ProbeFailure::OtherPort(_), _) => {
                format!("correct the route's port, {OR_WAIT}")
            }
        }
    }
}
