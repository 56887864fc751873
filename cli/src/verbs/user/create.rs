//! `user create`: creates a key here, gets a certificate for it from a manager, and writes both to one file.

use crate::args::user::{UserCreateArgs, UserRoleArg};
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::level;
use crate::verbs::new_file::NewFile;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use swarm_identity::{UserIdentity, new_key_and_csr};
use swarm_model::{DEPLOYER_LEVEL, Grants, ROUTES_LEVEL, User};
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserCreateArgs) -> Result<(), CliError> {
    if args.expiry.is_some_and(|expiry| !User::EXPIRY_MS.contains(&expiry)) {
        return Err(CliError::Usage("`--expiry` is out of range: expected 1m to 10 years".into()));
    }
    let grants = grants(&args)?;
    // The file is created first. If that fails, no user is created.
    let path = args.output.clone().unwrap_or_else(|| PathBuf::from(format!("{}.swarm-identity", args.name)));
    let out = Output::open(&path, args.force)?;
    let (key, csr_der) = new_key_and_csr().map_err(|e| CliError::Failed(e.to_string()))?;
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
        expiry_ms: args.expiry.unwrap_or(0),
        grants: grants.as_ref().map(Into::into),
        csr_der,
        request_id: request_id()?,
    };
    let response = call(client.control().create_user(request)).await?;
    let unusable =
        |e: &dyn std::fmt::Display| CliError::Failed(format!("invalid response from the manager: {e}"));
    let identity = UserIdentity::new(key, &response.certificate_chain).map_err(|e| unusable(&e))?;
    let pem = identity.to_pem().map_err(|e| unusable(&e))?;
    out.put(&pem, &response.user.map(|user| user.id).unwrap_or_default())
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

enum Output {
    Stdout,
    File(NewFile),
}

impl Output {
    /// Refuses to print the key at a terminal, where it would stay in the scrollback.
    fn open(path: &Path, replace: bool) -> Result<Self, CliError> {
        if path.as_os_str() != "-" {
            return NewFile::create(path, replace).map(Self::File);
        }
        if std::io::stdout().is_terminal() {
            return Err(CliError::Usage(
                "cannot print an identity to a terminal: it contains a private key".into(),
            )
            .with_help("write it to a file or a pipe"));
        }
        Ok(Self::Stdout)
    }

    fn put(self, pem: &str, user: &str) -> Result<(), CliError> {
        match self {
            Self::Stdout => {
                print(pem)?;
                say(&format!("Created user {user}."));
                Ok(())
            }
            Self::File(mut file) => {
                file.write(pem.as_bytes())?;
                let path = file.finish()?;
                print(&format!("{user}\n"))?;
                say(&format!(
                    "The identity is in {}. To use it from another host, run: swarmctl context create NAME -H tcp://HOST:2377 --identity {}",
                    path.display(),
                    path.display()
                ));
                Ok(())
            }
        }
    }
}
