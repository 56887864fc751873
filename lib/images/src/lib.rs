//! The formats of images: configs, compressed layers, and the archives of `docker save` and `docker load`.
//!
//! Entry points:
//!
//! - `saved/`: reads the output of `docker save`, and finds programs in layers
//! - `load.rs`: writes the input of `docker load`
//! - `project_files/`: packs and encrypts the files that a stack mounts

mod config;
mod inflate;
mod load;
pub mod project_files;
mod saved;

pub use config::{ConfigError, ImageConfig};
pub use inflate::{BlobError, Inflater, compress, sha256};
pub use load::{LoadArchive, LoadArchiveError};
pub use saved::{
    Extent, Files, ForeignProgram, Launch, Lookups, SavedError, SavedImage, SavedLayer, SparseArchive,
    UnreadLayer,
};
