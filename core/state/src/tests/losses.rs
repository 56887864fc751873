//! Compares the analysis of losses with trying all combinations, and tests each of its warnings.

use crate::losses::{Participant, ParticipantKind, Presence, RECOMMENDED_MAX_MANAGERS, find_losses};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use proptest::prelude::*;
use swarm_model::majority;

const ANSWERS: ParticipantKind = ParticipantKind::Voter { presence: Presence::Answers };
const NO_ANSWER: ParticipantKind = ParticipantKind::Voter { presence: Presence::NoAnswer };
const DISK_FULL: ParticipantKind = ParticipantKind::Voter { presence: Presence::DiskFull };
const DISK_HANGS: ParticipantKind = ParticipantKind::Voter { presence: Presence::DiskHangs };
const OUTDATED: ParticipantKind = ParticipantKind::Voter { presence: Presence::Outdated };

#[derive(Debug, Clone)]
struct Host {
    name: String,
    zone: Option<&'static str>,
    kind: ParticipantKind,
}

type Hosts = Vec<Host>;

fn participants(hosts: &[Host]) -> Vec<Participant<'_>> {
    hosts.iter().map(|host| Participant { host: &host.name, zone: host.zone, kind: host.kind }).collect()
}

fn voters(hosts: &[Host]) -> impl Iterator<Item = &Host> {
    hosts.iter().filter(|host| host.kind != ParticipantKind::Candidate)
}

fn taking_part(hosts: &[Host]) -> impl Iterator<Item = &Host> {
    hosts.iter().filter(|host| host.kind == ANSWERS)
}

fn decides(hosts: &[Host], lost: impl Fn(&Host) -> bool) -> bool {
    taking_part(hosts).filter(|host| !lost(host)).count() >= majority(voters(hosts).count())
}

/// The same hosts, but every manager can be reached, and the workers with these names are managers too.
fn promoted(hosts: &[Host], names: &[&str]) -> Hosts {
    let votes = |host: &Host| host.kind != ParticipantKind::Candidate || names.contains(&host.name.as_str());
    let kind = |host: &Host| if votes(host) { ANSWERS } else { ParticipantKind::Candidate };
    hosts.iter().map(|host| Host { kind: kind(host), ..host.clone() }).collect()
}

const ZONES: [&str; 4] = ["a", "b", "c", "d"];

/// True if no loss of a single zone costs the quorum.
fn survives_any_zone(hosts: &[Host]) -> bool {
    ZONES.iter().all(|zone| decides(hosts, |host| host.zone == Some(*zone)))
}

fn hosts() -> impl Strategy<Value = Hosts> {
    let zone = prop_oneof![
        1 => Just(None),
        9 => prop::sample::select(&ZONES[..]).prop_map(Some),
    ];
    let kind = prop_oneof![
        4 => Just(ANSWERS),
        1 => Just(NO_ANSWER),
        1 => prop::sample::select(&[DISK_FULL, DISK_HANGS, OUTDATED][..]),
        3 => Just(ParticipantKind::Candidate),
    ];
    prop::collection::vec((zone, kind), 1..10).prop_map(|drawn| {
        let host = |(i, (zone, kind))| Host { name: format!("h{i}"), zone, kind };
        drawn.into_iter().enumerate().map(host).collect()
    })
}

