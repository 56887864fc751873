//! Makes the same gRPC calls that `swarmctl` sends to the local socket, but inside the daemon. So permissions, the audit log and managers
//! that cannot answer yet are handled in one place.

use crate::catalog::Catalog;
use crate::error::ApiError;
use crate::filter::resolve;
use crate::node_role::require_manager;
use std::convert::Infallible;
use swarm_model::SecretOrConfigKind;
use swarm_proto::stream::{Frame, Stream};
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::local_client::LocalClient;
use swarm_proto::v1::streams_client::StreamsClient;
use swarm_proto::v1::{self as pb};
use swarm_proto::{MAX_WHOLE_BYTES, all_pages};
use tokio::net::UnixStream;
use tonic::body::Body;
use tonic::transport::server::Connected;
use tonic::{Code, Status};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

/// Handles gRPC requests inside this process.
pub type LocalCalls = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The cluster's networks that this host knows.
pub struct KnownNetworks {
    pub networks: Vec<pb::Network>,
    /// True if the cluster has no others, which only a manager with a quorum knows.
    pub is_complete: bool,
}

#[derive(Clone)]
pub struct Calls {
    local: LocalCalls,
    /// If set, the lists come from here.
    catalog: Option<Catalog>,
}

impl Calls {
    /// Adds the client's identity to each call, so that the audit log can name the client.
    pub fn of(calls: &LocalCalls, client: &UnixStream) -> Self {
        let caller = client.connect_info();
        let with_caller = move |mut request: http::Request<Body>| {
            request.extensions_mut().insert(caller.clone());
            request
        };
        Self { local: LocalCalls::new(calls.clone().map_request(with_caller)), catalog: None }
    }

    /// Reads only the catalog. All other calls fail.
    pub fn read_only(catalog: Catalog) -> Self {
        let deny = |_: http::Request<Body>| async {
            Ok(Status::permission_denied("this socket is read-only").into_http())
        };
        Self { local: LocalCalls::new(tower::service_fn(deny)), catalog: Some(catalog) }
    }

    /// Checks that this host can list the cluster's objects.
    pub async fn require_lists(&self) -> Result<(), ApiError> {
        if self.catalog.is_some() { Ok(()) } else { require_manager(&self.info().await?) }
    }

    pub fn local(&self) -> LocalClient<LocalCalls> {
        LocalClient::new(self.local.clone()).max_decoding_message_size(MAX_WHOLE_BYTES)
    }

    pub fn control(&self) -> ControlClient<LocalCalls> {
        ControlClient::new(self.local.clone()).max_decoding_message_size(MAX_WHOLE_BYTES)
    }

    pub async fn open_stream(
        &self,
        open: pb::StreamOpen,
    ) -> Result<(pb::StreamOpened, Stream), tonic::Status> {
        let mut streams = StreamsClient::new(self.local.clone());
        Stream::call(Frame::Open(open), |frames| streams.open_stream(frames)).await?.opened().await
    }

    pub async fn info(&self) -> Result<pb::InfoResponse, ApiError> {
        Ok(self.local().info(pb::InfoRequest {}).await?.into_inner())
    }

    pub async fn cluster(&self) -> Result<pb::GetClusterResponse, ApiError> {
        Ok(self.control().get_cluster(pb::GetClusterRequest {}).await?.into_inner())
    }

    pub async fn nodes(&self) -> Result<Vec<pb::Node>, ApiError> {
        if let Some(catalog) = &self.catalog {
            return Ok(catalog.nodes("").await?);
        }
        Ok(self.control().list_nodes(pb::ListNodesRequest {}).await?.into_inner().nodes)
    }

    /// The nodes among which `reference` can be resolved, and the root CA's certificate, which the catalog does not have.
    pub async fn nodes_and_root(&self, reference: &str) -> Result<(Vec<pb::Node>, String), ApiError> {
        if let Some(catalog) = &self.catalog {
            return Ok((catalog.nodes(reference).await?, String::new()));
        }
        let cluster = self.cluster().await?.cluster.unwrap_or_default();
        Ok((self.nodes().await?, cluster.root_ca_cert))
    }

    pub async fn join_token(&self, role: pb::Role) -> Result<String, ApiError> {
        let request = pb::GetJoinTokenRequest { role: role.into() };
        Ok(self.control().get_join_token(request).await?.into_inner().token)
    }

    /// One page of all services. The first one has the empty token.
    pub async fn service_page(&self, page: String) -> Result<pb::ListServicesResponse, ApiError> {
        let request = pb::ListServicesRequest { reference: String::new(), page: Some(page) };
        Ok(self.list_services(request).await?)
    }

