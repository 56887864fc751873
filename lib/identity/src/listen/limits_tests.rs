//! Tests that the number of connections never exceeds a limit, and that closed connections are no longer
//! counted.

use super::{Cap, ConnectionLimiter, ConnectionPermit};
use proptest::prelude::*;
use std::collections::HashMap;
use std::net::IpAddr;

#[derive(Debug, Clone)]
enum Step {
    Enter(u8),
    Leave(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![(0u8..4).prop_map(Step::Enter), (0usize..16).prop_map(Step::Leave)]
}

proptest! {
    #[test]
    fn caps_hold_after_any_sequence(steps in prop::collection::vec(step(), 0..200)) {
        let limiter = ConnectionLimiter::new(Cap { total: 6, per_address: 3 });
        let mut inside: Vec<(u8, ConnectionPermit)> = Vec::new();
        for step in steps {
            match step {
                Step::Enter(host) => {
                    let here = inside.iter().filter(|(h, _)| *h == host).count();
                    let room = inside.len() < 6 && here < 3;
                    let permit = limiter.enter(IpAddr::from([10, 0, 0, host]));
                    prop_assert_eq!(permit.is_some(), room);
                    inside.extend(permit.map(|permit| (host, permit)));
                }
                Step::Leave(at) if at < inside.len() => drop(inside.swap_remove(at)),
                Step::Leave(_) => {}
            }
            prop_assert_eq!(limiter.count(), inside.len());
        }
        inside.clear();
        prop_assert_eq!(&limiter.counts.lock().by_address, &HashMap::new());
    }
}

#[test]
fn ipv6_addresses_are_counted_by_their_64_prefix() {
    let limiter = ConnectionLimiter::new(Cap { total: 9, per_address: 1 });
    let enter = |ip: &str| limiter.enter(ip.parse().expect("an address"));
    let _first = enter("2001:db8:0:1::1").expect("room");
    assert!(enter("2001:db8:0:1:ffff::2").is_none());
    assert!(enter("2001:db8:0:2::1").is_some());
}

#[test]
fn ipv4_mapped_address_counts_as_ipv4() {
    let limiter = ConnectionLimiter::new(Cap { total: 9, per_address: 1 });
    let enter = |ip: &str| limiter.enter(ip.parse().expect("an address"));
    let _first = enter("::ffff:10.0.0.1").expect("room");
    assert!(enter("10.0.0.1").is_none());
    assert!(enter("::ffff:10.0.0.2").is_some());
}
