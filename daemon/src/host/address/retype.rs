//! Combines newly typed address flags with those that were typed before. Pure functions.

use super::{AddressFlags, ChosenAddresses, HostAddress, TypedAddresses, is_local, split_if_valid};
use std::net::{IpAddr, SocketAddr};

/// The flags after an operator has typed some of them again.
#[derive(Debug, PartialEq, Eq)]
pub struct Retyped {
    /// Kept in `node.json`.
    pub stored: TypedAddresses,
    /// To choose the addresses now. If a flag was never typed, the current value stands in for it.
    pub effective: TypedAddresses,
}

/// Overrides the stored flags (`before`) with the non-empty flags in `requested`. If the stored listen or data-path flag names an
/// address that the host has lost, the newly advertised address replaces it.
pub fn retype(
    before: Option<&TypedAddresses>,
    current: &ChosenAddresses,
    requested: AddressFlags<'_>,
    host: &[HostAddress],
) -> Retyped {
    let mut stored = before.cloned().unwrap_or_default();
    let advertised = split_if_valid(requested.advertise).map_or("", |(name, _)| name);
    if !advertised.is_empty() {
        if names_lost_address(&stored.listen, host) {
            stored.listen = with_port(advertised, current.listen.port());
        }
        if names_lost_address(&stored.data_path, host) {
            advertised.clone_into(&mut stored.data_path);
        }
    }
    for (given, stored_flag) in [
        (requested.advertise, &mut stored.advertise),
        (requested.listen, &mut stored.listen),
        (requested.data_path, &mut stored.data_path),
        (requested.advertised_data_path, &mut stored.advertised_data_path),
    ] {
        if !given.is_empty() {
            given.clone_into(stored_flag);
        }
    }
    let mut effective = stored.clone();
    // `choose` can derive the advertised address from each of these flags. Without any, the node keeps the current one.
    // `advertised_data_path` counts only if it was typed just now: `choose` would advertise a stored outer address too,
    // in place of the current address.
    let has_deciding_flag =
        [effective.advertise.as_str(), effective.listen.as_str(), requested.advertised_data_path]
            .iter()
            .any(|flag| !flag.is_empty());
    if !has_deciding_flag {
        effective.advertise = current.advertise.ip().to_string();
    }
    if effective.listen.is_empty() {
        effective.listen = current.listen.to_string();
    }
    Retyped { stored, effective }
}

/// True if the value of a flag is a specific IP address that the host does not have.
fn names_lost_address(given: &str, host: &[HostAddress]) -> bool {
    let ip = split_if_valid(given).and_then(|(name, _)| name.parse::<IpAddr>().ok());
    ip.is_some_and(|ip| !ip.is_unspecified() && !is_local(ip, host))
}

/// The value of a flag with `ip` instead of its interface.
pub fn with_ip(given: &str, ip: IpAddr) -> String {
    match split_if_valid(given) {
        Some((_, Some(port))) => SocketAddr::new(ip, port).to_string(),
        _ => ip.to_string(),
    }
}

fn with_port(name: &str, port: u16) -> String {
    match name.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{name}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::choose;
    use super::super::tests::host;
    use super::*;

    /// The advertised, listen and data-path address of a host that had 10.1.0.1, after the operator has advertised 10.2.0.2.
    fn moved(listen: &str, data_path: &str) -> [String; 3] {
        let before =
            TypedAddresses { listen: listen.into(), data_path: data_path.into(), ..Default::default() };
        let current = ChosenAddresses {
            advertise: "10.1.0.1:3000".parse().unwrap(),
            listen: if listen.is_empty() { "[::]:3000" } else { "10.1.0.1:3000" }.parse().unwrap(),
            data_path: "10.1.0.1".parse().unwrap(),
            advertised_data_path: None,
        };
        let (host, requested) =
            (host(&[("eth0", "10.2.0.2")]), AddressFlags { advertise: "10.2.0.2", ..Default::default() });
        let typed = retype(Some(&before), &current, requested, &host);
        let found = choose(typed.effective.flags(), &host).unwrap();
        [found.advertise.to_string(), found.listen.to_string(), found.data_path.to_string()]
    }

    #[test]
    fn typed_address_that_was_lost_is_replaced_everywhere() {
        assert_eq!(moved("", ""), ["10.2.0.2:3000", "[::]:3000", "10.2.0.2"]);
        assert_eq!(moved("10.1.0.1:3000", "10.1.0.1"), ["10.2.0.2:3000", "10.2.0.2:3000", "10.2.0.2"]);
    }
}
