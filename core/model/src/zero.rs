//! Lets records omit counters that are 0, so that their encoding stays as in older releases.

pub fn is_zero(number: &u32) -> bool {
    *number == 0
}
