//! Tests the desired kernel state and the DNS responses through the public interface.
#![cfg(test)]

mod derive;
mod diff;
mod dns;
mod dns_stacks;
mod esp;
mod forwarding;
mod local;
mod mesh;
mod other_firewalls;
mod resolv_conf;
mod tunnels;
mod virtual_machine;
