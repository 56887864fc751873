//! Attaches and detaches endpoints with chosen addresses on the workers. Each address is checked as a register that
//! one endpoint can claim. A worker releases the address of a failed attach at some later time. So a claim with an
//! unknown outcome is recorded together with a release whose outcome is unknown, too.

use super::{Client, LIMIT, Workload};
use crate::caller::{CallOutcome, Caller};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::v1;
use swarm_tests::linear::{Answer, Op};

pub const NETWORK: &str = "endpoints";
pub const SUBNET: &str = "10.77.0.0/16";
/// The addresses that clients compete for at the same time.
const ADDRESSES: u64 = 4;
/// The third byte of an address is its generation. After this many, the fourth byte goes up.
const GENERATIONS: u64 = 250;
/// `detach` waits up to 3 s for a manager to release the address. So an answer within this time means that the
/// address is released.
const RELEASED_WITHIN: Duration = Duration::from_millis(2_500);
/// A client waits at most this long before it detaches an endpoint again.
const KEPT_MS: usize = 200;

/// A worker, and the namespaces on it that one client uses.
pub struct Site {
    pub worker: Caller,
    pub namespaces: Vec<String>,
}

/// An attach with an unknown outcome. Its namespace is not used again until the endpoint of this name can be
/// detached.
struct Doubtful {
    namespace: String,
    name: String,
}

pub async fn run(workload: Arc<Workload>, mut client: Client, mut place: Site) {
    let mut doubtful: Vec<Doubtful> = Vec::new();
    while !workload.is_over() {
        // 40 % of the turns read. The others attach, or free a namespace if none is left.
        if client.rng.below(100) < 40 {
            let manager = workload.any_manager(&mut client.rng).clone();
            read(&workload, client.number, &manager, &recent_keys(&workload)).await;
        } else if let Some(namespace) = place.namespaces.pop() {
            match attach_and_detach(&workload, &mut client, &place.worker, &namespace).await {
                None => place.namespaces.push(namespace),
                Some(name) => doubtful.push(Doubtful { namespace, name }),
            }
        } else if let Some(one) = doubtful.pop() {
            match detach(&place.worker, &one.name).await {
                CallOutcome::Answer(()) => place.namespaces.push(one.namespace),
                // The endpoint does not exist, but the attach may still be in progress, so the namespace is not used
                // again.
                CallOutcome::Refused(_) => {}
                CallOutcome::NotAccepted | CallOutcome::Unknown => doubtful.push(one),
            }
        }
        client.pause().await;
    }
}

/// Returns the endpoint's name if the outcome is unknown.
async fn attach_and_detach(
    workload: &Workload,
    client: &mut Client,
    worker: &Caller,
    namespace: &str,
) -> Option<String> {
    let address = address(workload.generation(), client.rng.below(ADDRESSES as usize) as u64);
    let name = client.value();
    let begun = workload.recorder.now_us();
    let outcome = attach(worker, namespace, &name, &address).await;
    let note = |op, answer| workload.recorder.note(client.number, key(&address), op, (begun, answer));
    match outcome {
        CallOutcome::Answer(()) => note(Op::Claim(name.clone()), Some(Answer::Done)),
        CallOutcome::Refused(status) if status.message().contains(&address) => {
            workload.recorder.count("attach refused");
            note(Op::Claim(name), Some(Answer::Refused));
            return None;
        }
        CallOutcome::NotAccepted => {
            workload.recorder.count("attach not accepted");
            return None;
        }
        CallOutcome::Refused(_) | CallOutcome::Unknown => {
            workload.recorder.count("attach open");
            note(Op::Claim(name.clone()), None);
            note(Op::Release(name.clone()), None);
            return Some(name);
        }
    }
    workload.recorder.count("attach done");
    tokio::time::sleep(Duration::from_millis(client.rng.below(KEPT_MS) as u64)).await;
    release(workload, client, worker, (&address, name)).await
}

