//! The names of a stack's objects. A prefix limits which names a deployer can take, but never proves ownership.

/// `web` for `shop_web` in the stack `shop`. `None` without that prefix.
pub fn short_name<'n>(stack: &str, name: &'n str) -> Option<&'n str> {
    let (prefix, rest) = name.split_at_checked(stack.len())?;
    rest.strip_prefix('_').filter(|_| prefix.eq_ignore_ascii_case(stack))
}
