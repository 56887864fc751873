//! Responds to the requests of one connection.

use super::download::{Download, Relay, Source};
use super::{Shared, Transport};
use crate::activity::{Activity, Busy};
use crate::forward::forward;
use crate::routes::Route;
use crate::task::Lease;
use crate::upload::{Upload, UploadEnd};
use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body::Body;
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use swarm_http::{Action, BodyLength, Client, Forward, Rejection, Reply, rewrite_response};
use swarm_model::BackendProtocol;
use tokio::io::AsyncWriteExt;

pub struct Session {
    pub shared: Arc<Shared>,
    pub activity: Arc<Activity>,
    pub client: Client,
    /// The name in the TLS handshake.
    pub server_name: Option<String>,
    pub is_http10: AtomicBool,
    /// The connection continues with this after a 101.
    pub tunnel: Mutex<Option<Tunnel>>,
}

/// A request with its route.
struct Exchange {
    request: Request<Upload>,
    route: Arc<Route>,
    action: Action,
    /// `None` for a request without a body.
    upload_end: Option<UploadEnd>,
    is_http1: bool,
    busy: Busy,
}

impl Session {
    pub fn respond(
        self: &Arc<Self>,
        request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response<Download>, Infallible>> + use<> {
        self.clone().complete(self.route(request))
    }

    fn route(&self, request: Request<Incoming>) -> Exchange {
        let (mut head, body) = request.into_parts();
        let is_http1 = head.version != Version::HTTP_2;
        if head.version == Version::HTTP_10 {
            self.is_http10.store(true, Ordering::Relaxed);
        }
        let table = self.shared.routes.table();
        let mut decision =
            table.router.decide(&mut head, length_of(&body), &self.client, |host| self.is_certified(host));
        if self.activity.group_requests() >= self.shared.limits.max_client_requests
            && matches!(decision.action, Action::Forward(_))
            && !table.router.is_trusted_proxy(&self.client)
        {
            decision.action = Action::Reply(Reply::Rejected(Rejection::TooManyRequests));
        }
        let upload_end = (!body.is_end_stream()).then(UploadEnd::default);
        // A gRPC stream can be idle for any time.
        let may_idle =
            matches!(decision.action, Action::Forward(Forward { protocol: BackendProtocol::H2c, .. }));
        let patience = (!may_idle).then_some(self.shared.limits.stall);
        let upload = upload_end
            .clone()
            .map(|end| Upload::new(body, !is_http1, end, patience, self.activity.begin_upload()));
        Exchange {
            request: Request::from_parts(head, upload.unwrap_or_default()),
            route: table.route(decision.route),
            action: decision.action,
            upload_end,
            is_http1,
            busy: self.activity.begin(),
        }
    }

    fn is_certified(&self, host: &str) -> bool {
        self.server_name
            .as_ref()
            .is_some_and(|name| name == host || self.shared.certificates.is_shared(name, host))
    }

    async fn complete(self: Arc<Self>, exchange: Exchange) -> Result<Response<Download>, Infallible> {
        let Exchange { request, route, action, upload_end, is_http1, busy } = exchange;
        let upload_result = || upload_end.as_ref().map_or(Some(Ok(())), |end| end.get().copied());
        // hyper omits the body of a response to HEAD only in HTTP/1.
        let omits_body = !is_http1 && request.method() == Method::HEAD;
        let mut response = match action {
            Action::Reply(reply) => own_response(reply),
            Action::Forward(how) => {
                let forwarded = forward(&route, request, how, self.shared.limits.hold).await;
                let relayed = forwarded.and_then(|(response, lease)| self.relay(response, lease, how));
                let blame = |rejection| upload_result().and_then(Result::err).unwrap_or(rejection);
                relayed.unwrap_or_else(|rejection| own_response(Reply::Rejected(blame(rejection))))
            }
        };
        if omits_body && let Source::Proxy(text) = response.body_mut() {
            *text = Default::default();
        }
        let status = response.status();
        let is_upload_abandoned = !status.is_success() && upload_result() != Some(Ok(()));
        if is_http1 && !status.is_informational() && (is_upload_abandoned || self.shared.is_draining()) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        route.count(status);
        Ok(response.map(|source| Download::new(source, busy)))
    }

    fn relay(
        &self,
        response: Response<Incoming>,
        lease: Lease,
        how: Forward,
    ) -> Result<Response<Source>, Rejection> {
        let (mut head, body) = response.into_parts();
        rewrite_response(&mut head, how)?;
        if head.status != StatusCode::SWITCHING_PROTOCOLS {
            let relay = Relay::new(body, lease, how.protocol == BackendProtocol::H2c);
            return Ok(Response::from_parts(head, Source::Task(relay)));
        }
        let task = head.extensions.remove().ok_or(Rejection::InvalidResponse)?;
        *self.tunnel.lock() = Some(Tunnel { task, lease, _busy: self.activity.begin() });
        Ok(Response::from_parts(head, Source::Proxy(Default::default())))
    }
}

fn length_of(body: &Incoming) -> BodyLength {
    match body.size_hint().exact() {
        _ if body.is_end_stream() => BodyLength::Empty,
        Some(_) => BodyLength::Known,
        None => BodyLength::Unknown,
    }
}

fn own_response(reply: Reply) -> Response<Source> {
    reply.into_response().map(|text| Source::Proxy(Bytes::from(text.into_owned()).into()))
}

/// A WebSocket between a client and a task.
pub struct Tunnel {
    task: OnUpgrade,
    lease: Lease,
    _busy: Busy,
}

impl Tunnel {
    /// `early`: the bytes that hyper has read beyond the request.
    pub async fn run(self, mut client: Transport, early: Bytes) {
        let Ok(mut task) = self.task.await.map(TokioIo::new) else { return };
        let copy = async {
            task.write_all(&early).await?;
            drop(early);
            tokio::io::copy_bidirectional(&mut client, &mut task).await
        };
        self.lease.task.lost.child_token().run_until_cancelled(copy).await;
    }
}