    async fn list_services(
        &self,
        request: pb::ListServicesRequest,
    ) -> Result<pb::ListServicesResponse, Status> {
        match &self.catalog {
            Some(catalog) => catalog.services(request).await,
            None => Ok(self.control().list_services(request).await?.into_inner()),
        }
    }

    /// Keeps only what `summarize` returns of each service, because all specs together can be large.
    pub async fn services<T>(&self, summarize: impl Fn(pb::Service) -> T) -> Result<Vec<T>, ApiError> {
        let (mut all, mut page) = (Vec::new(), String::new());
        loop {
            let pb::ListServicesResponse { services, next_page } = self.service_page(page).await?;
            all.extend(services.into_iter().map(&summarize));
            if next_page.is_empty() {
                return Ok(all);
            }
            page = next_page;
        }
    }

    pub async fn service(&self, reference: &str) -> Result<pb::Service, ApiError> {
        if let Some(found) = self.find_service(reference).await? {
            return Ok(found);
        }
        // Docker uses a different status code for a reference that matches several services.
        let all = self.services(|service| (service.id, service.name)).await?;
        let (id, _) = resolve(&all, "service", reference, |(id, name)| (id, name))?;
        self.find_service(id).await?.ok_or_else(|| ApiError::not_found("service", reference))
    }

    async fn find_service(&self, reference: &str) -> Result<Option<pb::Service>, ApiError> {
        let request = pb::ListServicesRequest { reference: reference.to_owned(), page: None };
        match self.list_services(request).await {
            Ok(response) => Ok(response.services.into_iter().next()),
            Err(status) if status.code() == Code::NotFound => Ok(None),
            Err(status) => Err(status.into()),
        }
    }

    /// All secrets or all configs, or the one that `reference` names.
    pub async fn files(
        &self,
        kind: SecretOrConfigKind,
        reference: &str,
    ) -> Result<Vec<pb::ServiceFile>, ApiError> {
        let wanted = pb::SecretOrConfigKind::from(kind).into();
        let request = pb::ListFilesRequest { kind: wanted, reference: reference.to_owned() };
        match self.control().list_files(request).await {
            Ok(response) => Ok(response.into_inner().files),
            // Search the whole list for the reference, as `service` does.
            Err(status) if status.code() == Code::NotFound && !reference.is_empty() => {
                let all = Box::pin(self.files(kind, "")).await?;
                let found = resolve(&all, kind.as_str(), reference, |file| (&file.id, &file.name))?;
                Ok(vec![found.clone()])
            }
            Err(status) => Err(status.into()),
        }
    }

    pub async fn file(&self, kind: SecretOrConfigKind, reference: &str) -> Result<pb::ServiceFile, ApiError> {
        let found = self.files(kind, reference).await?.into_iter().next();
        found.ok_or_else(|| ApiError::not_found(kind.as_str(), reference))
    }

    pub async fn tasks(&self, request: pb::ListTasksRequest) -> Result<pb::ListTasksResponse, ApiError> {
        all_pages(request, |page| self.task_page(page)).await
    }

    pub async fn task_page(&self, request: pb::ListTasksRequest) -> Result<pb::ListTasksResponse, ApiError> {
        if let Some(catalog) = &self.catalog {
            return Ok(catalog.tasks(request).await?);
        }
        Ok(self.control().list_tasks(request).await?.into_inner())
    }

    /// Outside of a cluster, the list is empty.
    pub async fn networks(&self) -> Result<KnownNetworks, ApiError> {
        if let Some(catalog) = &self.catalog {
            return Ok(KnownNetworks { networks: catalog.networks().await?, is_complete: true });
        }
        // Only a manager answers this call, and only while it has a quorum.
        if let Ok(response) = self.control().list_networks(pb::ListNetworksRequest {}).await {
            return Ok(KnownNetworks { networks: response.into_inner().networks, is_complete: true });
        }
        let request = pb::ListLocalNetworksRequest { own: false };
        let on_host = match self.local().list_local_networks(request).await {
            Ok(response) => response.into_inner().networks,
            Err(status) if status.code() == Code::Unavailable => Vec::new(),
            Err(status) => return Err(status.into()),
        };
        let of_cluster = on_host.into_iter().filter(|listed| listed.scope == "swarm");
        Ok(KnownNetworks {
            networks: of_cluster.filter_map(|listed| listed.network).collect(),
            is_complete: false,
        })
    }
}
