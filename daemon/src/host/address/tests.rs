//! Tests the three address flags on hosts with no, one and several addresses.

use super::*;
use tonic::Code;

pub(super) fn host(addresses: &[(&str, &str)]) -> Vec<HostAddress> {
    let each = |(interface, ip): &(&str, &str)| HostAddress {
        interface: (*interface).into(),
        ip: ip.parse().unwrap(),
    };
    addresses.iter().map(each).collect()
}

fn advertise(typed: &str, addresses: &[(&str, &str)]) -> Result<String, String> {
    let data_path = addresses.first().map_or("", |(_, ip)| *ip);
    let typed = AddressFlags { advertise: typed, data_path, ..AddressFlags::default() };
    choose(typed, &host(addresses)).map(|c| c.advertise.to_string()).map_err(|e| e.to_string())
}

#[test]
fn single_address_is_chosen_and_several_need_a_flag() {
    assert_eq!(advertise("", &[("eth0", "10.1.0.1")]).unwrap(), "10.1.0.1:2377");
    assert_eq!(advertise("", &[("eth0", "10.1.0.1"), ("eth0", "fd00::1")]).unwrap(), "10.1.0.1:2377");
    assert_eq!(advertise("", &[("eth0", "fd00::1")]).unwrap(), "[fd00::1]:2377");
    let error = advertise("", &[("eth0", "10.1.0.1"), ("eth1", "10.2.0.1")]).unwrap_err();
    assert!(error.contains("could not choose an IP"), "{error}");
    assert!(error.contains("10.1.0.1 on eth0, 10.2.0.1 on eth1"), "{error}");
    assert!(error.contains("--advertise-addr"), "{error}");
    assert!(advertise("", &[]).is_err());
}

#[test]
fn all_forms_of_an_address_are_read() {
    let addresses = [("eth0", "10.1.0.1"), ("eth1", "10.2.0.1"), ("eth1", "10.2.0.2")];
    let cases = [
        ("10.9.9.9", Ok("10.9.9.9:2377")),
        ("10.9.9.9:99", Ok("10.9.9.9:99")),
        ("eth0", Ok("10.1.0.1:2377")),
        ("eth0:4000", Ok("10.1.0.1:4000")),
        ("[fd00::5]:4000", Ok("[fd00::5]:4000")),
        ("fd00::5", Ok("[fd00::5]:2377")),
        ("eth1", Err("several addresses")),
        ("eth7", Err("eth7")),
        ("0.0.0.0", Err("non-zero IP")),
        ("::", Err("non-zero IP")),
        ("224.0.0.1", Err("multicast")),
        ("10.0.0.1:0", Err("invalid port")),
        ("10.0.0.1:99999", Err("invalid port")),
        ("10.0.0.256", Err("neither an IP address nor an interface")),
        ("not an address", Err("neither an IP address nor an interface")),
    ];
    for (typed, expected) in cases {
        match (advertise(typed, &addresses), expected) {
            (Ok(got), Ok(wanted)) => assert_eq!(got, wanted, "{typed}"),
            (Err(got), Err(part)) => assert!(got.contains(part), "{typed}: {got}"),
            (got, _) => panic!("{typed}: {got:?}"),
        }
    }
}

#[test]
fn data_path_address_must_belong_to_this_host() {
    let addresses = host(&[("eth0", "10.1.0.1"), ("eth0", "10.1.0.2")]);
    let chosen = |data_path| {
        choose(AddressFlags { advertise: "10.1.0.1", data_path, ..AddressFlags::default() }, &addresses)
    };
    assert_eq!(chosen("10.1.0.2").unwrap().data_path.to_string(), "10.1.0.2");
    assert_eq!(chosen("").unwrap().data_path.to_string(), "10.1.0.1");
    assert!(chosen("0.0.0.0").unwrap_err().to_string().contains("must be a non-zero IP"));
    assert!(chosen("10.7.7.7").unwrap_err().to_string().contains("not an address of this host"));
    let foreign =
        choose(AddressFlags { advertise: "10.9.9.9", ..AddressFlags::default() }, &addresses).unwrap_err();
    assert!(foreign.to_string().contains("--data-path-addr"), "{foreign}");
    let one = host(&[("eth0", "10.1.0.1")]);
    let behind_nat = choose(AddressFlags { advertise: "10.9.9.9", ..AddressFlags::default() }, &one).unwrap();
    assert_eq!(
        (behind_nat.advertise.to_string(), behind_nat.data_path.to_string()),
        ("10.9.9.9:2377".into(), "10.1.0.1".into())
    );
    let warning = behind_nat.warning(&one).unwrap();
    assert!(warning.contains("10.9.9.9 is advertised") && warning.contains("10.1.0.1 on eth0"), "{warning}");
    assert_eq!(chosen("").unwrap().warning(&addresses), None);
    assert!(chosen("10.1.0.2:80").unwrap_err().to_string().contains("must not include a port"));
}

