//! A handle for a network namespace.

use crate::host_mounts::in_host_mounts;
use crate::process::namespace_type;
use crate::thread::{on_thread, thread_builder, thread_error};
use crate::{NsError, mounts};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

/// Identifies a namespace by device and inode of its nsfs file. The pair is unique among existing namespaces.
/// After a namespace has ended, a new one can get the same pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NsId {
    pub dev: u64,
    pub ino: u64,
}

/// Keeps a network namespace alive. Cheap to clone.
#[derive(Debug, Clone)]
pub struct NetNs {
    file: Arc<File>,
    id: NsId,
}

/// Magic number of the file system of all namespaces (`NSFS_MAGIC` in linux/magic.h).
const NSFS_MAGIC: i64 = 0x6e73_6673;

impl NetNs {
    /// Creates a namespace with its loopback interface up, and names it `path`. The directory of `path` must
    /// exist. If a crash left a file or mount at `path`, the new mount covers it. [`crate::remove`] removes
    /// both.
    pub fn create(path: &Path) -> Result<Self, NsError> {
        let fresh = Self::unnamed()?;
        fresh.bind_at(path)?;
        Ok(fresh)
    }

    /// Creates a namespace that exists only as long as it is used.
    pub fn unnamed() -> Result<Self, NsError> {
        on_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)
                .map_err(|e| NsError::system("create a network namespace", e))?;
            crate::set_loopback_up().map_err(|e| NsError::system("set the loopback interface up", e))?;
            Self::current()
        })?
    }

    /// Opens the namespace named by `path`.
    pub fn open(path: &Path) -> Result<Self, NsError> {
        let file = File::open(path).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => NsError::NoSuchNetNs { path: path.to_owned() },
            _ => NsError::system(format!("open the network namespace at {}", path.display()), e),
        })?;
        Self::from_file(file, path)
    }

    /// The namespace of process `pid`. The caller must make sure that the pid was not reused (see
    /// [`crate::Process`]).
    pub fn of_pid(pid: i32) -> Result<Self, NsError> {
        Self::open(Path::new(&format!("/proc/{pid}/ns/net"))).map_err(|e| match e {
            NsError::NoSuchNetNs { .. } => NsError::NoSuchProcess { pid },
            other => other,
        })
    }

    pub fn current() -> Result<Self, NsError> {
        Self::open(Path::new("/proc/thread-self/ns/net"))
    }

    fn from_file(file: File, path: &Path) -> Result<Self, NsError> {
        let failed = |e: io::Error| NsError::system(format!("inspect {}", path.display()), e);
        let kind = nix::sys::statfs::fstatfs(&file).map_err(|e| failed(e.into()))?.filesystem_type();
        if kind.0 != NSFS_MAGIC || namespace_type(&file) != Some(nix::libc::CLONE_NEWNET) {
            return Err(NsError::NotANetNs { path: path.to_owned() });
        }
        let meta = file.metadata().map_err(failed)?;
        Ok(Self { file: Arc::new(file), id: NsId { dev: meta.dev(), ino: meta.ino() } })
    }

    pub fn id(&self) -> NsId {
        self.id
    }

    /// Adds the name `path` to this namespace. The namespace then exists at least as long as the name.
    pub fn bind_at(&self, path: &Path) -> Result<(), NsError> {
        let source = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        in_host_mounts(|| mounts::bind_file(&source, path))
    }

    /// Runs `work` on a temporary thread in this namespace and waits for it. Sockets opened there stay in this
    /// namespace and can be used from any thread.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, NsError> {
        on_thread(|| {
            setns(&self.file, CloneFlags::CLONE_NEWNET)
                .map_err(|e| NsError::system("enter a network namespace", e))?;
            Ok(work())
        })?
    }

    /// Like [`NetNs::run`], without blocking the runtime. `work` runs in the runtime's context, so it can
    /// register tokio sockets.
    pub async fn run_async<T, F>(&self, work: F) -> Result<T, NsError>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let (namespace, runtime) = (self.file.clone(), tokio::runtime::Handle::current());
        let enter = move || {
            let _context = runtime.enter();
            let entered = setns(&namespace, CloneFlags::CLONE_NEWNET)
                .map_err(|e| NsError::system("enter a network namespace", e));
            // Sending fails if the caller was cancelled. Then nobody needs the result.
            let _ = sender.send(entered.map(|()| work()));
        };
        thread_builder().spawn(enter).map_err(|e| NsError::system("start a thread", e))?;
        receiver.await.unwrap_or_else(|_| Err(thread_error()))
    }
}

impl AsFd for NetNs {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl AsRawFd for NetNs {
    fn as_raw_fd(&self) -> RawFd {
        self.file.as_raw_fd()
    }
}
