//! Words the messages. They are plain text, and their first line has to be enough for a phone's lock screen.

use super::facts::{AlarmFacts, FailedRelease, subjects_of};
use super::is_outage;
use crate::sites::down_sentence;
use crate::{Finding, Severity, name_some};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::duration::approximate_ms;
use swarm_model::{Alarm, AlarmTopic, Message, MessageKind, is_control_character, rfc3339_seconds};

/// Discord accepts 2,000 characters. The rest is for what [`as_delivered`] and the code block add.
const MAX_TEXT_BYTES: usize = 1_600;
const MAX_LINE_BYTES: usize = 450;
const MAX_SUMMARY_BYTES: usize = 200;
const MAX_HOSTNAME_BYTES: usize = 64;
const MAX_NAMED: usize = 5;
/// A message that is older at its delivery says so.
const LATE_MS: u64 = 60_000;

/// An alarm that is over.
pub(super) struct End<'a> {
    pub alarm: &'a Alarm,
    pub is_removed: bool,
    pub lasted_ms: u64,
}

pub fn test_message(now_ms: u64) -> Message {
    let text =
        "This is a test. The cluster reports here when a problem begins or ends, and when a release fails.";
    Message { number: 0, kind: MessageKind::Test, written_ms: now_ms, text: text.into() }
}

/// `dropped`: the number of earlier messages that were never delivered.
pub fn as_delivered(message: &Message, hostname: &str, dropped: u64, now_ms: u64) -> String {
    let mut text = format!("{}\nSent by swarmd on {}.", message.text, line(hostname, MAX_HOSTNAME_BYTES));
    let age_ms = now_ms.saturating_sub(message.written_ms);
    if age_ms >= LATE_MS {
        text += &format!(" This message is {} old, and may be out of date.", approximate_ms(age_ms));
    }
    if dropped > 0 {
        text += &format!(" Earlier messages that could not be delivered: {dropped}.");
    }
    text
}

pub(super) fn problem(facts: &AlarmFacts<'_>, alarms: &[Alarm], causes: &[&Finding]) -> Message {
    let routes: Vec<&str> = alarms.iter().filter_map(route_of).collect();
    let mut parts: Vec<Vec<String>> = causes.iter().map(|finding| describe(finding)).collect();
    if parts.is_empty() {
        let sites = facts.down_sites().filter(|site| routes.contains(&site.route.as_str()));
        let reasons: BTreeSet<&String> = sites.map(|site| &site.reason).collect();
        parts.extend(reasons.into_iter().map(|reason| Vec::from([reason.clone()])));
    }
    let headline = (!routes.is_empty()).then(|| down_sentence(&routes));
    message(facts, MessageKind::Problem, headline, parts, since(alarms))
}

pub(super) fn lost_quorum(
    facts: &AlarmFacts<'_>,
    alarms: &[Alarm],
    finding: &Finding,
    hostname: &str,
) -> Message {
    let headline =
        format!("{hostname} cannot reach a majority of the managers, and reports nothing else meanwhile.");
    message(facts, MessageKind::Problem, Some(headline), [describe(finding)].into(), since(alarms))
}

pub(super) fn release_failed(facts: &AlarmFacts<'_>, release: &FailedRelease) -> Message {
    let FailedRelease { key, user, error } = release;
    let error = error.trim_end().trim_end_matches('.');
    let headline = format!("Release {} of stack \"{}\" failed: {error}.", key.number, key.stack);
    let origin = format!("It was started by {user} at {}.", rfc3339_seconds(key.started_ms));
    message(facts, MessageKind::ReleaseFailed, Some(headline), Vec::new(), Some(origin))
}

