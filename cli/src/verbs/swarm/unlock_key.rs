//! `unlock-key`: shows or rotates the key that unlocks managers after a restart.

use crate::args::swarm::UnlockKeyArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{print, say};
use swarm_identity::UnlockKey;
use swarm_proto::v1;

pub async fn run(target: &Target, args: UnlockKeyArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let key = current(&client).await?;
    if key.is_empty() {
        let error = CliError::Failed("there is no unlock key: the managers are not locked".into());
        return Err(error.with_help(
            "`swarmctl update --autolock=true` locks them and creates a key; a manager that was down when \
             autolock was turned off still needs the old key",
        ));
    }
    let format_key = |key: &str| if args.quiet { format!("{key}\n") } else { instructions(key) };
    if !args.rotate {
        return print(&format_key(&key));
    }
    lock_with(&client, v1::Lock::Rotate, format_key).await?;
    if args.quiet { Ok(()) } else { print("\nSuccessfully rotated manager unlock key.\n") }
}

/// The current key; empty if the managers are not locked.
async fn current(client: &Client) -> Result<String, CliError> {
    Ok(call(client.control().get_unlock_key(v1::GetUnlockKeyRequest {})).await?.key)
}

/// Turns autolock on and prints the unlock key. If autolock is already on, the key does not change.
pub async fn lock(client: &Client, format_key: impl Fn(&str) -> String) -> Result<(), CliError> {
    match current(client).await?.as_str() {
        "" => lock_with(client, v1::Lock::On, format_key).await,
        key => print(&format_key(key)),
    }
}

/// Locks the managers with a new key. The key is printed before any manager uses it, so an interruption cannot lock you out.
async fn lock_with(
    client: &Client,
    lock: v1::Lock,
    format_key: impl Fn(&str) -> String,
) -> Result<(), CliError> {
    let new_key = UnlockKey::generate().to_text();
    print(&format_key(&new_key))?;
    let request =
        v1::SetLockRequest { lock: lock.into(), request_id: request_id()?, key: new_key.to_string() };
    match call(client.control().set_lock(request)).await {
        Ok(response) if response.key == *new_key => Ok(()),
        // Another request set a key first, or a manager of an older release created its own.
        Ok(response) => {
            say("warning: the key above is not in use; the managers have this one:");
            print(&format_key(&response.key))
        }
        Err(error) => {
            say(
                "note: the key above may or may not be in use; keep both it and the previous key until `swarmctl unlock-key` shows which one is \
                 current",
            );
            Err(error)
        }
    }
}

pub fn instructions(key: &str) -> String {
    format!(
        "To unlock a swarm manager after it restarts, run `swarmctl unlock` there and provide the following key:\n\n    \
         {key}\n\nKeep it in a safe place: managers cannot restart without it. `swarmctl unlock-key` shows it while a manager is running.\n"
    )
}