/// Detaches the endpoint. Returns its name unless it is certainly detached.
async fn release(
    workload: &Workload,
    client: &Client,
    worker: &Caller,
    (address, name): (&str, String),
) -> Option<String> {
    let begun = workload.recorder.now_us();
    let outcome = detach(worker, &name).await;
    let took = Duration::from_micros(workload.recorder.now_us() - begun);
    let released = matches!(outcome, CallOutcome::Answer(())) && took < RELEASED_WITHIN;
    workload.recorder.count(if released { "detach done" } else { "detach open" });
    let answer = released.then_some(Answer::Done);
    workload.recorder.note(client.number, key(address), Op::Release(name.clone()), (begun, answer));
    match outcome {
        CallOutcome::Answer(()) => None,
        CallOutcome::Refused(status) => {
            let said = status.message();
            workload
                .recorder
                .add_problem(format!("{name} was attached on h{} and is gone: {said}", worker.host));
            Some(name)
        }
        // The endpoint will be detached again later. That call belongs to the release that is already recorded with
        // an unknown outcome.
        CallOutcome::NotAccepted | CallOutcome::Unknown => Some(name),
    }
}

async fn attach(worker: &Caller, namespace: &str, name: &str, address: &str) -> CallOutcome<()> {
    let attachment =
        v1::Attachment { network: NETWORK.to_owned(), ip: address.to_owned(), ..v1::Attachment::default() };
    let request = v1::AttachRequest {
        name: name.to_owned(),
        attachment: Some(attachment),
        netns: namespace.to_owned(),
        ..v1::AttachRequest::default()
    };
    super::networks::without_value(
        worker.local(LIMIT, |mut api| async move { api.attach(request).await }).await,
    )
}

pub async fn detach(worker: &Caller, name: &str) -> CallOutcome<()> {
    let request = v1::DetachRequest { reference: name.to_owned(), network: String::new() };
    super::networks::without_value(
        worker.local(LIMIT, |mut api| async move { api.detach(request).await }).await,
    )
}

/// Reads these addresses with one request.
pub async fn read(workload: &Workload, client: u32, manager: &Caller, asked: &[String]) -> bool {
    let begun = workload.recorder.now_us();
    let request = v1::GetNetworkRequest { reference: NETWORK.to_owned() };
    let answer = manager.control(LIMIT, |mut api| async move { api.get_network(request).await }).await;
    let CallOutcome::Answer(shown) = answer else {
        workload.recorder.count("read addresses, no answer");
        return false;
    };
    let held = shown.endpoints.into_iter().flat_map(|endpoint| {
        let addresses = endpoint.addresses.into_iter();
        addresses
            .map(move |cidr| (cidr.split('/').next().unwrap_or_default().to_owned(), endpoint.name.clone()))
    });
    let held: BTreeMap<String, String> = held.collect();
    for address in asked {
        let seen = Answer::Value(held.get(address).cloned());
        workload.recorder.note(client, key(address), Op::Read, (begun, Some(seen)));
    }
    workload.recorder.count("read addresses");
    true
}

/// The addresses of this generation and the last.
pub fn recent_keys(workload: &Workload) -> Vec<String> {
    let generation = workload.generation();
    (generation.saturating_sub(1)..=generation).flat_map(of_generation).collect()
}

/// Every address used so far.
pub fn all_keys(workload: &Workload) -> Vec<String> {
    (0..=workload.generation()).flat_map(of_generation).collect()
}

fn of_generation(generation: u64) -> impl Iterator<Item = String> {
    (0..ADDRESSES).map(move |n| address(generation, n))
}

fn address(generation: u64, number: u64) -> String {
    format!("10.77.{}.{}", generation % GENERATIONS, 20 + number + generation / GENERATIONS * ADDRESSES)
}

fn key(address: &str) -> String {
    format!("address {address}")
}
