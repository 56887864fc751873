//! Reads the users of a route from an htpasswd file. An error never quotes the file, which can be any secret.

use crate::text::{self, TextDecodeError};
use alloc::collections::BTreeMap;
use alloc::string::String;

/// Enough for about 1,800 users.
const MAX_HTPASSWD_BYTES: usize = 128 * 1024;
const MIN_COST: u32 = 4;
/// Anybody can make an edge node check a password, which takes about a second at this cost.
const MAX_COST: u32 = 14;
const SALT_CHARS: usize = 22;
const DIGEST_CHARS: usize = 31;
const BCRYPT_ALPHABET: &[u8] = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const SET_PASSWORD: &str = "set the password with `htpasswd -B -C 10 FILE USER`";

/// It has at least one user.
pub struct Htpasswd(BTreeMap<String, PasswordHash>);

#[derive(Clone)]
pub struct PasswordHash {
    /// As in the file, beginning with `$2`.
    pub text: String,
    /// Each step doubles the time of a check.
    pub cost: u32,
    line: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HtpasswdError {
    #[error("it is larger than {} KiB", MAX_HTPASSWD_BYTES / 1024)]
    TooLarge,
    #[error(transparent)]
    Encoding(#[from] TextDecodeError),
    #[error("it has no users; add one with `htpasswd -B -C 10 FILE USER`")]
    Empty,
    #[error("line {0} is not USER:HASH; remove it, and {SET_PASSWORD}")]
    Form(usize),
    #[error("line {0} has {1} instead of a bcrypt hash; {SET_PASSWORD}")]
    OtherHash(usize, &'static str),
    #[error("line {0} has `$$`, as in a Traefik label; write each `$` once, or {SET_PASSWORD}")]
    DoubledDollar(usize),
    #[error("line {0} has several users; put each on its own line, as `htpasswd -B -C 10 FILE USER` does")]
    SeveralUsers(usize),
    #[error("line {0} has an incomplete or damaged bcrypt hash; {SET_PASSWORD}")]
    Damaged(usize),
    #[error("line {0} has the bcrypt cost {1}, which must be from {MIN_COST} to {MAX_COST}; {SET_PASSWORD}")]
    Cost(usize, u32),
    #[error("line {0} repeats the user of line {1}; remove one of them, and {SET_PASSWORD}")]
    Duplicate(usize, usize),
}

impl Htpasswd {
    /// The text of a file, without checking its lines.
    pub fn decode(bytes: &[u8]) -> Result<String, HtpasswdError> {
        let text = text::decode(bytes)?;
        if text.len() > MAX_HTPASSWD_BYTES { Err(HtpasswdError::TooLarge) } else { Ok(text.into_owned()) }
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, HtpasswdError> {
        Self::parse_text(&Self::decode(bytes)?)
    }

    pub fn parse_text(text: &str) -> Result<Self, HtpasswdError> {
        let lines = text.lines().flat_map(|line| line.trim_end().split('\r'));
        let mut users = BTreeMap::new();
        for (number, line) in (1..).zip(lines) {
            // Concatenated files have several byte-order marks.
            let line = line.trim_start_matches('\u{feff}').trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let pair = line.split_once(':').filter(|(user, _)| !user.is_empty());
            let (user, rest) = pair.ok_or(HtpasswdError::Form(number))?;
            if let Some(first) = users.insert(user.trim_end().into(), read_hash(rest, number)?) {
                return Err(HtpasswdError::Duplicate(number, first.line));
            }
        }
        if users.is_empty() { Err(HtpasswdError::Empty) } else { Ok(Self(users)) }
    }

    pub fn hash_of(&self, user: &str) -> Option<&PasswordHash> {
        self.0.get(user)
    }

    pub fn highest_cost(&self) -> u32 {
        self.0.values().map(|hash| hash.cost).fold(MIN_COST, u32::max)
    }
}

/// A comment can follow the hash after `#`, or after `:` as in nginx.
fn read_hash(rest: &str, line: usize) -> Result<PasswordHash, HtpasswdError> {
    let hash = rest.split([':', '#']).next().unwrap_or_default().trim();
    if hash.starts_with("$$2") {
        return Err(HtpasswdError::DoubledDollar(line));
    }
    let fields = ["$2y$", "$2b$", "$2a$"].iter().find_map(|version| hash.strip_prefix(version));
    let fields = fields.ok_or_else(|| HtpasswdError::OtherHash(line, kind_of(hash)))?;
    if hash.contains(',') {
        return Err(HtpasswdError::SeveralUsers(line));
    }
    let cost = cost_if_intact(fields).ok_or(HtpasswdError::Damaged(line))?;
    if !(MIN_COST..=MAX_COST).contains(&cost) {
        return Err(HtpasswdError::Cost(line, cost));
    }
    Ok(PasswordHash { text: hash.into(), cost, line })
}

fn kind_of(hash: &str) -> &'static str {
    match hash.trim_start_matches('$').split(['$', '}']).next() {
        Some("apr1" | "1") => "an MD5 (apr1) hash",
        Some("{SHA" | "{SSHA" | "5" | "6") => "a SHA hash",
        _ => "plain text or an unknown hash",
    }
}

fn cost_if_intact(fields: &str) -> Option<u32> {
    let (cost, encoded) = fields.split_once('$')?;
    let (salt, digest) = encoded.as_bytes().split_at_checked(SALT_CHARS)?;
    let is_intact = cost.len() == 2 && digest.len() == DIGEST_CHARS && is_base64(salt) && is_base64(digest);
    cost.parse().ok().filter(|_| is_intact)
}

/// The bits beyond the last whole byte must be zero.
fn is_base64(text: &[u8]) -> bool {
    let value_of = |byte: &u8| BCRYPT_ALPHABET.iter().position(|known| known == byte);
    let spare_bits = text.len() * 6 % 8;
    let last = text.iter().try_fold(0, |_, byte| value_of(byte));
    last.is_some_and(|value| value.is_multiple_of(1 << spare_bits))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::string::ToString;
    use alloc::vec::Vec;

    const HASH: &str = "$2y$05$saltsaltsaltsaltsaltsudigestdigestdigestdigestdigesty";

    #[test]
    fn file_is_read_in_any_encoding_and_with_any_line_ends() {
        let costly = HASH.replace("$2y$05", "$2a$14");
        let text = format!("\u{feff}# staff\n\nann:{HASH} # boss\n \n\u{feff}zoë:{costly}:a comment");
        for text in ["\n", "\r\n", "\r"].map(|end| text.replace('\n', end)) {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [little, big, text.into_bytes()] {
                let users = Htpasswd::parse(&bytes).unwrap();
                assert_eq!(["ann", "zoë"].map(|user| &*users.hash_of(user).unwrap().text), [HASH, &costly]);
                assert_eq!(users.highest_cost(), 14);
            }
        }
    }

    #[test]
    fn error_has_the_line_and_the_command_but_nothing_of_the_file() {
        for (line, reason) in [
            ("bob:$apr1$salt$digest".to_string(), "MD5"),
            ("bob:$$apr1$$salt$$digest".to_string(), "MD5"),
            ("bob:{SHA}digest".to_string(), "SHA"),
            ("bob:digest".to_string(), "plain text"),
            (HASH.to_string(), "not USER:HASH"),
            (format!(":{HASH}"), "not USER:HASH"),
            (format!("bob:{}", HASH.replace('$', "$$")), "each `$` once"),
            (format!("bob:{HASH},eve:{HASH}"), "several users"),
            (format!("bob:{HASH}y"), "damaged"),
            (format!("bob:{}", HASH.replace("su", "sv")), "damaged"),
            (format!("bob:{}", HASH.replace("05", "15")), "cost 15"),
            (format!("ann:{HASH}"), "user of line 1"),
        ] {
            let text =
                Htpasswd::parse(format!("ann:{HASH}\r\n\r\n{line}").as_bytes()).err().unwrap().to_string();
            assert!(["line 3 ", reason, "htpasswd -B"].iter().all(|part| text.contains(part)), "{text}");
            assert!(!["bob", "salt", "digest"].iter().any(|part| text.contains(part)), "{text}");
        }
        assert_eq!(Htpasswd::parse(b"# nobody\n").err(), Some(HtpasswdError::Empty));
        assert_eq!(Htpasswd::parse(&[b'#'; MAX_HTPASSWD_BYTES + 1]).err(), Some(HtpasswdError::TooLarge));
    }
}
