//! Serves `docker exec`, `logs`, `stats`, `top`, `inspect` and `cp` for the containers of tasks on other nodes.
//!
//! This host's engine comes first: only a container that it does not have is looked up in the cluster. The node gets a typed operation,
//! never the client's request.

mod call;
mod exec;
mod exec_table;
mod lookup;
mod own_task;
mod route;

pub use exec_table::ExecTable;
pub use own_task::{TaskAudit, describe_own_task_access};

use crate::arrivals::Arrival;
use crate::error::ApiError;
use crate::handlers::Api;
use crate::head::Head;
use crate::relay::closed;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use exec::Attachment;
use exec_table::RemoteExec;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use lookup::RemoteContainer;
use parking_lot::Mutex;
use route::{ContainerAction, ExecAction, RemoteRoute};
use std::convert::Infallible;
use std::io::{self, Cursor};
use std::os::fd::AsFd;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, join};
use tokio::net::UnixStream;
use tonic::Status;

/// An error in the body aborts the response, so that the client does not take it for complete.
type RemoteResponse = Response<UnsyncBoxBody<Bytes, Status>>;

enum Subject {
    Container(RemoteContainer, ContainerAction),
    Exec(Arc<RemoteExec>, ExecAction),
}

pub struct RemoteRequest {
    api: Arc<Api>,
    execs: Arc<ExecTable>,
    subject: Subject,
    /// A command that takes over the connection after the response.
    attachment: Mutex<Option<Attachment>>,
}

impl RemoteRequest {
    /// `None` if the request is not about a container on another node.
    pub async fn find(api: &Arc<Api>, execs: &Arc<ExecTable>, head: &Head) -> Option<Self> {
        let subject = match route::route(&head.method, &head.target)? {
            RemoteRoute::Container(reference, action) => {
                Subject::Container(lookup::find(api, &reference).await?, action)
            }
            RemoteRoute::Exec(id, action) => Subject::Exec(execs.get(&id)?, action),
        };
        Some(Self { api: api.clone(), execs: execs.clone(), subject, attachment: Mutex::default() })
    }

    pub async fn serve(&self, client: UnixStream, head: Head, arrival: &Arrival) -> io::Result<()> {
        let socket = client.as_fd().try_clone_to_owned()?;
        let (reader, writer) = client.into_split();
        let io = TokioIo::new(join(Cursor::new(head.into_bytes()).chain(reader), writer));
        let service = service_fn(|request| {
            let responding = self.respond(request, arrival);
            async move { Ok::<_, Infallible>(responding.await) }
        });
        let connection = http1::Builder::new().half_close(true).serve_connection(io, service).with_upgrades();
        let serving = async {
            connection.await.map_err(io::Error::other)?;
            let attachment = self.attachment.lock().take();
            match attachment {
                Some(attachment) => attachment.carry().await,
                None => Ok(()),
            }
        };
        tokio::select! {
            result = serving => result,
            () = closed(&socket) => Ok(()),
        }
    }

    async fn respond(&self, request: Request<Incoming>, arrival: &Arrival) -> RemoteResponse {
        let mut response =
            self.handle(request, arrival).await.unwrap_or_else(|error| whole(response::error(&error)));
        // The next request may need another route.
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        response::with_server(response, &self.api.engine.facts().await)
    }

    async fn handle(
        &self,
        mut request: Request<Incoming>,
        arrival: &Arrival,
    ) -> Result<RemoteResponse, ApiError> {
        let (calls, offer) = (&self.api.calls, self.api.engine.facts().await.offer);
        offer.check(crate::version::split(request.uri().path()).0)?;
        match &self.subject {
            Subject::Container(container, ContainerAction::Call(kind)) => {
                arrival.complete();
                call::respond(calls, container, kind.clone()?, request).await
            }
            Subject::Container(container, ContainerAction::CreateExec) => {
                let body = ApiRequest::read(request, arrival, offer).await?.body;
                exec::create(calls, &self.execs, container, &body).await.map(whole)
            }
            Subject::Exec(command, ExecAction::Start) => {
                let upgrade = request.extensions_mut().remove();
                let request = ApiRequest::read(request, arrival, offer).await?;
                let (response, attachment) = exec::start(calls, command, &request, upgrade).await?;
                *self.attachment.lock() = attachment;
                Ok(whole(response))
            }
            Subject::Exec(command, ExecAction::Resize(size)) => {
                command.size.send_replace(Some(size.clone()?));
                Ok(whole(response::empty(hyper::StatusCode::OK)))
            }
            Subject::Exec(command, ExecAction::Inspect) => Ok(whole(response::ok(&command.describe()))),
        }
    }
}

fn whole(response: ApiResponse) -> RemoteResponse {
    response.map(|body| body.map_err(|never| match never {}).boxed_unsync())
}
