//! Repairs input that other proxies accept, before hyper or h2 reads and rejects it.
//!
//! Scripts send targets such as `/?filter={"a":1}`, which the crate `http` cannot represent, and no option changes that. The filters
//! percent-encode those bytes. They reject nothing: what they do not understand goes to the real parser as it is.

mod aliases;
mod escape;
mod frames;
mod hpack;
mod request_line;

pub use frames::{FrameFilter, MAX_FRAME_BYTES};
pub use request_line::RequestLineFilter;
