//! Checks the replies of name servers: which query they answer, and whether they are final.

use std::ops::Range;

const HEADER_BYTES: usize = 12;
/// QR, AA and TC, in the third byte of the header.
const ANSWER_FLAG: u8 = 0x80;
const AUTHORITATIVE_FLAG: u8 = 0x04;
const TRUNCATED_FLAG: u8 = 0x02;
/// RA, in the fourth byte.
const RECURSION_AVAILABLE_FLAG: u8 = 0x80;
/// The counts of records in the header.
const QUESTION_COUNT: Range<usize> = 4..6;
const ANSWER_COUNT: Range<usize> = 6..8;
const ADDITIONAL_COUNT: Range<usize> = 10..12;
/// Response codes.
const NOERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NOTIMP: u8 = 4;
const REFUSED: u8 = 5;
/// A higher length byte begins a compression pointer, or is invalid.
const MAX_LABEL_BYTES: u8 = 63;
/// The zero that ends a question's name, and its type and class.
const QUESTION_END_BYTES: usize = 5;

/// The id and the question (name, type, class) of a message with one question.
pub(super) fn id_and_question(message: &[u8]) -> Option<([u8; 2], &[u8])> {
    let id = *message.first_chunk::<2>()?;
    let mut at = HEADER_BYTES;
    loop {
        match *message.get(at)? {
            0 => break,
            length if length <= MAX_LABEL_BYTES => at += 1 + usize::from(length),
            _ => return None,
        }
    }
    message.get(HEADER_BYTES..at + QUESTION_END_BYTES).map(|question| (id, question))
}

/// True if this answers the query with this id and question. Ignores letter case, because some servers answer in lower case.
pub(super) fn answers(answer: &[u8], id: [u8; 2], question: &[u8]) -> bool {
    let is_answer = answer.get(2).is_some_and(|flags| flags & ANSWER_FLAG != 0);
    // A server may leave the question out of an error.
    let bare_error = is_zero(answer, QUESTION_COUNT) && code(answer).is_some_and(|code| code != NOERROR);
    let question_matches =
        id_and_question(answer).is_some_and(|(_, echoed)| echoed.eq_ignore_ascii_case(question));
    is_answer && answer.first_chunk() == Some(&id) && (question_matches || bare_error)
}

/// True if no other server has to be asked, as glibc decides it (`send_dg` in `resolv/res_send.c`).
///
/// SERVFAIL, NOTIMP and REFUSED concern the server and not the name. So does an empty answer from a server that is neither
/// authoritative nor recursive.
pub(super) fn is_final(answer: &[u8]) -> bool {
    let is_empty = is_zero(answer, ANSWER_COUNT) && is_zero(answer, ADDITIONAL_COUNT);
    let authoritative = answer.get(2).is_some_and(|flags| flags & AUTHORITATIVE_FLAG != 0);
    let is_recursive = answer.get(3).is_some_and(|flags| flags & RECURSION_AVAILABLE_FLAG != 0);
    match code(answer) {
        None | Some(SERVFAIL | NOTIMP | REFUSED) => false,
        Some(NOERROR) => authoritative || is_recursive || !is_empty,
        Some(_) => true,
    }
}

pub(super) fn is_truncated(answer: &[u8]) -> bool {
    answer.get(2).is_some_and(|flags| flags & TRUNCATED_FLAG != 0)
}

fn is_zero(answer: &[u8], count: Range<usize>) -> bool {
    answer.get(count) == Some(&[0, 0])
}

fn code(answer: &[u8]) -> Option<u8> {
    answer.get(3).map(|flags| flags & 0x0f)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(id: u16, flags: u16, name: &[u8]) -> Vec<u8> {
        let header = [id.to_be_bytes(), flags.to_be_bytes(), [0, 1], [0; 2], [0; 2], [0; 2]].concat();
        [&header, name, &[0, 0, 1, 0, 1]].concat()
    }

    #[test]
    fn only_answers_to_the_same_question_are_accepted() {
        let query = message(7, 0x0100, b"\x03WeB");
        let (id, question) = id_and_question(&query).unwrap();
        assert!(answers(&message(7, 0x8180, b"\x03web"), id, question));
        assert!(!answers(&message(8, 0x8180, b"\x03web"), id, question), "the id differs");
        assert!(!answers(&message(7, 0x0180, b"\x03web"), id, question), "it is a query");
        assert!(!answers(&message(7, 0x8180, b"\x03wex"), id, question), "the name differs");
        assert_eq!(
            id_and_question(b"\0\x07\0\0\0\x01\0\0\0\0\0\0\xc0\x0c"),
            None,
            "a question must not contain a compression pointer"
        );
        assert_eq!(id_and_question(&query[..14]), None);
    }

    #[test]
    fn answers_are_final_in_the_same_cases_as_in_glibc() {
        let is_final = |flags| is_final(&message(7, flags, b"\x03web"));
        assert!(is_final(0x8183), "NXDOMAIN");
        assert!(
            is_final(0x8180) && is_final(0x8400),
            "an empty answer from a recursive or authoritative server"
        );
        for (flags, said) in [
            (0x8182, "SERVFAIL"),
            (0x8184, "NOTIMP"),
            (0x8185, "REFUSED"),
            (0x8000, "an empty answer from another server"),
        ] {
            assert!(!is_final(flags), "{said}");
        }
    }
}
