//! Declares the JSON objects of Docker's API as structs.
//!
//! serde's derive does not fit, because:
//! - Docker matches field names without regard to case, and clients rely on it: docker-py sends `replicated` and `order`.
//! - `null`, absent and empty must compare equal, and yet clients expect their document back as they sent it.
//! - A stored spec must parse in every release. So a field that cannot be parsed is kept as [`Unparsed`], and only the API rejects it.
//!
//! The public items other than [`ParseError`] serve the macro [`object!`](crate::object!).

use crate::field::{Field, Style, Unparsed};
use alloc::collections::BTreeMap;
use alloc::format;
pub use alloc::string::String;
use alloc::string::ToString;
pub use alloc::vec::Vec;
pub use serde_json::{Map, Value as Json};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("invalid JSON: {0}")]
    Syntax(String),
    #[error("expected a JSON object")]
    NotAnObject,
}

pub(crate) fn parse<T: Field>(text: &str) -> Result<T, ParseError> {
    let json = serde_json::from_str(text).map_err(|e| ParseError::Syntax(e.to_string()))?;
    T::read(&json).map_err(|_| ParseError::NotAnObject)
}

/// What an object needs besides its typed fields to be written back as it was sent.
#[derive(Debug, Clone, Default)]
pub struct Extra {
    unparsed: BTreeMap<String, Unparsed>,
    /// The fields that are written even if they are empty. Does not count in comparisons.
    shown: Vec<&'static str>,
}

impl PartialEq for Extra {
    fn eq(&self, other: &Self) -> bool {
        self.unparsed == other.unparsed
    }
}

impl Extra {
    pub fn show(&mut self, name: &'static str) {
        if !self.is_shown(name) {
            self.shown.push(name);
        }
    }

    pub(crate) fn hide(&mut self, name: &str) {
        self.shown.retain(|shown| *shown != name);
    }

    pub(crate) fn is_shown(&self, name: &str) -> bool {
        self.shown.contains(&name)
    }

    pub fn read_field<T: Field>(&mut self, name: &'static str, json: &Json, field: &mut T) {
        match T::read(json) {
            Ok(value) => {
                *field = value;
                self.show(name);
            }
            // Clients send this value for "not set", so the field keeps its default.
            Err(_) if *json == T::unset() => self.show(name),
            Err(expected) => self.keep(name, json, Some(expected)),
        }
    }

    pub fn keep(&mut self, name: &str, json: &Json, expected: Option<&'static str>) {
        self.unparsed.insert(name.into(), Unparsed { value: json.clone(), expected });
    }

    /// `None` if the field is left out.
    pub fn write_field<T: Field + Default + PartialEq>(
        &self,
        name: &str,
        field: &T,
        style: Style,
    ) -> Option<Json> {
        let json = field.write(style);
        let is_written = match style {
            Style::AsSent => self.is_shown(name) || *field != T::default(),
            // An object with nothing but unparsed fields is empty too.
            Style::Minimal => json != T::default().write(style),
        };
        (is_written && !json.is_null()).then_some(json)
    }

    pub fn write_unparsed(&self, style: Style) -> Map<String, Json> {
        match style {
            Style::AsSent => {
                self.unparsed.iter().map(|(name, field)| (name.clone(), field.value.clone())).collect()
            }
            Style::Minimal => Map::new(),
        }
    }

    pub fn collect_unparsed<'s>(&'s self, path: &str, found: &mut Vec<(String, &'s Unparsed)>) {
        found.extend(self.unparsed.iter().map(|(name, field)| (join(path, name), field)));
    }
}

pub fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.into() } else { format!("{path}.{name}") }
}

/// Declares a struct that is a JSON object. Each field is `name: Type = "JsonName"`.
#[macro_export]
macro_rules! object {
    ($($(#[$meta:meta])* $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty = $key:literal),+ $(,)? })+) => {$(
        $(#[$meta])*
        #[derive(Debug, Clone, Default, PartialEq)]
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)+
            pub extra: $crate::object::Extra,
        }

        impl $name {
            /// An empty object that writes the fields with these JSON names even if they stay empty.
            pub fn showing(names: &[&'static str]) -> Self {
                let mut object = Self::default();
                object.show(names);
                object
            }

            /// Makes `to_json` write the fields with these JSON names even if they are empty.
            pub fn show(&mut self, names: &[&'static str]) {
                debug_assert!(names.iter().all(|name| [$($key),+].contains(name)), "{names:?}");
                names.iter().for_each(|name| self.extra.show(name));
            }

            pub fn to_json(&self) -> $crate::object::Json {
                $crate::Field::write(self, $crate::Style::AsSent)
            }
        }

        impl $crate::Field for $name {
            fn read(json: &$crate::object::Json) -> Result<Self, &'static str> {
                let mut object = Self::default();
                for (key, value) in json.as_object().ok_or("an object")? {
                    match key {
                        _ if value.is_null() => {}
                        $(_ if key.eq_ignore_ascii_case($key) => object.extra.read_field($key, value, &mut object.$field),)+
                        _ => object.extra.keep(key, value, None),
                    }
                }
                Ok(object)
            }

            fn write(&self, style: $crate::Style) -> $crate::object::Json {
                let mut fields = self.extra.write_unparsed(style);
                $(fields.extend(self.extra.write_field($key, &self.$field, style).map(|json| ($key.into(), json)));)+
                fields.into()
            }

            fn collect_unparsed<'s>(
                &'s self,
                path: &str,
                found: &mut $crate::object::Vec<($crate::object::String, &'s $crate::Unparsed)>,
            ) {
                self.extra.collect_unparsed(path, found);
                $($crate::Field::collect_unparsed(&self.$field, &$crate::object::join(path, $key), found);)+
            }

            fn collect_paths(path: &str, found: &mut $crate::object::Vec<$crate::object::String>) {
                $(<$type as $crate::Field>::collect_paths(&$crate::object::join(path, $key), found);)+
            }
        }
    )+};
}
