//! The operating system and CPU architecture that an engine has, or that an image needs.

use alloc::string::String;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// As in `linux`; empty for any.
    pub os: String,
    /// As in `x86_64` or `amd64`; empty for any.
    pub architecture: String,
}

impl Platform {
    /// True if an image for `self` runs on `host`.
    pub fn runs_on(&self, host: &Self) -> bool {
        let fits = |wanted: &str, has: &str| {
            wanted.is_empty() || common_name(wanted).eq_ignore_ascii_case(common_name(has))
        };
        fits(&self.os, &host.os) && fits(&self.architecture, &host.architecture)
    }
}

/// Kernels and images name some architectures differently.
pub fn common_name(architecture: &str) -> &str {
    match architecture {
        "x86_64" | "x86-64" | "X86_64" | "AMD64" => "amd64",
        "aarch64" | "AARCH64" | "ARM64" => "arm64",
        "i386" | "i686" => "386",
        "armv6l" | "armv7l" | "armhf" => "arm",
        other => other,
    }
}
