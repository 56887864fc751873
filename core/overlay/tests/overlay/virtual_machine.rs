//! A virtual machine boots: it asks for its address, for the server's MAC, and for a name.

use std::net::Ipv4Addr;
use swarm_model::MacAddr;
use swarm_overlay::virtual_machine::{FrameAction, Lease, answer_frame};

const MAC: [u8; 6] = [2, 0x42, 10, 0, 1, 5];
const SERVER: [u8; 4] = [10, 0, 1, 1];

fn lease() -> Lease {
    Lease {
        mac: MacAddr(MAC),
        address: "10.0.1.5/24".parse().unwrap(),
        server: SERVER.into(),
        mtu: 1450,
        hostname: "vm1".into(),
        on_link: vec!["10.0.2.0/23".parse().unwrap()],
    }
}

/// An Ethernet broadcast from the machine with a UDP datagram. The IPv4 header has 20 bytes, the UDP header 8.
fn udp(from: ([u8; 4], u16), to: ([u8; 4], u16), payload: &[u8]) -> Vec<u8> {
    let ((from_ip, from_port), (to_ip, to_port)) = (from, to);
    let length = u16::try_from(payload.len()).unwrap();
    let mut frame =
        [&[0xff; 6][..], &MAC, &[8, 0, 0x45, 0], &(length + 28).to_be_bytes(), &[0, 0, 0, 0, 64, 17, 0, 0]]
            .concat();
    frame.extend(from_ip.iter().chain(&to_ip));
    for field in [from_port, to_port, length + 8, 0] {
        frame.extend(field.to_be_bytes());
    }
    frame.extend(payload);
    frame
}

/// A client's DHCP message (RFC 2131 §2): the MAC is at byte 28, and the magic cookie and the options begin at byte 236.
/// Option 53 is the kind of message: 1 discover, 2 offer, 3 request, 5 acknowledgment, 6 refusal.
fn dhcp(mac: [u8; 6], options: &[u8]) -> Vec<u8> {
    let mut message = vec![1, 1, 6, 0, 0xde, 0xad, 0xbe, 0xef];
    message.resize(28, 0);
    message.extend(mac);
    message.resize(236, 0);
    message.extend([0x63, 0x82, 0x53, 0x63]);
    message.extend(options);
    message.push(255);
    udp(([0; 4], 68), ([255; 4], 67), &message)
}

fn replies(frame: &[u8]) -> Vec<Vec<u8>> {
    match answer_frame(frame, &lease()) {
        Some(FrameAction::Reply(frames)) => frames,
        other => panic!("{other:?}"),
    }
}

/// Reads the DHCP message in a frame: its kind, the assigned address, and its options.
fn read(frame: &[u8]) -> (u8, Ipv4Addr, Vec<u8>) {
    // The headers of Ethernet, IPv4 and UDP take 42 bytes.
    let message = &frame[42..];
    assert_eq!(message[4..8], [0xde, 0xad, 0xbe, 0xef], "the transaction is the client's");
    let given: [u8; 4] = message[16..20].try_into().unwrap();
    (message[242], given.into(), message[240..].to_vec())
}

#[test]
fn dhcp_offers_only_the_assigned_address() {
    let (kind, given, options) = read(&replies(&dhcp(MAC, &[53, 1, 1]))[0]);
    assert_eq!((kind, given), (2, [10, 0, 1, 5].into()), "the reply is an offer");
    // Options: 1 subnet mask, 6 name server, 12 host name, 26 MTU, 50 requested address, 54 server, 121 routes.
    let has = |option: &[u8]| options.windows(option.len()).any(|part| part == option);
    assert!(
        has(&[1, 4, 255, 255, 255, 0])
            && has(&[6, 4, 10, 0, 1, 1])
            && has(&[26, 2, 5, 170])
            && has(&[12, 3, b'v', b'm', b'1'])
    );
    assert!(has(&[121, 8, 23, 10, 0, 2, 0, 0, 0, 0]), "the other subnet is on the link");
    let request = |ip: [u8; 4]| [&[53, 1, 3, 50, 4][..], &ip].concat();
    assert_eq!(read(&replies(&dhcp(MAC, &request([10, 0, 1, 5])))[0]).0, 5, "the request is acknowledged");
    let (kind, given, _) = read(&replies(&dhcp(MAC, &request([10, 0, 1, 6])))[0]);
    assert_eq!((kind, given), (6, Ipv4Addr::UNSPECIFIED), "a request for another address is refused");
    assert_eq!(
        answer_frame(&dhcp([2; 6], &[53, 1, 1]), &lease()),
        None,
        "a request from another MAC is ignored"
    );
    assert_eq!(
        answer_frame(&dhcp(MAC, &[53, 1, 3, 54, 4, 9, 9, 9, 9]), &lease()),
        None,
        "a request to another DHCP server is ignored"
    );
}

#[test]
fn long_dns_answer_is_sent_in_fragments() {
    let frame = udp(([10, 0, 1, 5], 4000), (SERVER, 53), b"a query");
    let Some(FrameAction::AskNameServer(query)) = answer_frame(&frame, &lease()) else { panic!() };
    assert_eq!(query.message, b"a query");
    let frames = query.reply(&[7; 3000], &lease());
    // Ethernet's header adds 14 bytes to the MTU. With IPv4's header, 34 bytes of each frame are headers.
    assert_eq!(frames.iter().map(|frame| frame.len() <= 1464).collect::<Vec<_>>(), [true; 3]);
    let payload: usize = frames.iter().map(|frame| frame.len() - 34).sum();
    assert_eq!(payload, 3008);
    assert_eq!(frames[1][20..22], [0x20, 0xb2], "the fragment begins at byte 1,424 and is not the last");
    for frame in frames {
        let sum: u32 = frame[14..34].chunks(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum();
        assert_eq!((sum & 0xffff) + (sum >> 16), 0xffff, "the checksum is right");
    }
    assert_eq!(
        answer_frame(&udp(([10, 0, 1, 5], 4000), ([10, 0, 1, 9], 53), b"x"), &lease()),
        None,
        "a query to another name server is ignored"
    );
}

#[test]
fn arp_is_answered_for_the_server_only() {
    let ask = |ip: [u8; 4]| {
        [&[0xff; 6][..], &MAC, &[8, 6, 0, 1, 8, 0, 6, 4, 0, 1], &MAC, &[10, 0, 1, 5], &[0; 6], &ip].concat()
    };
    let answer = replies(&ask(SERVER)).remove(0);
    assert_eq!(answer[..6], MAC);
    assert_eq!(answer[20..32], [0, 2, 2, 0x42, 10, 0, 1, 1, 10, 0, 1, 1]);
    assert_eq!(
        answer_frame(&ask([10, 0, 1, 9]), &lease()),
        None,
        "only requests for the server's own address are answered"
    );
}

proptest::proptest! {
    #[test]
    fn any_frame_is_handled_without_panic(bytes: Vec<u8>) {
        let _ = answer_frame(&bytes, &lease());
    }

    #[test]
    fn any_dhcp_message_is_handled_without_panic(options: Vec<u8>, payload: Vec<u8>) {
        let _ = answer_frame(&dhcp(MAC, &options[..options.len().min(400)]), &lease());
        let _ = answer_frame(&udp(([10, 0, 1, 5], 9), (SERVER, 67), &payload[..payload.len().min(1000)]), &lease());
    }
}
