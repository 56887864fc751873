//! The records of POSIX extended headers: `LENGTH KEY=VALUE\n`. Values may be binary, which the `tar` crate cannot read.

use crate::entry::invalid;
use rustix::fs::Timespec;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::str::FromStr;

const XATTR_PREFIX: &[u8] = b"SCHILY.xattr.";
/// bsdtar normally writes each attribute in this form too.
const LIBARCHIVE_XATTR_PREFIX: &[u8] = b"LIBARCHIVE.xattr.";
const NANOS: i128 = 1_000_000_000;

#[derive(Clone, Default)]
pub struct Records(BTreeMap<Vec<u8>, Vec<u8>>);

impl Records {
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(Vec::as_slice)
    }

    pub fn set(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.0.insert(key.into(), value.into());
    }

    /// GNU tar escapes these two characters in the name.
    pub fn set_xattr(&mut self, name: &OsStr, value: &[u8]) {
        let mut key = XATTR_PREFIX.to_vec();
        for byte in name.as_bytes() {
            match byte {
                b'%' => key.extend(b"%25"),
                b'=' => key.extend(b"%3D"),
                _ => key.push(*byte),
            }
        }
        self.0.insert(key, value.to_vec());
    }

    pub fn xattrs(&self) -> impl Iterator<Item = (OsString, Vec<u8>)> {
        self.0
            .iter()
            .filter_map(|(key, value)| Some((unescape(key.strip_prefix(XATTR_PREFIX)?), value.clone())))
    }

    /// The keys of the records with file attributes that are not unpacked: BSD file flags, NFSv4 ACLs, and attributes that only bsdtar reads.
    pub fn unsupported(&self) -> impl Iterator<Item = &[u8]> {
        let keys = || self.0.keys().map(Vec::as_slice);
        let count = |prefix: &[u8]| keys().filter(|key| key.starts_with(prefix)).count();
        let lacks_xattrs = count(LIBARCHIVE_XATTR_PREFIX) > count(XATTR_PREFIX);
        keys().filter(move |key| {
            matches!(*key, b"SCHILY.fflags" | b"SCHILY.acl.ace")
                || (lacks_xattrs && key.starts_with(LIBARCHIVE_XATTR_PREFIX))
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut encoded = Vec::new();
        for (key, value) in &self.0 {
            // The length includes its own digits.
            let (rest, digits) = (key.len() + value.len() + " =\n".len(), |n: usize| n.to_string().len());
            let length = (rest + digits(rest + digits(rest))).to_string();
            let parts: [&[u8]; 6] = [length.as_bytes(), b" ", key, b"=", value, b"\n"];
            encoded.extend(parts.concat());
        }
        encoded
    }

    /// Adds encoded records, which override earlier ones.
    pub fn decode(&mut self, mut encoded: &[u8]) -> io::Result<()> {
        let malformed = || invalid("the archive has a malformed extended header");
        while !encoded.is_empty() {
            let (digits, _) = split_at_byte(encoded, b' ').ok_or_else(malformed)?;
            let (record, rest) = encoded.split_at_checked(number(digits)?).ok_or_else(malformed)?;
            let pair = record.get(digits.len() + 1..).and_then(|pair| pair.strip_suffix(b"\n"));
            let (key, value) = pair.and_then(|pair| split_at_byte(pair, b'=')).ok_or_else(malformed)?;
            self.0.insert(key.to_vec(), value.to_vec());
            encoded = rest;
        }
        Ok(())
    }
}

fn unescape(mut escaped: &[u8]) -> OsString {
    let mut name = Vec::new();
    loop {
        let (byte, rest) = match escaped {
            [] => return OsString::from_vec(name),
            [b'%', b'2', b'5', rest @ ..] => (b'%', rest),
            [b'%', b'3', b'D', rest @ ..] => (b'=', rest),
            [byte, rest @ ..] => (*byte, rest),
        };
        name.push(byte);
        escaped = rest;
    }
}

fn split_at_byte(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let mut parts = bytes.splitn(2, |byte| *byte == separator);
    parts.next().zip(parts.next())
}

pub fn number<N: FromStr>(digits: &[u8]) -> io::Result<N> {
    let parsed = str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    parsed.ok_or_else(|| invalid("the archive has an invalid number"))
}

pub fn format_time(time: Timespec) -> String {
    let nanos = i128::from(time.tv_sec) * NANOS + i128::from(time.tv_nsec);
    format!("{}{}.{:09}", if nanos < 0 { "-" } else { "" }, nanos.abs() / NANOS, nanos.abs() % NANOS)
}

pub fn parse_time(text: &[u8]) -> io::Result<Timespec> {
    let (seconds, fraction) = split_at_byte(text, b'.').unwrap_or((text, &[]));
    let fraction = fraction.iter().chain(&[b'0'; 9]).take(9);
    let nanos: i128 = number(&seconds.iter().chain(fraction).copied().collect::<Vec<u8>>())?;
    let tv_sec =
        nanos.div_euclid(NANOS).try_into().map_err(|_| invalid("the archive has an invalid time"))?;
    Ok(Timespec { tv_sec, tv_nsec: nanos.rem_euclid(NANOS) as i64 })
}
