//! `user renew`: gets a further identity for a user. The old one keeps working, so a failure at any point locks nobody out.

use super::identity_file::{Output, check_expiry, identity_of, new_key};
use crate::args::user::UserRenewArgs;
use crate::client::contexts::{Context, Contexts};
use crate::client::{Client, Identity, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::time::Time;
use crate::stdio::{print, say};
use crate::verbs::level;
use std::sync::Arc;
use swarm_identity::UserIdentity;
use swarm_model::USER_RENEWAL_LEVEL;
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserRenewArgs) -> Result<(), CliError> {
    check_expiry(&args.identity_file)?;
    let client = Client::connect(target).await?;
    level::require(&client, USER_RENEWAL_LEVEL, "`user renew`").await?;
    let own = super::own_user(&client, &super::list(&client).await?);
    let Some(reference) = args.name.as_ref().or(own.as_ref().map(|own| &own.name)) else {
        return Err(
            CliError::Usage("this connection uses no identity".into()).with_help("name the user to renew")
        );
    };
    let is_own = own.as_ref().is_some_and(|own| own.name == *reference || own.id == *reference);
    let is_from_context = matches!(target.identity, Some(Identity::Loaded(_)));
    let Some(name) =
        target.context.as_ref().filter(|_| is_own && is_from_context && args.identity_file.output.is_none())
    else {
        let out = Output::open(&args.identity_file, reference)?;
        return out.put(&renew(&client, reference, &args).await?, "Renewed", "update NAME");
    };
    let identity = renew(&client, reference, &args).await?;
    let user = identity.user().clone();
    let contexts = Contexts::of_user();
    contexts.update(name, &Context { identity: Some(Arc::new(identity)), ..contexts.load(name)? })?;
    say(&format!("The identity of context \"{name}\" now expires {}.", Time(user.expires_ms).in_full()));
    print(&format!("{}\n", user.user))
}

async fn renew(client: &Client, reference: &str, args: &UserRenewArgs) -> Result<UserIdentity, CliError> {
    let (key, csr_der) = new_key()?;
    let expiry_ms = args.identity_file.expiry.unwrap_or(0);
    let request = v1::RenewUserRequest {
        reference: reference.to_owned(),
        expiry_ms,
        csr_der,
        request_id: request_id()?,
    };
    let response = call(client.control().renew_user(request)).await;
    identity_of(key, &response.map_err(|error| error.with_help_if_not_found(list_help::USERS))?)
}
