//! Carries out the engine's calls.

use super::call::Call;
use super::labels::protect_joining;
use super::pool::Pool;
use super::restarts::Restarts;
use super::task_addresses::{check_join, explain_rejection};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::sandbox::{self, EndpointRef, WantedEndpoint};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Endpoint, MacAddr, NetworkId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::{Code, Status};

/// How long an endpoint's IPv6 address is kept for the engine, which asks for it right after the IPv4 address.
const SECOND_REQUEST_WAIT: Duration = Duration::from_secs(2);
/// While no manager is reached, a request for an address is refused at once if another request was refused less than this time ago.
const REFUSE_AT_ONCE: Duration = Duration::from_secs(10);

/// Carries out calls, and remembers what is needed between them.
pub(super) struct PluginHandler {
    host: Arc<WorkerContext>,
    restarts: Arc<Restarts>,
    /// Only one endpoint at a time gets two addresses, because the engine's request for the second address does not say which endpoint it
    /// is for.
    dual_stack_lock: Arc<Semaphore>,
    pending_ipv6: Mutex<Option<PendingIpv6>>,
    /// When the engine was last refused something that it may get later.
    refused_at: Mutex<Option<Instant>>,
}

struct PendingIpv6 {
    network: NetworkId,
    /// The IPv4 address that the engine has received for this endpoint.
    ipv4: IpAddr,
    address: ipnet::IpNet,
    _permit: OwnedSemaphorePermit,
}

impl PluginHandler {
    pub(super) fn new(host: Arc<WorkerContext>, restarts: Arc<Restarts>) -> Arc<Self> {
        Arc::new(Self {
            host,
            restarts,
            dual_stack_lock: Arc::new(Semaphore::new(1)),
            pending_ipv6: Mutex::new(None),
            refused_at: Mutex::new(None),
        })
    }

    /// Remembers that a container was refused something, and that it may be started again after this time.
    pub(super) fn note_refusal(&self, again: Duration) {
        *self.refused_at.lock() = Some(Instant::now());
        self.host.engine.refusals.send_replace(again);
    }

    /// Carries out a call to its end, even if the engine no longer waits for the answer.
    pub(super) async fn finish(self: &Arc<Self>, call: Call) -> Result<Value, WorkerError> {
        let handler = self.clone();
        self.host.tasks.finish(async move { handler.carry_out(call).await }).await
    }

    async fn carry_out(self: &Arc<Self>, call: Call) -> Result<Value, WorkerError> {
        let host = self.host.clone();
        match call {
            Call::Answer(value) => Ok(value),
            Call::RequestAddress { pool, address } if pool.subnet.addr().is_ipv4() => {
                self.give_ipv4(pool, address).await
            }
            Call::RequestAddress { pool, address } => self.give_ipv6(pool, address).await,
            Call::ReleaseAddress { address } => {
                sandbox::release_endpoint(host, EndpointRef::ByAddress(address)).await;
                Ok(json!({}))
            }
            Call::CreateEndpoint { endpoint, address, mac, mac_option } => {
                self.create(endpoint, address, mac, mac_option).await
            }
            Call::Join { network, endpoint, key } => self.join(&network, endpoint, key).await,
            Call::Leave { endpoint } => {
                sandbox::release_interface(host, endpoint).await;
                Ok(json!({}))
            }
            Call::DeleteEndpoint { endpoint } => {
                sandbox::release_endpoint(host, EndpointRef::ById(endpoint)).await;
                Ok(json!({}))
            }
        }
    }

    async fn give_ipv4(self: &Arc<Self>, pool: Pool, ip: Option<IpAddr>) -> Result<Value, WorkerError> {
        if let Some(ip) = ip.map(|ip| self.host.task_board.stand_ins.resolve(pool.network, ip))
            && let Some(endpoint) = sandbox::task_endpoint(&self.host, pool.network, ip)
        {
            sandbox::hand_out(&self.host, &endpoint, ip).await?;
            return self.answer_ipv4(pool.network, &endpoint).await;
        }
        // A starting engine requests addresses for one container after the other, and answers no other requests in the meantime. So
        // without a manager, only the first request waits for its timeout, and the others fail at once. The containers are started later.
        let no_session_reason = self.host.cluster.managers.no_session_reason();
        let has_session = no_session_reason.is_empty();
        let has_just_refused = self.refused_at.lock().is_some_and(|at| at.elapsed() < REFUSE_AT_ONCE);
        if !has_session && has_just_refused {
            return Err(WorkerError::Unavailable(no_session_reason));
        }
        let wanted = WantedEndpoint { network: pool.network.to_string(), ip, ..WantedEndpoint::default() };
        let endpoint = match self.reserve(wanted).await {
            Ok(endpoint) => endpoint,
            Err(e) => return Err(explain_rejection(&self.host, ip, e).await),
        };
        self.answer_ipv4(pool.network, &endpoint).await
    }

