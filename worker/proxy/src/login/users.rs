//! Checks passwords against one version of an htpasswd file, and remembers the right ones.

use parking_lot::Mutex;
use ring::hmac;
use ring::rand::SystemRandom;
use std::collections::{HashSet, VecDeque};
use std::hint::black_box;
use std::net::IpAddr;
use swarm_http::Credentials;
use swarm_model::{Htpasswd, KeyText};

/// The oldest one is forgotten first.
const MAX_REMEMBERED: usize = 4_096;

/// A keyed digest of an address, a user and a password.
pub type Fingerprint = [u8; 32];

pub struct Users {
    pub text: KeyText,
    file: Htpasswd,
    key: hmac::Key,
    accepted: Mutex<Accepted>,
}

#[derive(Default)]
struct Accepted {
    all: HashSet<Fingerprint>,
    by_age: VecDeque<Fingerprint>,
}

impl Users {
    /// `None` if the file is invalid, which managers report.
    pub fn new(text: &KeyText) -> Option<Self> {
        let file = Htpasswd::parse_text(&text.0).ok()?;
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).ok()?;
        Some(Self { text: text.clone(), file, key, accepted: Mutex::default() })
    }

    /// It includes the address. Otherwise anybody could test guesses without bcrypt, by seeing whether a request has to wait.
    pub fn fingerprint(&self, client: IpAddr, credentials: &Credentials) -> Option<Fingerprint> {
        let address = match client {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let mut context = hmac::Context::with_key(&self.key);
        for part in [&address.octets(), credentials.user.as_bytes(), b":", &credentials.password] {
            context.update(part);
        }
        context.sign().as_ref().try_into().ok()
    }

    pub fn remembers(&self, fingerprint: &Fingerprint) -> bool {
        self.accepted.lock().all.contains(fingerprint)
    }

    /// Blocks for up to about a second. Every failure takes as long as the file's costliest hash, so it does not reveal who is a user.
    pub fn verify(&self, credentials: &Credentials, fingerprint: Fingerprint) -> bool {
        let hash = self.file.hash_of(&credentials.user);
        if hash.is_some_and(|hash| bcrypt::verify(&credentials.password, &hash.text).unwrap_or(false)) {
            self.accepted.lock().add(fingerprint);
            return true;
        }
        for cost in padding_costs(hash.map(|hash| hash.cost), self.file.highest_cost()) {
            drop(black_box(bcrypt::hash_with_salt(&credentials.password, cost, [0; 16])));
        }
        false
    }
}

/// The costs of the hashes that take as long as `highest` together with `spent`.
fn padding_costs(spent: Option<u32>, highest: u32) -> std::ops::Range<u32> {
    spent.map_or(highest..highest + 1, |spent| spent..highest)
}

impl Accepted {
    fn add(&mut self, fingerprint: Fingerprint) {
        if self.all.insert(fingerprint) {
            self.by_age.push_back(fingerprint);
        }
        if self.by_age.len() > MAX_REMEMBERED
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.all.remove(&oldest);
        }
    }
}

#[cfg(test)]
#[test]
fn unknown_user_takes_as_many_rounds_as_any_known_one() {
    for spent in [None, Some(4), Some(11), Some(12)] {
        assert_eq!(padding_costs(spent, 12).chain(spent).map(|cost| 1 << cost).sum::<u32>(), 1 << 12);
    }
}
