//! Prepares the process, writes its log and its manual page, and runs the standby and the HTTP proxy.

pub mod core_dumps;
pub mod directory_locks;
pub mod heap;
pub mod helper;
pub mod log;
pub mod manual;
pub mod privileges;
pub mod proxy;
pub mod standby;
pub mod systemd;
