//! The records of images, their users and their quotas.

use super::builders::*;
use super::quota::in_stack;
use super::services::*;
use crate::*;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use swarm_model::*;

pub fn reference(stack: u64, config: u8) -> ImageRef {
    ImageRef::new(Some(&format!("stack{stack}")), "web", Digest([config; 32]))
}

/// Each layer takes as many bytes as its number says, and the config none.
pub fn image(stack: u64, config: u8, layers: &[u8]) -> ClusterImage {
    let blob = |n: u8, stored_size| Blob { digest: Digest([n; 32]), size: 0, stored_size };
    ClusterImage {
        reference: reference(stack, config),
        stack: Some(format!("stack{stack}").into()),
        platform: Platform::default(),
        config: blob(config, 0),
        layers: layers.iter().map(|n| blob(*n, u64::from(*n))).collect(),
        is_kept: false,
        pushed_ms: 0,
        revision: 0,
    }
}

pub fn add(image: ClusterImage) -> Command {
    Command::AddImage(Box::new(image))
}

pub fn remove(config: u8, if_revision: Option<Revision>) -> Command {
    Command::RemoveImage { reference: reference(0, config), if_revision }
}

pub fn running(config: u8) -> StoredSpec {
    let template = format!("{{\"image\":{config}}}").into();
    StoredSpec { images: vec![reference(0, config)], template, ..in_stack(0, 1, 1) }
}

pub fn set_storage(log: &mut Log, bytes: u64) {
    let change = SettingsChange { image_storage_bytes: Some(bytes), ..SettingsChange::default() };
    log.ask(Command::UpdateSettings(change));
}

#[test]
fn spec_needs_a_record_which_then_stays_for_a_rollback() {
    let mut log = Log::new();
    assert!(matches!(log.refused(service(1, running(1))), Refusal::ImageNotFound(_)));
    log.ask(add(image(0, 1, &[10])));
    log.ask(service(1, running(1)));
    assert!(matches!(log.refused(change(1, running(2))), Refusal::ImageNotFound(_)));
    log.ask(add(image(0, 2, &[10])));
    log.ask(change(1, running(2)));
    for config in [1, 2] {
        assert!(matches!(log.refused(remove(config, None)), Refusal::ImageInUse { .. }));
    }
    log.ask(Command::RemoveService { service: id(1) });
    assert_eq!(log.ask(remove(1, None)), Reply::Done);
    assert!(matches!(log.refused(remove(1, None)), Refusal::ImageNotFound(_)));
}

#[test]
fn cleanup_spares_an_image_that_was_pushed_again() {
    let mut log = Log::new();
    log.ask(add(ClusterImage { is_kept: true, ..image(0, 1, &[10]) }));
    let seen = log.state.revision();
    log.ask(add(image(0, 1, &[10])));
    let pushed_again = log.state.revision();
    log.ask(remove(1, Some(seen)));
    assert!(log.state.image(&reference(0, 1)).unwrap().is_kept);
    log.ask(remove(1, Some(pushed_again)));
    assert_eq!(log.state.images().len(), 0);
}

#[test]
fn shared_layers_count_once_toward_the_quota_and_the_limit() {
    let mut log = Log::new().with_deployers();
    set_storage(&mut log, 400);
    log.ask_as_deployer(0, add(image(0, 1, &[60, 60, 10]))).unwrap();
    log.ask_as_deployer(0, add(image(0, 2, &[60, 30]))).unwrap();
    let full = Refusal::ImageStorageFull { stack: Some("stack0".into()), needed: 11, room: 0 };
    assert_eq!(log.ask_as_deployer(0, add(image(0, 3, &[60, 11]))), Err(full));
    log.ask(add(image(1, 4, &[200])));
    let reserved = Refusal::ImageStorageFull { stack: None, needed: 21, room: 20 };
    assert_eq!(log.ask_as_deployer(2, add(image(2, 5, &[21]))), Err(reserved));
    assert!(matches!(log.refused(add(image(2, 5, &[101]))), Refusal::ImageStorageFull { room: 100, .. }));
    assert_eq!(log.ask(add(image(2, 5, &[100]))), Reply::Done);
}

#[test]
fn record_under_the_name_of_another_stack_is_rejected() {
    let disguised = ClusterImage { reference: reference(1, 1), ..image(0, 1, &[10]) };
    assert!(matches!(Log::new().refused(add(disguised)), Refusal::Invalid(_)));
}

#[test]
fn image_is_found_by_its_reference_digest_or_unique_name() {
    let mut log = Log::new();
    for (stack, config) in [(0, 0x11), (0, 0x22), (1, 0x22)] {
        log.ask(add(image(stack, config, &[10])));
    }
    let find = |text: &str, stack| log.state.resolve_image(text, stack).map(|image| image.reference.clone());
    let whole = reference(0, 0x11).to_string();
    for text in [&whole, "111111111111", "sha256:111111111111", "stack0/web@111111111111"] {
        assert_eq!(find(text, None), Ok(reference(0, 0x11)), "{text}");
        assert!(matches!(find(text, Some("stack1")), Err(Refusal::ImageNotFound(_))), "{text}");
    }
    assert_eq!(find("stack1/web", None), Ok(reference(1, 0x22)));
    assert_eq!(find("222222222222", Some("stack1")), Ok(reference(1, 0x22)));
    for text in ["stack0/web", "222222222222"] {
        assert!(matches!(find(text, None), Err(Refusal::AmbiguousImage { matches: 2, .. })), "{text}");
    }
    assert!(matches!(find("11", None), Err(Refusal::Invalid(_))));
    assert!(matches!(find("", None), Err(Refusal::ImageNotFound(_))));
}
