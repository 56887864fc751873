//! Provides the volume for one path of a container. Only the last write to the record changes which volume the slot has, so an
//! interrupted attempt can be repeated.

use super::files::Carried;
use super::slot::{LockedSlot, has_own_files, open_files};
use super::{adopt_volumes, live_tasks};
use crate::service_tasks::start::StartError;
use swarm_model::{VolumeNotice, VolumeNoticeKind};
use swarm_services::{AnonymousMount, Claimant, Handover, SlotVolume, VolumeClaim, VolumeRole};

pub(super) struct Provision<'a> {
    pub(super) slot: LockedSlot<'a>,
    pub(super) mount: &'a AnonymousMount,
    pub(super) claim: VolumeClaim,
    pub(super) claimant: Claimant,
}

impl Provision<'_> {
    /// Returns the volume's name.
    pub(super) async fn run(mut self) -> Result<String, StartError> {
        let recorded = self.current().await?;
        let Some(mut old) = self.if_present(recorded.clone()).await? else {
            let mut first = self.slot.seed(self.mount, self.claim.clone()).await?;
            let deleted = recorded.filter(|volume| volume.has_data != Some(false));
            first.notices.extend(deleted.map(|volume| volume.notice(VolumeNoticeKind::Deleted)));
            return self.assign(first, None).await;
        };
        if old.claim.task != self.claim.task {
            old.notices.clear();
        }
        // After a rollback, the same renewal must not happen again.
        self.claim.renewal = self.claim.renewal.max(old.claim.renewal);
        let handover = old.handover(&self.claim, self.claimant, &live_tasks(self.slot.host));
        if self.claimant == Claimant::Task && matches!(handover, Handover::Whole | Handover::AddedFiles) {
            self.check_released(&old).await?;
        }
        let prepared = self.slot.host.task_board.slot_volumes.read().prepared(self.claim.task, &old).cloned();
        let mut new = match self.if_present(prepared).await? {
            Some(prepared) if self.claimant != Claimant::Task => return Ok(prepared.name),
            Some(prepared) => prepared,
            None if handover == Handover::Whole => {
                // Without a baseline, all files count as data. That is no reason to keep the container from starting.
                let _ = self.restore_baseline_once(&old).await;
                return self.keep(old).await;
            }
            None => self.slot.seed(self.mount, self.claim.clone()).await?,
        };
        match handover {
            Handover::Whole | Handover::AddedFiles => return self.carry(old, new).await,
            Handover::InUse => new.notices = self.notices_of_leaving(&old).await?,
            Handover::Renewed => {}
        }
        self.replace(&old, new, None).await
    }

    async fn current(&self) -> Result<Option<SlotVolume>, StartError> {
        let host = self.slot.host;
        let find = || host.task_board.slot_volumes.read().current(&self.claim, &live_tasks(host)).cloned();
        if find().is_none() {
            adopt_volumes(host, self.slot.docker).await?;
        }
        Ok(find())
    }

    /// Forgets a volume that a user has removed.
    async fn if_present(&self, volume: Option<SlotVolume>) -> Result<Option<SlotVolume>, StartError> {
        let Some(volume) = volume else { return Ok(None) };
        if self.slot.docker.inspect_volume(&volume.name).await?.is_some() {
            return Ok(Some(volume));
        }
        tracing::warn!(
            "the anonymous volume {} is gone, so task {} gets a new one",
            volume.name,
            self.claim.task
        );
        self.slot.blocking(move |record| record.forget(&volume.name)).await?;
        Ok(None)
    }

    /// A task that was told to stop may still be in its grace period.
    async fn check_released(&self, old: &SlotVolume) -> Result<(), StartError> {
        if old.claim.task == self.claim.task {
            return Ok(());
        }
        for user in self.slot.docker.volume_users(&[&old.name]).await? {
            let is_of_task = self.slot.host.task_board.containers.task_of(&user.id).is_some();
            if is_of_task && user.is_active() {
                let target = &self.claim.path.target;
                return Err(StartError::NotYet(format!(
                    "container {} still uses the volume at {target}",
                    user.name()
                )));
            }
        }
        Ok(())
    }

    async fn carry(&self, mut old: SlotVolume, mut new: SlotVolume) -> Result<String, StartError> {
        self.restore_baseline(&old).await?;
        let from = open_files(self.slot.docker, &old).await?;
        let to = open_files(self.slot.docker, &new).await?;
        let claimant = self.claimant;
        match self.slot.blocking(move |record| Ok(to.carry_from(&from, record, claimant))).await? {
            Carried::All => {
                new.notices.clear();
                self.replace(&old, new, Some(VolumeRole::Disposable)).await
            }
            Carried::Partly => {
                new.notices = vec![old.notice(VolumeNoticeKind::LeftBehind)];
                self.replace(&old, new, Some(VolumeRole::LeftBehind)).await
            }
            Carried::Needless => {
                old.claim.image.clone_from(&self.claim.image);
                self.keep(old).await
            }
            Carried::OpenDatabase(path) => Err(StartError::refused(format!(
                "a step cannot share the database {}/{path} with the old task, because that anonymous volume also has files of the image; \
                 move the database to a named volume",
                self.claim.path.target
            ))),
            Carried::Impossible => {
                old.notices = vec![old.notice(VolumeNoticeKind::HidesImage)];
                if new.role != VolumeRole::Disposable {
                    old.notices.extend(self.notices_of_leaving(&new).await?);
                    self.slot
                        .put(vec![SlotVolume { role: VolumeRole::LeftBehind, notices: Vec::new(), ..new }])
                        .await?;
                }
                self.keep(old).await
            }
        }
    }

    /// An adopted volume has no baseline. A second copy of its image's files has the same sizes and times.
    async fn restore_baseline(&self, volume: &SlotVolume) -> Result<(), StartError> {
        if volume.made_for.is_none() || self.slot.docker.inspect_image(&volume.claim.image).await?.is_none() {
            return Ok(());
        }
        let copy = self.slot.seed(self.mount, volume.claim.clone()).await?;
        let files = open_files(self.slot.docker, &copy).await?;
        let name = volume.name.clone();
        self.slot.blocking(move |record| files.save_as_baseline(record, &name)).await
    }

    async fn restore_baseline_once(&self, volume: &SlotVolume) -> Result<(), StartError> {
        let name = volume.name.clone();
        if volume.made_for.is_some() && self.slot.blocking(move |record| record.begin_baseline(&name)).await?
        {
            self.restore_baseline(volume).await?;
        }
        Ok(())
    }

    async fn notices_of_leaving(&self, volume: &SlotVolume) -> Result<Vec<VolumeNotice>, StartError> {
        self.restore_baseline(volume).await?;
        let has_data = has_own_files(self.slot.host, self.slot.docker, volume).await?;
        Ok(Vec::from_iter(has_data.then(|| volume.notice(VolumeNoticeKind::LeftBehind))))
    }

    /// A step takes nothing away from the old task, here and in `replace`, because its hook may fail.
    async fn keep(&self, old: SlotVolume) -> Result<String, StartError> {
        match self.claimant {
            Claimant::Task => self.assign(old, None).await,
            Claimant::Step { .. } => Ok(old.name),
        }
    }

    /// Without `old_role`, `SlotVolumes::settle` decides about `old` when one of the two tasks has ended.
    async fn replace(
        &self,
        old: &SlotVolume,
        new: SlotVolume,
        old_role: Option<VolumeRole>,
    ) -> Result<String, StartError> {
        if self.claimant == Claimant::Task {
            return self.assign(new, old_role.map(|role| SlotVolume { role, ..old.clone() })).await;
        }
        let name = new.name.clone();
        self.slot
            .put(vec![SlotVolume { role: VolumeRole::Prepared { after: old.name.clone() }, ..new }])
            .await?;
        Ok(name)
    }

    async fn assign(
        &self,
        mut volume: SlotVolume,
        replaced: Option<SlotVolume>,
    ) -> Result<String, StartError> {
        volume.role = VolumeRole::Current;
        volume.claim.task = self.claim.task;
        volume.has_data = None;
        let name = volume.name.clone();
        self.slot.put(replaced.into_iter().chain([volume]).collect()).await?;
        Ok(name)
    }
}
