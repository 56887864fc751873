//! Encrypts and decrypts the file with a node's private key, if the cluster uses an unlock key.

use crate::lock;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::fmt;
use zeroize::Zeroizing;

const CONTEXT: &[u8] = b"swarm-node.key";
const BEGIN: &str = "-----BEGIN SWARM LOCKED PRIVATE KEY-----";
const END: &str = "-----END SWARM LOCKED PRIVATE KEY-----";
const LINE: usize = 64;

/// Says how the file with a node's private key is encrypted (sealed). Contains the keys that may decrypt the
/// file, the current one first, and whether to encrypt the file when it is written.
#[derive(Clone, Default)]
pub struct NodeKeySealing {
    keys: Vec<Zeroizing<[u8; 32]>>,
    is_sealing: bool,
}

impl NodeKeySealing {
    /// For a key that is stored unencrypted.
    pub fn none() -> Self {
        Self::default()
    }

    pub fn new<'a>(keys: impl Iterator<Item = &'a [u8; 32]>, is_sealing: bool) -> Self {
        Self { keys: keys.copied().map(Zeroizing::new).collect(), is_sealing }
    }

    pub(super) fn seal_pem(&self, pem: &str) -> Zeroizing<Vec<u8>> {
        let key = match self.keys.first() {
            Some(key) if self.is_sealing => key,
            _ => return Zeroizing::new(pem.as_bytes().to_vec()),
        };
        let text = BASE64.encode(lock::seal(key, CONTEXT, pem.as_bytes()));
        let mut lines = format!("{BEGIN}\n").into_bytes();
        for line in text.as_bytes().chunks(LINE) {
            lines.extend_from_slice(line);
            lines.push(b'\n');
        }
        lines.extend_from_slice(END.as_bytes());
        lines.push(b'\n');
        Zeroizing::new(lines)
    }

    /// Returns the key as PEM. `None` if it was sealed with another key.
    pub(super) fn unseal_file(&self, file: Zeroizing<Vec<u8>>) -> Option<Zeroizing<Vec<u8>>> {
        let Some(base64_text) = sealed_base64(&file) else { return Some(file) };
        let sealed = BASE64.decode(base64_text).ok()?;
        self.keys.iter().find_map(|key| lock::open(key, CONTEXT, &sealed))
    }
}

/// `None` if the file is not sealed.
fn sealed_base64(file: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(file).ok()?.trim();
    let base64_text = text.strip_prefix(BEGIN)?.strip_suffix(END).unwrap_or_default();
    Some(base64_text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect())
}

impl fmt::Debug for NodeKeySealing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKeySealing({} keys, seals: {})", self.keys.len(), self.is_sealing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEM: &str = "-----BEGIN PRIVATE KEY-----\nMIG2\n-----END PRIVATE KEY-----\n";

    fn opened(sealing: &NodeKeySealing, file: &[u8]) -> Option<String> {
        let pem = sealing.unseal_file(Zeroizing::new(file.to_vec()))?;
        Some(String::from_utf8(pem.to_vec()).unwrap())
    }

    #[test]
    fn sealed_key_is_opened_by_any_known_key() {
        let (one, two) = ([1; 32], [2; 32]);
        let sealing = |keys: &[[u8; 32]], is_sealing| NodeKeySealing::new(keys.iter(), is_sealing);
        let sealed = sealing(&[one], true).seal_pem(PEM);
        assert!(!sealed.windows(4).any(|w| w == b"MIG2"));
        for (keys, is_sealing) in [(vec![one], true), (vec![two, one], true), (vec![two, one], false)] {
            assert_eq!(opened(&sealing(&keys, is_sealing), &sealed).as_deref(), Some(PEM));
        }
        assert_eq!(opened(&sealing(&[two], true), &sealed), None);
        assert_eq!(opened(&NodeKeySealing::none(), &sealed), None);
    }

    #[test]
    fn unsealed_key_is_read_with_or_without_sealing() {
        let plain = NodeKeySealing::new([[1; 32]].iter(), false).seal_pem(PEM);
        assert_eq!(plain.as_slice(), PEM.as_bytes());
        for sealing in [NodeKeySealing::none(), NodeKeySealing::new([[1; 32]].iter(), true)] {
            assert_eq!(opened(&sealing, PEM.as_bytes()).as_deref(), Some(PEM));
        }
    }
}
