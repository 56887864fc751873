//! Reads the catalog: the redacted lists that managers give to a node for its read-only socket.

use swarm_proto::v1::read_catalog_request::List;
use swarm_proto::v1::{self as pb};
use tonic::Status;
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

/// Sends each request of one client to a manager, and fills in the client's task.
#[derive(Clone)]
pub struct Catalog(pub BoxCloneSyncService<pb::ReadCatalogRequest, pb::ReadCatalogResponse, Status>);

impl Catalog {
    async fn read(&self, list: List) -> Result<pb::ReadCatalogResponse, Status> {
        self.0.clone().oneshot(pb::ReadCatalogRequest { list: Some(list), task: String::new() }).await
    }

    pub(crate) async fn services(
        &self,
        request: pb::ListServicesRequest,
    ) -> Result<pb::ListServicesResponse, Status> {
        Ok(self.read(List::Services(request)).await?.services.unwrap_or_default())
    }

    pub(crate) async fn tasks(&self, request: pb::ListTasksRequest) -> Result<pb::ListTasksResponse, Status> {
        Ok(self.read(List::Tasks(request)).await?.tasks.unwrap_or_default())
    }

    /// One node if `reference` is its ID, and otherwise all nodes.
    pub(crate) async fn nodes(&self, reference: &str) -> Result<Vec<pb::Node>, Status> {
        Ok(self.read(List::Nodes(reference.to_owned())).await?.nodes)
    }

    pub(crate) async fn networks(&self) -> Result<Vec<pb::Network>, Status> {
        Ok(self.read(List::Networks(pb::ListNetworksRequest {})).await?.networks)
    }
}
