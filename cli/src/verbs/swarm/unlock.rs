//! `unlock`: unlocks a locked manager.

use crate::args::swarm::UnlockArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::verbs::passphrase::{self, UNLOCK_KEY};
use swarm_proto::v1;

pub async fn run(target: &Target, args: UnlockArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let info = call(client.membership()?.info(v1::InfoRequest {})).await?;
    // Checked first, so that nobody has to type a key for nothing.
    if info.state() != v1::MembershipState::Locked {
        return Err(CliError::Failed("this node is not locked".into()));
    }
    let key = passphrase::given(&UNLOCK_KEY, args.key_file.as_deref()).await?;
    call(client.membership()?.unlock(v1::UnlockRequest { key })).await.map(drop)
}
