//! Chooses this host's addresses again after the host's addresses have changed. Pure functions. `follow` has the rules for one address.

use super::follow::{Followed, Surroundings, UsedAddresses};
use super::{AddressFlags, ChosenAddresses, is_local, split_if_valid};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// The address flags as typed, kept in `node.json`. Empty if a flag was not given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypedAddresses {
    pub advertise: String,
    pub listen: String,
    pub data_path: String,
    #[serde(default)]
    pub advertised_data_path: String,
}

impl TypedAddresses {
    pub fn flags(&self) -> AddressFlags<'_> {
        AddressFlags {
            advertise: &self.advertise,
            listen: &self.listen,
            data_path: &self.data_path,
            advertised_data_path: &self.advertised_data_path,
        }
    }
}

/// The addresses that this node has used since an operator last chose them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressHistory {
    advertise: UsedAddresses,
    listen: UsedAddresses,
    data_path: UsedAddresses,
}

/// The addresses to use from now on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextAddresses {
    pub addresses: ChosenAddresses,
    pub history: AddressHistory,
    /// An address that would be used if a manager answered there.
    pub candidate: Option<IpAddr>,
}

pub fn choose_again(
    typed_addresses: &TypedAddresses,
    current: &ChosenAddresses,
    mut history: AddressHistory,
    surroundings: &Surroundings<'_>,
) -> NextAddresses {
    let host = surroundings.network.addresses();
    let fixed = |ip| Followed { ip, candidate: None };
    // A flag that names an interface follows the address of that interface. Any other value stays as it is.
    let follow_flag = |given: &str, in_use: IpAddr, used: &mut UsedAddresses| match interface_in(given) {
        Some(name) => surroundings.follow(Some(name), in_use, used),
        None => fixed(in_use),
    };
    let listen = follow_flag(&typed_addresses.listen, current.listen.ip(), &mut history.listen);
    let advertise = match typed_addresses.advertise.as_str() {
        // The address was taken from `--data-path-advertise-addr`, so it belongs to a NAT gateway.
        "" if current.advertised_data_path == Some(current.advertise.ip()) => fixed(current.advertise.ip()),
        // A node that listens on a single address advertises that address.
        "" if !listen.ip.is_unspecified() => listen,
        "" => surroundings.follow(None, current.advertise.ip(), &mut history.advertise),
        given => follow_flag(given, current.advertise.ip(), &mut history.advertise),
    };
    let data_path = match typed_addresses.data_path.as_str() {
        "" if current.data_path == advertise.ip => fixed(current.data_path),
        // The data path moves to the advertised address if that has changed, or if the host has lost the data path's own address.
        "" if is_local(advertise.ip, host) => {
            let must_move = advertise.ip != current.advertise.ip() || !is_local(current.data_path, host);
            fixed(if must_move { advertise.ip } else { current.data_path })
        }
        // The advertised address belongs to a NAT gateway, so the data path follows the host's addresses by itself.
        "" => surroundings.follow(None, current.data_path, &mut history.data_path),
        given => follow_flag(given, current.data_path, &mut history.data_path),
    };
    NextAddresses {
        addresses: ChosenAddresses {
            advertise: SocketAddr::new(advertise.ip, current.advertise.port()),
            listen: SocketAddr::new(listen.ip, current.listen.port()),
            data_path: data_path.ip,
            advertised_data_path: current.advertised_data_path,
        },
        history,
        candidate: [advertise, listen, data_path].into_iter().find_map(|followed| followed.candidate),
    }
}

/// The interface that a flag names. `None` if it is an IP address, which is used as typed because it may belong to a NAT gateway.
fn interface_in(given: &str) -> Option<&str> {
    let (name, _) = split_if_valid(given)?;
    (!name.is_empty() && name.parse::<IpAddr>().is_err()).then_some(name)
}

#[cfg(test)]
#[path = "choose_again_tests.rs"]
mod tests;
