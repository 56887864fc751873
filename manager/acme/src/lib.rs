//! The certificates of sites: an ACME client, a check that a name resolves to this cluster, and a reader for PEM.
//!
//! The client keeps no state. Each call takes and returns the records of `swarm_model`, so any manager can continue an order.
//!
//! Entry points:
//!
//! - `order.rs`: orders a certificate
//! - `site_check.rs`: checks that a name resolves to this cluster
//! - `certificate.rs`: reads a certificate
//! - `https/ping.rs`: calls the monitor of backups, with the same HTTP client

mod account;
mod certificate;
mod error;
mod exchange;
mod https;
mod order;
mod site_check;

pub use account::{Ca, CaSession};
pub use certificate::{CertificateInfo, PemError, read_certificate};
pub use error::{CaError, CaErrorKind};
pub use https::ping::{check_outside_url, ping, post};
pub use site_check::{SiteFault, check_site, fetch_challenge, resolve_site};
