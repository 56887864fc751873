//! Arguments of `ca`.

use super::values::{duration_ms, path};
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct CaArgs {
    /// Rotate the root CA and reissue all node certificates
    #[arg(long)]
    pub rotate: bool,
    /// Validity period of the new node certificates
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, requires = "rotate")]
    pub cert_expiry: Option<u64>,
    /// Path to the PEM certificate of the new root CA [default: generate a new CA]
    #[arg(long, value_name = "FILE", value_parser = path(), requires_all = ["rotate", "ca_key"])]
    pub ca_cert: Option<PathBuf>,
    /// Path to the PEM private key of the new root CA (ECDSA P-256)
    #[arg(long, value_name = "FILE", value_parser = path(), requires_all = ["rotate", "ca_cert"])]
    pub ca_key: Option<PathBuf>,
    /// Exit immediately instead of waiting for the rotation to finish
    #[arg(short, long, requires = "rotate")]
    pub detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    pub quiet: bool,
}
