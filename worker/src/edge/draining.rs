//! Sends new tables to draining proxies, whose held requests and open connections still need tasks.

use swarm_http::RouteTable;
use swarm_proxy::control::ProxyClient;
use tokio::sync::watch;

/// Nothing waits for a draining proxy, so a slow one cannot delay the current proxy.
#[derive(Default)]
pub(super) struct DrainingProxies {
    table: watch::Sender<RouteTable>,
}

impl DrainingProxies {
    /// The proxy gets the later tables, until it exits or fails, or `self` is dropped.
    pub(super) fn add(&self, client: ProxyClient) {
        tokio::spawn(send_tables(client, self.table.subscribe()));
    }

    pub(super) fn set_table(&self, table: &RouteTable) {
        if *self.table.borrow() != *table {
            self.table.send_replace(table.clone());
        }
    }
}

async fn send_tables(mut client: ProxyClient, mut tables: watch::Receiver<RouteTable>) {
    loop {
        let has_table = tokio::select! {
            changed = tables.changed() => changed.is_ok(),
            () = client.closed() => false,
        };
        if !has_table {
            return;
        }
        let table = tables.borrow_and_update().clone();
        if let Err(error) = client.configure(table, None).await {
            tracing::debug!(%error, "a draining HTTP proxy keeps its last table");
            return;
        }
    }
}
