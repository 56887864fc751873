//! Formats and parses Docker's timestamps. Values are in milliseconds since the epoch.

const MS_PER_DAY: i64 = 86_400_000;

use std::time::SystemTime;

pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// A time for clients. Go clients cannot parse an empty time, so an unknown one becomes Go's zero time.
pub fn show(epoch_ms: u64) -> String {
    match epoch_ms {
        0 => "0001-01-01T00:00:00Z".to_owned(),
        known => swarm_model::rfc3339(known),
    }
}

/// A time as in the filter `until`: seconds since the epoch, a date, or a duration before now, such as `24h` or `1h30m`.
pub fn parse(given: &str, now_ms: i64) -> Option<i64> {
    seconds(given).or_else(|| rfc3339(given)).or_else(|| Some(now_ms - duration(given)?))
}

/// `1797900629` or `1797900629.000000000`.
fn seconds(given: &str) -> Option<i64> {
    let (whole, fraction) = given.split_once('.').unwrap_or((given, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let ms = format!("{fraction:0<3}").get(..3)?.parse::<i64>().ok()?;
    whole.parse::<i64>().ok()?.checked_mul(1000)?.checked_add(ms)
}

/// `2026-12-22T04:14:17.044Z`, with another offset as `+01:00`, or only the date.
pub fn rfc3339(given: &str) -> Option<i64> {
    let (date, time) = given.split_once('T').unwrap_or((given, "00:00:00Z"));
    let mut parts = date.split('-').map(|part| part.parse::<i64>().ok());
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    if !(1970..=9999).contains(&year) || !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    let zone = time.find(['Z', '+', '-']).unwrap_or(time.len());
    let (clock, zone) = time.split_at_checked(zone)?;
    let offset = match zone.split_at_checked(1) {
        None | Some(("Z", "")) => 0,
        Some((sign, offset)) => clock_ms(offset)? * if sign == "-" { -1 } else { 1 },
    };
    Some(days(year, month, day) * MS_PER_DAY + clock_ms(clock)? - offset)
}

/// `04:14`, `04:14:17` or `04:14:17.044`.
fn clock_ms(given: &str) -> Option<i64> {
    let mut parts = given.split(':');
    let (hours, minutes) = (parts.next()?.parse::<i64>().ok()?, parts.next()?.parse::<i64>().ok()?);
    let rest = seconds(parts.next().unwrap_or("0"))?;
    // `rest` is in milliseconds, and may be a leap second.
    let is_time = (0..=24).contains(&hours) && (0..60).contains(&minutes) && rest < 61_000;
    is_time.then(|| (hours * 60 + minutes) * 60_000 + rest)
}

/// Days since 1970-01-01. Years begin in March here, so that the leap day is the last day.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let year = if month < 3 { year - 1 } else { year };
    let from_march = (month + 9) % 12;
    // `(153 * from_march + 2) / 5` counts the days from 1 March to the month. 719,468 days lie between 0000-03-01 and 1970-01-01.
    365 * year + year / 4 - year / 100 + year / 400 + (153 * from_march + 2) / 5 + day - 1 - 719_468
}

/// A duration in Go's format.
fn duration(given: &str) -> Option<i64> {
    let (mut rest, mut sum) = (given, 0_i64);
    while !rest.is_empty() {
        let (number, unit) = rest.split_at_checked(rest.find(|c: char| !c.is_ascii_digit())?)?;
        let length = unit.find(|c: char| c.is_ascii_digit()).unwrap_or(unit.len());
        let (unit, after) = unit.split_at_checked(length)?;
        let ms = match unit {
            "h" => 3_600_000,
            "m" => 60_000,
            "s" => 1_000,
            "ms" => 1,
            _ => return None,
        };
        sum = number.parse::<i64>().ok()?.checked_mul(ms)?.checked_add(sum)?;
        rest = after;
    }
    (!given.is_empty()).then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_time_is_shown_as_one_that_clients_can_read() {
        assert_eq!([show(0), show(1_000)], ["0001-01-01T00:00:00Z", "1970-01-01T00:00:01.000Z"]);
    }

    #[test]
    fn times_are_read_in_all_forms() {
        const NOW: i64 = 1_797_912_857_044;
        for (given, expected) in [
            ("1797912857", NOW - 44),
            ("1797912857.044000000", NOW),
            ("2026-12-22T04:14:17.044Z", NOW),
            ("2026-12-22T05:14:17.044123456+01:00", NOW),
            ("2026-12-22T04:14", NOW - 17_044),
            ("2000-02-29", 951_782_400_000),
            ("24h", NOW - MS_PER_DAY),
            ("1h30m", NOW - 5_400_000),
        ] {
            assert_eq!(parse(given, NOW), Some(expected), "{given}");
        }
        for given in [
            "",
            "h",
            "1y",
            "2026-13-01",
            "2026-12-22T",
            "2026-12-22T9999999999999999:00",
            "99999999999999999999",
            "-1h",
            "ü",
        ] {
            assert_eq!(parse(given, NOW), None, "{given}");
        }
    }
}
