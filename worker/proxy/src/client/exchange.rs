//! Finds the response to one request: it tries other tasks after a failure, and holds the request while there is none.
//!
//! Each try starts from the head that the client has sent, so a held request follows its route to another service or protocol.

use super::download::{Download, Relay, Source};
use super::hold::Hold;
use super::report::Report;
use super::session::{Session, Tunnel};
use crate::activity::Busy;
use crate::inbound::Inbound;
use crate::login::PasswordCheck;
use crate::outcome::Outcome;
use crate::task::{Lease, SendError, Task};
use crate::upload::{Upload, UploadEnd};
use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version, request};
use std::sync::Arc;
use swarm_http::{Action, Arrival, Cause, Forward, Lifetime, Rejection, Reply, rewrite_response};
use swarm_model::BackendProtocol;

/// A request that crashes its task must not reach all of them.
const MAX_REPEATS: u32 = 2;
const NO_TASK: Failure = Failure::Unsent(Cause::Rejected(Rejection::NoTask));

pub struct Exchange {
    session: Arc<Session>,
    head: request::Parts,
    upload: Upload,
    /// `None` for a request without a body.
    upload_end: Option<UploadEnd>,
    /// The client's address had too many requests when this one arrived.
    is_excessive: bool,
    hold: Hold,
    repeats: u32,
    /// A stopping task gets one try.
    was_late_read: bool,
    /// The last try used a table with this version.
    login_version: usize,
    report: Report,
    busy: Busy,
}

enum Failure {
    Final(Cause),
    /// No task has received the request.
    Unsent(Cause),
    Repeatable,
    /// The request is tried again if its password is right.
    Unverified(Box<PasswordCheck>),
}

impl Exchange {
    pub fn new(session: Arc<Session>, head: request::Parts, body: Inbound) -> Box<Self> {
        let Session { shared, activity, client, .. } = &*session;
        let table = shared.routes.table();
        let outcome = Outcome::new(table.router.user_address(client, &head.headers), &head);
        let upload = Upload::new(body, activity, shared.limits.linger);
        Box::new(Self {
            head,
            upload_end: upload.end(),
            upload,
            is_excessive: activity.group_requests() >= shared.limits.max_client_requests
                && !table.router.is_trusted_proxy(client),
            hold: Hold::new(shared.limits.hold),
            repeats: 0,
            was_late_read: false,
            login_version: 0,
            report: Report::new(outcome, table.route(None)),
            busy: activity.begin(),
            session,
        })
    }

    pub async fn respond(mut self: Box<Self>) -> Response<Download> {
        let cause = loop {
            match self.try_once().await {
                Ok(response) => return self.finish(response),
                Err(Failure::Final(cause)) => break cause,
                Err(Failure::Repeatable) => self.repeats += 1,
                Err(Failure::Unverified(check)) => {
                    if let Err(reply) = Box::pin(check.run()).await {
                        let response = self.reply(reply);
                        return self.finish(response);
                    }
                }
                Err(Failure::Unsent(cause)) => {
                    // A client that gives up now does so because of the site.
                    self.report.outcome.cause = Some(cause);
                    // Few requests wait, so the box keeps the future of the others small.
                    if let Err(cause) = Box::pin(self.hold.until_next_try(&self.report.route, cause)).await {
                        break cause;
                    }
                }
            }
        };
        let cause = self.upload_result().and_then(Result::err).unwrap_or(cause);
        let response = self.reply(Reply::Rejected(cause.rejection()));
        self.report.outcome.cause = Some(cause);
        self.finish(response)
    }

    async fn try_once(&mut self) -> Result<Response<Source>, Failure> {
        let mut head = self.head.clone();
        let how = match self.decide(&mut head)? {
            // The route is missing for a moment while it moves to another service.
            Action::Reply(Reply::Rejected(Rejection::NoRoute))
                if self.hold.has_begun() || self.repeats > 0 =>
            {
                return Err(NO_TASK);
            }
            Action::Reply(reply) => return Ok(self.reply(reply)),
            Action::Forward(_) if self.is_excessive => {
                return Ok(self.reply(Reply::Rejected(Rejection::TooManyRequests)));
            }
            Action::Forward(how) => how,
        };
        let (task, arrival) = self.pick(how).ok_or(NO_TASK)?;
        if !self.session.shared.routes.has_login_version(self.login_version) {
            return Err(NO_TASK);
        }
        self.report.outcome.task = Some(task.address);
        self.report.outcome.cause = Some(Cause::ClientLeft);
        // A gRPC stream can be idle for any time.
        self.upload
            .set_patience((how.protocol != BackendProtocol::H2c).then_some(self.session.shared.limits.stall));
        let request = Request::from_parts(head, std::mem::take(&mut self.upload));
        match task.send(request, how, arrival).await {
            Ok((response, lease)) => self.relay(response, lease, how),
            Err(SendError::Unsent(upload, cause)) => {
                self.upload = upload;
                Err(Failure::Unsent(cause))
            }
            Err(SendError::Broken(_)) if arrival == Arrival::LateRead => Err(NO_TASK),
            Err(SendError::Broken(_)) if how.is_repeatable && self.repeats < MAX_REPEATS => {
                Err(Failure::Repeatable)
            }
            Err(SendError::Broken(cause)) => Err(Failure::Final(cause)),
        }
    }

