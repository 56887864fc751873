//! Converts the values of fields from and to JSON.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use serde_json::Value as Json;
use swarm_model::{Discovery, FailureAction, PublishMode, UpdateOrder};

/// Which fields of an object are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// Also empty fields that the client sent, and unparsed fields.
    AsSent,
    /// Only known fields that are not empty.
    Minimal,
}

/// A field that is unknown, or whose value has the wrong type. It is kept, but has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unparsed {
    pub value: Json,
    /// What the value should be, as in `a string`. `None` for an unknown field.
    pub expected: Option<&'static str>,
}

/// The type of a field. Paths look like `TaskTemplate.ContainerSpec.Mounts[].Source`.
pub trait Field: Sized {
    /// The error says what was expected.
    fn read(json: &Json) -> Result<Self, &'static str>;

    fn write(&self, style: Style) -> Json;

    /// The JSON value that means "not set", besides `null`.
    fn unset() -> Json {
        Json::Null
    }

    /// Adds the unparsed fields inside this value, with their paths.
    fn collect_unparsed<'s>(&'s self, _path: &str, _found: &mut Vec<(String, &'s Unparsed)>) {}

    /// Adds the paths of all leaf fields of this type.
    fn collect_paths(path: &str, found: &mut Vec<String>) {
        found.push(path.into());
    }
}

macro_rules! scalars {
    ($($type:ty: $read:expr, $expected:literal;)+) => {$(
        impl Field for $type {
            fn read(json: &Json) -> Result<Self, &'static str> {
                let read: fn(&Json) -> Option<Self> = $read;
                read(json).ok_or($expected)
            }

            fn write(&self, _: Style) -> Json {
                self.clone().into()
            }
        }
    )+};
}

scalars! {
    bool: Json::as_bool, "true or false";
    String: |json| json.as_str().map(String::from), "a string";
    i64: Json::as_i64, "an integer";
    u64: Json::as_u64, "a non-negative integer";
    u32: |json| json.as_u64()?.try_into().ok(), "an integer from 0 to 4294967295";
    u16: |json| json.as_u64()?.try_into().ok(), "an integer from 0 to 65535";
    Json: |json| Some(json.clone()), "a value";
}

impl Field for f64 {
    fn read(json: &Json) -> Result<Self, &'static str> {
        json.as_f64().ok_or("a number")
    }

    fn write(&self, _: Style) -> Json {
        // Docker writes `0`, not `0.0`.
        if *self == 0.0 { 0.into() } else { (*self).into() }
    }
}

impl Field for IpAddr {
    fn read(json: &Json) -> Result<Self, &'static str> {
        json.as_str().and_then(|text| text.parse().ok()).ok_or("an IP address")
    }

    fn write(&self, _: Style) -> Json {
        self.to_string().into()
    }

    fn unset() -> Json {
        "".into()
    }
}

impl<T: Field> Field for Option<T> {
    fn read(json: &Json) -> Result<Self, &'static str> {
        T::read(json).map(Some)
    }

    fn write(&self, style: Style) -> Json {
        self.as_ref().map_or_else(T::unset, |value| value.write(style))
    }

    fn unset() -> Json {
        T::unset()
    }

    fn collect_unparsed<'s>(&'s self, path: &str, found: &mut Vec<(String, &'s Unparsed)>) {
        self.iter().for_each(|value| value.collect_unparsed(path, found));
    }

    fn collect_paths(path: &str, found: &mut Vec<String>) {
        T::collect_paths(path, found);
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(json: &Json) -> Result<Self, &'static str> {
        json.as_array().ok_or("a list")?.iter().map(T::read).collect()
    }

    fn write(&self, style: Style) -> Json {
        self.iter().map(|item| item.write(style)).collect()
    }

    fn collect_unparsed<'s>(&'s self, path: &str, found: &mut Vec<(String, &'s Unparsed)>) {
        let path = format!("{path}[]");
        self.iter().for_each(|item| item.collect_unparsed(&path, found));
    }

    fn collect_paths(path: &str, found: &mut Vec<String>) {
        T::collect_paths(&format!("{path}[]"), found);
    }
}

/// A map whose keys the user chooses, such as labels.
impl<T: Field> Field for BTreeMap<String, T> {
    fn read(json: &Json) -> Result<Self, &'static str> {
        let entries = json.as_object().ok_or("an object")?.iter().filter(|(_, value)| !value.is_null());
        entries.map(|(key, value)| Ok((key.clone(), T::read(value)?))).collect()
    }

    fn write(&self, style: Style) -> Json {
        self.iter().map(|(key, value)| (key.clone(), value.write(style))).collect()
    }
}

/// Implements [`Field`] for enums that have `FromStr` and `as_str`. Docker's clients send `""` for "not set".
macro_rules! keyword_fields {
    ($($type:ty: $expected:literal;)+) => {$(
        impl $crate::field::Field for $type {
            fn read(json: &serde_json::Value) -> Result<Self, &'static str> {
                json.as_str().and_then(|text| text.parse().ok()).ok_or($expected)
            }

            fn write(&self, _: $crate::field::Style) -> serde_json::Value {
                self.as_str().into()
            }

            fn unset() -> serde_json::Value {
                "".into()
            }
        }
    )+};
}
pub(crate) use keyword_fields;

keyword_fields! {
    Discovery: "vip or dnsrr";
    FailureAction: "pause, continue or rollback";
    PublishMode: "ingress or host";
    UpdateOrder: "stop-first or start-first";
}

/// Declares an enum that is a keyword in JSON.
macro_rules! keywords {
    ($(#[$meta:meta])* $name:ident { $($(#[$variant_meta:meta])* $variant:ident = $text:literal),+ $(,)? } expected $expected:literal) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name { $($(#[$variant_meta])* $variant),+ }

        impl $name {
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text),+ }
            }
        }

        impl core::str::FromStr for $name {
            type Err = &'static str;

            fn from_str(text: &str) -> Result<Self, &'static str> {
                let mut all = [$(Self::$variant),+].into_iter();
                all.find(|keyword| keyword.as_str().eq_ignore_ascii_case(text.trim())).ok_or($expected)
            }
        }

        $crate::field::keyword_fields! { $name: $expected; }
    };
}
pub(crate) use keywords;
