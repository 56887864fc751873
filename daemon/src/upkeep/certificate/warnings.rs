//! Writes the warnings that `info` shows about this host's certificate, root CA, clock and peers.

use super::cluster_time_ms;
use crate::node::running::RunningNode;
use swarm_model::duration::approximate_ms;

const MINUTE_MS: u64 = 60_000;
/// The warning begins this long before the root CA expires.
const ROOT_WARNING_MS: u64 = 30 * 24 * 60 * MINUTE_MS;
/// Certificates still work with a clock that is off by this much.
const MAX_CLOCK_SKEW_MS: u64 = 30 * MINUTE_MS;

/// The warnings for `info`; empty if there is nothing to report.
pub fn warnings(running: &RunningNode) -> Vec<String> {
    let until_ms = running.credentials.validity().until_ms;
    let last_error = running.renewals.last_error();
    let certificate = renewal_warning(&last_error, until_ms, cluster_time_ms(running));
    let root =
        running.credentials.root_until_ms().and_then(|until| root_warning(until, cluster_time_ms(running)));
    let clock = running.worker.status().clock_ahead_ms.and_then(clock_warning);
    let status = running.worker.status();
    let reach = unreachable_nodes_warning(&status.out_of_reach);
    [certificate, root, clock, reach].into_iter().flatten().chain(status.engine_troubles).collect()
}

fn renewal_warning(last_error: &str, until_ms: u64, now_ms: u64) -> Option<String> {
    let valid = match until_ms.checked_sub(now_ms) {
        Some(left) => format!("it is valid for another {}", approximate_ms(left)),
        None => format!("it expired {} ago", approximate_ms(now_ms - until_ms)),
    };
    (!last_error.is_empty()).then(|| {
        format!("this node's certificate cannot be renewed ({valid}); swarmd keeps trying: {last_error}")
    })
}

/// A warning about a root CA that expires soon. An operator has to replace it, and needs some time for that.
fn root_warning(until_ms: u64, now_ms: u64) -> Option<String> {
    let when = match until_ms.checked_sub(now_ms) {
        Some(left) if left >= ROOT_WARNING_MS => return None,
        Some(left) => format!("expires in {}", approximate_ms(left)),
        None => format!("expired {} ago", approximate_ms(now_ms - until_ms)),
    };
    Some(format!(
        "the cluster's root CA {when}, and no certificate outlives it; replace it with `swarmctl ca --rotate`, or \
         extend your own root CA with `swarmctl ca --rotate --ca-cert FILE --ca-key FILE`"
    ))
}

fn unreachable_nodes_warning(nodes: &[String]) -> Option<String> {
    const MAX_NAMED: usize = 5;
    let named = nodes.iter().take(MAX_NAMED).map(String::as_str).collect::<Vec<_>>().join(", ");
    let more = match nodes.len().saturating_sub(MAX_NAMED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    (!nodes.is_empty()).then(|| {
        format!(
            "sandboxes here cannot reach sandboxes on {named}{more}: their data-path address is in a different IP \
             family than this host's, or is not a unicast address; give all nodes data-path addresses of the same \
             family with `--data-path-addr`"
        )
    })
}

/// A warning about a clock that is off by more than certificates allow.
pub fn clock_warning(ahead_ms: i64) -> Option<String> {
    let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
    (ahead_ms.unsigned_abs() > MAX_CLOCK_SKEW_MS).then(|| {
        format!(
            "this host's clock is {} {direction} its manager's; synchronize it, because certificates tolerate at most {}",
            approximate_ms(ahead_ms.unsigned_abs()),
            approximate_ms(MAX_CLOCK_SKEW_MS)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_off_by_more_than_half_an_hour_is_reported() {
        let half = i64::try_from(MAX_CLOCK_SKEW_MS).unwrap();
        assert_eq!((clock_warning(half), clock_warning(-half)), (None, None));
        let said = clock_warning(2 * 3_600_000 + 5 * 60_000).unwrap();
        assert!(said.contains("2 h 5 min ahead of its manager's"), "{said}");
        let said = clock_warning(-(half + 17 * 60_000)).unwrap();
        assert!(said.contains("47 min behind its manager's"), "{said}");
    }

    #[test]
    fn root_that_expires_soon_gives_a_warning() {
        assert_eq!(root_warning(ROOT_WARNING_MS, 0), None);
        let said = root_warning(ROOT_WARNING_MS - MINUTE_MS, 0).unwrap();
        assert!(said.contains("expires in 29 d 23 h") && said.contains("ca --rotate"), "{said}");
        assert!(root_warning(0, 2 * MINUTE_MS).unwrap().contains("expired 2 min ago"));
    }

    #[test]
    fn failing_renewal_says_how_long_the_certificate_is_valid() {
        assert_eq!(renewal_warning("", 100, 0), None);
        let said = renewal_warning("nobody answers", 3 * 86_400_000, 0).unwrap();
        assert!(said.contains("valid for another 3 d 0 h") && said.ends_with("nobody answers"), "{said}");
        assert!(renewal_warning("nobody answers", 0, 120_000).unwrap().contains("expired 2 min ago"));
    }
}
