//! Tests the ARP and neighbor announcements that tell sandboxes the new MAC of an address.

use super::*;

#[test]
fn address_with_a_new_mac_is_announced() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.5/24"]);
    let announced = |from: &Desired, to: &Desired| -> Vec<(IpAddr, MacAddr)> {
        let news = delta(from, to).into_iter().filter_map(|op| match op.act {
            Act::Announce(ip, mac) => Some((ip, mac)),
            _ => None,
        });
        news.collect()
    };
    let alone = cluster.desired();
    assert_eq!(announced(&Desired::default(), &alone), [], "no sandbox on a new bridge can know an old MAC");
    // An endpoint on another host, with the MAC derived from its address.
    let there = cluster.endpoint(2, 1, 2, &["10.0.1.9/24"]);
    let (ip, derived) = (IpAddr::from([10, 0, 1, 9]), mac_for_ip(IpAddr::from([10, 0, 1, 9])));
    let usual = cluster.desired();
    assert_eq!(announced(&alone, &usual), []);
    assert_eq!(announced(&usual, &alone), []);
    let with_mac = |cluster: &mut Cluster, id: EndpointId, last: u8| {
        let mac = MacAddr([2, 0, 0, 0, 0, last]);
        cluster.assigned.endpoints.get_mut(&id).unwrap().mac = mac;
        (mac, cluster.desired())
    };
    let (mac, one) = with_mac(&mut cluster, there, 1);
    assert_eq!(announced(&usual, &one), [(ip, mac)]);
    assert_eq!(
        announced(&alone, &one),
        [(ip, mac)],
        "sandboxes may still know the derived MAC of an earlier endpoint"
    );
    assert_eq!(
        announced(&one, &alone),
        [(ip, derived)],
        "the next endpoint with this address probably has the derived MAC"
    );
    let (other_mac, other) = with_mac(&mut cluster, there, 2);
    assert_eq!(announced(&one, &other), [(ip, other_mac)]);
    // The address moves to a sandbox of this host. The new MAC is announced before that sandbox gets its port.
    cluster.assigned.endpoints.remove(&there);
    cluster.local(3, 1, &["10.0.1.9/24"]);
    let here = *cluster.sandboxes[1].interfaces.keys().next().unwrap();
    let (mac, moved) = with_mac(&mut cluster, here, 3);
    assert_eq!(announced(&other, &moved), [(ip, mac)]);
    let steps = delta(&other, &moved);
    let steps: Vec<&Op> = steps.iter().filter(|op| op.scope != Scope::Gateway).collect();
    let at = |is: fn(&Act) -> bool| steps.iter().position(|op| is(&op.act)).unwrap();
    assert!(at(|act| matches!(act, Act::Announce(..))) < at(|act| matches!(act, Act::AddPort(..))));
}

/// The exact bytes according to RFC 826, RFC 5227 and RFC 4861.
#[test]
fn announcement_frames_follow_the_rfcs() {
    let mac = MacAddr([2, 0, 0, 0, 1, 2]);
    let arp = announcement(IpAddr::from([10, 60, 0, 50]), mac);
    let expected =
        "ffffffffffff 020000000102 0806 0001 0800 06 04 0001 020000000102 0a3c0032 000000000000 0a3c0032";
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!(hex(&arp), expected.replace(' ', ""));
    let advertisement = announcement("fd00::32".parse().unwrap(), mac);
    let expected = "333300000001 020000000102 86dd 60000000 0020 3a ff fd000000000000000000000000000032 \
                    ff020000000000000000000000000001 88 00";
    assert!(hex(&advertisement).starts_with(&expected.replace(' ', "")), "{}", hex(&advertisement));
    assert!(hex(&advertisement).ends_with("20000000fd0000000000000000000000000000320201020000000102"));
    // The sum over the pseudo header and the message, with its own checksum, has all bits set.
    let pseudo = [&advertisement[22..54], &[0, 0, 0, 32, 0, 0, 0, 58], &advertisement[54..]].concat();
    let sum: u32 = pseudo.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    assert_eq!((sum & 0xffff) + (sum >> 16), 0xffff);
}

#[test]
fn wrong_neighbour_entry_for_a_local_address_is_removed_silently() {
    let mut cluster = cluster();
    cluster.network(2, &["10.0.2.0/24", "fd00:2::/64"]);
    cluster.local(1, 2, &["10.0.2.5/24", "fd00:2::5/64"]);
    let desired = cluster.desired();
    let mut kernel = Observed::matching(&desired);
    let scope = Scope::Overlay(OverlayNs::of(id(2, 2)));
    let ip: IpAddr = "fd00:2::5".parse().expect("an address");
    kernel.segments.get_mut(&scope).expect("there").neighbours.insert(ip, MacAddr([2, 0, 0, 0, 0, 9]));
    let steps: Vec<Act> = diff(&kernel, &desired).into_iter().map(|op| op.act).collect();
    assert_eq!(steps, [Act::DeleteNeighbour(ip)]);
}
