//! Receives and sends HTTP/2 bodies, for clients and tasks alike.
//!
//! The proxy uses h2 without hyper, because it needs control of the windows and of the frames that wait.

mod inbox;
mod input;
mod send;

pub use inbox::Inbox;
pub use input::Input;
pub use send::send_body;
