//! The times of log lines, and times as Docker's clients write them. Numbers are nanoseconds since 1970.

use std::time::Duration;
use swarm_model::duration;
use swarm_model::typed::decimal;
use time::OffsetDateTime;
use time::format_description::well_known::{Iso8601, Rfc3339};

/// RFC 3339 in UTC with nine decimals, as the engine writes it. Such times sort as text, so they need no parsing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub [u8; 30]);

impl Timestamp {
    pub const EPOCH: Self = Self(*b"1970-01-01T00:00:00.000000000Z");

    pub(crate) fn parse(word: &[u8]) -> Option<Self> {
        match <[u8; 30]>::try_from(word) {
            Ok(text @ [.., b'Z']) => Some(Self(text)),
            // A log driver may use the host's time zone.
            _ => parse_date(std::str::from_utf8(word).ok()?).map(Self::from_ns),
        }
    }

    pub fn from_ns(ns: u64) -> Self {
        let time = OffsetDateTime::UNIX_EPOCH + Duration::from_nanos(ns);
        let (hour, minute, second, nanos) = time.to_hms_nano();
        let text = format!("{}T{hour:02}:{minute:02}:{second:02}.{nanos:09}Z", time.date());
        text.as_bytes().try_into().map_or(Self::EPOCH, Self)
    }

    pub fn ns(self) -> u64 {
        std::str::from_utf8(&self.0).ok().and_then(parse_date).unwrap_or_default()
    }
}

/// Seconds since 1970, a date, or a duration before now, such as `1h30m`.
pub fn parse_time(given: &str, now_ns: u64) -> Option<u64> {
    let before_now =
        || Some(now_ns.saturating_sub(duration::parse_typed(given)?.as_nanos().try_into().ok()?));
    decimal(given, 1_000_000_000).or_else(|| parse_date(given)).or_else(before_now)
}

/// `2026-12-22T04:14:17.044Z`. The seconds or the whole time may be missing, and the offset defaults to UTC. `None` before 1970.
pub fn parse_date(given: &str) -> Option<u64> {
    let time = OffsetDateTime::parse(given, &Rfc3339)
        .or_else(|_| OffsetDateTime::parse(&format!("{given}Z"), &Rfc3339))
        .or_else(|_| OffsetDateTime::parse(given, &Iso8601::PARSING))
        .or_else(|_| OffsetDateTime::parse(&format!("{given}Z"), &Iso8601::PARSING))
        .or_else(|_| OffsetDateTime::parse(&format!("{given}T00:00:00Z"), &Rfc3339));
    let ns = time.ok()?.unix_timestamp_nanos();
    (ns >= 0).then(|| u64::try_from(ns).unwrap_or(u64::MAX))
}

#[cfg(test)]
#[test]
fn times_keep_their_nanoseconds_in_every_form() {
    const NOW: u64 = 1_797_912_857_044_000_001;
    let time = Timestamp::from_ns(NOW);
    assert_eq!((&time.0, time.ns()), (b"2026-12-22T04:14:17.044000001Z", NOW));
    assert_eq!(Timestamp::parse(b"2026-12-22T05:14:17.044000001+01:00"), Some(time));
    assert_eq!(parse_time("1797912857.044000001", 0), Some(NOW));
    assert_eq!(parse_time("1m", NOW), Some(NOW - 60_000_000_000));
    assert_eq!(parse_time("yesterday", NOW), None);
}
