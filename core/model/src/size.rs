//! Writes a number of bytes for people.

use alloc::format;
use alloc::string::String;

/// As in `512B`, `1.5GiB` or `340MiB`.
pub fn binary_size(bytes: u64) -> String {
    let (mut tenths, mut unit) = (u128::from(bytes) * 10, "B");
    for larger in ["KiB", "MiB", "GiB", "TiB", "PiB"] {
        if tenths < 10_240 {
            break;
        }
        (tenths, unit) = (tenths / 1024, larger);
    }
    match (tenths / 10, tenths % 10) {
        (whole @ ..100, decimal @ 1..) => format!("{whole}.{decimal}{unit}"),
        (whole, _) => format!("{whole}{unit}"),
    }
}
