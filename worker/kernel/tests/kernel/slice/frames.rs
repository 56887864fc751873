//! Sends and receives raw Ethernet frames.

use nix::sys::socket::{AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrLike};
use nix::sys::socket::{bind, recv, sendto, setsockopt, socket, sockopt};
use nix::sys::time::{TimeVal, TimeValLike};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::mpsc::Sender;

/// The number of the frame after which [`listen`] returns.
pub const END: usize = 255;

/// The last bytes of a frame, which contain its number.
pub fn trailer(number: usize) -> String {
    format!("5eed{number:02x}5eed")
}

fn open() -> (OwnedFd, LinkAddr) {
    let all = SockProtocol::EthAll;
    let socket = socket(AddressFamily::Packet, SockType::Raw, SockFlag::empty(), all).unwrap();
    let addresses = nix::ifaddrs::getifaddrs().unwrap();
    let eth0 =
        addresses.filter(|a| a.interface_name == "eth0").find_map(|a| a.address?.as_link_addr().copied());
    (socket, eth0.unwrap())
}

pub fn send(hex: &str) {
    let (socket, eth0) = open();
    sendto(socket.as_raw_fd(), &bytes(hex), &eth0, MsgFlags::empty()).unwrap();
}

#[expect(clippy::string_slice, reason = "the text is ASCII")]
pub fn bytes(hex: &str) -> Vec<u8> {
    let hex = hex.replace(' ', "");
    let byte = |i: usize| u8::from_str_radix(&hex[i..i + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

/// Returns the numbers of the frames that arrive, until the one with [`END`].
pub fn listen(ready: &Sender<()>) -> Vec<usize> {
    let (socket, eth0) = open();
    assert!(eth0.len() > 0);
    bind(socket.as_raw_fd(), &eth0).unwrap();
    setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::seconds(10)).unwrap();
    ready.send(()).unwrap();
    let (mut seen, mut buffer) = (Vec::new(), [0; 2048]);
    loop {
        let got = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty())
            .unwrap_or_else(|e| panic!("the last frame did not arrive: {e}; seen {seen:?}"));
        let number = match buffer[..got] {
            [.., 0x5e, 0xed, number, 0x5e, 0xed] => usize::from(number),
            _ => continue,
        };
        if number == END {
            return seen;
        }
        seen.push(number);
    }
}
