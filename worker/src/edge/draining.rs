//! Sends new tables to draining proxies, whose held requests and open connections still need tasks.

use crate::helper_process::kill;
use swarm_http::RouteTable;
use swarm_netns::Process;
use swarm_proxy::control::{ControlError, ProxyClient};
use tokio::sync::watch;

/// Nothing waits for a draining proxy, so a slow one cannot delay the current proxy.
#[derive(Default)]
pub(super) struct DrainingProxies {
    table: watch::Sender<RouteTable>,
}

impl DrainingProxies {
    /// The proxy gets the later tables, until it exits or fails, or `self` is dropped.
    pub(super) fn add(&self, client: ProxyClient, process: Option<Process>) {
        tokio::spawn(send_tables(client, process, self.table.subscribe()));
    }

    pub(super) fn set_table(&self, table: &RouteTable) {
        if *self.table.borrow() != *table {
            self.table.send_replace(table.clone());
        }
    }
}

async fn send_tables(
    mut client: ProxyClient,
    process: Option<Process>,
    mut tables: watch::Receiver<RouteTable>,
) {
    loop {
        let has_table = tokio::select! {
            changed = tables.changed() => changed.is_ok(),
            () = client.closed() => false,
        };
        if !has_table {
            return;
        }
        let table = tables.borrow_and_update().clone();
        let has_current_logins = table.has_logins() && table.user_files.is_some();
        let Err(error) = client.configure(table, None).await else { continue };
        tracing::debug!(%error, "a draining HTTP proxy has not accepted its table");
        // With the old table, the proxy's open connections could bypass a login.
        if has_current_logins {
            return kill(process).await;
        }
        if matches!(error, ControlError::Broken(_)) {
            return;
        }
    }
}
