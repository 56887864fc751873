//! Connects to the sites from this computer, to meet the firewalls in front of the cluster. `core/health/src/sites/outside.rs` chooses
//! the addresses, and words the finding.

use crate::client::Client;
use futures::future::join_all;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_model::is_public;
use swarm_proto::v1;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Long enough for two lost packets.
const DEADLINE: Duration = Duration::from_secs(4);
const MAX_SENTENCES: usize = 3;

#[derive(Debug, PartialEq)]
pub enum Verdict {
    Passed,
    Failed(Box<v1::Finding>),
    /// With what was not checked.
    Unchecked(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Connected,
    Blocked,
    /// This computer is the server itself, or has no direct way to it.
    SaysNothing,
}

pub async fn check(client: &Client, check: Option<v1::OutsideCheck>) -> Verdict {
    let Some(check) = check else { return Verdict::Passed };
    if client.manager().is_none() {
        return Verdict::Unchecked(check.subject);
    }
    let attempts = join_all(check.addresses.keys().map(|address| connect(address))).await;
    conclude(check, &attempts)
}

async fn connect(address: &str) -> Attempt {
    let Some(address) = resolve(address).await else { return Attempt::SaysNothing };
    let result = timeout(DEADLINE, TcpStream::connect(address)).await;
    match result.unwrap_or_else(|elapsed| Err(elapsed.into())).and_then(|stream| stream.local_addr()) {
        Ok(local) if local.ip() != address.ip() => Attempt::Connected,
        Err(error) if is_sign_of_firewall(error.kind()) && !uses_proxy() => Attempt::Blocked,
        _ => Attempt::SaysNothing,
    }
}

/// Prefers IPv4, as the cluster does.
async fn resolve(address: &str) -> Option<SocketAddr> {
    let found = timeout(DEADLINE, lookup_host(address)).await.ok()?.ok()?;
    found.filter(|found| is_public(found.ip())).min_by_key(SocketAddr::is_ipv6)
}

fn is_sign_of_firewall(error: ErrorKind) -> bool {
    matches!(error, ErrorKind::TimedOut | ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable)
}

fn uses_proxy() -> bool {
    let values = ["HTTPS_PROXY", "https_proxy"].map(std::env::var_os);
    values.iter().flatten().any(|url| !url.is_empty())
}

/// `attempts` are in the order of the check's addresses.
fn conclude(check: v1::OutsideCheck, attempts: &[Attempt]) -> Verdict {
    let blocked = check.addresses.values().zip(attempts).filter(|(_, attempt)| **attempt == Attempt::Blocked);
    let sentences: Vec<&str> = blocked.map(|(sentence, _)| sentence.as_str()).take(MAX_SENTENCES).collect();
    if !sentences.is_empty() {
        let what = sentences.join(" ");
        Verdict::Failed(Box::new(v1::Finding { what, ..check.finding.unwrap_or_default() }))
    } else if attempts.contains(&Attempt::SaysNothing) {
        Verdict::Unchecked(check.subject)
    } else {
        Verdict::Passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Attempt::{Blocked, Connected, SaysNothing};

    #[test]
    fn check_passes_only_if_every_address_was_reached() {
        let check = v1::OutsideCheck {
            addresses: [("a".into(), "A fails.".into()), ("b".into(), "B fails.".into())].into(),
            finding: None,
            subject: "the sites".into(),
        };
        let failed =
            |what: &str| Verdict::Failed(v1::Finding { what: what.into(), ..Default::default() }.into());
        for (attempts, verdict) in [
            ([Connected, Connected], Verdict::Passed),
            ([Connected, SaysNothing], Verdict::Unchecked("the sites".into())),
            ([SaysNothing, Blocked], failed("B fails.")),
            ([Blocked, Blocked], failed("A fails. B fails.")),
        ] {
            assert_eq!(conclude(check.clone(), &attempts), verdict);
        }
    }

    #[tokio::test]
    async fn name_that_leads_to_this_computer_says_nothing() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        drop(listener);
        assert!(connect(&format!("localhost:{port}")).await == SaysNothing);
    }
}
