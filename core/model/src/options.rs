//! Reads `--opt` of `network create`. Every option is stored as text. `encrypted`, `mtu` and `vni` also set a field of the spec.

use crate::plain::shorten;
use crate::typed::{number, yes_or_no};
use crate::{Driver, NetworkSpec, SpecError, Vni};
use alloc::string::{String, ToString};
use core::str::FromStr;

impl NetworkSpec {
    /// Sets one option. Overlay networks know `encrypted`, `mtu`, `vni` and `vip` and reject others. Other drivers may have more
    /// options; those are stored unchecked.
    pub fn set_option(&mut self, option: &str, value: &str) -> Result<(), SpecError> {
        let (option, value) = (short_name(option), value.trim());
        let is_overlay = self.driver == Driver::Overlay;
        let stored = match option.as_str() {
            "encrypted" => {
                let flag = normalize_flag(&option, value)?;
                self.encrypted = is_on(flag);
                flag
            }
            "mtu" => {
                self.mtu = Some(parse_number(&option, value, EXPECTED_MTU)?);
                value
            }
            "vni" => {
                let vni = Vni::new(parse_number(&option, value, EXPECTED_VNI)?);
                self.vni = Some(vni.ok_or_else(|| bad_option(&option, value, EXPECTED_VNI))?);
                value
            }
            // This option has no field of its own: see `gives_virtual_addresses`.
            "vip" if is_overlay => normalize_flag(&option, value)?,
            _ if is_overlay => return Err(SpecError::UnknownOption { option: shorten(&option) }),
            _ => value,
        };
        self.options.insert(option, stored.to_string());
        Ok(())
    }

    /// True with `--opt vip`: each alias has a virtual IP.
    pub fn gives_virtual_addresses(&self) -> bool {
        self.driver == Driver::Overlay && self.options.get("vip").is_some_and(|flag| is_on(flag))
    }
}

const EXPECTED_FLAG: &str = "true, false or no value";
const EXPECTED_MTU: &str = "a number from 576 to 65535";
const EXPECTED_VNI: &str = "a number from 1 to 16777215";

/// The short name of an option. Docker's long names are accepted too.
fn short_name(typed: &str) -> String {
    match typed.trim().to_ascii_lowercase().as_str() {
        "com.docker.network.driver.mtu" => "mtu",
        "com.docker.network.driver.overlay.vxlanid_list" => "vni",
        other => other,
    }
    .to_string()
}

/// The text to store for a flag: empty, `true` or `false`, because earlier releases read only these.
fn normalize_flag(option: &str, value: &str) -> Result<&'static str, SpecError> {
    match yes_or_no(value) {
        Some(true) => Ok("true"),
        Some(false) => Ok("false"),
        None if value.is_empty() => Ok(""),
        None => Err(bad_option(option, value, EXPECTED_FLAG)),
    }
}

/// A flag that is given without a value is on.
fn is_on(stored_flag: &str) -> bool {
    matches!(stored_flag, "" | "true")
}

fn parse_number<T: FromStr>(option: &str, value: &str, expected: &'static str) -> Result<T, SpecError> {
    number(value).ok_or_else(|| bad_option(option, value, expected))
}

fn bad_option(option: &str, value: &str, expected: &'static str) -> SpecError {
    SpecError::BadOption { option: option.to_string(), value: shorten(value), expected }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_stored_in_a_form_that_every_release_reads() {
        for (option, value, kept) in [
            ("encrypted", "", ("encrypted", "")),
            ("Encrypted", "yes", ("encrypted", "true")),
            ("encrypted", "0", ("encrypted", "false")),
            ("vip", "TRUE", ("vip", "true")),
            ("com.docker.network.driver.mtu", " 1400 ", ("mtu", "1400")),
            ("com.docker.network.driver.overlay.vxlanid_list", "77", ("vni", "77")),
        ] {
            let mut spec = NetworkSpec::new("n".parse().unwrap(), Driver::Overlay);
            spec.set_option(option, value).unwrap();
            let options = spec.options.iter().map(|(option, value)| (option.as_str(), value.as_str()));
            assert!(options.eq([kept]), "{option}={value}: {:?}", spec.options);
            assert_eq!(spec.encrypted, kept.0 == "encrypted" && kept.1 != "false");
            assert_eq!((spec.mtu.is_some(), spec.vni.is_some()), (kept.0 == "mtu", kept.0 == "vni"));
        }
    }
}
