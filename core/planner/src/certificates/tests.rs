use super::CertificateStep::{CheckSite, Order, PollRenewal, Put, Remove};
use super::*;
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::{CertificateOrder, KeyText};

const DAY_MS: u64 = 24 * HOUR_MS;
const NOW: u64 = 1_000 * HOUR_MS;

fn settings() -> AcmeSettings {
    AcmeSettings { directory: "https://ca.test".into(), root: String::new(), email: String::new() }
}

fn next(record: &SiteCertificate, now_ms: u64) -> (CertificateStep, u64) {
    next_for_used(record, &settings(), SiteWatch::default().after_poll(now_ms), now_ms)
}

fn new_record() -> SiteCertificate {
    SiteCertificate::new("a.test".parse().unwrap())
}

/// The certificate lasts 120 seconds from `NOW`.
fn with_certificate() -> SiteCertificate {
    let issued = IssuedCertificate {
        pem: KeyText("pem".into()),
        directory: settings().directory,
        issuer: String::new(),
        not_before_ms: NOW,
        not_after_ms: NOW + 120_000,
        renew_at_ms: NOW + 80_000,
    };
    let mut record = new_record();
    begin_attempt(&mut record, &settings(), NOW);
    record_issue(&mut record, issued);
    record
}

fn order(directory: &str) -> Option<CertificateOrder> {
    let key = KeyText(String::new());
    Some(CertificateOrder {
        directory: directory.into(),
        url: String::new(),
        key,
        challenge: None,
        started_ms: NOW,
    })
}

fn error(stage: OrderStage) -> OrderError {
    OrderError {
        directory: settings().directory,
        stage,
        reason: String::new(),
        own_check: Vec::new(),
        retry_after: None,
        keeps_order: false,
        is_caa: false,
    }
}

fn fail(record: &mut SiteCertificate, error: OrderError, now_ms: u64) {
    begin_attempt(record, &settings(), now_ms);
    record_failure(record, error, now_ms);
}

#[test]
fn missing_requested_or_foreign_certificate_is_ordered_at_once() {
    let requested = SiteCertificate { is_renewal_requested: true, ..with_certificate() };
    let mut foreign = with_certificate();
    foreign.issued.as_mut().unwrap().directory = "https://staging.test".into();
    for record in [new_record(), requested, foreign] {
        assert_eq!(next(&record, NOW), (Order, 0));
    }
}

#[test]
fn valid_certificate_is_polled_until_its_renewal() {
    assert_eq!(next(&with_certificate(), NOW), (PollRenewal, NOW + 12_000));
    assert_eq!(next(&with_certificate(), NOW + 75_000), (Order, NOW + 80_000));
}

#[test]
fn certificate_that_is_due_when_issued_causes_no_loop() {
    let mut record = with_certificate();
    record.issued.as_mut().unwrap().renew_at_ms = 0;
    assert_eq!(next(&record, NOW), (Order, NOW + 12_000));
}

#[test]
fn unused_certificate_loses_its_order_and_stays_until_it_expires() {
    let ordering = SiteCertificate { order: order("https://ca.test"), ..with_certificate() };
    assert_eq!(next_for_unused(&ordering), (Put(Box::new(with_certificate())), 0));
    assert_eq!(next_for_unused(&with_certificate()), (Remove, NOW + 120_000));
    assert_eq!(next_for_unused(&new_record()), (Remove, 0));
}

#[test]
fn unused_record_stays_while_its_failures_limit_orders() {
    let mut record = new_record();
    fail(&mut record, error(OrderStage::Validation), NOW);
    let kept = SiteCertificate { failure: None, ..record.clone() };
    assert_eq!(next_for_unused(&kept), (Remove, NOW + DAY_MS));
    assert_eq!(next_for_unused(&record), (Put(Box::new(kept)), NOW + 20 * MINUTE_MS));
}

#[test]
fn order_is_continued_unless_it_is_old_or_of_another_directory() {
    let ordering = |directory| SiteCertificate { order: order(directory), ..with_certificate() };
    let dropped = (Put(Box::new(with_certificate())), 0);
    assert_eq!(next(&ordering("https://ca.test"), NOW), (Order, 0));
    assert_eq!(next(&ordering("https://ca.test"), NOW + 7 * HOUR_MS), dropped);
    assert_eq!(next(&ordering("https://staging.test"), NOW), dropped);
}

