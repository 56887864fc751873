//! Divides limited pools, such as a manager's stream buffers or a node's streams, among their holders.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The limits of one holder.
#[derive(Debug, Clone, Copy)]
pub struct Share {
    /// The most that this holder may have.
    pub own: usize,
    /// This holder may fill the pool up to this total. The rest is reserved for holders with a higher ceiling.
    pub ceiling: usize,
}

/// The limit of a [`Share`] that a request exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exceeded {
    Own,
    Ceiling,
}

impl Share {
    pub const UNLIMITED: Self = Self { own: usize::MAX, ceiling: usize::MAX };

    fn check(self, own: usize, total: usize) -> Result<(), Exceeded> {
        if own > self.own {
            Err(Exceeded::Own)
        } else if total > self.ceiling {
            Err(Exceeded::Ceiling)
        } else {
            Ok(())
        }
    }
}

/// The amounts in use, by pool and holder. The holder `None` has the pool's total.
type Usage<P, H> = Arc<Mutex<BTreeMap<(P, Option<H>), usize>>>;

/// Counts what each holder `H` has of each pool `P`. All clones share the counts.
#[derive(Clone)]
pub struct Shares<P, H>(Usage<P, H>);

/// Returns its amount to the pool when it is dropped.
pub struct Portion<P: Ord + Clone, H: Ord + Clone> {
    usage: Usage<P, H>,
    keys: [(P, Option<H>); 2],
    amount: usize,
}

impl<P, H> Default for Shares<P, H> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<P: Ord + Clone, H: Ord + Clone> Shares<P, H> {
    pub fn take(&self, pool: P, holder: H, share: Share, amount: usize) -> Result<Portion<P, H>, Exceeded> {
        let keys = [(pool.clone(), Some(holder)), (pool, None)];
        let mut usage = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let [own, total] =
            keys.each_ref().map(|key| usage.get(key).map_or(amount, |used| used.saturating_add(amount)));
        share.check(own, total)?;
        usage.extend(keys.clone().into_iter().zip([own, total]));
        Ok(Portion { usage: self.0.clone(), keys, amount })
    }
}

impl<P: Ord + Clone, H: Ord + Clone> Drop for Portion<P, H> {
    fn drop(&mut self) {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        for key in &self.keys {
            match usage.get_mut(key) {
                Some(used) if *used > self.amount => *used -= self.amount,
                _ => {
                    usage.remove(key);
                }
            }
        }
    }
}

/// I18
#[cfg(test)]
#[test]
fn holders_get_their_share_and_leave_the_reserve() {
    let (user, admin) = (Share { own: 6, ceiling: 8 }, Share { own: 6, ceiling: 10 });
    let shares = Shares::<u8, &str>::default();
    let first = shares.take(1, "first", user, 6).unwrap();
    assert_eq!(shares.take(1, "first", user, 1).err(), Some(Exceeded::Own));
    let second = shares.take(1, "second", user, 2).unwrap();
    assert_eq!(shares.take(1, "third", user, 1).err(), Some(Exceeded::Ceiling));
    assert!(shares.take(1, "admin", admin, 2).is_ok() && shares.take(2, "first", user, 6).is_ok());
    drop(first);
    assert!(shares.take(1, "third", user, 6).is_ok());
    drop(second);
    assert!(shares.0.lock().unwrap().is_empty());
}
