//! File modes. As in Compose, a YAML number is decimal unless it begins with `0`, and a string is octal.

use crate::fields::Fields;

const MAX_MODE: u32 = 0o7777;
const PERMISSIONS: u32 = 0o777;
const WRITABLE_BY_GROUP_OR_OTHERS: u32 = 0o022;

/// The `mode` of a secret or config. A missing `0`, as in `440`, is an error, because the result would expose the file.
pub fn of_file(fields: &Fields<'_>) -> Option<u32> {
    read(fields, |mode| mode <= PERMISSIONS && mode & WRITABLE_BY_GROUP_OR_OTHERS == 0)
}

pub fn of_tmpfs(fields: &Fields<'_>) -> Option<u32> {
    read(fields, |_| true)
}

pub fn octal(text: &str) -> Option<u32> {
    u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8).ok().filter(|mode| *mode <= MAX_MODE)
}

/// A decimal number that could be meant as octal gets a note if `is_plausible` accepts its value, and an error otherwise.
fn read(fields: &Fields<'_>, is_plausible: fn(u32) -> bool) -> Option<u32> {
    let node = fields.take("mode")?;
    let digits = fields.text("mode")?;
    if !node.is_literal || digits.starts_with('0') {
        return fields.read("mode", "a file mode, such as 0440", octal);
    }
    let mode = fields.read("mode", "a file mode, such as 0440", |text| {
        text.parse().ok().filter(|mode| *mode <= MAX_MODE)
    })?;
    let message = format!("mode {digits} is decimal and means 0{mode:o}");
    match octal(&digits) {
        None => {}
        Some(_) if is_plausible(mode) => fields.findings.note(node.at, message),
        Some(_) => fields.findings.error(node.at, format!("{message}; write 0{digits} or 0{mode:o}")),
    }
    Some(mode)
}
