//! Runs work on a thread of its own, which can enter another namespace without affecting the caller.

use crate::NsError;
use std::io;

pub fn thread_builder() -> std::thread::Builder {
    std::thread::Builder::new().name("netns".into()).stack_size(256 * 1024)
}

pub(crate) fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, NsError> {
    std::thread::scope(|scope| {
        let running =
            thread_builder().spawn_scoped(scope, work).map_err(|e| NsError::system("start a thread", e))?;
        running.join().map_err(|_| thread_error())
    })
}

pub fn thread_error() -> NsError {
    NsError::system("finish the work inside a namespace", io::Error::other("its thread exited unexpectedly"))
}
