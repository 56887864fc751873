//! Parsing of join tokens and its errors.

use proptest::prelude::*;
use swarm_identity::{CaDigest, JoinToken, PartFault, TokenError, random, secrets_equal};

const SECRET: &str = "0123456789abcdefghijklmno";

fn token(digest: [u8; 32], secret: &str) -> JoinToken {
    JoinToken::new(CaDigest::from_bytes(digest), secret).expect("a token")
}

proptest! {
    #[test]
    fn token_is_parsed_back_from_its_text(digest: [u8; 32], secret in "[0-9a-z]{25}") {
        let text = token(digest, &secret).to_string();
        prop_assert_eq!(text.len(), 85);
        let read: JoinToken = text.parse().expect("our own spelling");
        prop_assert_eq!(read.digest(), CaDigest::from_bytes(digest));
        prop_assert_eq!(read.secret(), secret.as_str());
        prop_assert_eq!(read.to_string(), text);
    }

    /// Replaces one character by any other.
    #[test]
    fn changed_token_is_malformed_or_another_token(digest: [u8; 32], at in 0usize..85, with in "[!-~é]") {
        let original = token(digest, SECRET);
        let mut text: Vec<char> = original.to_string().chars().collect();
        let with = with.chars().next().expect("one character");
        prop_assume!(text[at] != with);
        text[at] = with;
        if let Ok(read) = text.into_iter().collect::<String>().parse::<JoinToken>() {
            prop_assert!(read.digest() != original.digest() || !secrets_equal(read.secret(), SECRET));
        }
    }

    #[test]
#[expect(clippy::string_slice, reason = "the text is ASCII")]
    fn shortened_token_is_malformed(digest: [u8; 32], keep in 0usize..85) {
        let text = token(digest, SECRET).to_string();
        prop_assert!(text[..keep].parse::<JoinToken>().is_err());
    }

    #[test]
    fn parsing_any_text_never_panics(text in ".{0,200}") {
        let _ = text.parse::<JoinToken>();
    }

    #[test]
    fn secrets_are_equal_only_for_the_same_text(one in "[a-c]{0,3}", other in "[a-c]{0,3}") {
        prop_assert_eq!(secrets_equal(&one, &other), one == other);
    }
}

#[test]
#[expect(clippy::string_slice, reason = "the text is ASCII")]
fn each_malformed_part_has_its_own_error() {
    let fault = |text: &str| text.parse::<JoinToken>().expect_err("malformed");
    let digest = "0".repeat(50);
    assert_eq!(fault("hello"), TokenError::Parts { found: 1 });
    assert_eq!(fault(""), TokenError::Parts { found: 1 });
    assert_eq!(fault(&format!("SWMTKX-1-{digest}-{SECRET}")), TokenError::Prefix);
    assert_eq!(fault(&format!("SWMTKN-2-{digest}-{SECRET}")), TokenError::Version { found: "2".to_owned() });
    let short = PartFault::Length { found: 49, expected: 50 };
    assert_eq!(fault(&format!("SWMTKN-1-{}-{SECRET}", &digest[1..])), TokenError::Digest(short));
    // The largest text of 50 digits is above 2^256.
    let large = "z".repeat(50);
    assert_eq!(fault(&format!("SWMTKN-1-{large}-{SECRET}")), TokenError::Digest(PartFault::Value));
    let upper = format!("SWMTKN-1-{digest}-0123456789Abcdefghijklmno");
    assert_eq!(fault(&upper), TokenError::Secret(PartFault::Character { at: 11 }));
    let long = PartFault::Length { found: 26, expected: 25 };
    assert_eq!(fault(&format!("SWMTKN-1-{digest}-{SECRET}p")), TokenError::Secret(long));
}

#[test]
fn newline_after_a_token_is_ignored() {
    let text = format!("{}\n", token([7; 32], SECRET));
    assert_eq!(text.parse::<JoinToken>().expect("a token").secret(), SECRET);
}

#[test]
fn debug_and_errors_hide_the_secret() {
    assert!(!format!("{:?}", token([1; 32], SECRET)).contains(SECRET));
    let digest = "0".repeat(49);
    let error = format!("SWMTKN-1-{digest}-{SECRET}").parse::<JoinToken>().expect_err("short digest");
    assert!(!format!("{error:?} {error}").contains(SECRET));
}

#[test]
fn generated_secrets_are_valid_and_differ() {
    let (one, other) = (random::secret(), random::secret());
    assert_ne!(one, other);
    assert_eq!(token([0; 32], &one).secret(), one);
}
