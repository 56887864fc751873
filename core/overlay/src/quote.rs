//! Writes the name of an interface for an nftables rule.

use alloc::format;
use alloc::string::String;

const MAX_BYTES: usize = 15;

/// The name in quotes, so that it matches only this interface. `None` if nft cannot express it. In nft, a `*` at the
/// end matches every interface whose name begins with the text before it, and a quote ends the string.
pub fn quote(ifname: &str) -> Option<String> {
    let escaped = match ifname.strip_suffix('*') {
        // To escape the `*`, a backslash is added. nft removes it, but also any backslashes that belong to the name.
        Some(prefix) if prefix.contains('\\') => return None,
        Some(prefix) => format!("{prefix}\\*"),
        None => ifname.into(),
    };
    let is_allowed = |c: char| c != '"' && !c.is_whitespace() && !c.is_control();
    (escaped.chars().all(is_allowed) && (1..=MAX_BYTES).contains(&escaped.len()))
        .then(|| format!("\"{escaped}\""))
}
