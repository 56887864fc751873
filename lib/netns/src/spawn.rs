//! Starts a command in a network namespace, with mount and UTS namespaces of its own.
#![allow(unsafe_code, reason = "Work between fork and exec needs `pre_exec`")]

use crate::steps::{Isolation, Report, Step, Steps, isolate_mounts};
use crate::{NetNs, NsError};
use nix::errno::Errno;
use std::ffi::{CString, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

/// A file that covers another one in the command's mount namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindMount {
    /// Path as the process `SpawnSpec::viewpoint` sees it.
    pub source: PathBuf,
    /// The file to cover. If it does not exist, this mount is skipped.
    pub target: PathBuf,
}

/// A command and the namespaces it runs in.
#[derive(Debug, Clone)]
pub struct SpawnSpec {
    /// The pid of a process in whose mount namespace `netns` and the sources of `binds` are paths. The
    /// command sees the files of that process.
    pub viewpoint: i32,
    pub netns: PathBuf,
    pub hostname: Option<String>,
    pub binds: Vec<BindMount>,
    /// The program, which is searched in `PATH` unless it contains a `/`, and its arguments.
    pub command: Vec<OsString>,
    /// Added to the caller's environment.
    pub env: Vec<(OsString, OsString)>,
    /// Start it in a new session, not as a child of the caller, and with `/dev/null` as standard streams.
    pub detached: bool,
}

/// A started command.
#[derive(Debug)]
pub struct Spawned {
    pub pid: i32,
    /// `None` if detached.
    pub child: Option<Child>,
}

/// Why a command could not be started.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    #[error("no command was given")]
    NoCommand,
    #[error("{}: command not found; a sandbox runs this host's programs and does not use an image", program.display())]
    NotFound { program: PathBuf },
    #[error("{}: cannot be executed: {source}", program.display())]
    NotExecutable { program: PathBuf, source: io::Error },
    #[error("could not {step}: {source}")]
    Step { step: String, source: io::Error },
    #[error(transparent)]
    Namespace(#[from] NsError),
    #[error("could not start a process: {0}")]
    Fork(io::Error),
}

impl SpawnError {
    /// The exit code that a shell and Docker use: 127 for not found, 126 for not executable, otherwise 125.
    pub fn exit_code(&self) -> i32 {
        match self {
            Self::NotFound { .. } => 127,
            Self::NotExecutable { .. } => 126,
            Self::NoCommand | Self::Step { .. } | Self::Namespace(_) | Self::Fork(_) => 125,
        }
    }
}

/// Makes a command's mount namespace before it is known what the command needs. The kernel copies all mounts of the host for it,
/// which takes long on a host with many sandboxes.
pub struct PreparedSpawn {
    specs: mpsc::Sender<SpawnSpec>,
    results: mpsc::Receiver<Result<Spawned, SpawnError>>,
}

impl PreparedSpawn {
    pub fn begin() -> Self {
        let (specs, spec_receiver) = mpsc::channel::<SpawnSpec>();
        let (result_sender, results) = mpsc::channel();
        let work = move || {
            // If this thread cannot make the mount namespace, the child makes it.
            let isolation = if isolate_mounts().is_ok() { Isolation::AllButMounts } else { Isolation::All };
            if let Ok(spec) = spec_receiver.recv() {
                // The child inherits the mount namespace of the thread that starts it.
                let _ = result_sender.send(spawn(&spec, isolation));
                // This thread must not end: the kernel would send the child the signal that it may have asked for (`PR_SET_PDEATHSIG`).
                loop {
                    std::thread::park();
                }
            }
        };
        // If the thread cannot start, `Self::spawn` finds the channel closed and starts the command itself.
        let _ = std::thread::Builder::new().name("spawn".into()).spawn(work);
        Self { specs, results }
    }

    /// Starts the command. Returns after the child's exec.
    pub fn spawn(self, spec: SpawnSpec) -> Result<Spawned, SpawnError> {
        match self.specs.send(spec) {
            Ok(()) => self.results.recv().unwrap_or_else(|_| {
                Err(SpawnError::Fork(io::Error::other("the thread that starts the command has exited")))
            }),
            Err(mpsc::SendError(spec)) => spawn_in(&spec),
        }
    }
}

/// Starts the command. Returns after the child's exec.
pub fn spawn_in(spec: &SpawnSpec) -> Result<Spawned, SpawnError> {
    spawn(spec, Isolation::All)
}

