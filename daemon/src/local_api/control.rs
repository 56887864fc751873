//! Serves the control API on the local socket. On a host that is not a manager, each call fails with an error that names the
//! managers.

use crate::daemon::Daemon;
use crate::upkeep::lock::wait_until_sealed;
use std::sync::Arc;
use swarm_manager::{BackupStream, EventStream};
use swarm_proto::v1::control_server::Control;
use swarm_proto::v1::*;
use tonic::{Request, Response, Status, Streaming};

/// Looks up the manager for each call, because this host can be promoted or demoted at any time.
pub struct LocalControl(pub Arc<Daemon>);

/// Waits for the work that this host must finish before it responds.
macro_rules! finish {
    (SetLock, $daemon:ident) => {
        wait_until_sealed($daemon).await?
    };
    ($other:ident, $daemon:ident) => {};
}

macro_rules! pass_on {
    ($($method:ident $function:ident($request:ty) -> $response:ty { $($columns:tt)+ })+) => {
        #[tonic::async_trait]
        impl Control for LocalControl {
            type BackupStream = BackupStream;
            type WatchEventsStream = EventStream;

            $(async fn $function(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                let daemon = &self.0;
                let response = daemon.control()?.$function(request).await?;
                finish!($method, daemon);
                Ok(response)
            })+
        }
    };
}

swarm_manager::control_rpcs!(pass_on);
