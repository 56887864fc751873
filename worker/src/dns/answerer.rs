//! Answers the queries of one sandbox, from any transport.

use super::forward::{EngineClient, ForwardTo, MAX_QUERIES_PER_SANDBOX};
use super::message::{ClientQuery, QueryAction, Transport, answer_query, asked_name, failure};
use super::service::NameService;
use super::turns::Turns;
use std::sync::Arc;
use swarm_model::SandboxId;
use swarm_overlay::dns::{Directory, Questioner};
use tokio::sync::Semaphore;

pub(crate) struct Answerer {
    service: Arc<NameService>,
    sandbox: SandboxId,
    turns: Turns,
    free_slots: Semaphore,
}

impl Answerer {
    pub(crate) fn new(service: Arc<NameService>, sandbox: SandboxId) -> Self {
        Self {
            service,
            sandbox,
            turns: Turns::default(),
            free_slots: Semaphore::new(MAX_QUERIES_PER_SANDBOX),
        }
    }

    /// Answers a query from a datagram; `None` if it is not a query.
    pub(crate) async fn answer(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.respond(ClientQuery { bytes, transport: Transport::Udp }).await
    }

    pub(super) async fn respond(&self, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        match self.decide(query) {
            QueryAction::Reply(bytes) => Some(bytes),
            QueryAction::Forward => self.forward(query).await,
            QueryAction::Drop => None,
        }
    }

    pub(super) fn decide(&self, query: ClientQuery<'_>) -> QueryAction {
        let is_container = self.service.engines.lock().contains_key(&self.sandbox);
        let domains = is_container.then(|| self.service.forwarder.resolvers.upstreams().search_first.clone());
        let from = Questioner {
            sandbox: self.sandbox,
            engine_domains: domains.as_deref(),
            turn: &|name, kind| self.turns.next(name, kind),
        };
        let directory = self.service.directory.read();
        let action =
            answer_query(query.bytes, query.transport, |name, kind| directory.answer(&from, name, kind));
        self.service.count(&action);
        action
    }

    pub(super) async fn forward(&self, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        match self.next_server(query) {
            Some(server) => self.service.forwarder.ask(query, &self.free_slots, &server).await,
            None => failure(query.bytes),
        }
    }

    fn next_server(&self, query: ClientQuery<'_>) -> Option<ForwardTo> {
        let resolvers = self.service.forwarder.resolvers.last_named();
        let directory = self.service.directory.read();
        let leads_outside = directory.lead_outside(directory.host().networks(self.sandbox));
        let Some(engine) = self.engine(&directory, leads_outside) else {
            return leads_outside.then_some(ForwardTo::Host);
        };
        let order = directory.forward_order(self.sandbox, &asked_name(query.bytes), &resolvers.named);
        Some(ForwardTo::Engine(engine, order))
    }

    fn engine(&self, directory: &Directory, leads_outside: bool) -> Option<EngineClient> {
        if let Some(server) = self.service.engines.lock().get(&self.sandbox) {
            return Some(EngineClient::Docker { server: server.clone(), leads_outside });
        }
        let aardvark = directory.host().podman_networks(self.sandbox)?.forwarder()?;
        self.service.aardvarks.lock().get(&(self.sandbox, aardvark)).cloned().map(EngineClient::Aardvark)
    }
}