#[test]
fn leader_that_crashes_in_a_loop_backs_off() {
    let mut record = SiteCertificate { is_renewal_requested: true, ..new_record() };
    for wait_ms in [1_000, 2_000, 4_000] {
        begin_attempt(&mut record, &settings(), NOW);
        assert_eq!(next(&record, NOW), (Order, NOW + wait_ms));
    }
}

#[test]
fn backoff_obeys_retry_after_and_ends_with_new_settings() {
    let mut record = new_record();
    for (retry_after, wait_ms) in [(None, 2_000), (None, 4_000), (Some(Duration::from_secs(900)), 900_000)] {
        fail(&mut record, OrderError { retry_after, ..error(OrderStage::Connection) }, NOW);
        assert_eq!(next(&record, NOW), (Order, NOW + wait_ms));
    }
    let changed = AcmeSettings { email: "ops@a.test".into(), ..settings() };
    let (step, _) = next_for_used(&record, &changed, SiteWatch::default(), NOW);
    assert_eq!(step, Put(Box::new(SiteCertificate { failure: None, ..record })));
}

#[test]
fn check_that_never_failed_does_not_advance_the_order() {
    let mut record = new_record();
    fail(&mut record, error(OrderStage::Validation), NOW);
    let passed = SiteWatch::default().after_check(true, NOW);
    assert_eq!(next_for_used(&record, &settings(), passed, NOW), (CheckSite, NOW + 10_000));
    assert_eq!(next(&record, NOW + 20 * MINUTE_MS), (Order, NOW + 20 * MINUTE_MS));
    let fixed = passed.after_check(false, NOW).after_check(true, NOW);
    assert_eq!(next_for_used(&record, &settings(), fixed, NOW), (Order, 0));
}

#[test]
fn flapping_check_causes_at_most_four_validations_per_hour() {
    let (mut record, mut times) = (new_record(), Vec::new());
    for now_ms in (NOW..NOW + 3 * HOUR_MS).step_by(10_000) {
        let passed = SiteWatch::default().after_check(true, now_ms);
        if matches!(next_for_used(&record, &settings(), passed, now_ms), (Order, at_ms) if at_ms <= now_ms) {
            fail(
                &mut record,
                OrderError { own_check: vec!["no".into()], ..error(OrderStage::Validation) },
                now_ms,
            );
            times.push(now_ms);
        }
    }
    assert_eq!(times.len(), 12);
    assert!(times.windows(5).all(|five| five[4] - five[0] >= HOUR_MS));
}

#[test]
fn renewal_moves_into_the_window_but_stays_before_the_expiry() {
    let issued = with_certificate().issued.unwrap();
    let early = NOW..NOW + 5_000;
    assert!(early.contains(&renewal_time(&issued, &early)));
    assert_eq!(renewal_time(&issued, &(NOW..NOW + 90_000)), issued.renew_at_ms);
    assert_eq!(renewal_time(&issued, &(NOW + HOUR_MS..u64::MAX)), NOW + 108_000);
}

/// Fails every order for a year, with a new leader for each. `meddle` runs every 10 minutes. Returns the times of the orders.
fn failures_in_a_year(meddle: fn(&mut SiteCertificate, u64) -> SiteWatch) -> Vec<u64> {
    let mut record = new_record();
    let mut times = Vec::new();
    for now_ms in (NOW..NOW + 365 * DAY_MS).step_by(600_000) {
        let watch = meddle(&mut record, now_ms);
        if matches!(next_for_used(&record, &settings(), watch, now_ms), (Order, at_ms) if at_ms <= now_ms) {
            fail(&mut record, error(OrderStage::Validation), now_ms);
            times.push(now_ms);
        }
    }
    times
}

fn deploy(record: &mut SiteCertificate, now_ms: u64) -> SiteWatch {
    if let Some(retried) = retry_for_deploy(record, now_ms) {
        *record = retried;
    }
    SiteWatch::default()
}

