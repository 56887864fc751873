//! Serves the blobs of images, and copies them between managers.

mod fetch;
mod hold;
mod send;
mod service;
mod transfers;
mod upkeep;

pub use fetch::Fetcher;
pub use hold::replicate;
pub use service::BlobsService;
pub use transfers::Transfers;
pub use upkeep::maintain_blobs;
