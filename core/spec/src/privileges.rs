//! The security options of a container.

use crate::field::keywords;
use alloc::string::String;

crate::object! {
    Privileges {
        credential_spec: CredentialSpec = "CredentialSpec",
        selinux: SelinuxContext = "SELinuxContext",
        seccomp: Seccomp = "Seccomp",
        app_armor: AppArmor = "AppArmor",
        no_new_privileges: bool = "NoNewPrivileges",
    }

    /// Only for Windows.
    CredentialSpec {
        config: String = "Config",
        file: String = "File",
        registry: String = "Registry",
    }

    SelinuxContext {
        disable: bool = "Disable",
        user: String = "User",
        role: String = "Role",
        kind: String = "Type",
        level: String = "Level",
    }

    Seccomp {
        mode: SeccompMode = "Mode",
        /// JSON in Base64, for [`SeccompMode::Custom`].
        profile: String = "Profile",
    }

    AppArmor {
        mode: AppArmorMode = "Mode",
    }
}

keywords! {
    #[derive(Default)]
    SeccompMode { #[default] Default = "default", Unconfined = "unconfined", Custom = "custom" }
    expected "default, unconfined or custom"
}

keywords! {
    #[derive(Default)]
    AppArmorMode { #[default] Default = "default", Disabled = "disabled" } expected "default or disabled"
}
