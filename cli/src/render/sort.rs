//! Sorts names in natural order: numbers in them compare as numbers, so n2 comes before n10.

use std::cmp::Ordering;

/// Compares two names in natural order. Case and leading zeros count only if the names are equal otherwise.
pub fn natural(first: &str, second: &str) -> Ordering {
    let (mut left, mut right) = (first, second);
    loop {
        let (left_part, left_rest) = part(left);
        let (right_part, right_rest) = part(right);
        let order = match (number(left_part), number(right_part)) {
            (Some(left_digits), Some(right_digits)) => {
                (left_digits.len(), left_digits).cmp(&(right_digits.len(), right_digits))
            }
            _ => left_part.to_lowercase().cmp(&right_part.to_lowercase()),
        };
        if order.is_ne() {
            return order;
        }
        if left_part.is_empty() {
            // Both names have ended without a difference.
            return first.cmp(second);
        }
        left = left_rest;
        right = right_rest;
    }
}

/// Splits off the leading run of digits or of non-digits.
fn part(text: &str) -> (&str, &str) {
    let is_number = text.starts_with(|c: char| c.is_ascii_digit());
    let end = text.find(|c: char| c.is_ascii_digit() != is_number).unwrap_or(text.len());
    text.split_at(end)
}

/// The digits without leading zeros. They are compared as text, first by length, so a number can be of any size.
fn number(part: &str) -> Option<&str> {
    part.starts_with(|c: char| c.is_ascii_digit()).then(|| part.trim_start_matches('0'))
}

#[cfg(test)]
mod tests {
    use super::natural;
    use proptest::prelude::*;

    #[test]
    fn numbers_compare_as_numbers() {
        let mut names = vec!["n10", "n1", "n2", "N3", "n", "a", "n10b", "n010", "10", "9", "n1-2", "n1-10"];
        names.sort_by(|a, b| natural(a, b));
        assert_eq!(names, ["9", "10", "a", "n", "n1", "n1-2", "n1-10", "n2", "N3", "n010", "n10", "n10b"]);
    }

    proptest! {
        /// If `natural` were not a total order, sorting could panic or give wrong results.
        #[test]
        fn natural_order_is_total(a in "[aA0-2é-]{0,6}", b in "[aA0-2é-]{0,6}", c in "[aA0-2é-]{0,6}") {
            prop_assert_eq!(natural(&a, &b), natural(&b, &a).reverse());
            prop_assert_eq!(natural(&a, &b).is_eq(), a == b);
            if natural(&a, &b).is_le() && natural(&b, &c).is_le() {
                prop_assert!(natural(&a, &c).is_le());
            }
        }
    }
}
