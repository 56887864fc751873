//! Compares texts as people read them.

use alloc::string::String;
use core::cmp::Ordering;
use unicode_normalization::UnicodeNormalization;

/// Orders two texts. Case, spaces at the ends and the way in which letters with accents are encoded make no difference.
pub fn compare_texts(one: &str, other: &str) -> Ordering {
    let (one, other) = (one.trim(), other.trim());
    if one.is_ascii() && other.is_ascii() {
        return one
            .bytes()
            .map(|c| c.to_ascii_lowercase())
            .cmp(other.bytes().map(|c| c.to_ascii_lowercase()));
    }
    // Converting to upper case first makes ß equal to ss.
    let folded = |text: &str| {
        text.nfkc().flat_map(char::to_uppercase).flat_map(char::to_lowercase).nfkc().collect::<String>()
    };
    folded(one).cmp(&folded(other))
}

pub fn is_same_text(one: &str, other: &str) -> bool {
    compare_texts(one, other) == Ordering::Equal
}

#[cfg(test)]
#[test]
fn texts_that_look_alike_are_the_same() {
    for other in ["Berlin", " berlin ", "BERLIN"] {
        assert!(is_same_text("berlin", other), "{other:?}");
    }
    assert!(is_same_text("K\u{f6}ln", "ko\u{308}ln"), "composed and decomposed letters");
    assert!(is_same_text("Gie\u{df}en", "GIESSEN"));
    assert!(!is_same_text("berlin", "bern") && !is_same_text("k\u{f6}ln", "koln"));
    assert_eq!(compare_texts("a", "B"), Ordering::Less);
}
