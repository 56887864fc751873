//! Finds out which firewalls this host has, so that a fix can have the right commands.

use swarm_overlay::other_firewalls::Chains;
use swarm_proto::v1;
use tonic::Status;

pub(super) async fn read_firewalls() -> Result<v1::ActiveFirewalls, Status> {
    tokio::task::spawn_blocking(active_firewalls).await.map_err(|e| Status::internal(e.to_string()))?
}

fn active_firewalls() -> Result<v1::ActiveFirewalls, Status> {
    let legacy_tables = std::fs::read_to_string("/proc/net/ip_tables_names").unwrap_or_default();
    if legacy_tables.lines().any(|table| table == "filter") {
        return Err(Status::failed_precondition(
            "the host uses legacy iptables, whose rules nft cannot list",
        ));
    }
    let chains =
        swarm_kernel::list_rules(&["list", "chains"]).map_err(|e| Status::internal(e.to_string()))?;
    let firewalls = Chains::read(&chains).firewalls();
    let firewalls =
        firewalls.ok_or_else(|| Status::failed_precondition("the host has an unknown nftables table"))?;
    let names = firewalls.iter().map(|firewall| firewall.name().to_owned()).collect();
    Ok(v1::ActiveFirewalls { names })
}
