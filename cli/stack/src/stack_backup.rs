//! Reads the `x-backup` at the top of a file, and gives it to the volumes that have no setting of their own.
//!
//! Files also use that key for a YAML anchor or for another program. So it never fails a deploy, and warns of what it leaves out.

use crate::backups::{self, BackupSetting, VolumeBackup};
use crate::fields::{Fields, Findings};
use crate::objects::Volume;
use crate::problem::{At, Problem};
use crate::stack::StackService;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::BACKUP_LABEL_PREFIX;
use swarm_services::check_backup_volume;
use swarm_spec::{Mount, MountType};

/// Returns the backup of the stack's other volumes, which the deploy adds to those of the project's directories.
pub fn apply(
    top: &Fields<'_>,
    volumes: &BTreeMap<String, Volume>,
    services: &mut [StackService],
) -> Option<VolumeBackup> {
    let findings = top.findings;
    let node = top.take("x-backup")?;
    let problems = Findings::default();
    let setting = backups::read(&top.with_findings(&problems));
    let problem = problems.errors.take().into_iter().next();
    let unset = without_setting(volumes, services);
    match (setting, problem) {
        (_, Some(_)) if node.defines_anchor() => None,
        (_, Some(Problem { at, text })) => {
            let cause = text.trim_start_matches("`x-backup`: ");
            findings.warn(at, format!("`x-backup` is ignored, and backs up no volume: {cause}"));
            None
        }
        (BackupSetting::Unset | BackupSetting::Off, None) => None,
        (BackupSetting::On(backup), None) if node.is_anchored => {
            warn_of_anchor(backup.at, &unset, findings);
            None
        }
        (BackupSetting::On(backup), None) => {
            for volume in unset {
                cover_declared(volume, &backup, services, findings);
            }
            services.iter().for_each(|service| warn_of_anonymous_volumes(service, findings));
            Some(backup)
        }
    }
}

/// Those that a service mounts, and for which neither a key nor a label says anything.
fn without_setting<'v>(volumes: &'v BTreeMap<String, Volume>, services: &[StackService]) -> Vec<&'v Volume> {
    let with_setting = volumes.values().filter(|volume| volume.backup != BackupSetting::Unset);
    let mut known: BTreeSet<&str> = with_setting.map(|volume| volume.name.as_str()).collect();
    let is_unlabeled = |name: &str| {
        services.iter().any(|service| mounts_of(service, name).next().is_some())
            && services.iter().all(|service| !service.spec.labels.contains_key(&label_of(name)))
    };
    volumes.values().filter(|volume| is_unlabeled(&volume.name) && known.insert(&volume.name)).collect()
}

fn warn_of_anchor(at: At, unset: &[&Volume], findings: &Findings) {
    for Volume { name, .. } in unset {
        let text = format!(
            "volume \"{name}\" gets no backup, because an `x-backup` with an anchor applies only through its aliases; remove the anchor \
             to cover all volumes, or give this one `x-backup: false`"
        );
        findings.warn(at, text);
    }
}

fn cover_declared(
    volume: &Volume,
    backup: &VolumeBackup,
    services: &mut [StackService],
    findings: &Findings,
) {
    let Volume { at, name, .. } = volume;
    if !volume.is_external {
        return findings
            .warnings
            .borrow_mut()
            .extend(cover(name, backup, services).map(|text| Problem::new(*at, text)));
    }
    // A backup pauses every writer, also those of the stack that owns the volume.
    let text = format!(
        "volume \"{name}\" gets no backup from this stack, because it is external; give it an `x-backup` of its own, or `x-backup: false`"
    );
    findings.warn(*at, text);
}

/// Labels the services that can have backups of the volume. Returns a warning if none can, or if one that cannot writes to it.
pub fn cover(volume: &str, backup: &VolumeBackup, services: &mut [StackService]) -> Option<String> {
    let mut is_covered = false;
    let mut obstacles = Vec::new();
    for service in services.iter_mut().filter(|service| mounts_of(service, volume).next().is_some()) {
        match check_backup_volume(&service.spec, volume) {
            Ok(()) => {
                service.spec.labels.entry(label_of(volume)).or_insert_with(|| backup.label.clone());
                is_covered = true;
            }
            Err(why) => obstacles.push((&*service, why)),
        }
    }
    let is_writer = |service| mounts_of(service, volume).any(|mount| !mount.read_only);
    let (service, why) = obstacles.into_iter().find(|(service, _)| !is_covered || is_writer(service))?;
    Some(format!(
        "volume \"{volume}\" of service \"{}\" gets no backup: {why}, or give the volume `x-backup: false`",
        service.key
    ))
}

fn warn_of_anonymous_volumes(service: &StackService, findings: &Findings) {
    for Mount { target, .. } in mounts_of(service, "") {
        let text = format!(
            "the anonymous volume at {target} of service \"{}\" gets no backup; mount a named volume there",
            service.key
        );
        findings.warn(service.at, text);
    }
}

