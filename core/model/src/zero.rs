//! Lets records omit counters that are 0, so that their encoding stays as in older releases.

pub fn is_zero<N: Default + PartialEq>(number: &N) -> bool {
    *number == N::default()
}
