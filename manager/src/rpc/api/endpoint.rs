//! Lists endpoints.

use crate::rpc::ManagerContext;
use swarm_proto::v1;

pub fn list(ctx: &ManagerContext) -> v1::ListEndpointsResponse {
    let endpoints = ctx.replica.read(|state| state.endpoints().map(Into::into).collect());
    v1::ListEndpointsResponse { endpoints }
}
