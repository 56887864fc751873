//! Words for times and durations, as in `3 minutes ago` and `90 days`. JSON and templates keep the exact forms.

use serde::{Serialize, Serializer};
use swarm_model::{duration, rfc3339};

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const YEAR_MS: u64 = 365 * DAY_MS;

/// Milliseconds since 1970, and RFC 3339 in JSON. 0 stands for no time, and is empty in every form.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Time(pub u64);

impl Time {
    pub fn is_set(self) -> bool {
        self.0 > 0
    }

    /// `3 minutes ago` or `in 5 hours`.
    pub fn relative(self) -> String {
        self.relative_to(swarm_os::now_ms())
    }

    pub fn relative_to(self, now_ms: u64) -> String {
        match self.0 {
            0 => String::new(),
            at_ms if at_ms >= now_ms + SECOND_MS => format!("in {}", span(at_ms - now_ms)),
            at_ms => ago(now_ms.saturating_sub(at_ms)),
        }
    }

    /// `2026-11-22 12:30:00 UTC`.
    pub fn utc(self) -> String {
        let exact = rfc3339(self.0);
        exact.split_once('.').map(|(time, _)| format!("{} UTC", time.replace('T', " "))).unwrap_or_default()
    }

    /// Both forms, for details and sentences: `in 5 hours (2026-11-22 12:30:00 UTC)`.
    pub fn in_full(self) -> String {
        if self.is_set() { format!("{} ({})", self.relative(), self.utc()) } else { String::new() }
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&rfc3339(self.0))
    }
}

/// The duration of a setting in milliseconds, and as in `2160h` in JSON. It is empty if the manager does not report it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Period(pub Option<u64>);

impl Period {
    /// Without loss, and in a form that flags accept: `90 days`, `1 hour 30 minutes`, `1.5 seconds`.
    pub fn words(self) -> String {
        let Some(ms) = self.0 else { return String::new() };
        let whole =
            [(ms / DAY_MS, "day"), (ms % DAY_MS / HOUR_MS, "hour"), (ms % HOUR_MS / MINUTE_MS, "minute")];
        let present = whole.into_iter().filter(|(number, _)| *number > 0);
        let mut parts = Vec::from_iter(present.map(|(number, unit)| count(number, unit)));
        match ms % MINUTE_MS {
            0 if !parts.is_empty() => {}
            SECOND_MS => parts.push(count(1, "second")),
            rest => parts.push(format!("{} seconds", duration::exact_ms(rest).trim_end_matches('s'))),
        }
        parts.join(" ")
    }
}

impl Serialize for Period {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0.map(duration::exact_ms).unwrap_or_default())
    }
}

/// A rounded duration, in the largest unit that it has twice: `45 seconds`, `90 minutes`, `5 hours`.
pub fn span(ms: u64) -> String {
    let units = [(YEAR_MS, "year"), (DAY_MS, "day"), (HOUR_MS, "hour"), (MINUTE_MS, "minute")];
    let (unit_ms, unit) =
        units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((SECOND_MS, "second"));
    count(ms.saturating_add(unit_ms / 2) / unit_ms, unit)
}

pub fn ago(age_ms: u64) -> String {
    if age_ms < SECOND_MS { "just now".to_owned() } else { format!("{} ago", span(age_ms)) }
}

fn count(number: u64, unit: &str) -> String {
    format!("{number} {unit}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_790_000_000_000;

    #[test]
    fn times_are_rounded_to_one_unit() {
        for (at_ms, expected) in [
            (0, ""),
            (NOW_MS + 300, "just now"),
            (NOW_MS - 1_200, "1 second ago"),
            (NOW_MS - 190_000, "3 minutes ago"),
            (NOW_MS - 90 * MINUTE_MS, "90 minutes ago"),
            (NOW_MS - 47 * HOUR_MS, "47 hours ago"),
            (NOW_MS + 5 * HOUR_MS, "in 5 hours"),
            (NOW_MS + 90 * DAY_MS - MINUTE_MS, "in 90 days"),
            (NOW_MS + 10 * YEAR_MS, "in 10 years"),
        ] {
            assert_eq!(Time(at_ms).relative_to(NOW_MS), expected);
        }
        assert_eq!(Time(NOW_MS).utc(), "2026-09-21 14:13:20 UTC");
    }

    #[test]
    fn words_of_a_setting_parse_back() {
        for (ms, expected) in [
            (90 * DAY_MS, "90 days"),
            (90 * MINUTE_MS, "1 hour 30 minutes"),
            (1_500, "1.5 seconds"),
            (61_000, "1 minute 1 second"),
            (0, "0 seconds"),
        ] {
            assert_eq!(Period(Some(ms)).words(), expected);
            assert_eq!(duration::parse_typed(expected), Some(std::time::Duration::from_millis(ms)));
        }
    }

    #[test]
    fn json_has_the_exact_forms() {
        let json = serde_json::json!([Time(NOW_MS), Time(0), Period(Some(90 * DAY_MS)), Period(None)]);
        assert_eq!(json.to_string(), r#"["2026-09-21T14:13:20.000Z","","2160h",""]"#);
    }
}
