//! Parses single values that users type or copy from elsewhere. An error is a sentence that says what is expected.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::str::FromStr;
use ipnet::{IpNet, ipv4_mask_to_prefix};

/// Reads `true`, `yes`, `on` or `1`, and their opposites, in upper or lower case.
pub fn yes_or_no(given: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 4]| words.iter().any(|word| given.trim().eq_ignore_ascii_case(word));
    if is_one_of(["true", "yes", "on", "1"]) {
        Some(true)
    } else if is_one_of(["false", "no", "off", "0"]) {
        Some(false)
    } else {
        None
    }
}

/// Splits `KEY=VALUE` or `KEY = VALUE`; `None` without `=`. Spaces around the value are kept in the first form, and
/// removed in the second.
pub fn pair(given: &str) -> Option<(&str, &str)> {
    let (key, value) = given.split_once('=')?;
    let has_spaced_sign = key.ends_with(char::is_whitespace);
    Some((key.trim(), if has_spaced_sign { value.trim() } else { value }))
}

/// Returns the `HOST:PORT` part of a URL, or of a list with one entry.
pub fn authority(given: &str) -> &str {
    let given = given.trim().trim_end_matches([',', ';']);
    let authority = given.split_once("://").map_or(given, |(_, rest)| rest);
    authority.split_once('/').map_or(authority, |(authority, _)| authority)
}

/// Reads the address of one host. Accepts the prefix length that `ip address` prints after it, and brackets around IPv6.
pub fn address(given: &str) -> Result<IpAddr, String> {
    let text = given.trim();
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse() {
        return Ok(address);
    }
    // Host bits, as in 10.0.1.5/24, or a full-length prefix show that one address is meant.
    match subnet(text) {
        Ok(net) if net.addr() != net.network() || net.prefix_len() == net.max_prefix_len() => Ok(net.addr()),
        Ok(net) => Err(format!("{net} is a subnet: expected one address in it, without a prefix length")),
        Err(_) => Err("expected an IP address, as in 10.0.1.5".to_string()),
    }
}

/// Reads `10.0.1.0/24` or `10.0.1.0/255.255.255.0`. The caller checks the host bits.
pub fn subnet(given: &str) -> Result<IpNet, String> {
    let expected = || "expected a subnet, as in 10.0.1.0/24".to_string();
    let text = given.trim();
    let Some((address, length)) = text.split_once(['/', ' ']) else {
        return Err(match text.parse::<IpAddr>() {
            Ok(address) => format!("{address} has no prefix length: expected a subnet, as in 10.0.1.0/24"),
            Err(_) => expected(),
        });
    };
    let address: IpAddr = address.trim().parse().map_err(|_| expected())?;
    let length = prefix_length(length).ok_or_else(expected)?;
    IpNet::new(address, length).map_err(|_| expected())
}

/// Reads a subnet, or an address as the subnet with only that address. Replicas read stored constraints with this, so it must accept
/// the same texts in every release.
pub fn address_or_subnet(given: &str) -> Option<IpNet> {
    let address = || given.parse::<IpAddr>().ok().map(IpNet::from);
    given.parse().ok().or_else(address).or_else(|| irregular_subnet(given))
}

/// Reads two forms that ipnet rejects: leading zeros, and a `::` that stands for no group.
fn irregular_subnet(given: &str) -> Option<IpNet> {
    let (address, length) = given.split_once('/')?;
    let (groups, last) = address.split_at(address.rfind(':').map_or(0, |at| at + 1));
    let octets: Vec<String> = last.split('.').map(without_leading_zeros).collect();
    let text = format!("{groups}{}/{length}", octets.join("."));
    let whole = text.strip_prefix("::").map_or_else(|| text.replacen("::", ":", 1), String::from);
    text.parse().ok().or_else(|| whole.parse().ok().filter(|_| !whole.contains("::")))
}

fn without_leading_zeros(octet: &str) -> String {
    match octet.parse::<u8>() {
        Ok(value) if octet.len() <= 3 && is_digits(octet) => value.to_string(),
        _ => octet.to_string(),
    }
}

