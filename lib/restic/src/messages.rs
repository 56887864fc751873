//! Recognizes restic's messages. Its exit codes and its JSON do not tell damage from a failing storage, so only the text does.

/// How the storages say that a file is absent or too short. This is only a suspicion: a pruning may have replaced the file.
const ABSENT: [&str; 10] = [
    "no such file",
    "does not exist",
    "doesn't exist",
    "Not Found",
    "NotFound",
    ": 404: ",
    "too short",
    "out of bounds",
    "Satisfiable",
    "not satisfiable",
];
const CORRUPT: [&str; 4] =
    ["invalid data returned", "ciphertext verification failed", "wrong data returned", "invalid hash"];
const UNINDEXED: [&str; 4] = ["not found in repository", "not found in index", "> not found", "Unknown blob"];
/// With these, `restic prune` refuses to start. Its list of the missing data may be too long to see the end of that line.
const REFUSED_PRUNING: [&str; 3] =
    ["Data seems to be missing", "pack files which are missing", "does not match real size"];
pub const ID_CHARS: usize = 64;
const SHORT_ID_CHARS: usize = 8;

/// A request to the storage that has failed.
#[derive(Debug, PartialEq, Eq)]
pub struct FailedRequest<'a> {
    /// As in `Load(<data/0123456789>, 80, 0)`.
    pub request: &'a str,
    pub reason: &'a str,
    pub is_retried: bool,
}

impl<'a> FailedRequest<'a> {
    pub fn parse(message: &'a str) -> Option<Self> {
        let (verb, _) = message.split_once('(')?;
        if !["Load", "List", "Save", "Stat", "Test", "Remove"].contains(&verb) {
            return None;
        }
        if let Some((request, rest)) = message.split_once(" returned error, retrying after ") {
            return Some(Self { request, reason: rest.split_once(": ")?.1, is_retried: true });
        }
        let (request, reason) = message.split_once(" failed: ")?;
        Some(Self { request, reason, is_retried: false })
    }

    pub fn suggests_loss(&self) -> bool {
        self.request.starts_with("Load(") && (says_absent(self.reason) || self.reason.ends_with("EOF"))
    }
}

/// Newer versions report errors as JSON. Older ones print stack traces, whose lines have no spaces.
pub fn message_in(line: &str) -> Option<String> {
    let json: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let mut messages =
        ["/message", "/error/message"].into_iter().filter_map(|path| json.pointer(path)?.as_str());
    let message = messages.next().unwrap_or(line).lines().next()?.trim_start_matches("Fatal: ");
    (message.contains(' ') && !message.starts_with("Is there a repository")).then(|| message.to_owned())
}

fn says_absent(message: &str) -> bool {
    ABSENT.iter().any(|text| message.contains(text))
}

/// The storage has delivered a file, with other bytes than restic had written.
pub fn says_corrupt(message: &str) -> bool {
    CORRUPT.iter().any(|text| message.contains(text))
}

/// A snapshot needs data that the index does not have.
pub fn says_unindexed(message: &str) -> bool {
    UNINDEXED.iter().any(|text| message.contains(text))
}

pub fn says_damaged(message: &str) -> bool {
    says_corrupt(message)
        || says_unindexed(message)
        || REFUSED_PRUNING.iter().any(|text| message.contains(text))
}

/// The beginning of the ID in `<snapshot/0123456789>`, if the message says that this file is corrupt.
pub fn corrupt_file<'a>(message: &'a str, kind: &str) -> Option<&'a str> {
    id_after(message, &format!("<{kind}/")).filter(|_| says_corrupt(message))
}

/// The ID, or its beginning, that follows `label`.
pub fn id_after<'a>(message: &'a str, label: &str) -> Option<&'a str> {
    let (_, rest) = message.split_once(label)?;
    rest.split(|c: char| !c.is_ascii_hexdigit()).next().filter(|id| is_id(id))
}

/// Also true for the beginning of an ID.
pub fn is_id(text: &str) -> bool {
    (SHORT_ID_CHARS..=ID_CHARS).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_hexdigit())
}

/// Takes the output of `restic version`.
pub fn version_in(line: &str) -> Option<(u32, u32)> {
    let mut numbers = line.strip_prefix("restic ")?.split('.').map(str::parse);
    numbers.next()?.ok().zip(numbers.next()?.ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_old_and_new_versions_give_the_same_message() {
        let old = "Fatal: no config\nIs there a repository at the following location?\n/srv\nmain.main\n";
        let new =
            r#"{"message_type":"exit_error","code":10,"message":"Fatal: no config\nIs there a repository"}"#;
        for output in [old, new] {
            assert_eq!(output.lines().filter_map(message_in).collect::<Vec<_>>(), ["no config"]);
        }
    }

    #[test]
    fn only_an_absent_or_short_file_suggests_loss() {
        let load = "Load(<data/0123456789>, 80, 0)";
        for (rest, is_loss) in [
            ("returned error, retrying after 552.3ms: open /r/data/01/0123: no such file or directory", true),
            ("returned error, retrying after 1s: The specified key does not exist.", true),
            ("returned error, retrying after 1s: ReadFull: unexpected EOF", true),
            ("failed: file is too short", true),
            ("failed: unexpected HTTP response (416): partial out of bounds read", true),
            ("returned error, retrying after 1s: dial tcp 127.0.0.1:404: connect: connection refused", false),
            ("failed: unexpected HTTP response (403): 403 Forbidden", false),
        ] {
            let message = format!("{load} {rest}");
            let failed = FailedRequest::parse(&message).unwrap();
            assert_eq!((failed.request, failed.suggests_loss()), (load, is_loss), "{rest}");
        }
        assert_eq!(FailedRequest::parse("decrypting blob (1) failed: no"), None);
    }

    #[test]
    fn corrupt_file_is_named_by_both_versions() {
        let old = "could not load snapshot 01234567: load <snapshot/0123456789>: invalid data returned";
        let new = "failed to load snapshot 01234567: LoadRaw(<snapshot/0123456789>): invalid data returned";
        for message in [old, new] {
            assert_eq!(corrupt_file(message, "snapshot"), Some("0123456789"));
            assert_eq!(corrupt_file(message, "index"), None);
        }
        assert_eq!(corrupt_file("Load(<snapshot/0123456789>, 0, 0) failed: 403", "snapshot"), None);
    }

    #[test]
    fn version_is_read() {
        assert_eq!(version_in("restic 0.18.1 compiled with go1.25.1 on linux/amd64"), Some((0, 18)));
        assert_eq!(version_in("restic"), None);
    }
}
