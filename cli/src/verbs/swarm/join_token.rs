//! `join-token`: shows or rotates the token of a role, and creates, lists and revokes limited tokens.

use super::join_command;
use crate::args::swarm::{
    JoinTokenArgs, RoleArg, TokenCommand, TokenCreateArgs, TokenLsArgs, TokenRevokeArgs,
};
use crate::client::{Client, Target, allowing_stale, call, call_allowing_stale, request_id};
use crate::error::{CliError, list_help};
use crate::render::{Printer, access::TokenRow};
use crate::stdio::{ErrorReport, print, say};
use crate::verbs::filter;
use swarm_model::IssuedToken;
use swarm_proto::v1;

pub async fn run(target: &Target, mut args: JoinTokenArgs) -> Result<(), CliError> {
    match (args.command.take(), args.role) {
        (Some(TokenCommand::Create(args)), _) => create(target, args).await,
        (Some(TokenCommand::Ls(args)), _) => list(target, args).await,
        (Some(TokenCommand::Revoke(args)), _) => revoke(target, args).await,
        (None, Some(role)) => show_role_token(target, role, &args).await,
        (None, None) => Err(CliError::Usage("missing role: expected `worker` or `manager`".into())),
    }
}

async fn show_role_token(target: &Target, role: RoleArg, args: &JoinTokenArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let token = token(&client, role, args.rotate).await?;
    if args.quiet {
        return print(&format!("{token}\n"));
    }
    let rotated = match args.rotate {
        true => format!("Successfully rotated {} join token.\n\n", role_name(role)),
        false => String::new(),
    };
    print(&format!("{rotated}{}", instructions(role, &token, &address(&client).await?)))
}

async fn token(client: &Client, role: RoleArg, rotate: bool) -> Result<String, CliError> {
    let role = v1::Role::from(role).into();
    let mut control = client.control();
    let response = if rotate {
        let request = v1::RotateJoinTokenRequest { role, request_id: request_id()? };
        call(control.rotate_join_token(request)).await?
    } else {
        call(control.get_join_token(v1::GetJoinTokenRequest { role })).await?
    };
    Ok(response.token)
}

/// The address for the `join` command: that of the manager that serves this request.
async fn address(client: &Client) -> Result<String, CliError> {
    if let Some(manager) = client.manager().filter(|_| client.identity().is_some()) {
        return Ok(manager);
    }
    let info = call(client.daemon().info(v1::InfoRequest {})).await?;
    let own = info.managers.iter().find(|manager| manager.node == info.node);
    Ok(own.or(info.managers.first()).map_or("HOST:2377", |manager| manager.addr.as_str()).to_owned())
}

fn role_name(role: RoleArg) -> &'static str {
    match role {
        RoleArg::Worker => "worker",
        RoleArg::Manager => "manager",
    }
}

fn instructions(role: RoleArg, token: &str, address: &str) -> String {
    let command = join_command(token, address);
    format!("To add a {} to this swarm, run the following command:\n\n{command}\n", role_name(role))
}

async fn create(target: &Target, args: TokenCreateArgs) -> Result<(), CliError> {
    if args.ttl.is_some_and(|ttl| !IssuedToken::TTL_MS.contains(&ttl)) {
        return Err(CliError::Usage("`--ttl` is out of range: expected 10s to 10 years".into()));
    }
    let client = Client::connect(target).await?;
    let request = v1::CreateJoinTokenRequest {
        role: v1::Role::from(args.role).into(),
        ttl_ms: args.ttl.unwrap_or(0),
        uses: args.uses.unwrap_or(0),
        labels: args.labels.into_iter().collect(),
        request_id: request_id()?,
    };
    let response = call(client.control().create_join_token(request)).await?;
    if args.quiet {
        return print(&format!("{}\n", response.token));
    }
    let id = response.record.map(|record| record.id).unwrap_or_default();
    let text = instructions(args.role, &response.token, &address(&client).await?);
    print(&format!("Created join token {id}.\n\n{text}"))?;
    say("The token is shown only once.");
    Ok(())
}

async fn list(target: &Target, args: TokenLsArgs) -> Result<(), CliError> {
    let printer = Printer::<TokenRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let response =
        call_allowing_stale(client.control().list_join_tokens(allowing_stale(v1::ListJoinTokensRequest {})))
            .await?;
    let tokens = response.tokens.into_iter().filter(|token| filter::join_token(token, &args.output.filters));
    let rows: Vec<_> = tokens.map(TokenRow::new).collect();
    print(&printer.rows(&rows)?)
}

async fn revoke(target: &Target, args: TokenRevokeArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::JOIN_TOKENS);
    for reference in args.tokens {
        if errors.should_stop() {
            break;
        }
        let request = v1::RevokeJoinTokenRequest { reference, request_id: request_id()? };
        if let Some(revoked) = errors.ok(call(client.control().revoke_join_token(request)).await) {
            print(&format!("{}\n", revoked.id))?;
        }
    }
    errors.finish()
}
