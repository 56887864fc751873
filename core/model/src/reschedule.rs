//! How long a Down node keeps its tasks. The cluster has a setting, and a service can override it with a label.

use crate::duration;

pub const RESCHEDULE_AFTER_LABEL: &str = "swarm.reschedule-after";
pub(crate) const MAX_RESCHEDULE_AFTER_MS: u64 = 24 * 3_600_000;

/// In milliseconds. `None` if the text is no duration, or is out of range.
pub fn parse_reschedule_after(text: &str) -> Option<u64> {
    let after = duration::parse(text).or_else(|| duration::parse_typed(text))?;
    u64::try_from(after.as_millis()).ok().filter(|ms| *ms <= MAX_RESCHEDULE_AFTER_MS)
}

#[cfg(test)]
#[test]
fn duration_needs_a_unit_and_is_at_most_a_day() {
    let parsed = ["0", "1m30s", " 2 minutes", "24h", "25h", "30", "-1s", ""].map(parse_reschedule_after);
    assert_eq!(parsed, [Some(0), Some(90_000), Some(120_000), Some(86_400_000), None, None, None, None]);
}
