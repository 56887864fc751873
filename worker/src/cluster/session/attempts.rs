//! Chooses the manager to try next. Managers of the assignment come before older addresses, however often sessions were lost.

/// The addresses tried since a session last worked.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    tried: Vec<String>,
    /// Addresses that an operator named. They are tried first.
    named: Vec<String>,
}

impl Attempts {
    /// The first address that was not tried yet; those named by an operator come first. When all were tried, it starts again with the one
    /// tried first. After a session this is the session's manager, which may have restarted in the meantime.
    pub(crate) fn next(&self, candidates: &[String]) -> Option<String> {
        let untried: Vec<&String> = candidates.iter().filter(|addr| !self.tried.contains(addr)).collect();
        if untried.is_empty() {
            return self.tried.iter().find(|addr| candidates.contains(addr)).cloned();
        }
        let named = untried.iter().copied().find(|addr| self.named.contains(addr));
        named.or(untried.first().copied()).cloned()
    }

    /// Marks an address as tried after a session that worked. All other addresses may then be tried again.
    pub(crate) fn mark_worked(&mut self, addr: &str) {
        self.tried.clear();
        self.mark_tried(addr);
    }

    /// An address that is tried again begins a new round.
    pub(crate) fn mark_tried(&mut self, addr: &str) {
        if self.tried.iter().any(|tried| tried == addr) {
            self.tried.clear();
        }
        self.tried.push(addr.to_owned());
    }

    /// Starts again, with these addresses first.
    pub(crate) fn restart_with(&mut self, named: Vec<String>) {
        self.tried.clear();
        self.named = named;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn turns(attempts: &mut Attempts, candidates: &[String], count: usize) -> Vec<String> {
        let mut turn = |_| {
            let addr = attempts.next(candidates).unwrap();
            attempts.mark_tried(&addr);
            addr
        };
        (0..count).map(&mut turn).collect()
    }

    #[test]
    fn first_listed_managers_are_tried_first_after_a_session() {
        let candidates = all(&["a", "b", "past1", "past2"]);
        let mut attempts = Attempts::default();
        attempts.mark_worked("a");
        assert_eq!(turns(&mut attempts, &candidates, 2), ["b", "past1"]);
        // Older addresses must not come before listed ones just because they have waited longer.
        attempts.mark_worked("b");
        assert_eq!(turns(&mut attempts, &candidates, 6), ["a", "past1", "past2", "b", "a", "past1"]);
        assert_eq!(Attempts::default().next(&[]), None);
    }

    #[test]
    fn named_address_is_tried_first() {
        let candidates = all(&["a", "b", "named"]);
        let mut attempts = Attempts::default();
        attempts.mark_worked("a");
        attempts.restart_with(all(&["named"]));
        assert_eq!(turns(&mut attempts, &candidates, 3), ["named", "a", "b"]);
    }
}
