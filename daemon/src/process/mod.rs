//! Prepares the process, writes its log and its manual page, and starts the standby.

pub mod core_dumps;
pub mod directory_locks;
pub mod log;
pub mod manual;
pub mod privileges;
pub mod standby;
pub mod systemd;
