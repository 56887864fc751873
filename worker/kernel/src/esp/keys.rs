//! Derives the keys and SPIs of security associations from the secrets of node pairs, with HKDF.
//!
//! A key is derived from everything that can distinguish two associations. An association is created only once for each key, so no nonce is
//! used twice: see `core/overlay/src/esp/plan.rs`.

use crate::netlink::xfrm::KEY_BYTES;
use ring::hkdf;
use swarm_model::PairSecret;
use swarm_overlay::esp::{Spi, Tunnel};
use zeroize::{Zeroize, Zeroizing};

const SPI_BYTES: usize = 4;
const SALT: &[u8] = b"swarmd esp pair";

/// The key of one association, and the SPI by which its receiver finds it.
pub struct TunnelKey {
    pub key: Zeroizing<[u8; KEY_BYTES]>,
    pub spi: Spi,
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

#[expect(clippy::expect_used, reason = "HKDF fails only for more than 255 blocks of output")]
pub fn derive(secret: &PairSecret, tunnel: &Tunnel) -> TunnelKey {
    let mut bytes = [0; KEY_BYTES + SPI_BYTES];
    let root = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(&secret.0);
    let label = tunnel.label();
    root.expand(&[&label], Length(bytes.len()))
        .and_then(|okm| okm.fill(&mut bytes))
        .expect("two blocks are expanded");
    let (key_bytes, spi_bytes) = bytes.split_at(KEY_BYTES);
    let spi = Spi::from_bytes(spi_bytes.try_into().unwrap_or_default());
    let mut derived = TunnelKey { key: Zeroizing::new([0; KEY_BYTES]), spi };
    derived.key.copy_from_slice(key_bytes);
    bytes.zeroize();
    derived
}

pub fn spi(secret: &PairSecret, tunnel: &Tunnel) -> Spi {
    derive(secret, tunnel).spi
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::net::IpAddr;
    use swarm_model::{Id, Incarnation};
    use swarm_overlay::esp::TunnelEnd;

    fn end(n: u8, incarnation: u8) -> TunnelEnd {
        TunnelEnd {
            node: Id::from_random([n; 16]),
            incarnation: Incarnation([incarnation; 16]),
            vtep: IpAddr::from([10, 0, 0, n]),
        }
    }

    #[test]
    fn every_association_has_its_own_key() {
        let mut keys = HashSet::new();
        let mut tunnels = 0;
        for secret in 0..3 {
            for generation in 0..3 {
                // All pairs of different nodes `a` and `b` out of three, with each of three incarnations `i` and `j`.
                for (a, b, i, j) in
                    (0..81u8).map(|n| (n % 3, n / 3 % 3, n / 9 % 3, n / 27)).filter(|(a, b, ..)| a != b)
                {
                    let tunnel = Tunnel { generation, from: end(a, i), to: end(b, j) };
                    let made = derive(&PairSecret([secret; 32]), &tunnel);
                    keys.insert(*made.key);
                    tunnels += 1;
                    assert!(made.spi.get() >= 256);
                    assert_eq!(made.key, derive(&PairSecret([secret; 32]), &tunnel).key);
                }
            }
        }
        assert_eq!(keys.len(), tunnels);
    }
}
