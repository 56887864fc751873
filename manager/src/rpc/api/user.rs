//! Creates, renews, changes, lists and removes users. A user is a record and a certificate; the certificate is worthless once
//! the record is gone.

use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::api::no_cluster;
use crate::rpc::ca::issuing_ca;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use std::sync::Arc;
use swarm_identity::{UserSubject, Validity, random};
use swarm_model::{Cluster, Grants, User, UserId, UserRole};
use swarm_os::now_ms;
use swarm_proto::{enum_field, v1};
use swarm_state::{Command, CreateUser, Refusal, Reply, State, UpdateGrants};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateUserRequest>,
) -> Result<v1::CreateUserResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let cluster = ctx.replica.read(|state| state.cluster().cloned()).ok_or_else(no_cluster)?;
    let create = to_command(permit.request(), &cluster)?;
    if let Some(grants) = &create.grants {
        ctx.replica.read(|state| check_networks(state, grants)).map_err(|e| refusal(&e))?;
    }
    let csr = permit.request().csr_der.clone();
    // Signed once before the user is created, as a check: an invalid request must not leave a user behind.
    sign(&cluster, create.user, &csr, create.expires_ms)?;
    let user = match ctx.proposer.propose(permit.map(|_| Command::CreateUser(create)), request).await?.reply {
        Reply::User(user) => user,
        other => return Err(unexpected(&other)),
    };
    // If this request repeats an earlier one, `user` is the one that was created then.
    let certificate_chain = sign(&cluster, user.id, &csr, user.expires_ms)?;
    Ok(v1::CreateUserResponse { user: Some(v1::User::at(&user, now_ms())), certificate_chain })
}

pub async fn renew(
    ctx: &ManagerContext,
    permit: Authorized<v1::RenewUserRequest>,
    object: &AuditObject,
) -> Result<v1::CreateUserResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    let (user, name) = resolve(ctx, &params.reference)?;
    object.set(&name, user.as_str());
    let cluster = ctx.replica.read(|state| state.cluster().cloned()).ok_or_else(no_cluster)?;
    let expires_ms = expiry_time(params.expiry_ms, &cluster)?;
    let certificate_chain = sign(&cluster, user, &params.csr_der, expires_ms)?;
    match ctx.proposer.propose(permit.map(|_| Command::RenewUser { user, expires_ms }), request).await?.reply
    {
        Reply::User(user) => {
            Ok(v1::CreateUserResponse { user: Some(v1::User::at(&user, now_ms())), certificate_chain })
        }
        other => Err(unexpected(&other)),
    }
}

pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateUserRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateUserResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    let (user, name) = resolve(ctx, &params.reference)?;
    object.set(&name, user.as_str());
    let added = Grants::try_from(params.added.clone().unwrap_or_default())?;
    let revoked = Grants::try_from(params.revoked.clone().unwrap_or_default())?;
    ctx.replica.read(|state| check_networks(state, &added)).map_err(|e| refusal(&e))?;
    let command = permit.map(|_| Command::UpdateGrants(Box::new(UpdateGrants { user, added, revoked })));
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::User(user) => Ok(v1::UpdateUserResponse { user: Some(v1::User::at(&user, now_ms())) }),
        other => Err(unexpected(&other)),
    }
}

fn expiry_time(requested_ms: u64, cluster: &Cluster) -> Result<u64, Status> {
    let expiry_ms = match requested_ms {
        0 => cluster.settings.cert_expiry_ms,
        expiry if User::EXPIRY_MS.contains(&expiry) => expiry,
        _ => return Err(Status::invalid_argument("the expiry must be between 1m and 10 years")),
    };
    Ok(now_ms().saturating_add(expiry_ms))
}

fn to_command(params: &v1::CreateUserRequest, cluster: &Cluster) -> Result<CreateUser, Status> {
    Ok(CreateUser {
        user: random::new_id(),
        name: params.name.clone(),
        role: enum_field("role", params.role)?,
        expires_ms: expiry_time(params.expiry_ms, cluster)?,
        grants: read_grants(params)?.map(Arc::new),
    })
}

fn read_grants(params: &v1::CreateUserRequest) -> Result<Option<Grants>, Status> {
    match (enum_field("role", params.role)?, params.grants.clone()) {
        (UserRole::Deployer, Some(grants)) => {
            let grants = Grants::try_from(grants)?;
            grants.check().map_err(Status::invalid_argument)?;
            Ok(Some(grants))
        }
        (UserRole::Deployer, None) => Err(Status::invalid_argument("a deployer requires a stack")),
        (_, Some(_)) => Err(Status::invalid_argument("only a deployer can be limited to a stack")),
        (_, None) => Ok(None),
    }
}

/// Catches a mistyped name.
fn check_networks(state: &State, grants: &Grants) -> Result<(), Refusal> {
    grants.networks.iter().try_for_each(|name| match state.network_named(name) {
        None => Err(Refusal::NetworkNotFound(name.to_string())),
        Some(network) if network.predefined => Err(Refusal::IngressOfService(name.clone())),
        Some(_) => Ok(()),
    })
}

fn sign(cluster: &Cluster, user: UserId, csr_der: &[u8], expires_ms: u64) -> Result<String, Status> {
    let ca = issuing_ca(cluster)?;
    let now_ms = now_ms();
    let validity = Validity::starting(now_ms, expires_ms.saturating_sub(now_ms));
    let subject = UserSubject { user, cluster: cluster.id };
    ca.sign_user(csr_der, &subject, validity).map_err(|e| Status::invalid_argument(e.to_string()))
}

/// Lists users by name.
pub fn list(ctx: &ManagerContext) -> v1::ListUsersResponse {
    let now_ms = now_ms();
    let mut users: Vec<v1::User> =
        ctx.replica.read(|state| state.users().map(|user| v1::User::at(user, now_ms)).collect());
    users.sort_by(|a, b| a.name.cmp(&b.name));
    v1::ListUsersResponse { users }
}

pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveUserRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveUserResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    let (user, name) = resolve(ctx, &params.reference)?;
    object.set(&name, user.as_str());
    match ctx.proposer.propose(permit.map(|_| Command::RemoveUser { user }), request).await?.reply {
        Reply::Done => Ok(v1::RemoveUserResponse { id: user.to_string(), name }),
        other => Err(unexpected(&other)),
    }
}

fn resolve(ctx: &ManagerContext, reference: &str) -> Result<(UserId, String), Status> {
    let find = |state: &State| state.resolve_user(reference).map(|user| (user.id, user.name.clone()));
    ctx.replica.read(find).map_err(|e| refusal(&e))
}
