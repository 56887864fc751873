//! Serves the control API as the table `control_rpcs` declares it. The handlers are in one file for each kind of object.

pub(crate) mod backup;
mod caller_name;
pub mod catalog;
mod certificate_secrets;
pub(crate) mod certificates;
mod check;
mod check_routes;
mod cluster;
mod cluster_images;
mod drain;
mod endpoint;
mod events;
mod freshness;
mod gates;
mod health;
mod image;
mod job;
mod liveness;
mod lock;
pub mod logins;
mod network;
pub(crate) mod node;
mod notifications;
mod page;
mod policy;
mod policy_counts;
mod rebalance;
mod records;
mod release_commit;
mod release_contents;
mod release_progress;
mod releases;
mod rollback_help;
mod root;
mod route_logins;
mod route_logs;
mod route_traffic;
mod routes;
mod secrets_and_configs;
mod service;
mod service_data;
mod service_gates;
mod service_list;
mod service_warnings;
mod state_copy;
mod stats;
mod task;
mod task_list;
mod token;
mod user;
mod volume;

use crate::access::{ApiListener, Authorized, Method};
use crate::audit::{AuditObject, AuditRule};
use crate::rpc::streams::backups;
use crate::rpc::{ManagerContext, Records};
use backup::BackupStream;
use caller_name::CallerName;
use events::EventStream;
use freshness::{Freshness, Staleness};
use std::sync::Arc;
use swarm_proto::ACCEPT_STALE;
use swarm_proto::v1::control_server::Control;
use swarm_proto::v1::*;
use tonic::{Request, Response, Status, Streaming};

pub use cluster::{ca_digest, no_cluster};
pub use liveness::{GossipReport, GossipView, LocalGossip};

/// The control API, for TCP 2377 and for the local socket.
#[derive(Clone)]
pub struct ControlService {
    ctx: Arc<ManagerContext>,
    listener: ApiListener,
}

/// An admitted call, as its handler gets it.
struct Call<'a, R> {
    ctx: &'a Arc<ManagerContext>,
    permit: Authorized<R>,
    object: AuditObject,
    caller_name: CallerName,
}

impl ControlService {
    pub fn new(ctx: Arc<ManagerContext>, listener: ApiListener) -> Self {
        Self { ctx, listener }
    }

    /// Authorizes the caller, and then waits until the records are as current as the method needs them.
    async fn admit<R>(
        &self,
        method: Method,
        freshness: Freshness,
        request: Request<R>,
    ) -> Result<(Authorized<R>, Staleness), Status> {
        let accepts_stale = request.metadata().contains_key(ACCEPT_STALE);
        let records = freshness.authorizing_records(accepts_stale);
        let permit = self.ctx.access.admit_by(records, self.listener, method, request).await?.permit;
        let staleness = freshness.wait(&self.ctx, self.listener, accepts_stale).await?;
        if records == Records::LastKnown {
            // The quorum may have returned during the wait, and brought the caller's removal.
            self.ctx.access.recheck(&permit)?;
        }
        Ok((permit, staleness))
    }
}

/// Generates the whole `impl`, because `async_trait` does not see methods that a macro inside of it generates.
macro_rules! serve {
    ($($method:ident $function:ident($request:ty) -> $response:ty {
        roles: $roles:ident, deployer: $deployer:ident, audit: $audit:ident, freshness: $freshness:ident,
        action: $action:literal, handler: |$call:ident| $handler:expr,
    })+) => {
        #[tonic::async_trait]
        impl Control for ControlService {
            type BackupStream = BackupStream;
            type WatchEventsStream = EventStream;

            $(async fn $function(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                let rule = AuditRule::$audit(request.get_ref());
                let record = self.ctx.audit.open_with(self.listener, Method::$method, &request, rule);
                let object = record.object();
                let caller_name = CallerName::new(record.caller_name(), &request);
                let respond = async {
                    let (permit, staleness) = self.admit(Method::$method, Freshness::$freshness, request).await?;
                    let $call = Call { ctx: &self.ctx, permit, object, caller_name };
                    staleness.respond($handler)
                };
                record.close(respond).await
            })+
        }
    };
}

crate::control_rpcs::control_rpcs!(serve);
