//! Runs the proxy on loopback, between clients and tasks that the tests script byte by byte.
#![cfg(test)]

mod causes;
mod clients;
mod fixture;
mod http2;
mod logins;
mod messages;
mod slow;
mod tasks;
mod tls;
