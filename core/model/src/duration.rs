//! Parses and formats durations.

use crate::typed::decimal;
use alloc::format;
use alloc::string::String;
use core::time::Duration;

const NS_PER_S: u64 = 1_000_000_000;

/// Parses a duration as stack files and Docker's clients write it: `1m30s`, `1.5s`, `30d`. Only `0` needs no unit.
pub fn parse(text: &str) -> Option<Duration> {
    if text == "0" { Some(Duration::ZERO) } else { sum_of_parts(text, unit_ns) }
}

/// Parses a duration as people type it, with spaces and full unit names: `1h 30m`, `1.5 hours`. The smallest unit is `ms`.
pub fn parse_typed(text: &str) -> Option<Duration> {
    sum_of_parts(&text.split_whitespace().collect::<String>(), typed_unit_ns)
}

fn sum_of_parts(text: &str, unit_ns: fn(&str) -> Option<u64>) -> Option<Duration> {
    if text.is_empty() {
        return None;
    }
    let (mut total_ns, mut rest) = (0_u64, text);
    while !rest.is_empty() {
        let (number, after_number) = split_while(rest, |c| !c.is_ascii_alphabetic());
        let (unit, after_unit) = split_while(after_number, |c| c.is_ascii_alphabetic());
        let part_ns = decimal(number, unit_ns(unit)?)?;
        total_ns = total_ns.checked_add(part_ns)?;
        rest = after_unit;
    }
    Some(Duration::from_nanos(total_ns))
}

/// Splits a text after the leading characters that match.
fn split_while(text: &str, matches: fn(char) -> bool) -> (&str, &str) {
    let rest = text.trim_start_matches(matches);
    text.split_at(text.len() - rest.len())
}

fn unit_ns(unit: &str) -> Option<u64> {
    Some(match unit {
        "ns" => 1,
        "us" => 1_000,
        "ms" => 1_000_000,
        "s" => NS_PER_S,
        "m" => 60 * NS_PER_S,
        "h" => 3_600 * NS_PER_S,
        "d" => 86_400 * NS_PER_S,
        _ => return None,
    })
}

/// `M` is not accepted, because it means months elsewhere.
fn typed_unit_ns(unit: &str) -> Option<u64> {
    unit_ns(match unit {
        "ms" | "MS" => "ms",
        "s" | "S" | "sec" | "second" | "seconds" => "s",
        "m" | "min" | "minute" | "minutes" => "m",
        "h" | "H" | "hour" | "hours" => "h",
        "d" | "D" | "day" | "days" => "d",
        _ => return None,
    })
}

/// Formats a duration without loss, so that this module and Go can parse it: `1h30m`, `1.5s`.
pub fn exact(duration: Duration) -> String {
    let total_s = duration.as_secs();
    let part = |number: u64, unit: &str| if number == 0 { String::new() } else { format!("{number}{unit}") };
    let hours_and_minutes = part(total_s / 3_600, "h") + &part(total_s / 60 % 60, "m");
    let with_nine_decimals = format!("{}.{:09}", total_s % 60, duration.subsec_nanos());
    let seconds = with_nine_decimals.trim_end_matches('0').trim_end_matches('.');
    if seconds == "0" && !hours_and_minutes.is_empty() {
        return hours_and_minutes;
    }
    format!("{hours_and_minutes}{seconds}s")
}

/// Like [`exact`], for milliseconds.
pub fn exact_ms(ms: u64) -> String {
    exact(Duration::from_millis(ms))
}

/// Formats an age for a table: whole seconds, or whole minutes from one hour on.
pub fn age_ms(ms: u64) -> String {
    let unit = if ms < 3_600_000 { 1_000 } else { 60_000 };
    exact_ms(ms - ms % unit)
}

/// Formats a duration for a sentence, rounded down: `45 s`, `1 min 30 s`, `47 min`, `2 h 5 min`, `3 d 4 h`.
pub fn approximate_ms(ms: u64) -> String {
    let total_minutes = ms / 60_000;
    let (days, hours, minutes) = (total_minutes / 1_440, total_minutes / 60 % 24, total_minutes % 60);
    let seconds = ms / 1_000 % 60;
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes @ ..10) if seconds > 0 => format!("{minutes} min {seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_added_exactly() {
        for (text, ms) in [
            ("1m30s", 90_000),
            ("2160h0m0s", 7_776_000_000),
            ("30d", 2_592_000_000),
            ("1.5s", 1_500),
            ("0s", 0),
        ] {
            assert_eq!([parse(text), parse_typed(text)], [Some(Duration::from_millis(ms)); 2], "{text}");
        }
        assert_eq!(parse("1us1ns"), Some(Duration::from_nanos(1_001)));
    }

    #[test]
    fn only_typed_durations_may_have_spaces_and_unit_names() {
        for text in ["1h 30m", "1.5 hours", "90 min", "1H30m"] {
            assert_eq!([parse(text), parse_typed(text)], [None, Some(Duration::from_secs(5_400))], "{text}");
        }
        assert_eq!([parse("0"), parse_typed("0")], [Some(Duration::ZERO), None]);
    }

    #[test]
    fn malformed_durations_are_rejected() {
        for text in ["", " ", "5", "s", "-5s", "+5s", "6M", "1y", "1e9h", "..s", "999999999999d", "5s5", "ü"]
        {
            assert_eq!([parse(text), parse_typed(text)], [None, None], "{text:?}");
        }
    }

    #[test]
    fn exact_form_has_no_empty_parts_and_parses_back() {
        for text in ["2160h", "1.5s", "1h30m10s", "1m0.005s", "0.000000001s", "0s"] {
            assert_eq!(exact(parse(text).unwrap()), text);
        }
    }

    #[test]
    fn longer_durations_are_shown_with_less_detail() {
        let ms = [45_900, 90_000, 300_000, 2_830_000, 7_510_000, 273_700_000];
        assert_eq!(ms.map(approximate_ms), ["45 s", "1 min 30 s", "5 min", "47 min", "2 h 5 min", "3 d 4 h"]);
        assert_eq!([45_900, 7_510_000].map(age_ms), ["45s", "2h5m"]);
    }
}