fn subsets(candidates: &[String]) -> impl Iterator<Item = Vec<&str>> {
    (0..1u32 << candidates.len()).map(move |bits| {
        let chosen = candidates.iter().enumerate().filter(move |(i, _)| bits >> i & 1 == 1);
        chosen.map(|(_, name)| name.as_str()).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn any_managers_up_to_the_reported_number_can_be_lost(hosts in hosts()) {
        let names: Vec<String> = taking_part(&hosts).map(|host| host.name.clone()).collect();
        let is_survived = |lost: usize| {
            let mut all = subsets(&names).filter(|subset| subset.len() == lost);
            all.all(|subset| decides(&hosts, |host| subset.contains(&host.name.as_str())))
        };
        let losses = find_losses(&participants(&hosts));
        prop_assert_eq!(losses.has_quorum(), decides(&hosts, |_| false));
        if losses.has_quorum() {
            prop_assert!(is_survived(losses.survives()) && !is_survived(losses.survives() + 1));
        }
    }

    #[test]
    fn a_zone_is_critical_if_its_loss_costs_the_quorum(hosts in hosts()) {
        let losses = find_losses(&participants(&hosts));
        for zone in ZONES {
            let inside = |host: &Host| host.zone == Some(zone);
            let fatal = taking_part(&hosts).any(inside) && !decides(&hosts, inside);
            prop_assert_eq!(losses.critical_zones.iter().any(|found| found == zone), fatal, "{}: {:?}", zone, losses);
        }
        let reachable = promoted(&hosts, &[]);
        if voters(&hosts).count() > 2 {
            let found: Vec<&str> = losses.crowded_zones.iter().map(|(zone, _)| zone.as_str()).collect();
            let fatal = |zone: &&&str| !decides(&reachable, |host| host.zone == Some(**zone));
            prop_assert_eq!(found, ZONES.iter().filter(fatal).copied().collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_proposed_promotion_is_the_smallest_that_helps(hosts in hosts()) {
        let losses = find_losses(&participants(&hosts));
        let count = losses.voters;
        let wrong = !losses.crowded_zones.is_empty() || (count > 1 && count.is_multiple_of(2));
        prop_assume!(wrong && count < RECOMMENDED_MAX_MANAGERS);
        let zoned = voters(&hosts).any(|host| host.zone.is_some());
        let able = |host: &&Host| host.kind == ParticipantKind::Candidate && (host.zone.is_some() || !zoned);
        let able: Vec<String> = hosts.iter().filter(able).map(|host| host.name.clone()).collect();
        let solves = |subset: &Vec<&str>| {
            count + subset.len() <= RECOMMENDED_MAX_MANAGERS && survives_any_zone(&promoted(&hosts, subset))
        };
        let odd = |subset: &Vec<&str>| (count + subset.len()) % 2 == 1;
        let smallest = |wanted: &dyn Fn(&Vec<&str>) -> bool| {
            subsets(&able).filter(|s| !s.is_empty() && solves(s) && wanted(s)).map(|s| s.len()).min()
        };
        let expected = smallest(&odd).or_else(|| smallest(&|_| !losses.crowded_zones.is_empty()));
        let found = losses.promotion.clone().filter(|promotion| promotion.spreads_zones);
        prop_assert_eq!(found.as_ref().map(|p| p.workers.len()), expected, "{:?}", losses);
        if let Some(found) = found {
            let names: Vec<&str> = found.workers.iter().map(|(host, _)| host.as_str()).collect();
            prop_assert!(names.iter().all(|name| able.iter().any(|able| able == name)));
            let after = find_losses(&participants(&promoted(&hosts, &names)));
            prop_assert!(after.crowded_zones.is_empty() && after.unreachable.is_empty() && after.disk_full.is_empty(), "{:?}", after);
        } else if let Some(partly) = losses.promotion {
            prop_assert!(partly.workers.len() == 1 && count.is_multiple_of(2));
        }
    }
}

proptest! {
    // Most generated clusters have no crowded zone and are rejected.
    #![proptest_config(ProptestConfig { max_global_rejects: 50_000, ..ProptestConfig::with_cases(500) })]

    #[test]
    fn a_replacement_is_proposed_if_one_exists(hosts in hosts()) {
        let losses = find_losses(&participants(&hosts));
        prop_assume!(!losses.crowded_zones.is_empty());
        let promotion_helps = losses.promotion.as_ref().is_some_and(|promotion| promotion.spreads_zones);
        let able = |host: &&Host| host.kind != ParticipantKind::Candidate || host.zone.is_some();
        let able: Vec<String> = hosts.iter().filter(able).map(|host| host.name.clone()).collect();
        let choice = |names: &[&str]| -> Hosts {
            let kind = |host: &Host| match names.contains(&host.name.as_str()) {
                true => ParticipantKind::Voter { presence: Presence::Answers },
                false => ParticipantKind::Candidate,
            };
            hosts.iter().map(|host| Host { kind: kind(host), ..host.clone() }).collect()
        };
        let fine = |names: &[&str]| {
            [3, 5, 7].contains(&names.len()) && find_losses(&participants(&choice(names))).crowded_zones.is_empty()
        };
        let exists = || subsets(&able).any(|names| fine(&names));
        prop_assert_eq!(promotion_helps || losses.replacement.is_some(), promotion_helps || exists());
        let Some(replacement) = losses.replacement else { return Ok(()) };
        prop_assert!(!promotion_helps);
        let managers = voters(&hosts).map(|host| host.name.as_str());
        let stay = managers.filter(|name| !replacement.demote.iter().any(|host| host == name));
        let after: Vec<&str> = stay.chain(replacement.promote.iter().map(String::as_str)).collect();
        prop_assert!(fine(&after), "{:?} after {:?}", after, replacement);
    }
}

/// Builds a cluster from a text and returns the warnings. Each word is a host. Its second letter is the zone, `-` for none. Its first
/// letter is the kind:
/// - `m`: a manager that responds
/// - `x`: a manager that does not respond
/// - `f`, `h`: a manager with a full disk, with a hanging disk
/// - `o`: a manager that was restored from a snapshot
/// - `v`, `l`: a follower, a leader that cannot be reached at its address
/// - `w`: a worker
fn warnings_for(script: &str) -> Vec<String> {
    let host = |(i, word): (usize, &str)| {
        let zone = ZONES.iter().find(|zone| word.ends_with(**zone)).copied();
        let kind = match word.as_bytes()[0] {
            b'm' => ANSWERS,
            b'x' => NO_ANSWER,
            b'f' => DISK_FULL,
            b'h' => DISK_HANGS,
            b'o' => OUTDATED,
            b'v' => ParticipantKind::Voter { presence: Presence::WrongAddress { leads: false } },
            b'l' => ParticipantKind::Voter { presence: Presence::WrongAddress { leads: true } },
            _ => ParticipantKind::Candidate,
        };
        Host { name: format!("h{}", i + 1), zone, kind }
    };
    let hosts: Hosts = script.split_whitespace().enumerate().map(host).collect();
    find_losses(&participants(&hosts)).warnings()
}

#[test]
fn well_spread_managers_or_a_single_one_cause_no_warning() {
    for well in ["m-", "ma", "m- m- m-", "ma mb mc", "ma mb mc md ma", "m- m- m- w-", "ma w-"] {
        assert_eq!(warnings_for(well), Vec::<String>::new(), "{well}");
    }
}

#[test]
fn each_warning_names_the_problem_and_the_solution() {
    for (script, parts) in [
        ("m- m-", &["2 managers tolerate no failure", "join-token manager"][..]),
        ("m- m- w-", &["2 managers", "fix it with `swarmctl node promote h3`"]),
        ("ma mb wa wc", &["2 managers", "fix it with `swarmctl node promote h4` (zone c)"]),
        ("m- m- m- m-", &["4 managers tolerate no more failures than 3", "or demote one"]),
        ("m- m- x-", &["1 of 3 managers does not respond (h3)", "no further manager", "start"]),
        ("m- x- x-", &["2 of 3 managers do not respond (h2, h3)", "quorum is lost"]),
        (
            "m- m- f-",
            &["1 of 3 managers has no space left", "(h3)", "no further manager", "free some space there"],
        ),
        ("m- f- f-", &["2 of 3 managers have no space left", "(h2, h3)", "quorum is lost", "each of them"]),
        (
            "m- m- h-",
            &["1 of 3 managers has an unresponsive disk (h3)", "no further manager", "`dmesg` there"],
        ),
        ("m- m- o-", &["1 of 3 managers has been restored to an earlier state (h3)", "no further manager"]),
        ("m- o- h-", &["1 of 3 managers has been restored", "unresponsive disk (h3)", "quorum is lost"]),
        ("v- m- x-", &["2 of 3 managers do not respond (h1, h3)", "start them again", "h1 runs, but"]),
        ("m- f- x-", &["does not respond (h3): the quorum is lost", "no space left on the disk", "(h2)"]),
        ("f-", &["1 of 1 managers has no space left", "(h1)", "quorum is lost"]),
        ("m- m- m- m- x-", &["1 of 5", "1 more can be lost"]),
        ("ma ma mb mb xc", &["1 more can be lost, but not all of zone a or b"]),
        (
            "ma ma ma",
            &[
                "all 3 managers are in zone a",
                "promoting the existing workers does not help",
                "--label zone=",
            ],
        ),
        (
            "ma ma mb wa wb wc",
            &["losing zone a (2 of 3 managers)", "`swarmctl node promote h5 h6` (zones b, c)"],
        ),
        (
            "ma ma mb mb wc",
            &["losing zone a (2 of 4 managers) or b (2 of 4", "`swarmctl node promote h5` (zone c)"],
        ),
        ("ma mb m-", &["h3 has no zone label", "--label-add zone=NAME"]),
        ("m- m- m- m- m- m- m- m- m-", &["9 managers are more than needed", "node demote"]),
        (
            "ma ma ma ma mb mc md wc",
            &["zone a (4 of 7 managers)", "`swarmctl node promote h8`, and `swarmctl node demote h4` once"],
        ),
        (
            "ma ma ma ma ma wb wc",
            &["all 5 managers are in zone a", "promote h6 h7`, and `swarmctl node demote h2 h3 h4 h5` once"],
        ),
        ("ma ma ma mb mb mc mc mb mb", &["9 managers are more than needed"]),
    ] {
        let warnings = warnings_for(script).join("\n");
        for part in parts {
            assert!(warnings.contains(part), "{script}: {part} is missing in {warnings}");
        }
    }
}

/// A manager that cannot be reached at its address is running, so the advice must not be to start it.
#[test]
fn an_unreachable_address_gets_the_advice_to_rejoin() {
    for (script, count) in [("v- m- m-", 2), ("l- m- m-", 1)] {
        let warnings = warnings_for(script);
        assert_eq!(warnings.len(), count, "{warnings:?}");
        let (all, fix) = (warnings.join("\n"), "h1 runs, but the other managers get no response");
        assert!(all.contains(fix) && all.contains("`swarmctl rejoin --advertise-addr"), "{all}");
        assert!(!all.contains("; start "), "{all}");
    }
}

#[test]
fn without_a_quorum_no_promotion_is_advised() {
    let warnings = warnings_for("ma xb xb xb wc");
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("quorum is lost") && !warnings[0].contains("promote"), "{warnings:?}");
}

#[test]
fn hosts_are_sorted_by_number() {
    let host = |name: &'static str, kind| Participant { host: name, zone: None, kind };
    let candidate = ParticipantKind::Candidate;
    let voter = ANSWERS;
    let losses =
        find_losses(&[host("h10", candidate), host("h1", voter), host("h2", candidate), host("h3", voter)]);
    assert_eq!(losses.promotion.unwrap().workers, [("h2".into(), None)]);
}
