//! The spec of a secret or config.

use crate::mount::Driver;
use crate::object::{ParseError, parse};
use alloc::collections::BTreeMap;
use alloc::string::String;
use serde_json::Value;

crate::object! {
    /// Docker's `SecretSpec` or `ConfigSpec`.
    SecretOrConfigDocument {
        name: String = "Name",
        labels: BTreeMap<String, String> = "Labels",
        data: Option<Value> = "Data",
        driver: Option<Value> = "Driver",
        templating: Driver = "Templating",
    }
}

impl SecretOrConfigDocument {
    /// The only templating driver.
    pub const TEMPLATE_DRIVER: &str = "golang";

    /// Fails only if the text is not a JSON object.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parse(text)
    }
}
