//! Reads the host's `resolv.conf` as the C library does (glibc, `resolv/res_init.c`).

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use serde::{Deserialize, Serialize};

/// The C library ignores further servers.
pub(crate) const MAX_SERVERS: usize = 3;
const DEFAULT_TIMEOUT_S: u64 = 5;
const MAX_TIMEOUT_S: u64 = 30;
const DEFAULT_ATTEMPTS: u64 = 2;
const MAX_ATTEMPTS: u64 = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvConf {
    /// In the order of the file; never empty.
    pub servers: Vec<NameServer>,
    /// False if the file names no server. Then the C library asks the one at 127.0.0.1.
    pub names_servers: bool,
    pub search: Vec<String>,
    pub options: Vec<String>,
    /// How many times all servers are asked if none answers.
    pub attempts: u64,
    /// Each query goes first to the next server in turn.
    pub rotates: bool,
    timeout_s: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameServer {
    pub ip: IpAddr,
    /// The interface after the `%` of a link-local address: a name or an index.
    pub zone: Option<String>,
}

/// The domains that a resolver appends to a short name before it tries the name itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchFirst {
    /// In lower case and without the last dot.
    domains: Vec<String>,
    /// Names with fewer dots are short.
    ndots: usize,
}

impl SearchFirst {
    /// The short names from which the resolver may have made this one. `name` is in lower case and without the last dot.
    pub fn short_names<'n>(&self, name: &'n str) -> impl Iterator<Item = &'n str> {
        let stems = self.domains.iter().filter_map(move |domain| without_domain(name, domain));
        stems.filter(|stem| stem.matches('.').count() < self.ndots)
    }
}

impl ResolvConf {
    /// Accepts any bytes, because comments may be in any encoding.
    pub fn parse(file: &[u8]) -> Self {
        let mut conf = Self {
            servers: Vec::new(),
            names_servers: false,
            search: Vec::new(),
            options: Vec::new(),
            attempts: DEFAULT_ATTEMPTS,
            rotates: false,
            timeout_s: DEFAULT_TIMEOUT_S,
        };
        for line in file.split(|byte| *byte == b'\n') {
            let line = String::from_utf8_lossy(line);
            // A keyword is at the very beginning of its line, so comments and indented lines have none.
            if let Some((keyword, values)) = line.split_once([' ', '\t']) {
                conf.read_line(keyword, values);
            }
        }
        conf.servers.truncate(MAX_SERVERS);
        conf.names_servers = !conf.servers.is_empty();
        if !conf.names_servers {
            conf.servers.push(NameServer { ip: Ipv4Addr::LOCALHOST.into(), zone: None });
        }
        conf
    }

    /// The addresses of the servers that the file names.
    pub fn named_servers(&self) -> Vec<IpAddr> {
        self.servers.iter().filter(|_| self.names_servers).map(|server| server.ip).collect()
    }

    fn read_line(&mut self, keyword: &str, values: &str) {
        let mut values = values.split_ascii_whitespace().map(ToOwned::to_owned);
        match keyword {
            "nameserver" => self.servers.extend(values.next().as_deref().and_then(parse_server)),
            "domain" | "search" => {
                let limit = if keyword == "domain" { 1 } else { usize::MAX };
                let domains: Vec<String> = values.take(limit).collect();
                // The last `domain` or `search` line with a value counts.
                if !domains.is_empty() {
                    self.search = domains;
                }
            }
            "options" => values.for_each(|option| self.add_option(option)),
            _ => {}
        }
    }

    fn add_option(&mut self, option: String) {
        if let Some(seconds) = option.strip_prefix("timeout:") {
            self.timeout_s = number_up_to(seconds, MAX_TIMEOUT_S);
        } else if let Some(times) = option.strip_prefix("attempts:") {
            self.attempts = number_up_to(times, MAX_ATTEMPTS);
        } else if option.starts_with("rotate") {
            self.rotates = true;
        }
        self.options.push(option);
    }

    /// The domains that are searched first in a Docker container that has this file, or whose host has it.
    /// Docker adds `ndots:0` unless the file sets `ndots`.
    pub fn search_first_in_docker(&self) -> SearchFirst {
        let ndots = self.options.iter().rev().find_map(|option| option.strip_prefix("ndots:"));
        SearchFirst {
            domains: self.search.iter().map(|domain| lookup_form(domain)).collect(),
            ndots: ndots.and_then(|number| number.parse().ok()).unwrap_or(0),
        }
    }