fn mounts_of<'s>(service: &'s StackService, volume: &'s str) -> impl Iterator<Item = &'s Mount> {
    let mounts = service.spec.task.container.mounts.iter();
    mounts.filter(move |mount| mount.kind == Some(MountType::Volume) && mount.source == volume)
}

fn label_of(volume: &str) -> String {
    format!("{BACKUP_LABEL_PREFIX}{volume}")
}

#[cfg(test)]
mod tests {
    use crate::Stack;
    use crate::tests::{load, notes, one};

    fn file(top: &str, service: &str, second_volume: &str) -> String {
        format!(
            "x-backup: {top}\nservices: {{db: {{image: db, volumes: ['a:/a']}}, web: {{image: web, volumes: ['b:/b'], {service}}}}}\n\
             volumes: {{a: , b: {{{second_volume}}}}}"
        )
    }

    /// Such as `shop_a=@daily`.
    fn backups(stack: &Stack) -> String {
        let labels = stack.services.iter().flat_map(|service| &service.spec.labels);
        let backups =
            labels.filter_map(|(key, value)| Some(format!("{}={value}", key.strip_prefix("swarm.backup.")?)));
        backups.collect::<Vec<_>>().join(", ")
    }

    fn warnings(stack: &Stack) -> String {
        stack.warnings.iter().map(|warning| warning.text.as_str()).collect()
    }

    #[test]
    fn volumes_without_a_setting_of_their_own_are_covered() {
        for (top, service, volume, expected) in [
            ("'@daily'", "", "", "shop_a=@daily, shop_b=@daily"),
            (
                "{schedule: '@daily', max_pause: 9s}",
                "",
                "x-backup: '@hourly'",
                "shop_a=@daily max_pause=9s, shop_b=@hourly",
            ),
            (
                "'@daily'",
                "deploy: {labels: [swarm.backup.shop_b=@hourly]}",
                "",
                "shop_a=@daily, shop_b=@hourly",
            ),
            ("'@daily'", "", "x-backup: false", "shop_a=@daily"),
            ("'@daily'", "deploy: {mode: global}", "x-backup: none", "shop_a=@daily"),
            ("off", "", "x-backup: '@hourly'", "shop_b=@hourly"),
        ] {
            let stack = one(&file(top, service, volume));
            assert_eq!(
                [backups(&stack), warnings(&stack), notes(&stack)],
                [expected, "", ""],
                "{top} {service} {volume}"
            );
        }
    }

    #[test]
    fn volume_that_cannot_be_covered_gets_a_warning() {
        for (service, volume, expected) in [
            ("", "driver_opts: {type: nfs}", "only local volumes"),
            ("", "external: true", "it is external"),
            ("deploy: {labels: [swarm.leave-volumes=true]}", "", "an empty volume"),
            ("deploy: {mode: global}", "", "a global service"),
        ] {
            let stack = one(&file("'@daily'", service, volume));
            assert_eq!(backups(&stack), "shop_a=@daily");
            assert!(warnings(&stack).contains(expected), "{}", warnings(&stack));
        }
        let anonymous = one("x-backup: '@daily'\nservices: {db: {image: db, volumes: [/d]}}");
        assert!(warnings(&anonymous).contains("anonymous volume at /d"));
    }

    #[test]
    fn global_reader_does_not_keep_a_volume_from_its_backup() {
        let stack =
            one("x-backup: '@daily'\nvolumes: {a: }\nservices: {db: {image: db, volumes: ['a:/a']}, \
             agent: {image: a, volumes: ['a:/a:ro'], deploy: {mode: global}}}");
        assert_eq!([backups(&stack), warnings(&stack)], ["shop_a=@daily", ""]);
    }

    #[test]
    fn key_with_another_purpose_changes_no_service() {
        for (top, volume, expected, warning) in [
            ("&b '@daily'", "x-backup: *b", "shop_b=@daily", Some("\"shop_a\" gets no backup")),
            ("&b {image: restic, restart: always}", "", "", None),
            ("{labels: &b [a=b]}", "", "", None),
            ("{schedule: '@daily', bucket: b}", "", "", Some("unknown key bucket")),
            ("[a, b]", "", "", Some("is ignored")),
            ("hourly", "", "", Some("invalid schedule")),
        ] {
            let stack = one(&file(top, "", volume));
            assert_eq!(backups(&stack), expected, "{top}");
            assert!(
                warning.map_or(stack.warnings.is_empty(), |text| warnings(&stack).contains(text)),
                "{top}"
            );
        }
    }

    #[test]
    fn override_changes_the_schedule_and_included_volumes_are_covered() {
        let base = "include: [db/compose.yml]\nx-backup: {schedule: '@daily', max_pause: 9s}";
        for (later, expected) in [
            ("x-backup: {schedule: '@hourly'}", "shop_data=@hourly max_pause=9s"),
            ("x-backup: false", ""),
            ("volumes: {data: {x-backup: false}}", ""),
        ] {
            assert_eq!(backups(&load(&[("a.yml", base), ("b.yml", later)]).unwrap()), expected);
        }
    }
}
