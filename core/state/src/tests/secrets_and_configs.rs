//! Secrets and configs.

use super::builders::*;
use super::services::{back, change, service, service_spec, task_id};
use crate::limits::MAX_FILE_BYTES;
use crate::*;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::{format, vec};
use swarm_model::*;

pub fn file(n: u64, kind: SecretOrConfigKind, text: &str, bytes: usize) -> Command {
    let data = Arc::new(SecretOrConfigData(vec![b'x'; bytes]));
    Command::CreateFile(CreateFile {
        id: id(n),
        kind,
        name: text.into(),
        document: "{}".into(),
        data,
        is_template: false,
    })
}

pub fn used(kind: SecretOrConfigKind, n: u64) -> SecretOrConfigRef {
    SecretOrConfigRef {
        kind,
        file: id(n),
        version: 0,
        target: format!("/run/secrets/{n}"),
        uid: 0,
        gid: 0,
        mode: 0o444,
        is_template: false,
    }
}

/// A service with the secret `n`.
fn with_secret(text: &str, n: u64) -> StoredSpec {
    StoredSpec { files: [used(SecretOrConfigKind::Secret, n)].into(), ..service_spec(text, &[]) }
}

#[test]
fn secret_reaches_only_nodes_whose_tasks_use_it() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "s1", 7));
    log.ask(service(1, with_secret("web", 5)));
    log.place(1, 1, (1, 1));
    let version = log.state.file(&id(5)).unwrap().version;
    let expected = SecretOrConfigRef { version, ..used(SecretOrConfigKind::Secret, 5) };
    assert_eq!(*log.state.assigned(&id(1)).tasks[&task_id(1)].files, [expected]);
    assert_eq!(log.state.secret_or_config_for(&id(1), &id(5), version).map(|data| data.0.len()), Some(7));
    assert_eq!(log.state.secret_or_config_for(&id(2), &id(5), version), None);
    log.report(1, 1, TaskState::Shutdown);
    assert_eq!(log.state.secret_or_config_for(&id(1), &id(5), version), None, "the task has ended");
}

#[test]
fn secret_in_use_stays_until_its_last_task_has_ended() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "s1", 7));
    log.ask(service(1, with_secret("web", 5)));
    let remove = || Command::RemoveFile { file: id(5) };
    assert_eq!(log.refused(remove()).to_string(), "secret 's1' is in use by the following service: web");
    log.ask(service(2, with_secret("db", 5)));
    let refused = log.refused(remove()).to_string();
    assert_eq!(refused, "secret 's1' is in use by the following services: web, db");
    log.ask(Command::RemoveService { service: id(2) });
    log.place(1, 1, (1, 1));
    log.ask(change(1, StoredSpec { template: "{}".into(), ..service_spec("web", &[]) }));
    assert!(log.refused(remove()).to_string().ends_with(": web"), "a task of the earlier version runs");
    log.report(1, 1, TaskState::Shutdown);
    assert_eq!(log.ask(remove()), Reply::Done);
    assert_eq!(log.state.files().len(), 0);
    assert_eq!(log.refused(change(1, with_secret("web", 5))).kind(), RefusalKind::NotFound);
}

#[test]
fn names_are_unique_for_each_kind() {
    let mut log = Log::new();
    log.ask(file(5, SecretOrConfigKind::Secret, "tls.key", 1));
    assert_eq!(log.ask(file(6, SecretOrConfigKind::Config, "tls.key", 1)), Reply::File(id(6)));
    let refused = log.refused(file(7, SecretOrConfigKind::Secret, "tls.key", 1));
    assert_eq!(refused.to_string(), "secret tls.key already exists");
    assert!(log.refused(file(7, SecretOrConfigKind::Secret, "-", 1)).to_string().starts_with("invalid name"));
    for (kind, found) in [(SecretOrConfigKind::Secret, 5), (SecretOrConfigKind::Config, 6)] {
        let resolved =
            log.state.resolve_secret_or_config(kind, "tls.key", Purpose::Change).map(|file| file.id);
        assert_eq!(resolved, Ok(id(found)));
        let other = id::<()>(if found == 5 { 6 } else { 5 }).to_string();
        assert!(
            log.state.resolve_secret_or_config(kind, &other, Purpose::Change).is_err(),
            "it is of the other kind"
        );
    }
    let as_config =
        StoredSpec { files: [used(SecretOrConfigKind::Config, 5)].into(), ..service_spec("web", &[]) };
    assert!(log.refused(service(1, as_config)).to_string().starts_with("config 0"));
}

