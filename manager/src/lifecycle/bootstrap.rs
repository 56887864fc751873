//! Creates a new cluster: starts Raft with one voter and proposes the first command.

use crate::config::NewCluster;
use crate::lifecycle::{Manager, ManagerError};
use crate::rpc::ManagerContext;
use swarm_identity::random;
use swarm_model::{JoinSecrets, ManagerInfo, MemberState, Role};
use swarm_raft::Member;
use swarm_state::{AdmitNode, Command, CreateCluster, routes_to_avoid};

pub async fn bootstrap(manager: &Manager, cluster: NewCluster) -> Result<(), ManagerError> {
    let ctx = &manager.ctx;
    let me = Member { node: ctx.me().node.to_string(), addr: ctx.peers.addresses.own().addr };
    ctx.raft.bootstrap(me).await.map_err(|e| ManagerError::Bootstrap(e.to_string()))?;
    let command = first_command(ctx, cluster)?;
    ctx.propose_own(command).await.map_err(|e| ManagerError::Bootstrap(e.to_string()))?;
    Ok(())
}

fn first_command(ctx: &ManagerContext, cluster: NewCluster) -> Result<Command, ManagerError> {
    let NewCluster { id, ca, settings, first } = cluster;
    let key = ca.key_pem().map_err(|e| ManagerError::Bootstrap(e.to_string()))?;
    let (raft_id, addr) = (ctx.raft.status().id, ctx.peers.addresses.own().addr);
    let avoid = routes_to_avoid(&(ctx.host_routes)(), &[], &settings);
    let manager = ManagerInfo { raft_id, addr, member: MemberState::Voter };
    Ok(Command::CreateCluster(Box::new(CreateCluster {
        cluster: id,
        settings,
        join_secrets: JoinSecrets { worker: random::secret(), manager: random::secret() },
        root_ca_cert: ca.cert_pem().to_owned(),
        root_ca_key: key.to_string(),
        first: AdmitNode {
            node: ctx.me().node,
            hostname: first.hostname,
            role: Role::Manager,
            availability: first.availability,
            labels: first.labels,
            addr: first.addr,
            data_path_addr: first.data_path_addr,
            version: first.version,
            features: ctx.peers.features,
        },
        manager,
        ingress: random::new_id(),
        avoid,
        feature_level: ctx.peers.features,
    })))
}
