//! Names a volume after a path of a project: `./data/photos` of the stack `shop` is `shop_dir.data.photos`.
//!
//! The name is all that the cluster keeps once the stack is removed. So the path can be read from it, no two paths share one, and the
//! scheme must never change.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Followed by two hexadecimal digits, for a byte that a name cannot have.
const ESCAPE: &str = "--";

/// `path` is relative and clean, as in `.`, `./data` or `../data`.
pub fn project_volume_name(stack: &str, path: &str) -> String {
    let names: Vec<String> = path.split('/').filter(|name| *name != ".").map(escape).collect();
    format!("{stack}_dir.{}", names.join("."))
}

/// `None` for any other volume.
pub fn project_volume_path(stack: &str, volume: &str) -> Option<String> {
    let escaped = volume.strip_prefix(stack)?.strip_prefix("_dir.")?;
    let mut names: Vec<String> =
        escaped.split('.').filter(|name| !name.is_empty()).map(unescape).collect::<Option<_>>()?;
    if names.first().is_none_or(|first| first != "..") {
        names.insert(0, ".".into());
    }
    Some(names.join("/")).filter(|path| project_volume_name(stack, path) == volume)
}

fn escape(name: &str) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let mut escaped = String::new();
    let mut bytes = name.bytes().peekable();
    while let Some(byte) = bytes.next() {
        if is_plain(&byte) || (byte == b'-' && bytes.peek().is_none_or(is_plain)) {
            escaped.push(byte.into());
        } else {
            escaped.push_str(&format!("{ESCAPE}{byte:02x}"));
        }
    }
    escaped
}

fn unescape(escaped: &str) -> Option<String> {
    let mut parts = escaped.split(ESCAPE);
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
#[test]
fn name_and_path_determine_each_other() {
    for (path, name) in [
        ("./data", "shop_dir.data"),
        ("./db/my-data_1", "shop_dir.db.my-data_1"),
        ("./db.d", "shop_dir.db--2ed"),
        ("./db--2ed-", "shop_dir.db--2d-2ed-"),
        ("./a-é", "shop_dir.a--2d--c3--a9"),
        ("../data", "shop_dir.--2e--2e.data"),
        (".", "shop_dir."),
    ] {
        assert_eq!(project_volume_name("shop", path), name);
        assert_eq!(project_volume_path("shop", name).as_deref(), Some(path));
    }
    for other in ["shop_data", "shop2_dir.data", "shop_dir.a..b", "shop_dir.--61", "shop_dir.a--2fb"] {
        assert_eq!(project_volume_path("shop", other), None, "{other}");
    }
}
