//! Makes an identity from a new key and a manager's certificate, and writes it.

use crate::args::user::IdentityFileArgs;
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::new_file::NewFile;
use std::io::IsTerminal;
use std::path::PathBuf;
use swarm_identity::{NodeKey, UserIdentity, new_key_and_csr};
use swarm_model::User;
use swarm_proto::v1;

pub fn check_expiry(args: &IdentityFileArgs) -> Result<(), CliError> {
    if args.expiry.is_some_and(|expiry| !User::EXPIRY_MS.contains(&expiry)) {
        return Err(CliError::Usage("`--expiry` is out of range: expected 1m to 10 years".into()));
    }
    Ok(())
}

/// With its signing request.
pub fn new_key() -> Result<(NodeKey, Vec<u8>), CliError> {
    new_key_and_csr().map_err(|e| CliError::Failed(e.to_string()))
}

pub fn identity_of(key: NodeKey, response: &v1::CreateUserResponse) -> Result<UserIdentity, CliError> {
    UserIdentity::new(key, &response.certificate_chain).map_err(|e| unusable(&e))
}

fn unusable(cause: &dyn std::fmt::Display) -> CliError {
    CliError::Failed(format!("invalid response from the manager: {cause}"))
}

pub enum Output {
    Stdout,
    File(NewFile),
}

impl Output {
    /// Refuses to print the key at a terminal, where it would stay in the scrollback.
    pub fn open(args: &IdentityFileArgs, user: &str) -> Result<Self, CliError> {
        let path = args.output.clone().unwrap_or_else(|| PathBuf::from(format!("{user}.swarm-identity")));
        if path.as_os_str() != "-" {
            return NewFile::create(&path, args.force).map(Self::File);
        }
        if std::io::stdout().is_terminal() {
            return Err(CliError::Usage(
                "cannot print an identity to a terminal: it contains a private key".into(),
            )
            .with_help("write it to a file or a pipe"));
        }
        Ok(Self::Stdout)
    }

    /// `done` says what has happened to the user. `context_command` is the one that takes the file.
    pub fn put(self, identity: &UserIdentity, done: &str, context_command: &str) -> Result<(), CliError> {
        let pem = identity.to_pem().map_err(|e| unusable(&e))?;
        let user = identity.user().user;
        let Self::File(mut file) = self else {
            print(pem.as_str())?;
            say(&format!("{done} user {user}."));
            return Ok(());
        };
        file.write(pem.as_bytes())?;
        let path = file.finish()?.display().to_string();
        print(&format!("{user}\n"))?;
        say(&format!(
            "The identity is in {path}. To use it from another host, run: swarmctl context {context_command} --identity {path}"
        ));
        Ok(())
    }
}
