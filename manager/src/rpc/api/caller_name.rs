//! Names the caller in a stack's history. The manager that has authenticated the caller does that, also if another one leads.

use crate::access::Caller;
use crate::rpc::ManagerContext;
use std::time::Duration;
use swarm_model::is_user_name;
use swarm_proto::caller::claimed_person;
use tonic::Request;
use tonic::transport::server::UdsConnectInfo;

/// The host's user database may be a directory server.
const LOOKUP_DEADLINE: Duration = Duration::from_secs(2);

pub struct CallerName {
    in_audit_log: String,
    /// Of a caller on the local socket, which includes those that come through ssh.
    uid: Option<u32>,
    person: Option<String>,
}

impl CallerName {
    pub fn new<R>(in_audit_log: String, request: &Request<R>) -> Self {
        let peer = request.extensions().get::<UdsConnectInfo>().and_then(|info| info.peer_cred);
        Self {
            in_audit_log,
            uid: peer.map(|peer| peer.uid()),
            person: peer.and_then(|_| claimed_person(request.metadata())),
        }
    }

    pub async fn for_history(&self, ctx: &ManagerContext, caller: &Caller) -> String {
        if let Some(login) = self.login().await {
            let person = self.person.as_ref().map(|person| format!("{person} as ")).unwrap_or_default();
            return format!("{person}{login} ({})", self.in_audit_log);
        }
        let user = caller.user().and_then(|id| ctx.replica.read(|state| Some(state.user(&id)?.name.clone())));
        user.unwrap_or_else(|| self.in_audit_log.clone())
    }

    async fn login(&self) -> Option<String> {
        let uid = self.uid?;
        let lookup = tokio::task::spawn_blocking(move || nix::unistd::User::from_uid(uid.into()));
        let Ok(Ok(Ok(Some(user)))) = tokio::time::timeout(LOOKUP_DEADLINE, lookup).await else { return None };
        Some(user.name).filter(|name| is_user_name(name))
    }
}
