//! Reads and writes the header of a backup file.
//!
//! All versions begin with 8 bytes of magic, the version and the length of the whole header (two bytes each,
//! big-endian). Then come the fields of that version, and last the SHA-256 of everything before. An older release can
//! check that digest without knowing the fields, and so tell a newer file from a damaged one.

use super::seal::Cost;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

const MAGIC: &[u8; 8] = b"SWARMBAK";
const VERSION: u16 = 1;
/// Length of the magic, the version and the header's length.
const FIXED_BYTES: usize = 12;
pub const SALT_BYTES: usize = 16;
pub const TAG_BYTES: usize = 16;
/// Length of this version's fields: cost (three numbers), salt, number of encrypted bytes, proof of the passphrase.
const FIELDS_BYTES: usize = 3 * size_of::<u32>() + SALT_BYTES + size_of::<u64>() + TAG_BYTES;
pub const HEADER_BYTES: usize = FIXED_BYTES + FIELDS_BYTES + SHA256_OUTPUT_LEN;
/// No version may have a longer header.
const MAX_HEADER_BYTES: usize = 4 * 1024;
/// Maximum size of the contents of one file. 100,000 endpoints are about 40 MB.
pub const MAX_BYTES: u64 = 1 << 30;

/// Why a backup was not made or not restored. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    #[error("this file is not a backup of a swarm; check the path")]
    NotABackup,
    #[error(
        "this backup was made by a newer swarmd ({what} {found}, this version supports {known}); restore it with that version or a later one"
    )]
    Newer { what: &'static str, found: u32, known: u32 },
    #[error("this backup is truncated ({found} of {expected} bytes); use another copy")]
    CutShort { found: u64, expected: u64 },
    #[error("this backup is damaged ({0}) and cannot be trusted; use another copy")]
    Damaged(String),
    #[error("wrong passphrase for this backup")]
    WrongPassphrase,
    #[error("the cluster state is {bytes} bytes, more than the limit of {} for a backup", MAX_BYTES)]
    TooLarge { bytes: u64 },
    #[error("could not encrypt the backup")]
    Seal,
}

/// A header whose checksum is right, and whose numbers are within bounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    pub cost: Cost,
    pub salt: [u8; SALT_BYTES],
    /// Number of encrypted bytes.
    pub length: u64,
    /// The authentication tag of an empty message. Only the right passphrase produces the same tag.
    pub proof: [u8; TAG_BYTES],
}

impl Header {
    /// The part of the header that the proof authenticates.
    pub fn before_proof(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        bytes.extend_from_slice(&(HEADER_BYTES as u16).to_be_bytes());
        for number in [self.cost.kib, self.cost.passes, self.cost.lanes] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes.extend_from_slice(&self.salt);
        bytes.extend_from_slice(&self.length.to_be_bytes());
        bytes
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.before_proof();
        bytes.extend_from_slice(&self.proof);
        let checksum = digest(&SHA256, &bytes);
        bytes.extend_from_slice(checksum.as_ref());
        bytes
    }

    /// The header, and what follows it in the file.
    pub fn read(file: &[u8]) -> Result<(Self, &[u8]), BackupError> {
        let Checksummed { version, header_bytes, body } = verify_checksum(file)?;
        match version {
            0 => return Err(damaged("its version is 0")),
            VERSION => {}
            found => {
                return Err(BackupError::Newer {
                    what: "format",
                    found: found.into(),
                    known: VERSION.into(),
                });
            }
        }
        let fields = <&[u8; FIELDS_BYTES]>::try_from(header_bytes.get(FIXED_BYTES..).unwrap_or_default());
        let fields = fields.map_err(|_| damaged("invalid header length"))?;
        let header = Self::of_fields(fields).ok_or_else(|| damaged("invalid header fields"))?;
        if header.length == 0 || header.length > MAX_BYTES || !header.cost.is_within_limits() {
            return Err(damaged("invalid sizes in the header"));
        }
        Ok((header, body))
    }

    fn of_fields(fields: &[u8; FIELDS_BYTES]) -> Option<Self> {
        let (kib, rest) = fields.split_first_chunk()?;
        let (passes, rest) = rest.split_first_chunk()?;
        let (lanes, rest) = rest.split_first_chunk()?;
        let (salt, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let number = |bytes: &[u8; 4]| u32::from_be_bytes(*bytes);
        Some(Self {
            cost: Cost { kib: number(kib), passes: number(passes), lanes: number(lanes) },
            salt: *salt,
            length: u64::from_be_bytes(*length),
            proof: *rest.first_chunk()?,
        })
    }
}

/// A file of any version whose header has the right checksum.
struct Checksummed<'a> {
    version: u16,
    /// The header without its checksum.
    header_bytes: &'a [u8],
    body: &'a [u8],
}

fn verify_checksum(file: &[u8]) -> Result<Checksummed<'_>, BackupError> {
    let rest = file.strip_prefix(MAGIC.as_slice()).ok_or(BackupError::NotABackup)?;
    let truncated = |expected: usize| cut_short(file.len(), expected as u64);
    let (version, rest) = rest.split_first_chunk::<2>().ok_or_else(|| truncated(HEADER_BYTES))?;
    let (length, _) = rest.split_first_chunk::<2>().ok_or_else(|| truncated(HEADER_BYTES))?;
    let length = usize::from(u16::from_be_bytes(*length));
    if !(FIXED_BYTES + SHA256_OUTPUT_LEN..=MAX_HEADER_BYTES).contains(&length) {
        return Err(damaged("invalid header length"));
    }
    let (header, body) = file.split_at_checked(length).ok_or_else(|| truncated(length))?;
    let (header_bytes, checksum) = header.split_at(length - SHA256_OUTPUT_LEN);
    if digest(&SHA256, header_bytes).as_ref() != checksum {
        return Err(damaged("invalid header"));
    }
    Ok(Checksummed { version: u16::from_be_bytes(*version), header_bytes, body })
}

pub fn damaged(what: &str) -> BackupError {
    BackupError::Damaged(what.to_owned())
}

pub fn cut_short(found: usize, expected: u64) -> BackupError {
    BackupError::CutShort { found: found as u64, expected }
}
