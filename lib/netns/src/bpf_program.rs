//! Loads BPF programs (bpf(2)).
#![allow(unsafe_code, reason = "bpf(2) has no safe wrapper")]

use nix::errno::Errno;
use nix::libc;
use std::ffi::CStr;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

const LOAD: libc::c_int = 5;
/// `BPF_PROG_TYPE_SCHED_CLS`.
const CLASSIFIER: u32 = 3;

/// The part of `union bpf_attr` for this command.
#[repr(C)]
struct Load {
    program_type: u32,
    instruction_count: u32,
    instructions: u64,
    license: u64,
    log: [u64; 2],
    kernel_version: u32,
    flags: u32,
    name: [u8; 16],
}

/// Loads a program that classifies the packets of a network device (tc). `name`: at most 15 bytes are used.
pub(crate) fn load_classifier(instructions: &[[u8; 8]], license: &CStr, name: &str) -> io::Result<OwnedFd> {
    let mut name_bytes = [0; 16];
    name_bytes.iter_mut().take(15).zip(name.bytes()).for_each(|(to, from)| *to = from);
    let load = Load {
        program_type: CLASSIFIER,
        instruction_count: u32::try_from(instructions.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        instructions: instructions.as_ptr().expose_provenance() as u64,
        license: license.as_ptr().expose_provenance() as u64,
        log: [0; 2],
        kernel_version: 0,
        flags: 0,
        name: name_bytes,
    };
    // SAFETY: `load` is the beginning of a `bpf_attr`. It and what it points to live until the call has returned, and the kernel only reads
    // them. The result is a new file descriptor, which nothing else owns.
    unsafe {
        let loaded = libc::syscall(libc::SYS_bpf, LOAD, &raw const load, size_of::<Load>());
        let fd = i32::try_from(Errno::result(loaded)?).map_err(io::Error::other)?;
        Ok(OwnedFd::from_raw_fd(fd))
    }
}
