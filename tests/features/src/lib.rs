//! Has no code. Its dependencies select every feature that a build of the whole workspace selects.
//!
//! Cargo chooses features by the packages on its command line, so `cargo test -p NAME` would compile tokio and
//! all its users again. `make test-one` names this package too, and so reuses the build of `make test`. It has no
//! tests, so Cargo builds nothing for it then. Nothing depends on it, so no test feature reaches a release.
