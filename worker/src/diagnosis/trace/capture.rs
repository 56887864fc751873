//! Looks for the packets of a trace at the capture points of this host.
//!
//! At each capture point a packet socket gets copies of them. Its filter runs in the kernel, so other traffic costs
//! little. The sockets are closed when the trace is over.

use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{LinkAddr, recvfrom};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use swarm_health::trace::{CapturePoint, Encapsulation, HostView, PacketPattern, TracePacket};
use swarm_model::MacAddr;
use swarm_netns::{NetNs, network_packet_socket};

/// The maximum number of bytes that are read of a packet. All headers fit.
const PACKET_BYTES: usize = 256;
/// The maximum number of packets that are read from a socket at a time.
const MAX_PACKETS: usize = 256;
/// `PACKET_OTHERHOST` and `PACKET_OUTGOING` of linux/if_packet.h.
const TO_ANOTHER_MAC: u8 = 3;
const OUTGOING: u8 = 4;
/// The interface index that binds a packet socket to every interface.
const ALL_INTERFACES: u32 = 0;

/// A capture point.
pub(super) struct CaptureSource {
    pub(super) point: CapturePoint,
    /// `None` for the host's own namespace.
    pub(super) netns: Option<NetNs>,
    /// The interface's name; `None`: all of them.
    pub(super) interface: Option<String>,
    /// Set if the packets are inside VXLAN there.
    pub(super) encapsulation: Option<Encapsulation>,
}

/// One packet of the trace at one capture point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CapturedPacket {
    pub(super) point: CapturePoint,
    pub(super) packet: TracePacket,
    /// Index of the interface.
    pub(super) interface: usize,
    /// The packet leaves the host's network stack through the interface.
    pub(super) is_outgoing: bool,
    /// The frame's source address; `None` if the interface has no MAC addresses.
    pub(super) source_mac: Option<MacAddr>,
}

pub(super) struct Capture {
    pattern: PacketPattern,
    sockets: Vec<(CapturePoint, Option<Encapsulation>, OwnedFd)>,
    seen: Vec<CapturedPacket>,
}

impl Capture {
    /// Starts capturing. Capture points that do not exist are skipped.
    pub(super) async fn begin(pattern: PacketPattern, sources: Vec<CaptureSource>) -> Self {
        let mut sockets = Vec::new();
        for source in sources {
            let (point, encapsulation) = (source.point, source.encapsulation);
            match source.open(&pattern).await {
                Ok(socket) => sockets.push((point, encapsulation, socket)),
                Err(error) => tracing::debug!(?point, %error, "cannot capture trace packets at this point"),
            }
        }
        Self { pattern, sockets, seen: Vec::new() }
    }

    /// Everything that was seen since the beginning.
    pub(super) fn read(&mut self) -> &[CapturedPacket] {
        let mut buffer = [0; PACKET_BYTES];
        for (point, encapsulation, socket) in &self.sockets {
            for _ in 0..MAX_PACKETS {
                let (got, from) = match recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut buffer) {
                    Ok(received) => received,
                    Err(Errno::EINTR) => continue,
                    Err(_) => break,
                };
                // A switch may also deliver frames for other machines, which this host ignores. At the other capture points, frames for
                // another MAC are normal, because a bridge forwards them.
                if *point == CapturePoint::Wire && from.is_some_and(|from| from.pkttype() == TO_ANOTHER_MAC) {
                    continue;
                }
                let bytes = buffer.get(..got).unwrap_or(&buffer);
                let recognized = match encapsulation {
                    Some(encapsulation) => self.pattern.recognise_encapsulated(bytes, encapsulation),
                    None => self.pattern.recognise(bytes),
                };
                let Some(packet) = recognized else { continue };
                self.seen.push(CapturedPacket {
                    point: *point,
                    packet,
                    interface: from.map_or(0, |from| from.ifindex()),
                    is_outgoing: from.is_some_and(|from| from.pkttype() == OUTGOING),
                    source_mac: from.and_then(|from| from.addr()).map(MacAddr),
                });
            }
        }
        &self.seen
    }
}

/// The capture points where the packets were seen.
pub(super) fn places(seen: &[CapturedPacket]) -> HostView {
    let mut view = HostView::default();
    for captured in seen {
        let points = if captured.packet.is_answer { &mut view.answers } else { &mut view.requests };
        points.insert(captured.point);
    }
    view
}

impl CaptureSource {
    async fn open(self, pattern: &PacketPattern) -> io::Result<OwnedFd> {
        let program = pattern.filter(self.encapsulation.as_ref());
        let interface = self.interface;
        let open = move || {
            let index = interface.as_deref().map_or(Ok(ALL_INTERFACES), if_nametoindex)?;
            network_packet_socket(index, &program)
        };
        match self.netns {
            None => open(),
            Some(netns) => netns.run_async(open).await.map_err(io::Error::other)?,
        }
    }
}