    /// Without a search list, the C library searches the host's own domain.
    pub fn search_domain_of(mut self, hostname: &str) -> Self {
        if self.search.is_empty()
            && let Some((_, domain)) = hostname.split_once('.')
        {
            self.search.push(domain.to_owned());
        }
        self
    }

    /// Seconds to wait for the server at this position in the list before the next one is asked (`send_dg` in glibc's
    /// `resolv/res_send.c`). The first server gets the full timeout. For the others, it doubles with each position and is
    /// divided by the number of servers.
    pub fn server_timeout_s(&self, position: usize) -> u64 {
        match position.min(MAX_SERVERS) {
            0 => self.timeout_s,
            position => ((self.timeout_s << position) / self.servers.len().max(1) as u64).max(1),
        }
    }

    /// The options for a program that asks only one server, which forwards the query to all servers of this file.
    /// The program has to wait until that server has asked them all.
    pub fn options_for_one_server(&self) -> Vec<String> {
        if self.servers.len() == 1 {
            return self.options.clone();
        }
        let all_s: u64 = (0..self.servers.len()).map(|position| self.server_timeout_s(position)).sum();
        let others = self.options.iter().filter(|option| !option.starts_with("timeout:")).cloned();
        others.chain([format!("timeout:{}", all_s.min(MAX_TIMEOUT_S))]).collect()
    }
}

/// Reads a number like `atoi(3)`, and returns at least 1: with 0 no server would be asked.
fn number_up_to(text: &str, limit: u64) -> u64 {
    let digits: String = text.chars().take_while(char::is_ascii_digit).collect();
    if digits.is_empty() {
        return 1;
    }
    // Parsing fails only for a number that is too large.
    digits.parse().unwrap_or(limit).clamp(1, limit)
}

pub(crate) fn parse_server(text: &str) -> Option<NameServer> {
    if let Some(ip) = parse_ipv4(text) {
        return Some(NameServer { ip: ip.into(), zone: None });
    }
    let (address, zone) = text.split_once('%').map_or((text, None), |(address, zone)| (address, Some(zone)));
    let ip: Ipv6Addr = address.parse().ok()?;
    Some(NameServer { ip: ip.into(), zone: zone.map(ToOwned::to_owned) })
}

/// Reads an address like `inet_aton(3)`: `127.1` is 127.0.0.1, and a part may be octal or hexadecimal.
fn parse_ipv4(text: &str) -> Option<Ipv4Addr> {
    let parts: Vec<u32> = text.split('.').map(parse_part).collect::<Option<_>>()?;
    // Each part is one byte, but the last one fills all remaining bytes.
    let address = match *parts.as_slice() {
        [all] => all,
        [a @ 0..=0xff, rest @ 0..=0xff_ffff] => (a << 24) | rest,
        [a @ 0..=0xff, b @ 0..=0xff, rest @ 0..=0xffff] => (a << 24) | (b << 16) | rest,
        [a @ 0..=0xff, b @ 0..=0xff, c @ 0..=0xff, d @ 0..=0xff] => (a << 24) | (b << 16) | (c << 8) | d,
        _ => return None,
    };
    Some(Ipv4Addr::from(address))
}

fn parse_part(text: &str) -> Option<u32> {
    let (digits, radix) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (text.get(2..)?, 16),
        [b'0', _, ..] => (text.get(1..)?, 8),
        _ => (text, 10),
    };
    // Reject a sign, which `from_str_radix` would accept.
    if !digits.bytes().all(|digit| digit.is_ascii_alphanumeric()) {
        return None;
    }
    u32::from_str_radix(digits, radix).ok()
}

/// Returns `web` for `web.example` and the domain `example`.
pub(crate) fn without_domain<'n>(name: &'n str, domain: &str) -> Option<&'n str> {
    name.strip_suffix(domain)?.strip_suffix('.')
}

/// The form in which a name is looked up: lower case, without the last dot. The root is the empty name.
pub fn lookup_form(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_owned().to_ascii_lowercase()
}
