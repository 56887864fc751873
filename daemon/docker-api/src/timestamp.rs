//! Formats and parses Docker's timestamps. Values are in milliseconds since the epoch.

use swarm_model::duration;
use swarm_model::typed::decimal;

pub fn now_ms() -> i64 {
    i64::try_from(swarm_os::now_ms()).unwrap_or(i64::MAX)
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
    let before_now = || Some(now_ms - i64::try_from(duration::parse(given)?.as_millis()).ok()?);
    seconds(given).or_else(|| rfc3339(given)).or_else(before_now)
}

/// `1797900629` or `1797900629.000000000`.
fn seconds(given: &str) -> Option<i64> {
    i64::try_from(decimal(given, 1_000)?).ok()
}

/// `None` before 1970, so that Go's zero time counts as unknown.
pub fn rfc3339(given: &str) -> Option<i64> {
    i64::try_from(swarm_logs::timestamp::parse_date(given)? / 1_000_000).ok()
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
            ("2026-12-22T04:14:17.044", NOW),
            ("2026-12-22T05:14+01:00", NOW - 17_044),
            ("2000-02-29", 951_782_400_000),
            ("24h", NOW - 86_400_000),
            ("1h30m", NOW - 5_400_000),
        ] {
            assert_eq!(parse(given, NOW), Some(expected), "{given}");
        }
        for given in [
            "",
            "h",
            "1y",
            "2026-13-01",
            "0001-01-01T00:00:00Z",
            "2026-02-30",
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
