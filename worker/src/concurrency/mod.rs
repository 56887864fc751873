//! Starts, limits and ends the worker's asynchronous work.

pub mod background;
pub mod changes;
pub mod turns;