/// `None` if nothing has ended that deserves a message. `open`: the alarms that remain.
pub(super) fn all_clear(facts: &AlarmFacts<'_>, ends: &[End<'_>], open: &[Alarm]) -> Option<Message> {
    let of_sites = |is_removed: bool| {
        let ended = ends.iter().filter(move |end| end.is_removed == is_removed);
        ended.filter_map(|end| Some((route_of(end.alarm)?, end.lasted_ms))).collect::<Vec<_>>()
    };
    let closed_sites = of_sites(true);
    let mut lines: Vec<String> = sites_end(&of_sites(false), false).into_iter().collect();
    lines.extend(sites_end(&closed_sites, true));
    for line in ends.iter().filter_map(|end| other_end(facts, end, ends, open)) {
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    let down = facts.down_sites().map(|site| site.route.as_str());
    let remaining: BTreeSet<&str> = open.iter().filter_map(route_of).chain(down).collect();
    let remaining = name_some(remaining.into_iter(), MAX_NAMED);
    let remaining = (!remaining.is_empty()).then(|| format!("No all-clear yet for {remaining}."));
    let is_closed = !closed_sites.is_empty() || ends.iter().all(|end| end.is_removed);
    let kind = if is_closed { MessageKind::Closed } else { MessageKind::Resolved };
    let parts: Vec<Vec<String>> = lines.into_iter().map(|line| Vec::from([line])).collect();
    (!parts.is_empty()).then(|| message(facts, kind, None, parts, remaining))
}

fn sites_end(sites: &[(&str, u64)], is_removed: bool) -> Option<String> {
    let lasted = approximate_ms(sites.iter().map(|(_, lasted_ms)| *lasted_ms).max()?);
    let names = name_some(sites.iter().map(|(route, _)| *route), MAX_NAMED);
    Some(match (is_removed, sites.len()) {
        (false, 1) => format!("Resolved: {names} is up again, after {lasted}."),
        (false, _) => format!("Resolved: {names} are up again, after {lasted}."),
        (true, 1) => format!("Closed: {names} was removed or scaled to zero."),
        (true, _) => format!("Closed: {names} were removed or scaled to zero."),
    })
}

/// A topic gets one line, even if both of its alarms end.
fn other_end(facts: &AlarmFacts<'_>, end: &End<'_>, ends: &[End<'_>], open: &[Alarm]) -> Option<String> {
    let Alarm { subject, summary, .. } = end.alarm;
    let is_twin = |other: &Alarm| other.subject.topic == subject.topic && other.subject != *subject;
    let is_at_risk = open.iter().any(is_twin);
    // A service that has crashed often remains a risk for some minutes after its outage has had its all-clear.
    let is_same_outage =
        |ended: &Alarm| is_twin(ended) && is_outage(&ended.subject) && ended.began_ms == end.alarm.began_ms;
    let is_told = match subject.is_broken {
        true => ends.iter().any(|other| is_twin(other.alarm)),
        false => facts.record.ended.iter().any(is_same_outage),
    };
    if is_told {
        return None;
    }
    Some(match (&subject.topic, end.is_removed) {
        (AlarmTopic::Site(_), _) => return None,
        (AlarmTopic::Service(name), true) => {
            format!("Closed: service \"{name}\" was removed or scaled to zero.")
        }
        (AlarmTopic::Service(name), false) if is_at_risk => {
            let risk = facts
                .findings
                .iter()
                .find(|merged| subjects_of(merged).any(|own| own.topic == subject.topic));
            let risk = risk.map(|merged| format!(" Still a risk: {}", merged.finding.what));
            format!("Resolved: service \"{name}\" runs again.{}", risk.unwrap_or_default())
        }
        (AlarmTopic::Service(name), false) => format!("Resolved: service \"{name}\" runs as it should."),
        _ if is_at_risk => return None,
        (AlarmTopic::Node(_), true) => format!("Closed: node {summary} was removed."),
        (AlarmTopic::Node(_), false) => format!("Resolved: node {summary} is back."),
        (AlarmTopic::Other { .. }, true) => format!("Closed, because the node was removed: {summary}"),
        (AlarmTopic::Other { .. }, false) => format!("Resolved, and no longer true: {summary}"),
    })
}

pub(super) fn summary(what: &str) -> String {
    line(what, MAX_SUMMARY_BYTES)
}

fn route_of(alarm: &Alarm) -> Option<&str> {
    match &alarm.subject.topic {
        AlarmTopic::Site(route) => Some(route),
        AlarmTopic::Service(_) | AlarmTopic::Node(_) | AlarmTopic::Other { .. } => None,
    }
}

fn describe(finding: &Finding) -> Vec<String> {
    let label = if finding.severity == Severity::Broken { "Broken" } else { "Risk" };
    [
        format!("{label}: {}", finding.what),
        format!("  Impact: {}", finding.breaks),
        format!("  Fix: {}", finding.fix),
    ]
    .into()
}

fn since(alarms: &[Alarm]) -> Option<String> {
    let began = rfc3339_seconds(alarms.iter().map(|alarm| alarm.began_ms).min()?);
    let has_flapped = alarms.iter().any(|alarm| alarm.recurrences > 1);
    let note = if has_flapped { " It keeps coming back, so its all-clear will wait longer." } else { "" };
    Some(format!("Since {began}.{note}"))
}

/// Has as many whole parts as fit, and counts the others.
fn message(
    facts: &AlarmFacts<'_>,
    kind: MessageKind,
    headline: Option<String>,
    parts: Vec<Vec<String>>,
    last: Option<String>,
) -> Message {
    let as_line = |text: &String| line(text, MAX_LINE_BYTES);
    let last = last.as_ref().map(as_line);
    let mut lines: Vec<String> = headline.iter().map(as_line).collect();
    let mut omitted = 0;
    for part in parts {
        let part: Vec<String> = part.iter().map(as_line).collect();
        let bytes: usize = lines.iter().chain(&part).chain(&last).map(|line| line.len() + 1).sum();
        match omitted == 0 && bytes <= MAX_TEXT_BYTES {
            true => lines.extend(part),
            false => omitted += 1,
        }
    }
    lines.extend((omitted > 0).then(|| format!("({omitted} more not shown.)")));
    lines.extend(last);
    Message { number: 0, kind, written_ms: facts.now_ms, text: lines.join("\n") }
}

/// A name or an error cannot begin a line of its own.
fn line(text: &str, max_bytes: usize) -> String {
    let text: String = text.chars().map(|c| if is_control_character(c) { ' ' } else { c }).collect();
    match text.len() <= max_bytes {
        true => text,
        false => format!("{}…", text.get(..text.floor_char_boundary(max_bytes)).unwrap_or_default()),
    }
}
