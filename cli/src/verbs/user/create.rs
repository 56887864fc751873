//! `user create`: creates a key here, gets a certificate for it from a manager, and writes both to one file.

use super::identity_file::{Output, check_expiry, identity_of, new_key};
use crate::args::user::{UserCreateArgs, UserRoleArg};
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::verbs::level;
use swarm_model::{DEPLOYER_LEVEL, Grants, ROUTES_LEVEL};
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserCreateArgs) -> Result<(), CliError> {
    check_expiry(&args.identity_file)?;
    let grants = grants(&args)?;
    // The file is created first. If that fails, no user is created.
    let out = Output::open(&args.identity_file, &args.name)?;
    let (key, csr_der) = new_key()?;
    let client = Client::connect(target).await?;
    // An older manager would ignore the hosts, and only say that the role's number is invalid.
    if !args.allow_host.is_empty() {
        level::require(&client, ROUTES_LEVEL, "`--allow-host`").await?;
    } else if grants.is_some() {
        level::require(&client, DEPLOYER_LEVEL, "the deployer role").await?;
    }
    let request = v1::CreateUserRequest {
        name: args.name,
        role: v1::UserRole::from(args.role).into(),
        expiry_ms: args.identity_file.expiry.unwrap_or(0),
        grants: grants.as_ref().map(Into::into),
        csr_der,
        request_id: request_id()?,
    };
    let response = call(client.control().create_user(request)).await?;
    out.put(&identity_of(key, &response)?, "Created", "create NAME -H tcp://HOST:2377")
}

fn grants(args: &UserCreateArgs) -> Result<Option<Grants>, CliError> {
    let stack = match (args.role, &args.stack) {
        (UserRoleArg::Deployer, Some(stack)) => stack.clone(),
        (UserRoleArg::Deployer, None) => {
            return Err(CliError::Usage("`--role deployer` requires `--stack`".into()));
        }
        (_, Some(_)) => return Err(CliError::Usage("`--stack` requires `--role deployer`".into())),
        (_, None) => return Ok(None),
    };
    let grants = Grants {
        stack,
        exec: args.allow_exec,
        networks: args.allow_network.iter().cloned().collect(),
        ports: args.allow_port.iter().copied().collect(),
        volumes: args.allow_volume.iter().cloned().collect(),
        hosts: args.allow_host.iter().cloned().collect(),
    };
    grants.check().map_err(|reason| CliError::from_message(CliError::Usage, &reason))?;
    Ok(Some(grants))
}
