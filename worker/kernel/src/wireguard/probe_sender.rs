//! Sends the probes of the tunnels. Their marks select the route, and let them pass the guard.

use nix::sys::socket::{setsockopt, sockopt};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use swarm_overlay::esp::Mark;

#[derive(Default)]
pub struct ProbeSender {
    bound: Option<(IpAddr, UdpSocket)>,
}

impl ProbeSender {
    pub fn send(&mut self, from: IpAddr, to: SocketAddr, mark: Mark, packet: &[u8]) -> io::Result<()> {
        let socket = match self.bound.take() {
            Some((addr, socket)) if addr == from => socket,
            _ => UdpSocket::bind((from, 0))?,
        };
        socket.set_nonblocking(true)?;
        setsockopt(&socket, sockopt::Mark, &mark.0)?;
        // A failure closes the socket, because packets that wait for handshakes can fill its buffer.
        socket.send_to(packet, to)?;
        self.bound = Some((from, socket));
        Ok(())
    }
}