fn remove_and_deploy(record: &mut SiteCertificate, now_ms: u64) -> SiteWatch {
    deploy(record, now_ms);
    for _ in 0..3 {
        match next_for_unused(record) {
            (Put(kept), at_ms) if at_ms <= now_ms => *record = *kept,
            (Remove, at_ms) if at_ms <= now_ms => *record = new_record(),
            _ => {}
        }
    }
    SiteWatch::default()
}

fn deploy_with_fixed_name(record: &mut SiteCertificate, now_ms: u64) -> SiteWatch {
    deploy(record, now_ms).after_check(false, now_ms).after_check(true, now_ms)
}

#[test]
fn name_that_keeps_failing_is_tried_once_a_day() {
    let times = failures_in_a_year(|_, _| SiteWatch::default());
    assert_eq!(times[3], NOW + HOUR_MS);
    assert!(times[21..].windows(2).all(|two| two[1] - two[0] == DAY_MS));
}

#[test]
fn year_of_deploys_does_not_get_a_failing_name_paused() {
    for meddle in [deploy, remove_and_deploy, deploy_with_fixed_name] {
        let times = failures_in_a_year(meddle);
        // The CA forgives one failure each day.
        assert!((365..1_152).contains(&(times.len() - 365)), "{}", times.len());
        assert!(times.windows(5).all(|five| five[4] - five[0] >= HOUR_MS));
    }
}

#[test]
fn deploys_retry_at_once_but_leave_an_attempt_for_the_fixed_name() {
    let mut record = new_record();
    for is_retried in [true, true, false] {
        fail(&mut record, OrderError { own_check: vec!["no".into()], ..error(OrderStage::Validation) }, NOW);
        deploy(&mut record, NOW);
        assert_eq!(next(&record, NOW) == (Order, 0), is_retried);
    }
    let fixed = deploy_with_fixed_name(&mut record, NOW);
    assert_eq!(next_for_used(&record, &settings(), fixed, NOW), (Order, 0));
}

#[test]
fn schedule_leaves_an_attempt_for_the_deploy_after_a_caa_error() {
    let caa = OrderError { is_caa: true, own_check: vec!["no".into()], ..error(OrderStage::Validation) };
    let mut record = new_record();
    for _ in 0..50 {
        let now_ms = record.failure.as_ref().map_or(NOW, |failure| failure.retry_at_ms);
        fail(&mut record, caa.clone(), now_ms);
        assert!(retry_for_deploy(&record, now_ms).is_some());
    }
}

#[test]
fn deploy_that_restores_a_route_retries_its_order() {
    let mut record = new_record();
    fail(&mut record, error(OrderStage::Validation), NOW);
    remove_and_deploy(&mut record, NOW);
    assert_eq!(next(&record, NOW), (Order, 0));
}

#[test]
fn deploy_retries_only_a_failure_and_obeys_retry_after() {
    let mut record = with_certificate();
    assert_eq!(retry_for_deploy(&record, NOW), None);
    let retry_after = Some(Duration::from_secs(9));
    fail(&mut record, OrderError { retry_after, ..error(OrderStage::Request) }, NOW);
    assert_eq!([8_999, 9_000].map(|ms| retry_for_deploy(&record, NOW + ms).is_some()), [false, true]);
}

#[test]
fn wait_is_short_after_a_success_and_before_the_expiry() {
    for (failed_ms, wait_ms) in [(NOW - DAY_MS, 20 * MINUTE_MS), (NOW + DAY_MS, 2 * HOUR_MS)] {
        let now_ms = NOW + 9 * DAY_MS;
        let mut record = with_certificate();
        record.issued.as_mut().unwrap().not_after_ms = now_ms + 4 * HOUR_MS;
        record.attempts.failed_validations_ms = vec![failed_ms; 32];
        fail(&mut record, error(OrderStage::Validation), now_ms);
        assert_eq!(record.failure.unwrap().retry_at_ms, now_ms + wait_ms);
    }
}

#[test]
fn failed_validations_do_not_lengthen_the_wait_for_a_busy_ca() {
    let mut record = new_record();
    fail(&mut record, error(OrderStage::Validation), NOW);
    fail(&mut record, error(OrderStage::Connection), NOW);
    assert_eq!(next(&record, NOW), (Order, NOW + 2_000));
}
