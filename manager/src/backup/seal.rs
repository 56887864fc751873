//! Encrypts bytes with a passphrase, piece by piece, and decrypts them.
//!
//! The key comes from Argon2id (RFC 9106), the pieces use AES-256-GCM. Each file has its own salt and so its own key.
//! The nonce of a piece is the piece's number. The nonce of the header's proof is a number that no piece reaches. The
//! authentication tag of every piece also covers the whole header, which contains the length, so no piece can be left
//! out, moved or added.

use super::header::{
    BackupError, HEADER_BYTES, Header, MAX_BYTES, SALT_BYTES, TAG_BYTES, cut_short, damaged,
};
use super::passphrase::Passphrase;
use argon2::{Algorithm, Argon2, Params, Version};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use swarm_identity::random;
use zeroize::Zeroizing;

/// Size of one piece before encryption. Two of them fit into one message.
pub const PIECE_BYTES: usize = 1 << 20;
/// The number from which the nonce of the header's proof is made.
const PROOF_NONCE: u64 = u64::MAX;

/// The cost of trying one passphrase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cost {
    pub kib: u32,
    pub passes: u32,
    pub lanes: u32,
}

impl Cost {
    /// RFC 9106 §4, the second recommended choice: 64 MiB, three passes, four lanes.
    pub const NORMAL: Self = Self { kib: 64 * 1024, passes: 3, lanes: 4 };

    /// Checked before a key is derived, because a file must not exhaust its reader's memory or time.
    pub fn is_within_limits(self) -> bool {
        // Argon2 needs at least 8 KiB for each lane.
        (8..=512 * 1024).contains(&self.kib)
            && (1..=64).contains(&self.passes)
            && (1..=64).contains(&self.lanes)
            && self.kib >= 8 * self.lanes
    }
}

/// Produces the bytes of a backup file: first the header, then the encrypted pieces.
pub struct Sealer {
    key: LessSafeKey,
    header: Vec<u8>,
    plain: Zeroizing<Vec<u8>>,
    /// The next piece. `None`: the header comes next.
    next: Option<u64>,
}

impl Sealer {
    /// Derives the key, which takes a large fraction of a second.
    pub fn new(plain: Zeroizing<Vec<u8>>, passphrase: &Passphrase, cost: Cost) -> Result<Self, BackupError> {
        let length = plain.len() as u64;
        if length > MAX_BYTES {
            return Err(BackupError::TooLarge { bytes: length });
        }
        let salt = random::bytes();
        let key = derive(passphrase.text(), &salt, cost).ok_or(BackupError::Seal)?;
        // The proof covers only the fields before it, so its placeholder does not matter.
        let mut header = Header { cost, salt, length, proof: [0; TAG_BYTES] };
        header.proof = proof(&key, &header)?;
        Ok(Self { key, header: header.to_bytes(), plain, next: None })
    }

    /// The size of the file.
    pub fn file_bytes(&self) -> u64 {
        file_bytes(self.plain.len() as u64)
    }

    /// Encrypts the piece with this number. `None` after the last one.
    fn piece(&self, number: u64) -> Option<Result<Vec<u8>, BackupError>> {
        let at = usize::try_from(number).ok()?.checked_mul(PIECE_BYTES)?;
        let rest = self.plain.get(at..).filter(|rest| !rest.is_empty())?;
        let plain = rest.get(..PIECE_BYTES).unwrap_or(rest);
        let mut piece = Vec::with_capacity(plain.len() + TAG_BYTES);
        piece.extend_from_slice(plain);
        let aad = Aad::from(&self.header);
        let sealed = self.key.seal_in_place_append_tag(nonce(number), aad, &mut piece);
        Some(sealed.map(|()| piece).map_err(|_| BackupError::Seal))
    }
}

impl Iterator for Sealer {
    type Item = Result<Vec<u8>, BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(number) = self.next else {
            self.next = Some(0);
            return Some(Ok(self.header.clone()));
        };
        self.next = Some(number + 1);
        self.piece(number)
    }
}

/// The length of a file, from its first bytes. `None` if more bytes are needed.
pub fn size(beginning: &[u8]) -> Result<Option<u64>, BackupError> {
    match Header::read(beginning) {
        Err(BackupError::CutShort { .. }) => Ok(None),
        read => read.map(|(header, _)| Some(file_bytes(header.length))),
    }
}

/// Decrypts a backup file.
pub fn open(file: &[u8], passphrase: &Passphrase) -> Result<Zeroizing<Vec<u8>>, BackupError> {
    let (header, body) = Header::read(file)?;
    let expected = file_bytes(header.length);
    match (file.len() as u64).cmp(&expected) {
        std::cmp::Ordering::Less => return Err(cut_short(file.len(), expected)),
        std::cmp::Ordering::Greater => return Err(damaged("it is longer than its header says")),
        std::cmp::Ordering::Equal => {}
    }
    let key = matching_key(&header, passphrase)?;
    let aad = header.to_bytes();
    let mut plain = Zeroizing::new(Vec::with_capacity(body.len()));
    for (number, piece) in (0_u64..).zip(body.chunks(PIECE_BYTES + TAG_BYTES)) {
        let mut piece = Zeroizing::new(piece.to_vec());
        let opened = key.open_in_place(nonce(number), Aad::from(&aad), &mut piece);
        plain.extend_from_slice(opened.map_err(|_| damaged(&format!("chunk {number}")))?);
    }
    Ok(plain)
}

/// The key that matches the header's proof, from any form of the passphrase.
fn matching_key(header: &Header, passphrase: &Passphrase) -> Result<LessSafeKey, BackupError> {
    for text in passphrase.forms() {
        let key =
            derive(text, &header.salt, header.cost).ok_or_else(|| damaged("invalid key derivation cost"))?;
        if proof(&key, header)? == header.proof {
            return Ok(key);
        }
    }
    Err(BackupError::WrongPassphrase)
}

fn derive(passphrase: &str, salt: &[u8; SALT_BYTES], cost: Cost) -> Option<LessSafeKey> {
    let params = Params::new(cost.kib, cost.passes, cost.lanes, Some(AES_256_GCM.key_len())).ok()?;
    let mut key = Zeroizing::new([0u8; 32]);
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon2.hash_password_into(passphrase.as_bytes(), salt, key.as_mut_slice()).ok()?;
    Some(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.as_slice()).ok()?))
}

fn proof(key: &LessSafeKey, header: &Header) -> Result<[u8; TAG_BYTES], BackupError> {
    let aad = Aad::from(header.before_proof());
    let tag =
        key.seal_in_place_separate_tag(nonce(PROOF_NONCE), aad, &mut []).map_err(|_| BackupError::Seal)?;
    tag.as_ref().try_into().map_err(|_| BackupError::Seal)
}

/// The size of a file with `length` encrypted bytes.
fn file_bytes(length: u64) -> u64 {
    HEADER_BYTES as u64 + length + length.div_ceil(PIECE_BYTES as u64) * TAG_BYTES as u64
}

/// Four zero bytes, then `number` in big-endian order.
fn nonce(number: u64) -> Nonce {
    let mut bytes = [0; 12];
    let (_zeros, counter) = bytes.split_at_mut(4);
    counter.copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}