#[test]
fn advertised_port_is_listened_on() {
    let addresses = host(&[("eth0", "10.1.0.1")]);
    let chosen = |advertise, listen| {
        let chosen =
            choose(AddressFlags { advertise, listen, ..AddressFlags::default() }, &addresses).unwrap();
        (chosen.listen.to_string(), chosen.advertise.to_string(), chosen.warning(&addresses).is_some())
    };
    let same = ("0.0.0.0:3000".to_owned(), "10.1.0.1:3000".to_owned(), false);
    assert_eq!(chosen("eth0:3000", ""), same);
    assert_eq!(chosen("10.1.0.1:3000", "0.0.0.0:3000"), same);
    assert_eq!(chosen("eth0", "0.0.0.0:3000"), same);
    // A port forwarding may connect the two ports, so this is only a warning.
    let other = ("0.0.0.0:2377".to_owned(), "10.1.0.1:3000".to_owned(), true);
    assert_eq!(chosen("eth0:3000", "0.0.0.0:2377"), other);
    // Behind NAT the advertised port may be any port.
    let nat = ("0.0.0.0:2377".to_owned(), "10.9.9.9:3000".to_owned(), true);
    assert_eq!(chosen("10.9.9.9:3000", ""), nat);
}

#[test]
fn only_typed_values_are_invalid_arguments() {
    let code = |typed: &str, addresses: &[(&str, &str)]| {
        let typed = AddressFlags { advertise: typed, ..AddressFlags::default() };
        Status::from(choose(typed, &host(addresses)).unwrap_err()).code()
    };
    assert_eq!(code("", &[("eth0", "10.1.0.1"), ("eth1", "10.2.0.1")]), Code::FailedPrecondition);
    assert_eq!(code("", &[]), Code::FailedPrecondition);
    assert_eq!(code("foo", &[("eth0", "10.1.0.1")]), Code::InvalidArgument);
    assert_eq!(code("0.0.0.0", &[("eth0", "10.1.0.1")]), Code::InvalidArgument);
}

#[test]
fn specific_listen_address_is_also_advertised() {
    let addresses = host(&[("eth0", "10.1.0.1"), ("eth0", "fd00::1"), ("eth1", "10.2.0.1")]);
    let chosen =
        choose(AddressFlags { listen: "[fd00::1]:3000", ..AddressFlags::default() }, &addresses).unwrap();
    assert_eq!(chosen.listen.to_string(), "[fd00::1]:3000");
    assert_eq!(chosen.advertise.to_string(), "[fd00::1]:3000");
    let foreign = choose(AddressFlags { listen: "10.99.0.1", ..AddressFlags::default() }, &addresses);
    assert!(foreign.unwrap_err().to_string().contains("not an address of this host"));
}

#[test]
fn loopback_is_rejected_if_managers_are_on_other_hosts() {
    let addresses = host(&[("eth0", "10.1.0.1")]);
    let may = |advertise: &str, peer: &str| {
        let typed = AddressFlags { advertise, ..AddressFlags::default() };
        let chosen = choose(typed, &addresses)?;
        check_reachable(&[peer.parse().unwrap()], typed, &chosen, &addresses)
    };
    assert_eq!(may("10.1.0.1", "10.1.0.2"), Ok(()));
    assert_eq!(may("127.0.0.2", "127.0.0.1"), Ok(()));
    let said = may("127.0.0.1", "10.1.0.2").unwrap_err().to_string();
    assert!(said.contains("loopback") && said.contains("10.1.0.1 on eth0"), "{said}");
    for slip in ["0.0.0.0", "224.0.0.1", "255.255.255.255"] {
        assert!(may(slip, "10.1.0.2").is_err(), "{slip}");
    }
    let is_local = |ip: &str| check_worker_address(ip, ip.parse().unwrap(), &addresses);
    assert_eq!(is_local("10.1.0.1"), Ok(()));
    assert!(is_local("10.1.0.9").unwrap_err().to_string().contains("not an address of this host"));
}
