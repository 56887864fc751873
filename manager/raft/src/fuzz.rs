//! Entry point for fuzzing: reads arbitrary bytes as an encrypted log record, as a decrypted one, and as a message from
//! another manager.

use openraft::raft::AppendEntriesRequest;

use crate::cipher::RecordCipher;
use crate::config::StoreKey;
use crate::types::{Entry, Types, Vote};
use crate::wire::vote::VoteMessage;
use crate::wire::{envelope, validate};

/// # Panics
/// If bytes that were not sealed with the key can be opened, or sealed bytes cannot.
pub fn log_record(bytes: &[u8]) {
    if let Ok(cipher) = RecordCipher::new(&StoreKey::new([7; 32])) {
        assert!(cipher.open(b"log 1", bytes).is_err(), "bytes that were never sealed could be opened");
        let sealed = cipher.seal(b"log 1", bytes).unwrap_or_default();
        assert!(
            cipher.open(b"log 1", &sealed).as_deref() == Ok(bytes),
            "a sealed record could not be opened"
        );
    }
    let entry: Result<Entry, _> = envelope::decode(bytes);
    if let Ok(entry) = entry {
        let again = envelope::encode(&entry).and_then(|bytes| envelope::decode::<Entry>(&bytes));
        assert!(
            again.is_ok_and(|again| again == entry),
            "an entry changed when it was encoded and decoded again"
        );
    }
    if let Ok(append) = envelope::receive::<AppendEntriesRequest<Types>>(bytes, 1) {
        let _ = validate::append(append.from, &append.body).and_then(|()| validate::heartbeat(&append));
    }
    if let Ok(vote) = envelope::receive::<VoteMessage>(bytes, 1) {
        let _ = validate::vote(vote.from, &vote.body.into_request(Vote::new_committed(1, 1)));
    }
}
