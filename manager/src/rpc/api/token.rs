//! Creates, lists and revokes join tokens that have a limited number of uses or an expiry.
//!
//! Only a digest of the secret is stored, so the token is shown once. `apply` decides whether a token still admits
//! nodes.

use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::api::{ca_digest, no_cluster};
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use swarm_identity::{JoinToken, random, secret_digest};
use swarm_model::{IssuedToken, Purpose, TokenId};
use swarm_os::now_ms;
use swarm_proto::{enum_field, v1};
use swarm_state::{Command, CreateToken, Reply, State};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateJoinTokenRequest>,
) -> Result<v1::CreateJoinTokenResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let secret = random::secret();
    let digest = secret_digest(&secret);
    let create = to_command(permit.request(), digest)?;
    let token = match ctx.proposer.propose(permit.map(|_| Command::CreateToken(create)), request).await?.reply
    {
        Reply::Token(token) => token,
        other => return Err(unexpected(&other)),
    };
    if token.digest != digest {
        return Err(Status::failed_precondition(format!(
            "this request already created join token {}, and its secret is shown only once; revoke it and create another",
            token.id
        )));
    }
    let ca = ctx.replica.read(|state| ca_digest(state.cluster().ok_or_else(no_cluster)?))?;
    let text = JoinToken::new(ca, &secret).map_err(|e| Status::internal(e.to_string()))?;
    let record = Some(v1::IssuedToken::at(&token, now_ms()));
    Ok(v1::CreateJoinTokenResponse { token: text.to_string(), record })
}

fn to_command(params: &v1::CreateJoinTokenRequest, digest: [u8; 32]) -> Result<CreateToken, Status> {
    let expires_ms = match params.ttl_ms {
        0 => None,
        ttl if IssuedToken::TTL_MS.contains(&ttl) => Some(now_ms().saturating_add(ttl)),
        _ => return Err(Status::invalid_argument("the time to live must be between 10s and 10 years")),
    };
    Ok(CreateToken {
        token: random::new_id(),
        role: enum_field("role", params.role)?,
        digest,
        labels: params.labels.clone(),
        uses: Some(params.uses).filter(|uses| *uses > 0),
        expires_ms,
    })
}

/// Lists tokens, the oldest first.
pub fn list(ctx: &ManagerContext) -> v1::ListJoinTokensResponse {
    let now_ms = now_ms();
    let mut tokens: Vec<_> =
        ctx.replica.read(|state| state.tokens().map(|token| v1::IssuedToken::at(token, now_ms)).collect());
    tokens.sort_by(|a: &v1::IssuedToken, b| (a.created_ms, &a.id).cmp(&(b.created_ms, &b.id)));
    v1::ListJoinTokensResponse { tokens }
}

pub async fn revoke(
    ctx: &ManagerContext,
    permit: Authorized<v1::RevokeJoinTokenRequest>,
    object: &AuditObject,
) -> Result<v1::RevokeJoinTokenResponse, Status> {
    let params = permit.request();
    let (request, token) = (request_id(&params.request_id)?, resolve(ctx, &params.reference)?);
    object.set("", token.as_str());
    match ctx.proposer.propose(permit.map(|_| Command::RevokeToken { token }), request).await?.reply {
        Reply::Done => Ok(v1::RevokeJoinTokenResponse { id: token.to_string() }),
        other => Err(unexpected(&other)),
    }
}

fn resolve(ctx: &ManagerContext, reference: &str) -> Result<TokenId, Status> {
    let find = |state: &State| state.resolve_token(reference, Purpose::Change).map(|token| token.id);
    ctx.replica.read(find).map_err(|e| refusal(&e))
}
