//! Compares texts as people read them.

use alloc::string::String;
use core::cmp::Ordering;
use unicode_normalization::UnicodeNormalization;

/// Orders two texts. Case, spaces at the ends and the way in which letters with accents are encoded make no difference.
pub fn compare_texts(left: &str, right: &str) -> Ordering {
    let (left, right) = (left.trim(), right.trim());
    if left.is_ascii() && right.is_ascii() {
        return left
            .bytes()
            .map(|c| c.to_ascii_lowercase())
            .cmp(right.bytes().map(|c| c.to_ascii_lowercase()));
    }
    // Converting to upper case first makes ß equal to ss.
    let folded = |text: &str| {
        text.nfkc().flat_map(char::to_uppercase).flat_map(char::to_lowercase).nfkc().collect::<String>()
    };
    folded(left).cmp(&folded(right))
}

pub fn is_same_text(left: &str, right: &str) -> bool {
    compare_texts(left, right) == Ordering::Equal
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
