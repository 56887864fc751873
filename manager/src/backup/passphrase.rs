//! Normalizes passphrases, so that the same words open a backup whichever editor or keyboard they come from.

use std::fmt;
use unicode_normalization::UnicodeNormalization;
use zeroize::Zeroizing;

const MIN_BYTES: usize = 8;
const MAX_BYTES: usize = 1024;

/// A passphrase. Its memory is wiped when it is dropped, and `Debug` does not print it.
#[derive(Clone)]
pub struct Passphrase {
    text: Zeroizing<String>,
    /// The passphrase as it was typed, if `text` differs from that. Earlier releases encrypted with this form.
    as_given: Option<Zeroizing<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PassphraseError {
    #[error("the passphrase must be {MIN_BYTES} to {MAX_BYTES} bytes long, not {0}")]
    Length(usize),
    #[error("the passphrase must be a single line; remove the other lines")]
    SeveralLines,
}

impl Passphrase {
    /// Checks a passphrase for a new backup.
    pub fn new(given: String) -> Result<Self, PassphraseError> {
        let text = normalized(&Zeroizing::new(given));
        if text.contains(['\n', '\r']) {
            return Err(PassphraseError::SeveralLines);
        }
        match text.len() {
            MIN_BYTES..=MAX_BYTES => Ok(Self { text, as_given: None }),
            other => Err(PassphraseError::Length(other)),
        }
    }

    /// Takes a passphrase for an existing backup. Its form is not checked, because the backup shows whether the
    /// passphrase is right.
    pub fn given(given: String) -> Self {
        let given = Zeroizing::new(given);
        let text = normalized(&given);
        Self { as_given: (text != given).then_some(given), text }
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// The forms that a backup may have been encrypted with.
    pub(super) fn forms(&self) -> impl Iterator<Item = &str> {
        [Some(&self.text), self.as_given.as_ref()].into_iter().flatten().map(|text| text.as_str())
    }
}

impl fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Passphrase(…)")
    }
}

/// Removes a byte-order mark and final line ends. Composes letters with accents (NFC), because macOS writes some of
/// them as two characters.
fn normalized(given: &str) -> Zeroizing<String> {
    let line = given.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r']);
    // Reserved at once, because a growing string leaves copies in memory. NFC makes no text more than three
    // times as long.
    let mut text = Zeroizing::new(String::with_capacity(3 * line.len()));
    text.extend(line.nfc());
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::{BackupError, Cost, Sealer, open};

    const CHEAP: Cost = Cost { kib: 8, passes: 1, lanes: 1 };

    fn sealed(passphrase: &Passphrase) -> Vec<u8> {
        let sealer = Sealer::new(Zeroizing::new(b"state".to_vec()), passphrase, CHEAP).unwrap();
        sealer.collect::<Result<Vec<_>, _>>().unwrap().concat()
    }

    #[test]
    fn equivalent_passphrases_open_a_backup() {
        let same = [
            "Gr\u{fc}\u{df}e aus K\u{f6}ln",
            "Gru\u{308}\u{df}e aus Ko\u{308}ln\n",
            "\u{feff}Gr\u{fc}\u{df}e aus K\u{f6}ln\r\n\r\n",
        ];
        for new in same {
            let file = sealed(&Passphrase::new(new.into()).unwrap());
            for given in same {
                assert!(open(&file, &Passphrase::given(given.into())).is_ok(), "{new:?}, then {given:?}");
            }
            let other = Passphrase::given(format!(" {new}"));
            assert_eq!(open(&file, &other).err(), Some(BackupError::WrongPassphrase));
        }
    }

    /// Earlier releases removed one line end from a passphrase, and used the rest as it was given.
    #[test]
    fn backups_of_earlier_releases_open_with_the_same_passphrase() {
        for before in ["\u{feff}correct horse", "correct horse\n", "Gru\u{308}\u{df}e", "two\nlines"] {
            let file = sealed(&Passphrase { text: Zeroizing::new(before.into()), as_given: None });
            assert!(open(&file, &Passphrase::given(before.into())).is_ok(), "{before:?}");
        }
    }

    #[test]
    fn new_passphrase_must_be_one_line_of_valid_length() {
        let refused = |text: &str| Passphrase::new(text.into()).unwrap_err();
        assert_eq!(refused("1234567\n"), PassphraseError::Length(7));
        assert_eq!(refused(&"x".repeat(1025)), PassphraseError::Length(1025));
        assert_eq!(refused("correct horse\nbattery staple"), PassphraseError::SeveralLines);
        assert!(Passphrase::new("12345678".into()).is_ok());
        assert_eq!(format!("{:?}", Passphrase::given("secret".into())), "Passphrase(…)");
    }
}
