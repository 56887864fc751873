//! The service key `tmpfs`, whose items are `PATH[:OPTIONS]`.

use crate::fields::Findings;
use crate::{At, mode, values};
use swarm_spec::{Mount, MountType};

/// More than the number of tmpfs options that the kernel supports.
const MAX_OPTIONS: usize = 64;
const DEFAULT_FLAGS: [&str; 4] = ["defaults", "nodev", "noexec", "nosuid"];

/// With the engine's default options.
pub fn at_path(target: &str) -> Mount {
    Mount { kind: Some(MountType::Tmpfs), target: target.to_owned(), ..Mount::default() }
}

pub fn read(text: &str, at: At, findings: &Findings) -> Mount {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let mut mount = at_path(target);
    if options.split(',').count() > MAX_OPTIONS {
        findings.error(at, format!("a tmpfs can have at most {MAX_OPTIONS} options"));
        return mount;
    }
    for option in options.split(',').map(str::trim).filter(|option| !option.is_empty()) {
        if let Err(expected) = apply(option, &mut mount) {
            findings.error(at, format!("invalid tmpfs option `{option}`: expected {expected}"));
        }
    }
    mount
}

/// The error says what was expected.
fn apply(option: &str, mount: &mut Mount) -> Result<(), &'static str> {
    let tmpfs = &mut mount.tmpfs;
    match option.split_once('=') {
        Some(("size", size)) if !size.ends_with('%') => {
            tmpfs.size_bytes = values::bytes(size).ok_or("a size, such as 64M")?
        }
        Some(("mode", digits)) => tmpfs.mode = mode::octal(digits).ok_or("an octal mode, such as 1777")?,
        Some(("", _) | (_, "")) => return Err("NAME or NAME=VALUE"),
        Some((name, value)) => tmpfs.options.push(vec![name.to_owned(), value.to_owned()]),
        None if matches!(option, "ro" | "rw") => mount.read_only = option == "ro",
        None => {
            // A flag such as `noexec` cancels an earlier `exec`.
            if let Some(canceled) = option.strip_prefix("no") {
                tmpfs
                    .options
                    .retain(|earlier| !matches!(earlier.as_slice(), [flag] if flag.as_str() == canceled));
            }
            // Spelling out a default must not replace running containers.
            if !DEFAULT_FLAGS.contains(&option) {
                tmpfs.options.push(vec![option.to_owned()]);
            }
        }
    }
    Ok(())
}
