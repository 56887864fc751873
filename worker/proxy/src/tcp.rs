//! Sets the options of TCP connections.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// Sends small writes at once, and fails the connection if the peer acknowledges nothing for `patience`, even while it is idle.
pub fn configure(stream: &TcpStream, patience: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(patience / 3).with_interval(patience / 6))?;
    socket.set_tcp_user_timeout(Some(patience))
}

/// Closing the stream then resets the connection.
pub fn reset_on_close(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_linger(Some(Duration::ZERO))
}
