//! Prepares the process, and writes its log and its manual page.

pub mod core_dumps;
pub mod directory_locks;
pub mod log;
pub mod manual;
pub mod privileges;
pub mod systemd;
