//! Tests against the real kernel, in fresh namespaces.
#![cfg(test)]

mod errors;
mod esp;
mod facts;
mod guard;
mod local;
mod lookup;
mod net;
mod other_firewalls;
mod port_watch;
mod ports;
mod repair;
mod scale;
mod slice;
mod typed_rules;
mod user_namespace;
