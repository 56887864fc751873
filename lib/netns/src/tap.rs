//! Creates and opens tap devices.
#![allow(unsafe_code, reason = "ioctl(2) has no safe wrapper")]

use nix::libc;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;

/// `_IOW('T', 202, int)` and the next number, from linux/if_tun.h.
const TUNSETIFF: libc::c_ulong = 0x4004_54ca;
const TUNSETPERSIST: libc::c_ulong = 0x4004_54cb;

/// Creates a persistent tap device in the calling thread's namespace. Fails if an interface has that name.
pub fn make_tap(name: &str) -> io::Result<()> {
    let device = attach(name, libc::IFF_TUN_EXCL)?;
    // SAFETY: the descriptor is open, and TUNSETPERSIST takes a plain number.
    if unsafe { libc::ioctl(device.as_raw_fd(), TUNSETPERSIST, 1) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Opens a tap device in the calling thread's namespace to read and write frames, as the monitor of a virtual
/// machine does. For tests.
pub fn open_tap(name: &str) -> io::Result<File> {
    attach(name, 0)
}

fn attach(name: &str, flags: libc::c_int) -> io::Result<File> {
    let device = OpenOptions::new().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: ifreq is plain data for which all zeroes is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // The kernel expects a zero byte after the name.
    if name.len() >= request.ifr_name.len() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TAP | libc::IFF_NO_PI | flags) as libc::c_short;
    // SAFETY: the descriptor is open for the duration of the call and `request` is a live, writable ifreq, which is what
    // TUNSETIFF reads and writes.
    if unsafe { libc::ioctl(device.as_raw_fd(), TUNSETIFF, &raw mut request) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(device)
}
