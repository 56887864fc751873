//! Names that cannot be given to anything new, because they mean something on every host. Existing names are not checked.

use alloc::string::{String, ToString};

/// The names in every sandbox's `/etc/hosts`: for the loopback addresses, and for all nodes and all routers on the link.
const RESERVED_NAMES: [&str; 5] =
    ["localhost", "ip6-localhost", "ip6-loopback", "ip6-allnodes", "ip6-allrouters"];

/// The name has a meaning on every host already.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is reserved, because it has a meaning on every host: choose another name")]
pub struct ReservedName(String);

/// Checks a new name of a sandbox or network, or a new alias.
pub fn check_new_name(name: &str) -> Result<(), ReservedName> {
    let reserved = RESERVED_NAMES.iter().any(|reserved| name.eq_ignore_ascii_case(reserved));
    if reserved || is_localhost(name) { Err(ReservedName(name.to_string())) } else { Ok(()) }
}

/// Like [`check_new_name`], for a network. Call it where a network is requested, and not in `apply`, which must decide
/// as older releases do.
pub fn check_network_name(name: &str) -> Result<(), ReservedName> {
    // Docker reads these names as modes: its own bridge, and the namespace of another container.
    if ["default", "container"].iter().any(|mode| name.eq_ignore_ascii_case(mode)) {
        Err(ReservedName(name.to_string()))
    } else {
        check_new_name(name)
    }
}

/// True for `localhost` and every name below it. They always mean the local host (RFC 6761 §6.3).
pub fn is_localhost(name: &str) -> bool {
    name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_names_are_rejected() {
        for name in ["localhost", "LocalHost", "web.localhost", "ip6-loopback"] {
            assert!(check_new_name(name).is_err(), "{name}");
        }
        for name in ["localhost1", "my-localhost", "localhost.example", "web"] {
            assert!(check_new_name(name).is_ok(), "{name}");
        }
        assert!(check_network_name("Default").is_err() && check_new_name("default").is_ok());
        assert!(check_network_name("container").is_err());
    }
}
