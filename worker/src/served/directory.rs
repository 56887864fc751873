//! Holds the directory of names, and the changes that the standby's copy lacks.

use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use swarm_overlay::dns::{Directory, DirectoryChange, HostChange};
use tokio::sync::Notify;

/// Beyond this number of unsent changes, the whole directory is sent instead.
const MAX_UNSENT: usize = 4096;

#[derive(Default)]
pub(crate) struct SharedDirectory {
    directory: RwLock<Directory>,
    /// `None` if the whole directory has to be sent. Locked after `directory`.
    unsent: Mutex<Option<Vec<DirectoryChange>>>,
    changed: Notify,
}

impl SharedDirectory {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Directory> {
        self.directory.read()
    }

    /// No query sees only some of the changes, in either process.
    pub(crate) fn change(&self, changes: impl IntoIterator<Item = DirectoryChange>) {
        let mut directory = self.directory.write();
        let mut unsent = self.unsent.lock();
        for change in changes {
            match &mut *unsent {
                Some(list) if list.len() < MAX_UNSENT => list.push(change.clone()),
                Some(_) | None => *unsent = None,
            }
            directory.apply(change);
            self.changed.notify_one();
        }
    }

    pub(crate) fn change_host(&self, change: HostChange) {
        self.change([DirectoryChange::Host(change)]);
    }

    /// Makes the next [`Self::take_unsent`] return the whole directory.
    pub(crate) fn resend(&self) {
        *self.unsent.lock() = None;
    }

    pub(crate) fn take_unsent(&self) -> Vec<DirectoryChange> {
        let directory = self.directory.read();
        let unsent = self.unsent.lock().replace(Vec::new());
        unsent.unwrap_or_else(|| vec![DirectoryChange::Replace(Box::new(directory.clone()))])
    }

    /// Only one task may wait for this.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::Id;

    #[test]
    fn copy_catches_up_after_few_changes_and_after_too_many() {
        let original = SharedDirectory::default();
        let copy = SharedDirectory::default();
        let mut ids = (0_u128..).map(|number| Id::from_random(number.to_be_bytes()));
        let mut total = 0;
        for (count, expected_changes) in [(3, 1), (3, 3), (MAX_UNSENT + 2, 1), (0, 0)] {
            original.change(ids.by_ref().take(count).map(HostChange::AddSandbox).map(DirectoryChange::Host));
            total += count;
            let unsent = original.take_unsent();
            assert_eq!(unsent.len(), expected_changes);
            copy.change(unsent);
            assert_eq!(copy.read().host().sandboxes().count(), total);
        }
    }
}
