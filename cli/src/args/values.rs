//! Parsers for command-line values. Parsers shared with other crates are in `swarm_model::typed`.

use clap::builder::{PathBufValueParser, TypedValueParser};
use ipnet::{IpNet, Ipv4Net};
use std::fmt::Display;
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use swarm_identity::typed_path;
use swarm_model::duration;
use swarm_model::typed;
use swarm_model::{Driver, UnknownValue};

/// A file or directory. Shells do not expand the `~` in `--flag=~/file`.
pub fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(typed_path)
}

/// Parses a value of the model after removing surrounding whitespace.
pub fn trimmed<T: FromStr>(given: &str) -> Result<T, T::Err> {
    given.trim().parse()
}

/// Reads a whole number that has no limit but that of its type.
pub fn whole_number<N: FromStr>(given: &str) -> Result<N, String> {
    given.parse().map_err(|_| "expected a whole number, such as 10".to_owned())
}

/// The error leaves out the value, which clap prints already.
pub fn driver(given: &str) -> Result<Driver, String> {
    given.parse().map_err(|e: UnknownValue| format!("expected {}", e.expected))
}

/// Reads a whole number. `limits` only appears in the error message; the range is checked later, with the other cluster settings.
pub fn count<N: FromStr>(limits: &'static str) -> impl Fn(&str) -> Result<N, String> + Clone {
    move |given| typed::number(given).ok_or_else(|| format!("expected a whole number from {limits}"))
}

/// Reads a whole number from 1 to `largest`.
pub fn positive<N>(largest: N) -> impl Fn(&str) -> Result<N, String> + Clone
where
    N: FromStr + PartialOrd + From<u8> + Copy + Display,
{
    move |given| {
        let number = typed::number(given).filter(|number| (N::from(1)..=largest).contains(number));
        number.ok_or_else(|| format!("expected a whole number from 1 to {largest}"))
    }
}

pub fn yes_or_no(given: &str) -> Result<bool, String> {
    typed::yes_or_no(given).ok_or_else(|| "expected true or false".to_owned())
}

/// A duration as `90m`, `1h30m`, `2160h0m0s`, `1.5s` or `500ms`, in milliseconds. Units: d, h, m, s, ms.
pub fn duration_ms(given: &str) -> Result<u64, String> {
    // More than any flag allows. Each flag checks its own minimum.
    const MAX: Duration = Duration::from_secs(100 * 365 * 86_400);
    duration::parse_typed(given)
        .filter(|duration| *duration <= MAX)
        .and_then(|duration| u64::try_from(duration.as_millis()).ok())
        .ok_or_else(|| "expected a duration such as 90s, 1h30m or 30d (units: d, h, m, s, ms)".to_owned())
}

/// A size as in stack files, in bytes. All units are powers of 1024.
pub fn byte_count(given: &str) -> Result<u64, String> {
    swarm_stack::parse_bytes(given.trim()).ok_or_else(|| "expected a size such as 500MiB or 20GiB".to_owned())
}

/// A date, seconds since 1970, or a duration before now, in nanoseconds since 1970.
pub fn past_time_ns(given: &str) -> Result<u64, String> {
    swarm_logs::timestamp::parse_time(given.trim(), swarm_os::now_ns()).ok_or_else(|| {
        "expected a duration such as 42m or 2d, or a time such as 2026-01-02T13:23:37Z".to_owned()
    })
}

/// `KEY=VALUE`. A key alone gets an empty value.
pub fn label(given: &str) -> Result<(String, String), String> {
    let (key, value) = typed::pair(given).unwrap_or((given.trim(), ""));
    match key.is_empty() {
        true => Err("expected KEY=VALUE with a non-empty key".into()),
        false => Ok((key.to_owned(), value.to_owned())),
    }
}

/// `KEY=VALUE` of a filter. Names and labels keep their case. Everything else is turned into lower case.
pub fn filter(given: &str) -> Result<(String, String), String> {
    if !given.contains('=') {
        return Err("expected KEY=VALUE".into());
    }
    let (key, value) = label(given)?;
    let (key, value) = (key.to_ascii_lowercase(), value.trim());
    Ok(match key.as_str() {
        // Docker calls this filter `node.label`.
        "node.label" => ("label".to_owned(), value.to_owned()),
        "label" | "name" | "node" | "network" => (key, value.to_owned()),
        _ => (key, value.to_ascii_lowercase()),
    })
}

