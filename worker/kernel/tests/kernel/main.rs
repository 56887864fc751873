//! Tests against the real kernel, in fresh namespaces.
#![cfg(test)]

mod errors;
mod esp;
mod facts;
mod guard;
mod http_watch;
mod local;
mod lookup;
mod net;
mod other_firewalls;
mod ports;
mod repair;
mod scale;
mod slice;
mod typed_rules;
mod user_namespace;
