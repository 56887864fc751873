//! Describes a call and its caller, and formats them as one line of the audit log.

use super::StreamKind;
use crate::access::{ApiListener, CallOrigin, Caller};
use crate::replica::StateReplica;
use serde::Serialize;
use swarm_model::{Role, escape_json, is_control_character, rfc3339};
use swarm_os::now_ms;
use swarm_proto::caller::claimed_person;
use tonic::transport::server::UdsConnectInfo;
use tonic::{Code, Request, Status};

/// Maximum number of bytes that one field takes in the file. Longer text is cut off. A control character takes six bytes.
const MAX_FIELD_BYTES: usize = 640;

/// The caller and where it called from.
#[derive(Debug, Clone)]
pub struct CallerInfo {
    pub who: String,
    /// The person that a local client says it runs for.
    pub person: Option<String>,
    pub from: String,
    /// The manager that forwarded the call.
    pub via: Option<String>,
    pub kind: CallerKind,
}

/// The kind of caller. It decides which file the caller's records go to, and whether their number is limited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerKind {
    Local,
    User,
    Node,
    Unauthenticated,
}

impl CallerInfo {
    pub fn of<R>(listener: ApiListener, request: &Request<R>, replica: &StateReplica) -> Self {
        match listener {
            ApiListener::Local => local(request),
            ApiListener::Tls => remote(request, replica),
        }
    }
}

pub fn local<R>(request: &Request<R>) -> CallerInfo {
    let cred = request.extensions().get::<UdsConnectInfo>().and_then(|info| info.peer_cred);
    let who = match cred {
        Some(cred) => format!("local uid {}", cred.uid()),
        None => "local".to_owned(),
    };
    let from = cred.and_then(|cred| cred.pid()).map_or("local socket".to_owned(), |pid| format!("pid {pid}"));
    CallerInfo { who, person: claimed_person(request.metadata()), from, via: None, kind: CallerKind::Local }
}

fn remote<R>(request: &Request<R>, replica: &StateReplica) -> CallerInfo {
    // If a manager forwarded the call, that manager is the direct caller.
    let (direct_caller, addr) = CallOrigin::connection(request);
    let from = addr.map_or_else(String::new, |addr| addr.to_string());
    match CallOrigin::of(request).ok().and_then(|origin| origin.forwarded) {
        Some(caller) => {
            let via = Some(name(&direct_caller, replica));
            CallerInfo { who: name(&caller, replica), person: None, from, via, kind: kind(&caller) }
        }
        None => CallerInfo {
            who: name(&direct_caller, replica),
            person: None,
            from,
            via: None,
            kind: kind(&direct_caller),
        },
    }
}

fn kind(caller: &Caller) -> CallerKind {
    match caller {
        Caller::LocalOperator => CallerKind::Local,
        Caller::User(_) => CallerKind::User,
        Caller::Node(_) => CallerKind::Node,
        Caller::Anonymous => CallerKind::Unauthenticated,
    }
}

fn name(caller: &Caller, replica: &StateReplica) -> String {
    match caller {
        Caller::LocalOperator => "local".to_owned(),
        Caller::Anonymous => "nobody".to_owned(),
        Caller::Node(identity) => {
            let role = match identity.role {
                Role::Manager => "manager",
                Role::Worker => "worker",
            };
            format!("{role} {}", identity.node)
        }
        Caller::User(identity) => {
            let name = replica.read(|state| state.user(&identity.user).map(|user| user.name.clone()));
            format!("user {} {}", name.as_deref().unwrap_or("(removed)"), identity.user)
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Done,
    Refused,
    Failed,
    /// The caller disconnected before the response. The change may have been made.
    GivenUp,
}

#[derive(Debug, Clone)]
pub struct Record {
    pub at_ms: u64,
    pub who: CallerInfo,
    pub method: &'static str,
    pub what: String,
    /// Name and ID of the object that was changed.
    pub object: Option<String>,
    pub outcome: Outcome,
    /// The error message.
    pub error: Option<String>,
    pub took_ms: u64,
    /// `None` if the call is not a stream.
    pub stream_kind: Option<StreamKind>,
}

#[derive(Serialize)]
struct Line<'a> {
    at: String,
    who: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    from: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    via: Option<&'a str>,
    method: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    what: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<&'a str>,
    result: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    said: Option<&'a str>,
    took_ms: u64,
}

#[derive(Serialize)]
struct Missing<'a> {
    at: String,
    result: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    who: Option<&'a str>,
    count: u64,
    said: &'static str,
}

impl Record {
    /// Whether the rate limit applies to this record. Beyond the limit, records are only counted. A call that
    /// succeeded is never limited. Failures are limited too if the caller has no certificate, because anybody can cause them.
    pub fn is_rate_limited(&self) -> bool {
        match self.who.kind {
            CallerKind::Local => false,
            CallerKind::User | CallerKind::Node => self.outcome == Outcome::Refused,
            CallerKind::Unauthenticated => self.outcome != Outcome::Done,
        }
    }

    /// Whether this record goes to `others.log`. An attacker can cause any number of such records, which must not push the
    /// operators' records out of their file.
    pub fn belongs_to_others_file(&self) -> bool {
        self.who.kind == CallerKind::Node || self.is_rate_limited()
    }

    pub fn line(&self) -> String {
        let line = Line {
            at: rfc3339(self.at_ms),
            who: cut(&self.who.who),
            user: self.who.person.as_deref(),
            from: cut(&self.who.from),
            via: self.who.via.as_deref().map(cut),
            method: self.method,
            what: cut(&self.what),
            object: self.object.as_deref().map(cut),
            result: self.outcome,
            said: self.error.as_deref().map(cut),
            took_ms: self.took_ms,
        };
        json(&line)
    }
}

/// A line that says that `count` lines are missing, and why.
pub fn missing(who: Option<&str>, count: u64, why: &'static str) -> String {
    let line = Missing { at: rfc3339(now_ms()), result: "not_recorded", who: who.map(cut), count, said: why };
    json(&line)
}

/// Escapes control characters, because people read the file with `cat` and `tail`.
fn json(line: &impl Serialize) -> String {
    escape_json(&serde_json::to_string(line).unwrap_or_default())
}

/// The longest prefix of `text` that takes at most `MAX_FIELD_BYTES` in a JSON line.
pub fn cut(text: &str) -> &str {
    let mut bytes = 0;
    for (offset, c) in text.char_indices() {
        bytes += json_len(c);
        if bytes > MAX_FIELD_BYTES {
            return text.get(..offset).unwrap_or(text);
        }
    }
    text
}

/// The longest form of a character in a JSON line, in bytes.
fn json_len(c: char) -> usize {
    match c {
        '"' | '\\' => 2,
        c if is_control_character(c) => r"\u0000".len(),
        c => c.len_utf8(),
    }
}

/// Whether an error is a rejection or a failure.
pub fn outcome(status: &Status) -> Outcome {
    match status.code() {
        Code::PermissionDenied
        | Code::Unauthenticated
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::FailedPrecondition
        | Code::ResourceExhausted => Outcome::Refused,
        _ => Outcome::Failed,
    }
}