/// `isolation` names the namespaces that the child still has to make.
fn spawn(spec: &SpawnSpec, isolation: Isolation) -> Result<Spawned, SpawnError> {
    let root = PathBuf::from(format!("/proc/{}/root", spec.viewpoint));
    let relative = spec.netns.strip_prefix("/").unwrap_or(&spec.netns);
    let netns = NetNs::open(&root.join(relative))?;
    let binds = spec.binds.iter().map(|b| Ok((c_string(&b.source)?, c_string(&b.target)?)));
    let mount_ns = mounts_unless_own(spec.viewpoint)?;
    let steps = Steps {
        // Entering another mount namespace leaves the prepared one, so the child must make a new one.
        isolation: if mount_ns.is_some() { Isolation::All } else { isolation },
        mount_ns,
        uts_ns: None,
        netns,
        binds: binds.collect::<Result<_, SpawnError>>()?,
        hostname: spec.hostname.as_deref().map(OsString::from),
        cwd: cwd()?,
        detached: spec.detached,
    };
    start(&spec.command, &spec.env, steps)
}

/// The mount namespace of `pid`. `None` if it is this program's own: that of its main thread, to which `/proc/self` belongs.
fn mounts_unless_own(pid: i32) -> Result<Option<File>, SpawnError> {
    let open = |path: String| {
        File::open(&path).map_err(|e| SpawnError::Step { step: format!("open {path}"), source: e })
    };
    let (other, own) = (open(format!("/proc/{pid}/ns/mnt"))?, open("/proc/self/ns/mnt".into())?);
    match (other.metadata(), own.metadata()) {
        (Ok(a), Ok(b)) if (a.dev(), a.ino()) == (b.dev(), b.ino()) => Ok(None),
        _ => Ok(Some(other)),
    }
}

pub(crate) fn cwd() -> Result<CString, SpawnError> {
    c_string(&std::env::current_dir().unwrap_or_else(|_| PathBuf::from("/")))
}

fn c_string(path: &Path) -> Result<CString, SpawnError> {
    CString::new(path.as_os_str().as_bytes())
        .map_err(|e| SpawnError::Step { step: format!("use the path {}", path.display()), source: e.into() })
}

/// Forks, runs `steps` in the child, executes the command there, and returns the result.
pub(crate) fn start(
    command: &[OsString],
    env: &[(OsString, OsString)],
    steps: Steps,
) -> Result<Spawned, SpawnError> {
    let (program, args) = command.split_first().ok_or(SpawnError::NoCommand)?;
    let detached = steps.detached;
    let mut prepared = Command::new(program);
    prepared.args(args).envs(env.iter().map(|(k, v)| (k, v)));
    if detached {
        prepared.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    }
    let (reader, writer) = io::pipe().map_err(SpawnError::Fork)?;
    let bind_targets: Vec<_> = steps.binds.iter().map(|(_, target)| target.clone()).collect();
    let enter = move || {
        steps.run(&writer).map_err(|(step, errno)| {
            crate::steps::report(&writer, Report::Failed(step, errno));
            io::Error::from(errno)
        })
    };
    // SAFETY: between fork and exec only async-signal-safe calls are allowed. `Steps::run` and `report` make
    // system calls with values prepared above, and neither allocate nor lock.
    unsafe { prepared.pre_exec(enter) };
    let spawned = prepared.spawn();
    // `prepared` contains the closure, and with it this process's copy of the pipe's writing end. If this
    // copy stayed open, `read_report` would never return. The child's copy is closed when the child executes
    // the command or dies.
    drop(prepared);
    let report = crate::steps::read_report(reader);
    let mut child = match (spawned, &report) {
        (Ok(child), _) => child,
        (Err(e), Some(Report::Failed(step, _))) => return Err(step_error(*step, &bind_targets, e)),
        (Err(e), _) => return Err(exec_error(program.into(), e)),
    };
    if !detached {
        return Ok(Spawned { pid: child.id().cast_signed(), child: Some(child) });
    }
    let Some(Report::Pid(pid)) = report else {
        return Err(SpawnError::Fork(io::Error::other("the child process did not report its status")));
    };
    // The direct child has forked the command and exits at once.
    child.wait().map_err(SpawnError::Fork)?;
    Ok(Spawned { pid, child: None })
}

fn step_error(step: Step, binds: &[CString], source: io::Error) -> SpawnError {
    let step = match step {
        Step::Bind(nth) => match binds.get(usize::from(nth)) {
            Some(target) => format!("mount the sandbox's file over {}", target.to_string_lossy()),
            None => "mount the sandbox's files".into(),
        },
        other => other.describe().into(),
    };
    SpawnError::Step { step, source }
}

fn exec_error(program: PathBuf, source: io::Error) -> SpawnError {
    match source.raw_os_error().map(Errno::from_raw) {
        Some(Errno::ENOENT | Errno::ENOTDIR) => SpawnError::NotFound { program },
        Some(Errno::EAGAIN | Errno::ENOMEM | Errno::EMFILE | Errno::ENFILE) | None => {
            SpawnError::Fork(source)
        }
        Some(_) => SpawnError::NotExecutable { program, source },
    }
}
