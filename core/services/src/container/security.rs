//! Converts a container's `Privileges` to the engine's security options.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use swarm_spec::{AppArmorMode, Privileges, Seccomp, SeccompMode, SelinuxContext};

pub fn security_options(privileges: &Privileges) -> Vec<String> {
    let mut options = Vec::new();
    if privileges.no_new_privileges {
        options.push("no-new-privileges".to_owned());
    }
    let seccomp = match privileges.seccomp.mode {
        SeccompMode::Default => None,
        SeccompMode::Unconfined => Some("unconfined".to_owned()),
        SeccompMode::Custom => seccomp_profile(&privileges.seccomp),
    };
    options.extend(seccomp.map(|profile| format!("seccomp={profile}")));
    if privileges.app_armor.mode == AppArmorMode::Disabled {
        options.push("apparmor=unconfined".to_owned());
    }
    options.extend(selinux_options(&privileges.selinux));
    options
}

/// The decoded profile. `None` unless it is a JSON object.
pub fn seccomp_profile(seccomp: &Seccomp) -> Option<String> {
    let text = String::from_utf8(BASE64_STANDARD.decode(&seccomp.profile).ok()?).ok()?;
    serde_json::from_str::<Value>(&text).ok()?.is_object().then_some(text)
}

fn selinux_options(context: &SelinuxContext) -> Vec<String> {
    if context.disable {
        return ["label=disable".to_owned()].into();
    }
    let labels = [
        ("user", &context.user),
        ("role", &context.role),
        ("type", &context.kind),
        ("level", &context.level),
    ];
    let given = labels.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(label, value)| format!("label={label}:{value}")).collect()
}
