//! Formats a time as text.

use alloc::format;
use alloc::string::String;
use time::UtcDateTime;

/// As [`rfc3339`], without the milliseconds.
pub fn rfc3339_seconds(epoch_ms: u64) -> String {
    rfc3339(epoch_ms - epoch_ms % 1_000).replace(".000", "")
}

/// RFC 3339 in UTC, as in `2026-11-22T12:30:00.125Z`. Empty for 0, which means "never".
pub fn rfc3339(epoch_ms: u64) -> String {
    if epoch_ms == 0 {
        return String::new();
    }
    // Times after the year 9999 are shown as its last moment.
    let time =
        UtcDateTime::from_unix_timestamp_nanos(i128::from(epoch_ms) * 1_000_000).unwrap_or(UtcDateTime::MAX);
    let (year, month, day) = time.to_calendar_date();
    let (hour, minute, second, ms) = time.as_hms_milli();
    format!("{year:04}-{:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z", u8::from(month))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_times_are_formatted() {
        assert_eq!(rfc3339(0), "");
        assert_eq!(rfc3339(1), "1970-01-01T00:00:00.001Z");
        assert_eq!(rfc3339(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(rfc3339(1_709_251_199_999), "2024-02-29T23:59:59.999Z");
        assert_eq!(rfc3339(4_107_542_400_000), "2100-03-01T00:00:00.000Z");
        assert_eq!(rfc3339(u64::MAX), "9999-12-31T23:59:59.999Z");
    }
}
