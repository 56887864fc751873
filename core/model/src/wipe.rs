//! Overwrites the cluster's secrets in memory when the object that holds them is dropped.

use crate::{
    Cluster, JoinSecrets, KeyText, RegistryLogin, RootRotation, SecretBytes, SecretOrConfigData, UnlockSecret,
};
use zeroize::{Zeroize, ZeroizeOnDrop};

macro_rules! wiped {
    ($($object:ident { $($secret:tt),+ })+) => {
        $(
            /// Overwrites only the secrets.
            impl Zeroize for $object {
                fn zeroize(&mut self) {
                    $(self.$secret.zeroize();)+
                }
            }
            impl Drop for $object {
                fn drop(&mut self) {
                    self.zeroize();
                }
            }
            impl ZeroizeOnDrop for $object {}
        )+
    };
}

// `Cluster` has further secrets. They have types of their own, which are listed too.
wiped! {
    Cluster { root_ca_key }
    RootRotation { root_ca_key }
    JoinSecrets { worker, manager }
    UnlockSecret { 0 }
    SecretBytes { 0 }
    RegistryLogin { 0 }
    KeyText { 0 }
    SecretOrConfigData { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use alloc::string::String;

    fn is_wiped_when_dropped<T: ZeroizeOnDrop>() {}

    #[test]
    fn only_secrets_are_wiped() {
        is_wiped_when_dropped::<Cluster>();
        is_wiped_when_dropped::<SecretBytes>();
        is_wiped_when_dropped::<SecretOrConfigData>();
        let mut secrets = JoinSecrets { worker: "w".into(), manager: "m".into() };
        let mut key = UnlockSecret("SWMKEY".into());
        let mut rotation = RootRotation {
            number: 1,
            started_ms: 2,
            root_ca_cert: "public".into(),
            root_ca_key: "private".into(),
            cross_cert: String::new(),
            renewed: BTreeSet::new(),
        };
        secrets.zeroize();
        key.zeroize();
        rotation.zeroize();
        assert_eq!((secrets.worker.as_str(), secrets.manager.as_str(), key.0.as_str()), ("", "", ""));
        assert_eq!((rotation.root_ca_key.as_str(), rotation.root_ca_cert.as_str()), ("", "public"));
    }
}