/// An environment variable as `KEY=VALUE`, or as `KEY` with its value from this process's environment, as in Docker.
pub fn env(given: &str) -> Result<(String, String), String> {
    match (typed::pair(given), std::env::var(given.trim())) {
        (Some((key, value)), _) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        (None, Ok(value)) => Ok((given.trim().to_owned(), value)),
        _ => Err("expected KEY=VALUE, or the name of a variable that is set in your environment".into()),
    }
}

/// `NAME=IP`.
pub fn aux_address(given: &str) -> Result<(String, IpAddr), String> {
    match typed::pair(given) {
        Some((name, address)) if !name.is_empty() => Ok((name.to_owned(), typed::address(address)?)),
        _ => Err("expected NAME=IP, such as router=10.0.1.5".to_owned()),
    }
}

/// A host name that both `sethostname(2)` and DNS accept: labels separated by dots, at most 64 characters.
pub fn hostname(given: &str) -> Result<String, String> {
    let name = given.trim();
    let name = name.strip_suffix('.').unwrap_or(name);
    match name.len() <= 64 && name.split('.').all(swarm_model::is_dns_label) {
        true => Ok(name.to_owned()),
        false => Err("expected at most 64 letters, digits, '-' and '.'".into()),
    }
}

pub fn ipv6(given: &str) -> Result<Ipv6Addr, String> {
    match typed::address(given)? {
        IpAddr::V6(address) => Ok(address),
        IpAddr::V4(address) => {
            Err(format!("{address} is an IPv4 address; expected an IPv6 address such as fd00::5"))
        }
    }
}

pub fn ipv4_subnet(given: &str) -> Result<Ipv4Net, String> {
    match typed::subnet(given)? {
        IpNet::V4(net) => Ok(net),
        IpNet::V6(net) => Err(format!("{net} is an IPv6 subnet; expected an IPv4 subnet such as 10.0.0.0/8")),
    }
}

pub fn udp_port(given: &str) -> Result<u16, String> {
    let port = given.trim();
    let port = port.strip_suffix("/udp").unwrap_or(port);
    typed::number(port).ok_or_else(|| "expected a port from 1024 to 49151, such as 4789".to_owned())
}

pub fn prefix_length(given: &str) -> Result<u8, String> {
    typed::prefix_length(given).ok_or_else(|| "expected a prefix length from 16 to 30, such as 24".to_owned())
}

/// The text of an address flag. The daemon interprets it, because it knows this host's interfaces.
pub fn address(given: &str) -> Result<String, String> {
    // An address copied from the output of `ip address` includes its prefix length.
    if typed::subnet(given).is_ok() {
        return typed::address(given).map(|ip| ip.to_string());
    }
    match typed::authority(given) {
        "" => Err("must not be empty".into()),
        text => Ok(text.to_owned()),
    }
}

/// A manager as `HOST:PORT` or `HOST`. A name is not looked up here.
pub fn manager(given: &str) -> Result<String, String> {
    let text = address(given)?;
    let is_ipv6_without_port = text.parse::<Ipv6Addr>().is_ok() || text.ends_with(']');
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !is_ipv6_without_port => (host, Some(port)),
        _ => (text.as_str(), None),
    };
    if port.is_some_and(|port| port.starts_with('+') || port.parse::<NonZeroU16>().is_err()) {
        return Err("expected HOST:PORT with a port from 1 to 65535".into());
    }
    let in_brackets = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let is_valid = match in_brackets {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
        // Before a port, an IPv6 address needs brackets.
        None if host.contains(':') => port.is_none(),
        None => !host.is_empty(),
    };
    match is_valid {
        true => Ok(text),
        false => Err("expected HOST:PORT; put an IPv6 address in brackets, as in [2001:db8::1]:2377".into()),
    }
}