    async fn answer_ipv4(
        self: &Arc<Self>,
        network: NetworkId,
        endpoint: &Endpoint,
    ) -> Result<Value, WorkerError> {
        let given = ipv4_of(endpoint);
        let given = given.ok_or_else(|| WorkerError::Internal("the endpoint has no IPv4 address".into()))?;
        if let Some(ipv6) = ipv6_of(endpoint) {
            self.keep_ipv6(network, given.addr(), ipv6).await;
        }
        Ok(address_response(given))
    }

    /// Reserves an endpoint. If the node takes no new containers, the request may still be for one that has run before. The engine says only
    /// later which container it is for, so `join` checks that.
    async fn reserve(&self, wanted: WantedEndpoint) -> Result<Endpoint, WorkerError> {
        let refused = match sandbox::reserve_endpoint(self.host.clone(), wanted.clone(), None).await {
            Err(WorkerError::Refused(refused)) if refused.code() == Code::FailedPrecondition => refused,
            reserved => return reserved,
        };
        if !self.restarts.are_possible().await {
            return Err(WorkerError::Refused(refused));
        }
        let refused_if_new = Some(refused.message().to_owned());
        sandbox::reserve_endpoint(self.host.clone(), wanted, refused_if_new).await
    }

    /// Keeps an endpoint's IPv6 address for the engine's next request. No other endpoint may get two addresses until then.
    async fn keep_ipv6(self: &Arc<Self>, network: NetworkId, ipv4: IpAddr, address: ipnet::IpNet) {
        let acquiring = self.dual_stack_lock.clone().acquire_owned();
        let Ok(Ok(permit)) = tokio::time::timeout(SECOND_REQUEST_WAIT * 2, acquiring).await else { return };
        *self.pending_ipv6.lock() = Some(PendingIpv6 { network, ipv4, address, _permit: permit });
        let handler = self.clone();
        self.host.tasks.spawn(async move {
            tokio::time::sleep(SECOND_REQUEST_WAIT).await;
            // If the engine has not asked for the address, this drops the permit, and the next endpoint gets its turn.
            handler.pending_ipv6.lock().take_if(|pending| pending.address == address);
        });
    }

    async fn give_ipv6(&self, pool: Pool, requested: Option<IpAddr>) -> Result<Value, WorkerError> {
        let pending = self.pending_ipv6.lock().take_if(|pending| pending.network == pool.network);
        let Some(PendingIpv6 { ipv4, address: reserved, .. }) = pending else {
            return Err(WorkerError::Precondition(
                "an IPv6 address was requested before an IPv4 address; start the container again".into(),
            ));
        };
        if requested.is_none_or(|ip| ip == reserved.addr()) {
            return Ok(address_response(reserved));
        }
        let wanted = WantedEndpoint { ip: Some(ipv4), second_ip: requested, ..WantedEndpoint::default() };
        let endpoint = sandbox::replace_endpoint(self.host.clone(), ipv4, wanted).await?;
        let chosen = ipv6_of(&endpoint);
        chosen
            .map(address_response)
            .ok_or_else(|| WorkerError::Internal("the endpoint has no IPv6 address".into()))
    }

    async fn create(
        &self,
        endpoint: String,
        address: IpAddr,
        mac: Option<MacAddr>,
        mac_option: Option<MacAddr>,
    ) -> Result<Value, WorkerError> {
        // Engines since 28 request no IPv6 address for a container that has disabled IPv6. The next endpoint need not wait for that.
        self.pending_ipv6.lock().take_if(|pending| pending.ipv4 == address);
        let given =
            sandbox::confirm_endpoint(self.host.clone(), address, endpoint, mac.or(mac_option)).await?;
        // The engine reports an error if the answer repeats a MAC address that the engine has chosen itself.
        Ok(match mac {
            Some(_) => json!({ "Interface": {} }),
            None => json!({ "Interface": { "MacAddress": given.to_string() } }),
        })
    }

    async fn join(&self, network: &str, endpoint: String, key: PathBuf) -> Result<Value, WorkerError> {
        let refused_if_new = sandbox::refused_if_new(&self.host, &EndpointRef::ById(endpoint.clone()));
        if let Some(refusal) = refused_if_new
            && !self.restarts.include(network, &endpoint).await
        {
            return Err(Status::failed_precondition(refusal).into());
        }
        check_join(&self.host, network, &endpoint).await?;
        protect_joining(&self.host, &self.restarts, network, &endpoint).await?;
        let name = sandbox::make_interface(self.host.clone(), endpoint, key).await?;
        // No gateway is returned, so the engine's own bridge leads to the external network and carries the ports
        // published with `-p`.
        Ok(json!({ "InterfaceName": { "SrcName": name, "DstPrefix": "eth" } }))
    }
}

fn ipv4_of(endpoint: &Endpoint) -> Option<ipnet::IpNet> {
    endpoint.addresses.iter().copied().find(|net| net.addr().is_ipv4())
}

fn ipv6_of(endpoint: &Endpoint) -> Option<ipnet::IpNet> {
    endpoint.addresses.iter().copied().find(|net| net.addr().is_ipv6())
}

fn address_response(net: ipnet::IpNet) -> Value {
    json!({ "Address": net.to_string(), "Data": {} })
}
