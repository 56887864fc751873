//! A virtual machine behind a tap gets its address and DNS answers, also after restarts of the daemon.

use super::manager::MockManager;
use super::world::{attach, on, on_a_host, until};
use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use nix::poll::{PollFd, PollFlags, poll};
use std::fs::File;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};
use swarm_proto::v1;

const MAC: [u8; 6] = [2, 0x42, 10, 0, 1, 0x77];
const SERVER: [u8; 4] = [10, 0, 1, 1];
const OWN: [u8; 4] = [10, 0, 1, 0x77];

/// An Ethernet broadcast frame with an IPv4 header (20 bytes) and a UDP header (8 bytes), without checksums.
fn datagram(from: ([u8; 4], u16), to: ([u8; 4], u16), payload: &[u8]) -> Vec<u8> {
    let length = u16::try_from(payload.len()).unwrap();
    let mut frame = [&[0xff; 6][..], &MAC, &[8, 0, 0x45, 0]].concat();
    frame.extend((length + 28).to_be_bytes());
    frame.extend([0, 0, 0, 0, 64, 17, 0, 0]);
    frame.extend(from.0.iter().chain(&to.0));
    for field in [from.1, to.1, length + 8, 0] {
        frame.extend(field.to_be_bytes());
    }
    frame.extend(payload);
    frame
}

/// Sends a datagram again and again until an answer comes from this port of the server. Returns the answer's payload.
fn ask(tap: &mut File, question: &[u8], port: u16) -> Vec<u8> {
    let mut buffer = [0; 2048];
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(60) {
        tap.write_all(question).unwrap();
        while poll(&mut [PollFd::new(tap.as_fd(), PollFlags::POLLIN)], 200u16).unwrap() > 0 {
            let got = tap.read(&mut buffer).unwrap();
            let frame = &buffer[..got];
            // The offsets: EtherType 12, IP protocol 23, source address 26, source port 34, payload 42.
            let is_udp = frame.len() > 42 && frame[12..14] == [8, 0] && frame[23] == 17;
            if is_udp && frame[26..30] == SERVER && frame[34..36] == port.to_be_bytes() {
                return frame[42..].to_vec();
            }
        }
    }
    panic!("no answer from port {port}");
}

/// Sends a DHCPDISCOVER, and returns the offered address. The client's MAC is at byte 28; the magic cookie and the options begin at 236.
fn discover(tap: &mut File) -> Ipv4Addr {
    let mut message = vec![1, 1, 6, 0, 1, 2, 3, 4];
    message.resize(28, 0);
    message.extend(MAC);
    message.resize(236, 0);
    message.extend([0x63, 0x82, 0x53, 0x63, 53, 1, 1, 255]);
    let offer = ask(tap, &datagram(([0; 4], 68), ([255; 4], 67), &message), 67);
    <[u8; 4]>::try_from(&offer[16..20]).unwrap().into()
}

fn resolve(tap: &mut File, name: &str) -> Vec<RData> {
    let mut question = Message::new(7, MessageType::Query, OpCode::Query);
    question.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
    let answer = ask(tap, &datagram((OWN, 4000), (SERVER, 53), &question.to_vec().unwrap()), 53);
    Message::from_vec(&answer).unwrap().answers.iter().map(|record| record.data.clone()).collect()
}

#[test]
fn virtual_machine_gets_its_address_and_names() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let mut worker = host.worker(&[&manager]).await;
        let wanted = v1::Attachment { ip: Ipv4Addr::from(OWN).to_string(), ..on("net") };
        let tap = v1::AttachRequest {
            name: "vm1".into(),
            attachment: Some(wanted),
            tap: "tap0".into(),
            ..v1::AttachRequest::default()
        };
        let vm = worker.attach(tap).await.unwrap();
        assert_eq!((vm.kind(), vm.endpoints[0].ifname.as_str()), (v1::SandboxKind::Tap, "tap0"));
        let (path, _ns) = host.make_netns("a");
        worker.attach(attach("web", &path, "net")).await.unwrap();
        let mut tap = swarm_netns::open_tap("tap0").unwrap();
        for _ in 0..2 {
            tap = tokio::task::spawn_blocking(move || {
                assert_eq!(discover(&mut tap), Ipv4Addr::from(OWN));
                assert_eq!(resolve(&mut tap, "web.").len(), 1);
                assert_eq!(resolve(&mut tap, "nobody.").len(), 0);
                tap
            })
            .await
            .unwrap();
            worker.shutdown().await;
            worker = host.worker(&[&manager]).await;
        }
        worker.detach(v1::DetachRequest { reference: "vm1".into(), network: String::new() }).await.unwrap();
        // A worker that has just started changes the kernel only after it has heard from a manager.
        until("the tap is gone", || nix::net::if_::if_nametoindex("tap0").is_err()).await;
        worker.leave().await.unwrap();
    });
}

/// Every audit reads all the host's interfaces once for each netlink socket, so a socket for each tap would be slow.
#[test]
fn taps_share_the_sockets_of_the_hosts_namespace() {
    const TAPS: usize = 20;
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = host.worker(&[&manager]).await;
        let sockets = || std::fs::read_to_string("/proc/thread-self/net/netlink").unwrap().lines().count();
        let mut with_one = 0;
        for number in 0..TAPS {
            let (name, attachment) = (format!("vm{number}"), Some(on("net")));
            let tap =
                v1::AttachRequest { tap: name.clone(), name, attachment, ..v1::AttachRequest::default() };
            worker.attach(tap).await.unwrap();
            if number == 0 {
                with_one = sockets();
            }
        }
        // Other tasks open sockets for a moment.
        until("the number of sockets does not grow with the taps", || sockets() < with_one + TAPS / 2).await;
        worker.leave().await.unwrap();
    });
}
