//! Reads the backup policies of a service's volumes from its labels, as in `swarm.backup.shop_data=@daily max_pause=30s`.

use super::{MAX_LABEL_BYTES, ScheduleError, find_zone, read_cron};
use crate::data_guard::LEAVES_VOLUMES;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::typed::yes_or_no;
use swarm_model::{BACKUP_LABEL_PREFIX, BackupPolicy, JobSchedule, duration};
use swarm_spec::ServiceSpec;

/// By the source of the volume's mount.
pub fn read_backups(spec: &ServiceSpec) -> Result<BTreeMap<String, BackupPolicy>, String> {
    let mut policies = BTreeMap::new();
    let labels = spec.labels.iter().chain(&spec.task.container.labels);
    for (key, value) in labels.filter(|(key, _)| key.starts_with(BACKUP_LABEL_PREFIX.trim_end_matches('.'))) {
        let source = key.strip_prefix(BACKUP_LABEL_PREFIX).filter(|_| spec.labels.get(key) == Some(value));
        let source = source.ok_or_else(|| {
            format!("label {key:?} has no effect; put `x-backup` on the volume, or {BACKUP_LABEL_PREFIX}VOLUME on the service")
        })?;
        let policy =
            check_backup_volume(spec, source).map_err(String::from).and_then(|()| read_backup_policy(value));
        let policy = policy.map_err(|why| format!("cannot back up volume {source:?}: {why}"))?;
        let is_writer =
            spec.task.container.mounts.iter().any(|mount| mount.source == source && !mount.read_only);
        policies.insert(source.into(), BackupPolicy { is_writer, ..policy });
    }
    Ok(policies)
}

/// The error says why the service cannot have backups of this volume, and what to do.
pub fn check_backup_volume(spec: &ServiceSpec, source: &str) -> Result<(), &'static str> {
    let mount = spec.task.container.mounts.iter().find(|mount| mount.source == source);
    let mount = mount.ok_or("the service does not mount it")?;
    let is_local = spec.task.local_volumes().iter().any(|local| local == source);
    let mut placeholders = source.split("{{").skip(1).filter_map(|rest| rest.split_once("}}"));
    if !is_local || !mount.volume.driver.options.is_empty() {
        Err("only local volumes without driver options have backups; use the tools of the storage behind it")
    } else if let Some(why) = obstacle_of_service(spec) {
        Err(why)
    } else if placeholders.any(|(name, _)| ![".Task.Slot", ".Service.Name"].contains(&name.trim())) {
        Err("its name would differ on another node; use only the placeholders .Task.Slot and .Service.Name")
    } else {
        Ok(())
    }
}

/// False if no volume of this service could have backups.
pub fn can_have_backups(spec: &ServiceSpec) -> bool {
    obstacle_of_service(spec).is_none()
}

fn obstacle_of_service(spec: &ServiceSpec) -> Option<&'static str> {
    if spec.mode.resolve().is_some_and(|mode| mode.is_global()) {
        Some("a global service has a separate volume on each node; use a replicated service")
    } else if spec.labels.get(LEAVES_VOLUMES).is_some_and(|value| yes_or_no(value) == Some(true)) {
        Some("with swarm.leave-volumes, an empty volume would become the latest backup; remove that label")
    } else {
        None
    }
}

/// A cron expression, optionally followed by `max_pause=DURATION` and `timezone=NAME`.
pub fn read_backup_policy(text: &str) -> Result<BackupPolicy, String> {
    if text.len() > MAX_LABEL_BYTES {
        return Err(format!("the schedule is longer than {MAX_LABEL_BYTES} bytes"));
    }
    let mut fields = Vec::new();
    let mut zone = "UTC";
    let mut max_pause_ms = BackupPolicy::DEFAULT_PAUSE_MS;
    for word in text.split_whitespace() {
        match word.split_once('=') {
            None => fields.push(word),
            Some(("timezone", name)) => zone = name,
            Some(("max_pause", given)) => max_pause_ms = read_pause(given)?,
            Some((other, _)) => return Err(format!("unknown option {other:?}; use max_pause or timezone")),
        }
    }
    let (timezone, _) = find_zone(zone)
        .ok_or_else(|| format!("unknown time zone {zone:?}; use an IANA name, such as Europe/Berlin"))?;
    let cron = read_cron(&fields.join(" ")).map_err(describe)?;
    let schedule =
        JobSchedule { cron: Some(cron), timezone: timezone.into(), timeout_ms: None, max_attempts: 1 };
    Ok(BackupPolicy { schedule, max_pause_ms, is_writer: true })
}

fn read_pause(text: &str) -> Result<u64, String> {
    let ms = duration::parse_typed(text).and_then(|pause| u64::try_from(pause.as_millis()).ok());
    ms.filter(|ms| (1..=BackupPolicy::LONGEST_PAUSE_MS).contains(ms))
        .ok_or_else(|| format!("invalid max_pause {text:?}; use a duration from 1ms to 10m, such as 30s"))
}

fn describe(error: ScheduleError) -> String {
    match error {
        ScheduleError::Cron(text, reason) => {
            format!(
                "invalid schedule {text:?}: {reason}; use \"@hourly\", or MINUTE HOUR DAY MONTH WEEKDAY, as in \"30 2 * * *\""
            )
        }
        other => format!("{other}"),
    }
}