/// A name or ID. A trailing comma, left from copying a list, is removed.
pub fn reference(given: &str) -> Result<String, String> {
    match given.trim().trim_end_matches(',') {
        "" => Err("a name or ID must not be empty".into()),
        text => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units_and_bounds() {
        assert_eq!(duration_ms("1.5 hours"), Ok(5_400_000));
        assert!(duration_ms("5").is_err() && duration_ms("40000d").is_err());
    }

    #[test]
    fn invalid_number_error_names_the_range() {
        assert_eq!((positive(u16::MAX)(" 65535 "), positive(i32::MAX)("1")), (Ok(65535), Ok(1)));
        assert_eq!(count::<u32>("0 to 100")("0"), Ok(0));
        for bad in ["", "0", "-1", "+1", "three", "70000"] {
            assert_eq!(positive(u16::MAX)(bad).unwrap_err(), "expected a whole number from 1 to 65535");
        }
        assert_eq!(
            count::<u32>("0 to 100")("5000000000").unwrap_err(),
            "expected a whole number from 0 to 100"
        );
    }

    #[test]
    fn errors_say_only_what_was_expected() {
        assert_eq!(whole_number::<u32>("ten").unwrap_err(), "expected a whole number, such as 10");
        assert_eq!(driver("overlya").unwrap_err(), "expected overlay, bridge or macvlan");
    }

    #[test]
    fn managers_are_hosts_with_or_without_a_port() {
        for fine in
            ["10.0.0.1", "10.0.0.1:2377", "m_1.example:1", "fd00::1", "[fd00::1]", "[fd00::1]:2377", " m "]
        {
            assert_eq!(manager(fine).as_deref(), Ok(fine.trim()), "{fine:?}");
        }
        for url in ["https://10.0.0.1:2377/", "10.0.0.1:2377,", "tcp://10.0.0.1:2377"] {
            assert_eq!(manager(url).as_deref(), Ok("10.0.0.1:2377"), "{url}");
        }
        for bad in
            ["", ":", ":2377", "m:", "m:0", "m:99999", "m:+1", "m:bar", "a:b:1", "[fd00::1", "[x]:1", "[]:1"]
        {
            assert!(manager(bad).is_err(), "{bad:?} was accepted");
        }
    }

    #[test]
    fn address_flag_rejects_a_subnet() {
        assert_eq!(address("10.0.0.5/24").as_deref(), Ok("10.0.0.5"));
        assert_eq!(address("eth0:2377").as_deref(), Ok("eth0:2377"));
        assert!(address("10.0.0.0/24").unwrap_err().contains("is a subnet"));
        assert!(ipv6("10.0.0.5").is_err() && ipv4_subnet("fd00::/64").is_err());
    }

    #[test]
    fn filters_are_lower_case_except_for_names_and_labels() {
        for (given, key, value) in [
            ("Role=MANAGER", "role", "manager"),
            ("ID = 5AB", "id", "5ab"),
            ("label=Rack=A", "label", "Rack=A"),
            ("node.label=a", "label", "a"),
        ] {
            assert_eq!(filter(given), Ok((key.into(), value.into())), "{given}");
        }
    }

    #[test]
    fn pairs_need_a_key() {
        assert_eq!(label("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(label("a = b"), Ok(("a".into(), "b".into())));
        assert_eq!(label("a"), Ok(("a".into(), String::new())));
        assert!(label("=b").is_err() && env("a").is_err() && env("=a").is_err());
        assert!(
            aux_address("a").is_err() && aux_address("a=b").is_err() && aux_address("=10.0.0.1").is_err()
        );
        assert_eq!(env("HOME"), Ok(("HOME".into(), std::env::var("HOME").unwrap())));
        assert_eq!(aux_address("r=10.0.0.1"), Ok(("r".into(), "10.0.0.1".parse().unwrap())));
    }

    #[test]
    fn hostnames_are_labels_with_dots() {
        assert!(hostname("a.example.org").is_ok() && hostname("web-1").is_ok());
        assert_eq!(hostname(" a.example.org. ").as_deref(), Ok("a.example.org"));
        for bad in ["", ".", "a..b", "a b", "-a", &"a".repeat(64), &"a.".repeat(33)] {
            assert!(hostname(bad).is_err(), "{bad:?} was accepted");
        }
    }
}
