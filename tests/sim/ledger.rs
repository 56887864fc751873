//! Checks every entry of the log against simple records of its own: which endpoint has which address, and when an
//! address was released. A released address rests: it is not given out again for a while.

use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_model::{Endpoint, EndpointId, MacAddr, NetworkId, RequestId};
use swarm_state::{Applied, Command, Entry, Event, REMEMBER_MS, REST_MS, Reply, State};

/// The most that one entry may advance the clock.
const LONGEST_STEP_MS: u64 = 60_000;

#[derive(Default)]
pub struct Ledger {
    endpoints: BTreeMap<EndpointId, Endpoint>,
    held: BTreeMap<(NetworkId, IpAddr), EndpointId>,
    macs: BTreeMap<(NetworkId, MacAddr), EndpointId>,
    /// When each address was released, by `time_ms`.
    released: BTreeMap<(NetworkId, IpAddr), u64>,
    /// The first answer to each request, and its time.
    answers: BTreeMap<RequestId, (u64, Reply)>,
    /// The time by which rest periods are measured. It never goes back.
    time_ms: u64,
    /// The wall clock of the last entry.
    wall_ms: u64,
}

impl Ledger {
    /// Checks an entry that was applied. `state` is the state after it.
    pub fn check_entry(
        &mut self,
        entry: &Entry,
        Applied { reply, events }: &Applied,
        state: &State,
    ) -> Result<(), String> {
        // If the clock steps back, the time stays the same. Steps forward are limited. Otherwise one leader with a
        // wrong clock would end every rest period.
        self.time_ms += entry.now_ms.saturating_sub(self.wall_ms).min(LONGEST_STEP_MS);
        self.wall_ms = entry.now_ms;
        self.check_repeated_reply(entry, reply)?;
        for event in events {
            match event {
                Event::EndpointCreated { endpoint, .. } => {
                    let endpoint = state
                        .endpoint(endpoint)
                        .ok_or("an event reports a new endpoint that does not exist")?;
                    self.add(endpoint, entry)?;
                }
                Event::EndpointReleased { endpoint, .. } => self.remove(*endpoint)?,
                Event::NetworkRemoved { network, .. } => self.remove_network(*network)?,
                Event::SettingsChanged
                | Event::ManagersChanged
                | Event::LockChanged
                | Event::KeyGenerationsChanged
                | Event::MemberChanged(_)
                | Event::IncarnationChanged(_)
                | Event::NodeChanged(_)
                | Event::NodeRemoved(_)
                | Event::RoleChanged(_)
                | Event::PeerChanged(_)
                | Event::NetworkCreated(_)
                | Event::NetworkGrown(_)
                | Event::NetworkClosingChanged(_)
                | Event::EndpointNamed { .. }
                | Event::EndpointReadinessChanged { .. }
                | Event::PresenceChanged { .. }
                | Event::RetirementChanged { .. }
                | Event::StackServiceChanged { .. }
                | Event::ServiceChanged(_)
                | Event::TaskChanged { .. }
                | Event::VolumesChanged
                | Event::MovePhaseChanged
                | Event::EdgeChanged
                | Event::EdgeNodeChanged(_)
                | Event::CertificatesChanged
                | Event::ImagesChanged
                | Event::ReleasesChanged
                | Event::FileChanged(_) => {}
            }
        }
        if self.endpoints.len() == state.endpoints().len() {
            Ok(())
        } else {
            Err(format!(
                "{} endpoints according to events, {} in the state",
                self.endpoints.len(),
                state.endpoints().len()
            ))
        }
    }

    /// A repeated request must get its first answer, as long as the cluster remembers that answer.
    fn check_repeated_reply(&mut self, entry: &Entry, reply: &Reply) -> Result<(), String> {
        let Some(request) = entry.request else { return Ok(()) };
        let (at_ms, first) = self.answers.entry(request).or_insert_with(|| (self.time_ms, reply.clone()));
        if *at_ms + REMEMBER_MS <= self.time_ms {
            (*at_ms, *first) = (self.time_ms, reply.clone());
        }
        if first == reply { Ok(()) } else { Err(format!("answered {reply:?}, but {first:?} the first time")) }
    }

    /// True if the answer may be forgotten before the next entry is applied.
    pub fn is_forgotten(&self, request: &RequestId) -> bool {
        self.answers
            .get(request)
            .is_some_and(|(at_ms, _)| at_ms + REMEMBER_MS <= self.time_ms + LONGEST_STEP_MS)
    }

    fn add(&mut self, endpoint: &Endpoint, entry: &Entry) -> Result<(), String> {
        let Command::CreateEndpoints(asked) = &entry.command else {
            return Err(format!("{} was created by {:?}", endpoint.id, entry.command.verb()));
        };
        let asked = asked
            .endpoints
            .iter()
            .find(|new| new.id == endpoint.id)
            .ok_or("an endpoint was created that was not requested")?;
        for ip in endpoint.ips() {
            let key = (endpoint.network, ip);
            if let Some(other) = self.held.insert(key, endpoint.id) {
                return Err(format!("{ip} was given to {} while {other} holds it", endpoint.id));
            }
            let rested = self.released.remove(&key).map(|at| self.time_ms - at);
            if asked.ip != Some(ip) && rested.is_some_and(|rested| rested < REST_MS) {
                return Err(format!("{ip} was given out again before it had rested for {REST_MS} ms"));
            }
        }
        if let Some(other) = self.macs.insert((endpoint.network, endpoint.mac), endpoint.id) {
            return Err(format!("{} has the MAC of {other}", endpoint.id));
        }
        self.endpoints.insert(endpoint.id, endpoint.clone());
        Ok(())
    }

    fn remove(&mut self, id: EndpointId) -> Result<(), String> {
        let endpoint = self.endpoints.remove(&id).ok_or("an endpoint was released that does not exist")?;
        self.macs.remove(&(endpoint.network, endpoint.mac));
        for ip in endpoint.ips() {
            self.held.remove(&(endpoint.network, ip));
            self.released.insert((endpoint.network, ip), self.time_ms);
        }
        Ok(())
    }

    fn remove_network(&mut self, network: NetworkId) -> Result<(), String> {
        self.released.retain(|(of, _), _| *of != network);
        match self.endpoints.values().find(|endpoint| endpoint.network == network) {
            Some(endpoint) => {
                Err(format!("network {network} was removed although it has endpoint {}", endpoint.id))
            }
            None => Ok(()),
        }
    }

    /// Addresses that were released and are free, so that an endpoint can ask for one of them.
    pub fn released(&self) -> Vec<(NetworkId, IpAddr)> {
        self.released.keys().copied().collect()
    }
}