    fn pick(&mut self, how: Forward) -> Option<(Arc<Task>, Arrival)> {
        let route = &self.report.route;
        if let Some(target) = route.pick(self.report.outcome.task) {
            return Some((target, Arrival::Ordinary));
        }
        let is_read = how.is_repeatable && self.head.method.is_safe();
        if let Some(task) = route.pick_for_late_read().filter(|_| is_read && !self.was_late_read) {
            self.was_late_read = true;
            return Some((task, Arrival::LateRead));
        }
        Some((route.pick_for_overflow(&self.session.shared.limits)?, Arrival::Ordinary))
    }

    fn decide(&mut self, head: &mut request::Parts) -> Result<Action, Failure> {
        let session = &self.session;
        let table = session.shared.routes.table();
        let decision = table
            .router
            .decide(head, self.upload.length(), &session.client, |host| session.is_certified(host));
        if decision.route.is_some() {
            self.report.route = table.route(decision.route);
        }
        self.login_version = table.login_version;
        let Some(login) = decision.login else { return Ok(decision.action) };
        match table.logins.begin(&login) {
            Ok(None) => Ok(decision.action),
            Ok(Some(check)) => Err(Failure::Unverified(Box::new(check))),
            Err(rejection) => Ok(Action::Reply(login.reply(rejection))),
        }
    }

    fn reply(&mut self, reply: Reply) -> Response<Source> {
        self.report.outcome.cause = match reply {
            Reply::Rejected(rejection) => Some(Cause::Rejected(rejection)),
            Reply::Prompt(_) => Some(Cause::Rejected(Rejection::Unauthorized)),
            _ => None,
        };
        let (head, text) = reply.into_response().into_parts();
        let body = if self.head.method == Method::HEAD { Bytes::new() } else { text.into_owned().into() };
        Response::from_parts(head, Source::Proxy(body.into()))
    }

    fn relay(
        &mut self,
        response: Response<Inbound>,
        mut lease: Lease,
        how: Forward,
    ) -> Result<Response<Source>, Failure> {
        let (mut head, body) = response.into_parts();
        rewrite_response(&mut head, how).map_err(Failure::Final)?;
        lease.request.set_lifetime(match lease.request.arrival {
            Arrival::Ordinary => Lifetime::of_response(&self.head.method, &head),
            Arrival::LateRead => Lifetime::of_late_response(&head).ok_or(NO_TASK)?,
        });
        self.report.outcome.cause = matches!(head.status.as_u16(), 502..=504).then_some(Cause::TaskStatus);
        if head.status != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(Response::from_parts(
                head,
                Source::Task(Relay::new(body, lease, self.upload_end.clone())),
            ));
        }
        let task = head.extensions.remove().ok_or(Failure::Final(Cause::UnwantedUpgrade))?;
        *self.session.tunnel.lock() = Some(Tunnel::new(task, lease, self.session.activity.begin()));
        Ok(Response::from_parts(head, Source::Proxy(Default::default())))
    }

    /// `None` while the body is still arriving.
    fn upload_result(&self) -> Option<Result<(), Cause>> {
        self.upload_end.as_ref().map_or(Some(Ok(())), |end| end.get().copied())
    }

    fn finish(mut self, mut response: Response<Source>) -> Response<Download> {
        let status = response.status();
        let is_upload_abandoned = !status.is_success() && self.upload_result() != Some(Ok(()));
        let is_last = is_upload_abandoned || self.session.shared.is_draining();
        if is_last && self.head.version != Version::HTTP_2 && !status.is_informational() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        if self.report.outcome.cause != Some(Cause::ClientLeft) {
            self.report.outcome.status = status.as_u16();
        }
        self.report.note_response();
        response.map(|source| Download::new(source, self.report, self.busy))
    }
}
