//! Parses nftables rules as `nft` prints them.

use alloc::string::String;
use alloc::vec::Vec;

/// Returns the rule without its counters, which change with every packet and decide nothing.
pub fn without_counters(rule: &str) -> String {
    let (mut kept, mut words) = (Vec::new(), rule.split_whitespace().peekable());
    while let Some(word) = words.next() {
        match (word, words.peek()) {
            // `counter packets N bytes N`
            ("counter", Some(&"packets")) => drop(words.nth(3)),
            // `counter name "NAME"`
            ("counter", Some(&"name")) => drop(words.nth(1)),
            ("counter", _) => {}
            _ => kept.push(word),
        }
    }
    kept.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_stays_after_every_kind_of_counter() {
        for counter in ["counter packets 3 bytes 180", "counter name \"refused\"", "counter"] {
            assert_eq!(
                without_counters(&["udp dport 4789", counter, "drop"].join(" ")),
                "udp dport 4789 drop"
            );
        }
    }
}