#[test]
fn sizes_are_limited_as_in_docker() {
    let mut log = Log::new();
    for (kind, limit) in [(SecretOrConfigKind::Secret, 512_000), (SecretOrConfigKind::Config, 1_024_000)] {
        for bytes in [0, limit] {
            let refused = log.refused(file(5, kind, "big", bytes)).to_string();
            assert_eq!(refused, format!("{kind} data must be larger than 0 and less than {limit} bytes"));
        }
        log.ask(file(limit as u64, kind, "big", limit - 1));
    }
    let mut more = (0..)
        .map(|n| log.ask_unchecked(None, file(n, SecretOrConfigKind::Config, &format!("c{n}"), 1_000_000)));
    let refused = more.find(|reply| matches!(reply, Reply::Refused(_)));
    let limit = Refusal::Limit { what: "bytes of secrets and configs".into(), limit: MAX_FILE_BYTES };
    assert_eq!(refused, Some(Reply::Refused(limit)));
}

#[test]
fn change_of_labels_needs_the_revision_that_was_read() {
    let mut log = Log::new();
    log.ask(file(5, SecretOrConfigKind::Config, "c1", 3));
    let revision = log.state.file(&id(5)).unwrap().revision;
    let update = |if_revision| {
        let document = r#"{"Labels":{"a":"b"}}"#.into();
        Command::UpdateFile(UpdateFile { file: id(5), document, data: None, if_revision, deferred: vec![] })
    };
    assert_eq!(log.ask(update(Some(revision))), Reply::File(id(5)));
    let changed = log.state.file(&id(5)).unwrap();
    assert!(changed.document.contains("Labels") && changed.data.0.len() == 3);
    assert!(log.refused(update(Some(revision))).to_string().starts_with("update out of sequence"));
}

#[test]
fn changed_data_gives_services_a_new_version_and_a_rollback_brings_the_old_data_back() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "s1", 7));
    log.ask(service(1, with_secret("web", 5)));
    log.place(1, 1, (1, 1));
    let update = |bytes| {
        let (document, data) = ("{}".into(), Some(Arc::new(SecretOrConfigData(vec![b'x'; bytes]))));
        Command::UpdateFile(UpdateFile { file: id(5), document, data, if_revision: None, deferred: vec![] })
    };
    let record = |log: &Log| log.state.service(&id(1)).unwrap().clone();
    let bytes = |log: &Log| {
        let used = &record(log).spec.files[0];
        log.state.file(&id(5)).unwrap().data_of(used.version).unwrap().0.len()
    };
    let first = record(&log);
    log.ask(update(7));
    assert_eq!(record(&log).version, first.version, "the data is the same");
    log.ask(update(8));
    assert!(record(&log).version > first.version);
    assert_eq!((bytes(&log), record(&log).update.unwrap().phase), (8, UpdatePhase::Updating));
    assert!(
        log.state.secret_or_config_for(&id(1), &id(5), first.spec.files[0].version).is_some(),
        "the first task runs on"
    );
    log.ask(back(1));
    assert_eq!((bytes(&log), record(&log).version), (7, first.version));
    log.ask(change(
        1,
        StoredSpec { labels: Labels::from([("a".into(), "b".into())]).into(), ..with_secret("web", 5) },
    ));
    assert_eq!(bytes(&log), 7, "another change does not bring the withdrawn data");
    log.ask(update(8));
    assert_eq!(bytes(&log), 8, "sending it again does");
    log.ask(Command::RemoveService { service: id(1) });
    assert!(log.state.file(&id(5)).unwrap().earlier.is_empty());
}

#[test]
fn deferred_service_gets_new_data_only_with_its_redeploy() {
    let mut log = Log::with_engines();
    log.ask(file(5, SecretOrConfigKind::Secret, "s1", 7));
    log.ask(service(1, with_secret("job", 5)));
    log.ask(service(2, with_secret("other", 5)));
    let outdated =
        |log: &Log| [1, 2].map(|n| log.state.outdated_files(log.state.service(&id(n)).unwrap()).count());
    let version = log.state.service(&id(1)).unwrap().version;
    let (document, data) = ("{}".into(), Some(Arc::new(SecretOrConfigData(vec![b'x'; 8]))));
    log.ask(Command::UpdateFile(UpdateFile {
        file: id(5),
        document,
        data,
        if_revision: None,
        deferred: vec![id(1)],
    }));
    assert_eq!((outdated(&log), log.state.service(&id(1)).unwrap().version), ([1, 0], version));
    let Command::UpdateService(mut update) = change(1, with_secret("job", 5)) else { panic!() };
    update.is_redeploy = true;
    log.ask(Command::UpdateService(update));
    assert_eq!(outdated(&log), [0, 0]);
    assert!(log.state.service(&id(1)).unwrap().version > version);
}
