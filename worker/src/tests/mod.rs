//! Tests of the whole worker, with the real kernel and a mock manager. Each test has its own network and mount namespaces, so that tests
//! can run at the same time and leave nothing behind.

mod calls;
mod consent;
mod containers;
mod health;
mod manager;
mod names;
mod resolvers;
mod restart;
mod restore;
mod sandboxes;
mod sessions;
mod taps;
mod task_files;
mod traffic;
mod world;
