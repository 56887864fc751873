//! Formats durations and times.

pub use swarm_model::rfc3339;

/// A duration such as `1h30m` or `1.5s`, in the form that flags accept.
pub fn duration(ms: u64) -> String {
    let (hours, minutes, rest_ms) = (ms / 3_600_000, ms / 60_000 % 60, ms % 60_000);
    let part = |number: u64, unit: &str| if number == 0 { String::new() } else { format!("{number}{unit}") };
    let seconds = format!("{}.{:03}", rest_ms / 1000, rest_ms % 1000);
    let seconds = match seconds.trim_end_matches('0').trim_end_matches('.') {
        "0" if ms > 0 => String::new(),
        text => format!("{text}s"),
    };
    part(hours, "h") + &part(minutes, "m") + &seconds
}

/// An age in whole seconds, or in whole minutes from one hour on.
pub fn age(ms: u64) -> String {
    let unit = if ms < 3_600_000 { 1000 } else { 60_000 };
    duration(ms - ms % unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_written_without_empty_parts() {
        assert_eq!(duration(90 * 24 * 3_600_000), "2160h");
        assert_eq!(duration(1_500), "1.5s");
        assert_eq!(duration(5_410_000), "1h30m10s");
        assert_eq!(duration(60_005), "1m0.005s");
        assert_eq!(duration(0), "0s");
    }
}
