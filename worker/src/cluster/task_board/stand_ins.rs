//! Lets a task's container get an address from a subnet that the engine does not know.
//!
//! The engine accepts a chosen address only from the subnets that the network had when the engine created it. So the container asks for
//! a gateway address instead, which no endpoint has, and the plugin responds with the task's address. The request names no container, so
//! tasks take turns with each stand-in.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use swarm_model::NetworkId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The task's address for each network and stand-in.
pub(crate) type Substitutions = BTreeMap<(NetworkId, IpAddr), IpAddr>;

#[derive(Default)]
pub(crate) struct StandIns {
    /// The newest is the last.
    turns: watch::Sender<Vec<Turn>>,
}

struct Turn {
    /// Those that the engine has not asked for yet.
    open: Substitutions,
    ends: Instant,
}

/// Dropping it withdraws the substitutions.
pub(crate) struct Claim<'s> {
    stand_ins: &'s StandIns,
    substitutions: &'s Substitutions,
}

impl StandIns {
    /// After `longest_turn` the next task gets its turn. If a late request then takes that task's address, both starts fail.
    pub(crate) async fn claim<'s>(
        &'s self,
        substitutions: &'s Substitutions,
        longest_turn: Duration,
    ) -> Claim<'s> {
        let mut changes = self.turns.subscribe();
        while let Err(busy_until) = self.try_begin_turn(substitutions, longest_turn) {
            drop(timeout_at(busy_until, changes.changed()).await);
        }
        Claim { stand_ins: self, substitutions }
    }

    /// The error is the end of the turn that is in the way.
    fn try_begin_turn(&self, wanted: &Substitutions, longest_turn: Duration) -> Result<(), Instant> {
        let (now, mut busy_until) = (Instant::now(), None);
        let is_in_the_way =
            |turn: &&Turn| turn.ends > now && wanted.keys().any(|key| turn.open.contains_key(key));
        // A new turn frees nothing, so it wakes nobody.
        self.turns.send_if_modified(|turns| {
            busy_until = turns.iter().find(is_in_the_way).map(|turn| turn.ends);
            if busy_until.is_none() {
                turns.push(Turn { open: wanted.clone(), ends: now + longest_turn });
            }
            false
        });
        busy_until.map_or(Ok(()), Err)
    }

    /// The address that the engine's request is for.
    pub(crate) fn resolve(&self, network: NetworkId, requested: IpAddr) -> IpAddr {
        let mut address = None;
        self.turns.send_modify(|turns| {
            address = turns.iter_mut().rev().find_map(|turn| turn.open.remove(&(network, requested)));
        });
        address.unwrap_or(requested)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let is_of_other_task =
            |turn: &Turn| turn.open.iter().any(|(key, ip)| self.substitutions.get(key) != Some(ip));
        // This also removes the turns that have nothing open.
        self.stand_ins.turns.send_modify(|turns| turns.retain(is_of_other_task));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::time::timeout;

    const LONG: Duration = Duration::from_secs(3600);

    #[tokio::test]
    async fn next_task_waits_until_the_engine_has_asked_or_the_start_has_ended() {
        let (stand_ins, network) = (StandIns::default(), NetworkId::from_random([1; 16]));
        let gateway = IpAddr::from([10, 0, 1, 1]);
        let address = |last: u8| IpAddr::from([10, 0, 2, last]);
        let [first, second, third] =
            [2, 3, 4].map(|last| Substitutions::from([((network, gateway), address(last))]));
        let first_claim = stand_ins.claim(&first, LONG).await;
        assert!(stand_ins.claim(&second, LONG).now_or_never().is_none());
        assert_eq!(stand_ins.resolve(network, gateway), address(2));
        assert_eq!(stand_ins.resolve(network, gateway), gateway);
        let second_claim = stand_ins.claim(&second, LONG).await;
        drop(first_claim);
        assert!(stand_ins.claim(&third, LONG).now_or_never().is_none());
        drop(second_claim);
        let _third_claim = stand_ins.claim(&third, LONG).await;
        assert_eq!(stand_ins.resolve(network, gateway), address(4));
    }

    #[tokio::test]
    async fn hanging_start_delays_only_its_own_network_and_only_for_one_turn() {
        let stand_ins = StandIns::default();
        let [network, other_network] = [1, 2].map(|n| NetworkId::from_random([n; 16]));
        let gateway = IpAddr::from([10, 0, 1, 1]);
        let address = |last: u8| IpAddr::from([10, 0, 2, last]);
        let [hanging, next, elsewhere] = [(network, 2), (network, 3), (other_network, 4)]
            .map(|(network, last)| Substitutions::from([((network, gateway), address(last))]));
        let _elsewhere_claim = stand_ins.claim(&elsewhere, LONG).await;
        let (begun, short) = (Instant::now(), Duration::from_millis(20));
        let _hanging_claim = stand_ins.claim(&hanging, short).now_or_never().unwrap();
        let next_claim = timeout(Duration::from_secs(20), stand_ins.claim(&next, LONG)).await.unwrap();
        assert!(begun.elapsed() >= short);
        assert_eq!(stand_ins.resolve(network, gateway), address(3));
        drop(next_claim);
        assert_eq!(stand_ins.resolve(network, gateway), address(2), "a late request still gets its address");
    }
}
