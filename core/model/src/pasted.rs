//! Finds a join token or an unlock key in pasted text, such as the whole command or the instructions that were printed with it.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The text format of a kind of secret.
#[derive(Debug)]
pub struct SecretForm {
    name: &'static str,
    prefix: &'static str,
    /// Total length in characters.
    length: usize,
    /// Allowed characters besides letters and digits.
    other_characters: &'static [char],
}

pub const JOIN_TOKEN: SecretForm =
    SecretForm { name: "join token", prefix: "SWMTKN-", length: 85, other_characters: &['-'] };
pub const UNLOCK_KEY: SecretForm =
    SecretForm { name: "unlock key", prefix: "SWMKEY-", length: 52, other_characters: &['-', '+', '/'] };

/// The text does not contain exactly one secret of the kind. No variant contains any of the text, because it may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PasteError {
    #[error("it is empty where the {wanted} is expected")]
    Empty { wanted: &'static str },
    #[error("it holds another secret ({found}) where the {wanted} is expected")]
    OtherSecret { wanted: &'static str, found: &'static str },
    #[error("it contains {found} different {wanted}s; keep only one")]
    Several { wanted: &'static str, found: usize },
}

impl SecretForm {
    /// The one secret of this kind in a text. If nothing in the text has its prefix, the text itself is returned without spaces
    /// and quotes, so that the check of the secret can say what is wrong with it.
    pub fn find(&self, text: &str) -> Result<String, PasteError> {
        match self.find_all(text).as_mut_slice() {
            [] => self.find_without_prefix(text),
            [secret] => Ok(core::mem::take(secret)),
            several => Err(PasteError::Several { wanted: self.name, found: several.len() }),
        }
    }

    /// All secrets of this kind in the text, each once.
    fn find_all(&self, text: &str) -> Vec<String> {
        let starts = text.match_indices(self.prefix).filter_map(|(at, _)| text.get(at..));
        let mut found = Vec::new();
        for secret in starts.map(|text| self.read_secret(text)) {
            if !found.contains(&secret) {
                found.push(secret);
            }
        }
        found
    }

    fn find_without_prefix(&self, text: &str) -> Result<String, PasteError> {
        let other = [&JOIN_TOKEN, &UNLOCK_KEY].into_iter().find(|form| !form.find_all(text).is_empty());
        if let Some(other) = other {
            return Err(PasteError::OtherSecret { wanted: self.name, found: other.name });
        }
        match text.trim_matches(|c: char| c.is_whitespace() || is_quote(c)) {
            "" => Err(PasteError::Empty { wanted: self.name }),
            bare => Ok(bare.to_string()),
        }
    }

    /// The secret at the beginning of a text. Terminals and mail programs break long lines, so words at the beginning of the
    /// next lines are added while the secret is too short. They are dropped again unless the result has exactly the right
    /// length.
    fn read_secret(&self, text: &str) -> String {
        let (first_line, mut rest) = self.split_secret(text);
        let mut secret = String::with_capacity(self.length);
        secret.push_str(first_line);
        while secret.len() < self.length {
            let after_blanks = rest.trim_start();
            let blanks = rest.strip_suffix(after_blanks).unwrap_or_default();
            let (piece, after_piece) = self.split_secret(after_blanks);
            let is_on_new_line = blanks.contains(['\n', '\r']);
            let is_whole_word = after_piece.chars().next().is_none_or(|c| c.is_whitespace() || is_quote(c));
            let fits = !piece.is_empty() && secret.len() + piece.len() <= self.length;
            let continues_secret = is_on_new_line && is_whole_word && fits;
            if !continues_secret {
                return first_line.to_string();
            }
            secret.push_str(piece);
            rest = after_piece;
        }
        secret
    }

    /// Splits a text before the first character that such a secret cannot have.
    fn split_secret<'a>(&self, text: &'a str) -> (&'a str, &'a str) {
        let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !self.other_characters.contains(&c));
        text.split_at_checked(end.unwrap_or(text.len())).unwrap_or((text, ""))
    }
}

fn is_quote(c: char) -> bool {
    matches!(c, '"' | '\'' | '`' | '“' | '”' | '„' | '‘' | '’' | '«' | '»')
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    fn token(last: char) -> String {
        format!("SWMTKN-1-{}-{}{last}", "0a".repeat(25), "9z".repeat(12))
    }

    #[test]
    fn a_token_is_found_in_surrounding_text() {
        let token = token('k');
        let (one, two) = token.split_at(54);
        for text in [
            format!("{token}\n"),
            format!("  \"{token}\"\r\n"),
            format!("TOKEN={token}"),
            format!("    swarmctl join --token {token} 10.0.0.1:2377\n"),
            format!("To add a worker, run:\n\n    swarmctl join --token {token} \\\n  10.0.0.1:2377\n"),
            format!("swarmctl join --token {one}\n{two} 10.0.0.1:2377"),
            format!("{one}\r\n    {two}\r\n"),
            format!("{token}\n{token}\n"),
        ] {
            assert_eq!(JOIN_TOKEN.find(&text).as_ref(), Ok(&token), "{text}");
        }
    }

    #[test]
    fn an_unlock_key_is_found_in_its_instructions() {
        let key = format!("SWMKEY-1-{}+/z", "Ab0/".repeat(10));
        for text in
            [format!("run 'swarmctl unlock' there:\n\n    {key}\n\nKeep it where it is safe"), key.clone()]
        {
            assert_eq!(UNLOCK_KEY.find(&text).as_ref(), Ok(&key), "{text}");
        }
    }

    #[test]
    fn a_short_token_is_not_extended_by_other_words() {
        let whole = token('k');
        let short = whole.get(..83).unwrap();
        for after in [" 10.0.0.1:2377", "\n10.0.0.1:2377", "\nKeep it", "", " m1 m2"] {
            assert_eq!(JOIN_TOKEN.find(&format!("{short}{after}")).as_deref(), Ok(short), "{after}");
        }
        assert_eq!(JOIN_TOKEN.find(&format!("{whole}x y")), Ok(format!("{whole}x")));
        assert_eq!(JOIN_TOKEN.find(" 'secret' ").as_deref(), Ok("secret"));
    }

    #[test]
    fn text_without_exactly_one_token_is_rejected() {
        let two = format!("{} {}", token('k'), token('l'));
        let told = |form: &SecretForm, text: &str| form.find(text).unwrap_err().to_string();
        assert!(told(&JOIN_TOKEN, &two).contains("2 different join tokens"));
        assert!(told(&JOIN_TOKEN, " \n").contains("empty"));
        assert!(told(&UNLOCK_KEY, &token('k')).contains("(join token)"));
        assert!(told(&JOIN_TOKEN, "SWMKEY-1-abc").contains("(unlock key)"));
    }
}
