//! Opens packet sockets (packet(7)) that receive selected frames.
#![allow(unsafe_code, reason = "SO_ATTACH_FILTER and sockaddr_ll have no safe wrappers")]

use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

/// An instruction of a classic BPF program (linux/filter.h): the code, the numbers of instructions to skip if
/// true and if false, and the constant.
pub type Instruction = (u16, u8, u8, u32);

/// Opens a non-blocking socket for the interface with this index in the calling thread's namespace. It
/// receives the frames for which `program` returns a value other than 0. The kernel runs the program before
/// it copies anything.
pub fn packet_socket(index: u32, program: &[Instruction]) -> io::Result<OwnedFd> {
    open(SockType::Raw, index, program)
}

/// Like [`packet_socket`], without the link-layer header: for the program and the reader, each packet begins
/// with its network header. Index 0 means all interfaces.
pub fn network_packet_socket(index: u32, program: &[Instruction]) -> io::Result<OwnedFd> {
    open(SockType::Datagram, index, program)
}

fn open(kind: SockType, index: u32, program: &[Instruction]) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    // Without a protocol, the socket receives nothing until it is bound.
    let socket = socket(AddressFamily::Packet, kind, flags, None)?;
    let instruction = |&(code, jt, jf, k): &Instruction| libc::sock_filter { code, jt, jf, k };
    let mut filter: Vec<libc::sock_filter> = program.iter().map(instruction).collect();
    let len = u16::try_from(filter.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    let program = libc::sock_fprog { len, filter: filter.as_mut_ptr() };
    let size = std::mem::size_of::<libc::sock_fprog>() as libc::socklen_t;
    // SAFETY: `program` and the instructions it points to live until the call has returned; the kernel copies them.
    let attached = unsafe {
        let value = (&raw const program).cast();
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, value, size)
    };
    if attached < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: sockaddr_ll is plain data for which all zeroes is a valid value.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = i32::try_from(index).map_err(|_| io::ErrorKind::InvalidInput)?;
    let size = std::mem::size_of::<libc::sockaddr_ll>() as libc::socklen_t;
    // SAFETY: the descriptor is open and `address` is a live sockaddr_ll of that size.
    if unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(socket)
}