/// Reads `24`, `/24` or `255.255.255.0`.
pub fn prefix_length(given: &str) -> Option<u8> {
    let text = given.trim();
    let text = text.strip_prefix('/').unwrap_or(text);
    number(text).or_else(|| ipv4_mask_to_prefix(text.parse().ok()?).ok())
}

/// Reads a number of digits only, without a sign. Spaces around it are ignored.
pub fn number<N: FromStr>(given: &str) -> Option<N> {
    let digits = given.trim();
    if is_digits(digits) { digits.parse().ok() } else { None }
}

/// Reads a decimal number such as `1.5` and multiplies it by `unit`, without floating point. Digits after the ninth decimal are dropped.
pub fn decimal(given: &str, unit: u64) -> Option<u64> {
    let (integer, fraction) = given.split_once('.').unwrap_or((given, ""));
    let is_empty = integer.is_empty() && fraction.is_empty();
    if is_empty || !is_digits(integer) || !is_digits(fraction) {
        return None;
    }
    // The format pads or cuts the fraction to exactly nine digits.
    let billionths: u128 = format!("{integer}{fraction:0<9.9}").parse().ok()?;
    u64::try_from(billionths.checked_mul(unit.into())? / 1_000_000_000).ok()
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_read_in_several_forms() {
        for (given, meant) in
            [("true", true), ("Yes", true), (" 1 ", true), ("ON", true), ("no", false), ("False", false)]
        {
            assert_eq!(yes_or_no(given), Some(meant), "{given}");
        }
        assert!(["", "maybe", "2", "10"].iter().all(|given| yes_or_no(given).is_none()));
    }

    #[test]
    fn blanks_belong_to_the_value_unless_the_key_ends_with_one() {
        assert_eq!(pair("a=b=c"), Some(("a", "b=c")));
        assert_eq!(pair(" a = b "), Some(("a", "b")));
        assert_eq!(pair("a= b "), Some(("a", " b ")));
        assert_eq!(pair("a"), None);
    }

    #[test]
    fn host_and_port_are_found_in_a_url() {
        for given in ["m1:2377", "https://m1:2377/", " tcp://m1:2377 ", "m1:2377/", "m1:2377,"] {
            assert_eq!(authority(given), "m1:2377", "{given}");
        }
        assert_eq!(authority("http://[fd00::1]:2377/metrics"), "[fd00::1]:2377");
    }

    #[test]
    fn a_subnet_is_rejected_as_an_address() {
        for (given, meant) in [
            ("10.0.1.5", "10.0.1.5"),
            ("10.0.1.5/24", "10.0.1.5"),
            ("10.0.1.0/32", "10.0.1.0"),
            (" [fd00::1] ", "fd00::1"),
            ("fd00::1/64", "fd00::1"),
        ] {
            assert_eq!(address(given), Ok(meant.parse().unwrap()), "{given}");
        }
        assert!(address("10.0.1.0/24").unwrap_err().contains("is a subnet"));
        for bad in ["", "10.0.0.999", "10.0.0", "web", "10.0.1.5/", "010.0.0.1"] {
            assert!(address(bad).is_err(), "{bad:?} was accepted");
        }
    }

    #[test]
    fn a_subnet_is_read_with_prefix_length_or_mask() {
        for given in ["10.0.1.0/24", "10.0.1.0/255.255.255.0", "10.0.1.0 255.255.255.0", "10.0.1.0 / 24"] {
            assert_eq!(subnet(given), Ok("10.0.1.0/24".parse().unwrap()), "{given}");
        }
        assert_eq!(subnet("fd00::/64"), Ok("fd00::/64".parse().unwrap()));
        assert!(subnet("10.0.1.5").unwrap_err().contains("no prefix length"));
        for bad in
            ["", "10.0.1.0/", "10.0.1.0/33", "10.0.1.0/+4", "10.0.1.0/255.0.255.0", "x/24", "10.0.1.0/ffff::"]
        {
            assert!(subnet(bad).is_err(), "{bad:?} was accepted");
        }
        assert_eq!([prefix_length("/26"), prefix_length("255.0.0.0")], [Some(26), Some(8)]);
    }
}
