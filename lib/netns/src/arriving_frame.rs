//! Hands a frame to the kernel as if an interface had received it.
//!
//! No socket can do that. The kernel can run a BPF program once on a given frame, and this program redirects the frame to the interface.
#![allow(unsafe_code, reason = "bpf(2) has no safe wrapper")]

use crate::bpf_program::load_classifier;
use nix::errno::Errno;
use nix::libc;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::OnceLock;

/// `BPF_PROG_TEST_RUN`.
const RUN: libc::c_int = 10;
/// Where `cb[0]`, a free word, is in `struct __sk_buff`.
const FREE_WORD: u8 = 48;
const PROGRAM: [[u8; 8]; 4] = [
    // r2 = skb->cb[0]
    [0x61, 0x12, FREE_WORD, 0, 0, 0, 0, 0],
    // r3 = BPF_F_INGRESS
    [0xb7, 0x03, 0, 0, 1, 0, 0, 0],
    // r0 = bpf_clone_redirect(skb, r2, r3)
    [0x85, 0, 0, 0, 13, 0, 0, 0],
    // return r0
    [0x95, 0, 0, 0, 0, 0, 0, 0],
];

/// The part of `union bpf_attr` for this command.
#[repr(C)]
#[derive(Default)]
struct Run {
    program: i32,
    result: i32,
    frame_bytes: u32,
    frame_out_bytes: u32,
    frame: u64,
    frame_out: u64,
    repeat: u32,
    duration: u32,
    context_bytes: u32,
    context_out_bytes: u32,
    context: u64,
    context_out: u64,
}

/// `interface` is the index of an Ethernet interface in the calling thread's namespace.
pub fn let_frame_arrive(interface: u32, frame: &[u8]) -> io::Result<()> {
    let context = [&[0; FREE_WORD as usize][..], &interface.to_ne_bytes()].concat();
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(|_| io::ErrorKind::InvalidInput);
    let mut run = Run {
        program: program()?.as_raw_fd(),
        frame_bytes: length(frame)?,
        frame: frame.as_ptr().expose_provenance() as u64,
        context_bytes: length(&context)?,
        context: context.as_ptr().expose_provenance() as u64,
        ..Run::default()
    };
    // SAFETY: `run` is the beginning of a `bpf_attr`, and the only memory that the kernel writes to. It and what it points to live
    // until the call has returned.
    Errno::result(unsafe { libc::syscall(libc::SYS_bpf, RUN, &raw mut run, size_of::<Run>()) })?;
    match run.result {
        0 => Ok(()),
        error @ ..0 => Err(io::Error::from_raw_os_error(error.saturating_neg())),
        1.. => Err(io::Error::other("the kernel dropped the frame")),
    }
}

/// It stays loaded, because the kernel's audit log records every load.
fn program() -> io::Result<&'static OwnedFd> {
    static LOADED: OnceLock<OwnedFd> = OnceLock::new();
    if let Some(program) = LOADED.get() {
        return Ok(program);
    }
    let program = load_classifier(&PROGRAM, c"", "swarmd_arrive")?;
    Ok(LOADED.get_or_init(|| program))
}
